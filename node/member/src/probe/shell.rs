//! The `system` probe runs the command of a system file against one member.
//!
//! A connection is opened only where the command cannot tell: some servers count every connection that
//! ends before a login, and then block its host.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use quorate_attest::id::MemberId;
use quorate_attest::mutant;
use quorate_platform::resolve;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::{Examination, Reading, tcp};
use crate::host::patience;
use crate::host::program::Program;
use crate::transport::Failure;

/// A name with an empty label, which no resolver is asked about.
const NO_HOST: &str = "no..host";
/// A command that has not passed by then has failed.
const TRIAL: Duration = Duration::from_secs(10);
/// The time in which a live server greets a new connection, or closes one that has ended.
const REACTION: Duration = Duration::from_secs(1);
/// A failure that takes this much longer than a pass has run into a timeout, of a second or more.
const WAITED_MS: u64 = 900;

/// The duration of the command's last pass, in milliseconds. It is no part of a probe's identity.
#[derive(Debug, Default)]
struct LastPass(AtomicU64);

impl PartialEq for LastPass {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for LastPass {}

/// Reads a member for which the command has failed. The kernel accepts connections for a hung process
/// too, but only a live one greets or closes them. A deadlocked server may still close them, so that
/// does not count if the command `has_waited` in vain.
async fn sign_of_life(authority: &str, has_waited: bool) -> Reading {
    let mut stream = match resolve::connect(authority).await {
        Ok(stream) => stream,
        Err(why) if why.kind() == std::io::ErrorKind::ConnectionRefused => return Reading::Down,
        // A host that cannot be reached may work for others.
        Err(_) => return Reading::Unreachable,
    };
    let _already_closed = stream.shutdown().await;
    match patience::timeout(REACTION, stream.read_u8()).await {
        _ if mutant::is("failed-probe-is-down") => Reading::Down,
        Ok(Ok(_)) => Reading::Up,
        // A process that exits closes its connections too, but then its port is gone.
        Ok(Err(_)) if !has_waited => tcp::read(authority).await,
        Ok(Err(_)) | Err(_) => Reading::Down,
    }
}

/// Returns the environment variable that holds the value of a system file's placeholder.
pub fn variable(placeholder: &str) -> String {
    format!("QUORATE_VALUE_{}", placeholder.to_ascii_uppercase())
}

/// The probe command of an agent's system file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShellProbe {
    program: Arc<Program>,
    /// The agent's own member, and the one that is probed.
    own: MemberId,
    member: MemberId,
    /// Whether the command uses the probed member's host.
    reaches_a_host: bool,
    /// Whether it fails for [`NO_HOST`]. Clones share it. Tokio's cell is not unwind safe, as probes must be.
    can_fail: Arc<OnceLock<bool>>,
    /// Set by the one check that starts that trial, which may outlast many checks.
    has_trial: Arc<OnceLock<()>>,
    last_pass: Arc<LastPass>,
}

impl ShellProbe {
    /// Returns the probe that runs `program` for the member `own`.
    pub fn new(program: Program, own: MemberId, reaches_a_host: bool) -> Self {
        let (program, member) = (Arc::new(program), own.clone());
        Self {
            program,
            own,
            member,
            reaches_a_host,
            can_fail: Arc::default(),
            has_trial: Arc::default(),
            last_pass: Arc::default(),
        }
    }

    pub(super) fn of(&self, member: &MemberId) -> Self {
        Self { member: member.clone(), ..self.clone() }
    }

    /// Returns the words whose digest a stored confirmation names.
    pub(super) fn command(&self) -> impl Iterator<Item = String> {
        ["/bin/sh", "-c", self.program.script().unwrap_or_default()].into_iter().map(str::to_owned)
    }

    fn at(&self, authority: &str) -> Program {
        let (host, port) = authority.rsplit_once(':').unwrap_or((authority, ""));
        let values = [
            ("member", self.member.as_str()),
            ("address", authority),
            ("host", host.trim_matches(['[', ']'])),
            ("port", port),
        ];
        values
            .iter()
            .fold((*self.program).clone(), |it, (name, value)| it.env(&variable(name), value))
    }

    /// Returns whether the command fails where no member can be. The first result is kept.
    pub(super) async fn can_fail(&self, authority: &str) -> bool {
        if self.reaches_a_host && self.can_fail.get().is_none() {
            let port = authority.rsplit(':').next().unwrap_or_default();
            let ended = self.at(&format!("{NO_HOST}:{port}")).ask(TRIAL).await;
            self.can_fail.get_or_init(|| !ended.is_ok_and(|output| output.status.success()));
        }
        self.can_fail.get() == Some(&true)
    }

    /// Runs the command once. Dropping the future kills it and its children.
    pub(super) async fn check(&self, authority: &str) -> Result<Examination, Failure> {
        let port = || async { Examination { reading: tcp::read(authority).await, warning: None } };
        if !self.reaches_a_host && self.member != self.own {
            return Ok(port().await);
        }
        let began = Instant::now();
        let ended = Box::pin(self.at(authority).output(None)).await;
        let output =
            ended.map_err(|why| Failure::Local(format!("the system file's probe: {why}")))?;
        let took_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
        if output.status.success() {
            self.last_pass.0.store(took_ms, Ordering::Relaxed);
        }
        match output.status.code() {
            Some(0) if self.can_fail.get() == Some(&true) => Ok(Examination::of(true)),
            Some(0) => {
                if self.reaches_a_host && self.has_trial.set(()).is_ok() {
                    let (this, authority) = (self.clone(), authority.to_owned());
                    tokio::spawn(async move { this.can_fail(&authority).await });
                }
                Ok(port().await)
            }
            // The shell cannot run a program, which says nothing of the member.
            Some(126 | 127) | None => Err(Failure::Local(format!(
                "the system file's probe ended with {}",
                output.summary()
            ))),
            Some(_) => {
                let longer_ms = took_ms.saturating_sub(self.last_pass.0.load(Ordering::Relaxed));
                let reading = sign_of_life(authority, longer_ms >= WAITED_MS).await;
                let warning = (reading == Reading::Up).then(|| {
                    format!(
                        "it answers, but the system file's probe ended with {}",
                        output.summary()
                    )
                });
                Ok(Examination { reading, warning })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_confirmation_names_the_script_as_earlier_releases_did() {
        let probe = ShellProbe::new(Program::shell("store ping"), "n1".parse().unwrap(), true);
        assert_eq!(Vec::from_iter(probe.command()), ["/bin/sh", "-c", "store ping"]);
    }

    #[tokio::test]
    async fn no_command_makes_a_closed_port_look_alive() {
        let listener =
            tokio::net::TcpListener::bind(quorate_harness::ports::address()).await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let read = async |text: &str, reaches_a_host, member: &str| {
            let program = Program::new(["/bin/sh", "-c", text]);
            let probe = ShellProbe::new(program, "n1".parse().unwrap(), reaches_a_host);
            probe.of(&member.parse().unwrap()).check(&address).await.ok().map(|it| it.reading)
        };
        let asks = "test $QUORATE_VALUE_HOST = 127.0.0.1";
        assert_eq!(read(asks, true, "n2").await, Some(Reading::Up));
        assert_eq!(read("false", true, "n2").await, Some(Reading::Down));
        assert_eq!(read("false", false, "n2").await, Some(Reading::Up), "it speaks of n1 only");
        assert_eq!(read("quorate-absent", true, "n2").await, None);
        quorate_harness::ports::close(listener);
        for (reaches_a_host, member) in [(true, "n2"), (false, "n2"), (false, "n1")] {
            assert_eq!(read("true", reaches_a_host, member).await, Some(Reading::Down));
        }
    }

    #[tokio::test]
    async fn an_answer_is_life_and_silence_is_not() {
        for (answer, has_waited, expected) in [
            (Some("Too many connections"), true, Reading::Up),
            (Some(""), false, Reading::Up),
            (Some(""), true, Reading::Down),
            (None, false, Reading::Down),
        ] {
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap().to_string();
            let server = async {
                if let Some(answer) = answer {
                    listener.accept().await.unwrap().0.write_all(answer.as_bytes()).await.unwrap();
                }
            };
            let (reading, ()) = tokio::join!(sign_of_life(&address, has_waited), server);
            assert_eq!(reading, expected, "{answer:?}, waited: {has_waited}");
        }
    }

    #[tokio::test]
    async fn checks_during_a_slow_trial_start_no_other() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let folder = tempfile::tempdir().unwrap();
        let trials = folder.path().join("trials");
        let text = format!(
            "test $QUORATE_VALUE_HOST = 127.0.0.1 || {{ echo >>'{}'; sleep 1; false; }}",
            trials.display()
        );
        let program = Program::new(["/bin/sh", "-c", text.as_str()]);
        let probe = ShellProbe::new(program, "n1".parse().unwrap(), true);
        for member in ["n1", "n2", "n3"] {
            assert!(probe.of(&member.parse().unwrap()).check(&address).await.is_ok());
        }
        while probe.can_fail.get().is_none() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        assert!(probe.can_fail(&address).await);
        assert_eq!(std::fs::read_to_string(trials).unwrap(), "\n");
    }
}

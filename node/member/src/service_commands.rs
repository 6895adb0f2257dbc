//! A member that something else runs, such as a container engine or a kubelet: `[adapter.service]`.
//!
//! The agent knows the member only by the answers of its commands. No answer is not a stop.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use quorate_platform::wait::Wait;
use serde::Deserialize;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::host::launch::Launch;
use crate::host::program::{Program, QUOTED_CHARS_MAX};
use crate::service::Halted;
use crate::site::Site;

/// The name of the table.
pub const TABLE: &str = "service";
/// The time limit of `running` and `command`.
const ASK: Duration = Duration::from_secs(15);
/// The time that a stop may take beyond its grace.
const KILL: Duration = Duration::from_secs(45);
/// How long a member that was seen to run is taken to run, which spares callers that poll.
const REMEMBERED: Duration = Duration::from_secs(1);
const POLL: Duration = Duration::from_millis(250);
/// The exit code of `running` for a stopped member, as for an init script's `status`.
const STOPPED: i32 = 3;
/// Its exit code for a member that is about to be started: `EX_TEMPFAIL`.
const PENDING: i32 = 75;

#[derive(Debug, Clone, Deserialize)]
#[serde(untagged, expecting = "expected shell text or a list of words")]
enum CommandText {
    Shell(String),
    Words(Vec<String>),
}

/// The table as it is written.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CommandsConfig {
    start: CommandText,
    stop: CommandText,
    running: CommandText,
    command: Option<CommandText>,
    inside: Option<CommandText>,
    /// Shell text that precedes each command's.
    #[serde(default)]
    functions: String,
    #[serde(default)]
    environment: BTreeMap<String, String>,
    #[serde(default = "crate::host::number::<10_000>")]
    stop_grace_ms: u64,
    /// The time until the member must first answer.
    #[serde(default = "crate::host::number::<60_000>")]
    pub start_ms: u64,
    /// The time for which it must then keep running.
    #[serde(default = "crate::host::number::<30_000>")]
    pub stable_ms: u64,
}

/// The answer of `running`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RunState {
    /// The text tells this run from the others. It may be empty.
    Running(String),
    /// No process runs, but its manager will start one.
    Pending,
    /// It does not run.
    Stopped,
}

/// The commands that control the member.
#[derive(Debug, Clone)]
pub struct MemberCommands {
    start: Program,
    stop: Program,
    running: Program,
    command: Option<Program>,
    /// Runs the program that is appended to it in the member's image.
    pub inside: Option<Program>,
    /// The time that the member gets to shut down.
    pub grace: Duration,
    start_limit: Duration,
    /// The latest answer of `running`. Clones share it.
    seen: watch::Sender<Option<Sighting>>,
}

/// A state, and when it was first and last seen.
#[derive(Debug)]
struct Sighting {
    state: RunState,
    first: Instant,
    last: Instant,
}

impl MemberCommands {
    /// Builds the commands. The error is the key of an empty one.
    pub fn new(site: &Site<'_>, config: &CommandsConfig) -> Result<Self, &'static str> {
        let program = |key: &'static str, text: &CommandText| {
            let folder = site.path(Path::new("."));
            let program = match text {
                CommandText::Shell(text) if text.trim().is_empty() => None,
                CommandText::Shell(text) => {
                    let shell = Program::shell(&format!("{}\n{text}", config.functions));
                    Some(Program { directory: Some(folder), ..shell.args([key]) })
                }
                CommandText::Words(words) => Program::in_directory(words, &folder),
            };
            let program = program.ok_or(key)?;
            let mut program =
                program.env("QUORATE_CLUSTER", site.cluster).env("QUORATE_MEMBER", site.member);
            if let Some(data) = &site.gate.directory {
                let data = std::path::absolute(data).unwrap_or_else(|_| data.clone());
                program = program.env("QUORATE_DATA", data.display());
            }
            program.environment.extend(config.environment.clone());
            Ok::<_, &'static str>(program)
        };
        let optional = |key, text: &Option<CommandText>| {
            text.as_ref().map(|text| program(key, text)).transpose()
        };
        Ok(Self {
            start: Program { leaves_children: true, ..program("start", &config.start)? },
            stop: program("stop", &config.stop)?,
            running: program("running", &config.running)?,
            command: optional("command", &config.command)?,
            inside: optional("inside", &config.inside)?,
            grace: Duration::from_millis(config.stop_grace_ms),
            start_limit: Duration::from_millis(config.start_ms).max(ASK),
            seen: watch::Sender::new(None),
        })
    }

    /// Returns the commands of the table `[adapter.service]`. Its adapter reports mistakes.
    pub fn of(site: &Site<'_>, table: &toml::Value) -> Option<Self> {
        Self::new(site, &table.clone().try_into().ok()?).ok()
    }

    /// Returns each command with its key.
    pub fn programs(&self) -> impl Iterator<Item = (&'static str, &Program)> {
        let required = [("start", &self.start), ("stop", &self.stop), ("running", &self.running)];
        let optional = [("command", self.command.as_ref()), ("inside", self.inside.as_ref())];
        required.into_iter().chain(optional.into_iter().filter_map(|(key, it)| Some((key, it?))))
    }

    /// Asks whether the member runs. An error means that this is unknown.
    pub async fn state(&self) -> Result<RunState, String> {
        let unknown = |why: String| {
            format!(
                "cannot tell whether the member runs: [adapter.{TABLE}] running: {why}; check that \
                 its manager runs and that the agent's user may use it"
            )
        };
        let output = self.running.ask(ASK).await.map_err(|why| unknown(why.to_string()))?;
        let state = match output.status.code() {
            Some(0) => {
                let printed = String::from_utf8_lossy(&output.stdout);
                RunState::Running(run_name(&printed))
            }
            // `grep` and `test` answer no with 1, but many programs also fail with it.
            Some(1) if !output.has_errors => RunState::Stopped,
            Some(STOPPED) => RunState::Stopped,
            Some(PENDING) => RunState::Pending,
            Some(_) | None => return Err(unknown(output.summary())),
        };
        self.seen.send_modify(|seen| {
            let last = Instant::now();
            let first = seen.take().filter(|it| it.state == state).map_or(last, |it| it.first);
            *seen = Some(Sighting { state: state.clone(), first, last });
        });
        Ok(state)
    }

    /// Returns when the latest state was first seen. The commands tell no start time, so it stands for one.
    pub(crate) fn unchanged_since(&self) -> Option<Instant> {
        self.seen.borrow().as_ref().map(|it| it.first)
    }

    /// Returns whether the member is known to be stopped, with no start to come.
    pub async fn is_stopped(&self) -> bool {
        let is_remembered = self
            .seen
            .borrow()
            .as_ref()
            .is_some_and(|it| it.state != RunState::Stopped && it.last.elapsed() < REMEMBERED);
        !is_remembered && self.state().await == Ok(RunState::Stopped)
    }

    /// Starts the member, unless it runs.
    pub async fn start(&self) -> Result<(), String> {
        match self.state().await? {
            RunState::Running(_) => return Ok(()),
            // After failed starts, its manager may wait for minutes.
            RunState::Pending => self.stop(Duration::ZERO).await?,
            RunState::Stopped => {}
        }
        let started = self.start.succeeds(self.start_limit).await;
        started.map(drop).map_err(|why| format!("[adapter.{TABLE}] start: {why}"))
    }

    /// Stops the member unless it is stopped, and says what is known afterwards.
    pub async fn halt(&self, grace: Duration) -> Halted {
        let before = self.state().await;
        let unseen = || Halted::Ended("it is stopped, but was not seen to run".to_owned());
        if before == Ok(RunState::Stopped) {
            return unseen();
        }
        match (self.stop(grace).await, before) {
            (Ok(()), Ok(RunState::Running(_))) => Halted::Stopped,
            (Ok(()), _) => unseen(),
            (Err(why), _) => Halted::Runs(why),
        }
    }

    /// Runs `stop`, and waits until `running` confirms it.
    async fn stop(&self, grace: Duration) -> Result<(), String> {
        let grace = grace.min(self.grace);
        let wait = Wait::at_most(grace + KILL, POLL);
        let command = self.stop.env("QUORATE_GRACE", grace.as_secs());
        let stopped = command.succeeds(grace + KILL).await;
        while self.state().await? != RunState::Stopped {
            stopped.as_ref().map_err(|why| format!("[adapter.{TABLE}] stop: {why}"))?;
            let late = format!("[adapter.{TABLE}] running does not report a stop; check `stop`");
            wait.again_or(late).await?;
        }
        Ok(())
    }

    /// Returns the start command that `command` prints, or one without a program if that is not set.
    pub async fn command(&self) -> Result<Launch, String> {
        let Some(command) = &self.command else { return Ok(Launch::default()) };
        let printed = command.succeeds(ASK).await;
        let launch = printed.and_then(|text| Launch::from_specification(&text));
        launch.map_err(|why| format!("[adapter.{TABLE}] command: {why}"))
    }
}

/// Returns the name of a run in one line. A digest stands for a long one, so that all of it counts.
fn run_name(printed: &str) -> String {
    let name = printed.split_whitespace().collect::<Vec<_>>().join(" ");
    if name.len() <= QUOTED_CHARS_MAX && !name.contains(char::is_control) {
        return name;
    }
    quorate_attest::id::Digest::of(name.as_bytes()).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Commands for a FAKE manager, whose member runs while the file `up` exists.
    fn commands(folder: &Path, stop: &str, running: &str) -> MemberCommands {
        let shell = |text: &str| {
            Program::in_directory(&["sh", "-c", text].map(str::to_owned), folder).unwrap()
        };
        MemberCommands {
            start: shell("echo start >> calls; touch up"),
            stop: shell(stop),
            running: shell(running),
            command: None,
            inside: None,
            grace: Duration::from_secs(2),
            start_limit: ASK,
            seen: watch::Sender::new(None),
        }
    }

    #[tokio::test]
    async fn only_a_clear_answer_means_stopped() {
        let folder = tempfile::tempdir().unwrap();
        for (running, expected) in [
            ("echo '12\n 34'", Some(RunState::Running("12 34".to_owned()))),
            ("false", Some(RunState::Stopped)),
            ("echo warning >&2; exit 3", Some(RunState::Stopped)),
            ("exit 75", Some(RunState::Pending)),
            ("echo 'cannot connect' >&2; exit 1", None),
            ("exit 2", None),
            ("quorate-absent", None),
            ("kill -9 $$", None),
        ] {
            let commands = commands(folder.path(), "true", running);
            assert_eq!(commands.state().await.ok(), expected, "{running}");
            assert_eq!(commands.is_stopped().await, expected == Some(RunState::Stopped));
            if expected.is_none() {
                assert!(matches!(commands.halt(Duration::ZERO).await, Halted::Runs(_)));
                assert!(commands.start().await.is_err(), "a second member might start");
            }
        }
    }

    #[tokio::test]
    async fn a_stop_counts_only_when_running_confirms_it() {
        let folder = tempfile::tempdir().unwrap();
        let failing = commands(folder.path(), "echo denied >&2; false", "test -e up");
        failing.start().await.unwrap();
        let halted = failing.halt(Duration::MAX).await;
        assert!(matches!(&halted, Halted::Runs(why) if why.contains("denied")), "{halted:?}");
        let working = commands(folder.path(), "[ $QUORATE_GRACE = 2 ] && rm up", "test -e up");
        assert_eq!(working.halt(Duration::MAX).await, Halted::Stopped);
        assert!(matches!(working.halt(Duration::MAX).await, Halted::Ended(_)));
    }

    #[tokio::test]
    async fn a_start_ends_the_managers_pause_and_leaves_a_running_member_alone() {
        let folder = tempfile::tempdir().unwrap();
        let running = "test -e up || { grep -qs stop calls && exit 3; exit 75; }";
        let commands = commands(folder.path(), "echo stop >> calls", running);
        for _ in 0..2 {
            commands.start().await.unwrap();
        }
        let calls = quorate_platform::file::read_text(folder.path().join("calls"), 100).unwrap();
        assert_eq!(calls, "stop\nstart\n");
    }
}

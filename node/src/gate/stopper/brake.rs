//! Stops the agent's member and confirms the stop (*dead-stays-dead*).
//!
//! A member that cannot be found does not count as stopped: a wrong, missing or stale pid file, or
//! an inactive unit, says nothing about a process started by other means. A stop is confirmed if nothing
//! of the member [remains](Remains), and this agent saw it end or the probe's address refuses connections.

use std::fmt;
use std::time::Duration;

use quorate_attest::id::MemberId;
use quorate_attest::mutant;
use quorate_member::host::{Found, Supervisor};
use quorate_member::primitive::{FileGroup, PREFLIGHT_MAX};
use quorate_member::probe::Probe;
use quorate_member::service::{Halted, MANAGERS, Manager};
use quorate_member::stop_check::Remains;
use quorate_member::systemd_unit::STOP;
use tokio::sync::{Mutex, watch};
use tokio::time::Instant;

use super::Marker;
use crate::adapters::Adapters;
use crate::config::Config;
use crate::log::trust::View;

/// How long a stop stays unconfirmed before a waiting operator is told why.
const PATIENCE: Duration = Duration::from_secs(10);

/// Stops this agent's member, and tracks whether the stop was confirmed.
pub struct Brake {
    member: MemberId,
    remains: Remains,
    /// They know the member's data directories, also where `[gate]` names none.
    adapters: Adapters,
    marker: Option<Marker>,
    known: Mutex<StopProgress>,
    obstacle: watch::Sender<Option<String>>,
}

/// The progress so far.
#[derive(Debug, Default)]
struct StopProgress {
    /// It was seen to stop.
    stopped: bool,
    /// The last warning, so that it is not logged at every tick.
    said: String,
    /// Since when the stop is unconfirmed.
    since: Option<Instant>,
}

impl fmt::Debug for Brake {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Brake").field("member", &self.member).finish_non_exhaustive()
    }
}

impl Brake {
    /// Creates the brake of a `process`. Without a probe, its pid file is neither confirmed nor contradicted.
    #[must_use]
    pub fn new(member: MemberId, process: Option<Supervisor>, probe: Option<Probe>) -> Self {
        let manager = process.map(|it| Manager::Process(Box::new(it)));
        Self::leaving(member, Remains { manager, probe, directory: None })
    }

    /// Creates the brake of an agent, which also knows its member's data directory.
    #[must_use]
    pub fn of(config: &Config) -> Self {
        Self::leaving(config.member.clone(), config.remains())
    }

    fn leaving(member: MemberId, remains: Remains) -> Self {
        let (adapters, obstacle) = (Adapters::none(), watch::Sender::new(None));
        Self { member, remains, adapters, marker: None, known: Mutex::default(), obstacle }
    }

    /// Sets the adapters, which are asked for the member's data directories.
    pub(crate) fn with_adapters(self, adapters: Adapters) -> Self {
        Self { adapters, ..self }
    }

    /// Has the data of a member that is shut out marked.
    pub(crate) fn with_marker(self, marker: Marker) -> Self {
        Self { marker: Some(marker), ..self }
    }

    /// Marks or unmarks the member's data, as `view` says.
    pub(crate) async fn mark(&self, view: &View) {
        if let Some(marker) = &self.marker {
            let own = self.adapters.agent().readings().and_then(|readings| readings.own());
            Box::pin(marker.check(view, own)).await;
        }
    }

    /// Returns the lasting reason, if there is one, why the stop is not confirmed.
    pub(crate) fn obstacle(&self) -> watch::Receiver<Option<String>> {
        self.obstacle.subscribe()
    }

    /// Returns the manager that stops the member, if this agent has one.
    #[must_use]
    pub fn manager(&self) -> Option<&Manager> {
        self.remains.manager.as_ref()
    }

    /// Stops the member if it is running, and returns whether the stop is confirmed. If the log
    /// `tracks_hosts`, a stop covers only this host, so it may be confirmed where the member has never run.
    pub async fn confirms(&self, tracks_hosts: bool) -> bool {
        self.confirms_after(async {
            self.doubted(self.end_processes(Duration::MAX).await, tracks_hosts)
        })
        .await
    }

    /// Like `confirms`, for a member that a decision has shut out. Beside its successor it would be a
    /// second writer, so it is also stopped if somebody has started it past its manager.
    pub async fn keeps_out(&self, tracks_hosts: bool) -> bool {
        let end_all = async {
            // Without its quorum it may wait for requests that never end, and its successor for it.
            let halted = self.end_processes(self.adapters.shut_out_grace()).await;
            // A manager that fails or refuses may well have the process, and would start it again.
            let has_no_process = matches!(halted, Halted::Ended(_));
            let halted = self.doubted(halted, tracks_hosts);
            if !has_no_process || mutant::is("start-by-hand-goes-on") {
                return halted;
            }
            let of_system = async {
                let Some(reader) = self.adapters.reader() else { return Vec::new() };
                reader.files(FileGroup::Data, PREFLIGHT_MAX).await.unwrap_or_default()
            };
            self.remains.stop_stray(of_system).await.unwrap_or(halted)
        };
        self.confirms_after(Box::pin(end_all)).await
    }

    async fn confirms_after(&self, end_processes: impl Future<Output = Halted>) -> bool {
        let mut known = self.known.lock().await;
        match Box::pin(self.remains.stop(STOP, end_processes)).await {
            Halted::Stopped => known.stopped = true,
            Halted::Runs(why) => {
                known.stopped = false;
                self.complain(
                    &mut known,
                    format!("the member must be stopped but may be running: {why}"),
                );
            }
            // A member that was seen to stop stays stopped when its process is no longer found.
            Halted::Ended(_) | Halted::Unknown(_) if known.stopped => {}
            Halted::Ended(why) | Halted::Unknown(why) => {
                let why = format!("the member must be stopped, and its stop is unconfirmed: {why}");
                self.complain(&mut known, why);
            }
        }
        known.since = (!known.stopped).then(|| known.since.unwrap_or_else(Instant::now));
        let lasts = known.since.is_some_and(|since| since.elapsed() >= PATIENCE);
        self.obstacle.send_replace(lasts.then(|| known.said.clone()));
        known.stopped
    }

    /// Discards the confirmation, because the member may run again.
    pub(crate) async fn let_go(&self) {
        *self.known.lock().await = StopProgress::default();
        self.obstacle.send_replace(None);
    }

    async fn end_processes(&self, grace: Duration) -> Halted {
        let Some(manager) = &self.remains.manager else {
            return Halted::Unknown(format!("only {MANAGERS} could stop it"));
        };
        let halted = manager.halt_within(grace, STOP).await;
        if halted == Halted::Stopped {
            tracing::warn!(member = %self.member, "the member must not run, and was stopped");
        }
        halted
    }

    /// Withdraws the finding that the member has ended, if its pid file does not support that.
    fn doubted(&self, halted: Halted, tracks_hosts: bool) -> Halted {
        let (Halted::Ended(_), Some(Manager::Process(supervisor))) =
            (&halted, &self.remains.manager)
        else {
            return halted;
        };
        let file = &supervisor.config().pid_file;
        let (is_missing, file) = (file.try_exists().is_ok_and(|exists| !exists), file.display());
        match (supervisor.look(), is_missing) {
            (Found::Ended, _) => halted,
            (Found::Unknown, true) if tracks_hosts => halted,
            (Found::Unknown, true) => Halted::Unknown(format!(
                "{file} is missing, so the member may never have run on this host, and may still \
                 run on a former one"
            )),
            (Found::Unknown, false) => Halted::Unknown(format!("{file} names no process of it")),
            (Found::Running(_), _) => Halted::Runs("it has just been started".to_owned()),
        }
    }

    fn complain(&self, known: &mut StopProgress, why: String) {
        if known.said != why {
            tracing::error!(member = %self.member, why, "not stopped");
            known.said = why;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use quorate_member::host::ProcessConfig;
    use tokio::io::AsyncWriteExt as _;
    use tokio::net::TcpListener;

    use super::*;

    fn supervisor(base: &Path) -> Supervisor {
        let config = ProcessConfig {
            command: ["/bin/sleep", "300"].map(str::to_owned).to_vec(),
            pid_file: base.join("pid"),
            directory: None,
            log_file: None,
            environment: std::collections::BTreeMap::new(),
            stop_grace_ms: 5_000,
            stable_ms: 0,
            start_ms: 0,
        };
        Supervisor::new(config, "demo/n5")
    }

    fn brake(process: Option<Supervisor>, probe: Option<Probe>) -> Brake {
        Brake::new("n5".parse().unwrap(), process, probe)
    }

    #[tokio::test]
    async fn a_running_process_is_stopped_before_the_stop_is_confirmed() {
        let base = tempfile::tempdir().unwrap();
        let supervisor = supervisor(base.path());
        supervisor.start().await.unwrap();
        let brake = brake(Some(supervisor.clone()), None);
        assert!(brake.confirms(false).await);
        assert_eq!(supervisor.find(), None);
        // A member that was seen to stop stays stopped when its pid file is removed.
        fs::remove_file(base.path().join("pid")).unwrap();
        assert!(brake.confirms(false).await);
        brake.let_go().await;
        assert!(!brake.confirms(false).await, "it may have started since");
    }

    #[tokio::test]
    async fn a_process_gets_its_whole_grace_to_save_its_data() {
        let base = tempfile::tempdir().unwrap();
        let script = "trap 'sleep 1; : > saved; exit' TERM; : > ready; while :; do sleep 1; done";
        let config = ProcessConfig {
            command: ["/bin/sh", "-c", script].map(str::to_owned).to_vec(),
            directory: Some(base.path().to_owned()),
            stop_grace_ms: 600_000,
            ..supervisor(base.path()).config().clone()
        };
        let supervisor = Supervisor::new(config, "demo/n5");
        supervisor.start().await.unwrap();
        while !base.path().join("ready").exists() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let brake = brake(Some(supervisor), None);
        assert_eq!(brake.manager().unwrap().halt(Duration::ZERO).await, Halted::Stopped);
        assert!(base.path().join("saved").exists(), "it was killed");
    }

    #[tokio::test]
    async fn a_process_that_cannot_be_found_is_not_confirmed_stopped() {
        let base = tempfile::tempdir().unwrap();
        let wrong_pid_files = [None, Some("4194999\n"), Some("garbage"), Some("4194999 7\n")];
        for text in wrong_pid_files {
            if let Some(text) = text {
                fs::write(base.path().join("pid"), text).unwrap();
            }
            let brake = brake(Some(supervisor(base.path())), None);
            assert!(!brake.confirms(false).await, "{text:?}");
        }
        assert!(!brake(None, None).confirms(false).await);
    }

    #[tokio::test]
    async fn a_member_that_never_ran_here_has_stopped_only_if_the_log_tracks_former_hosts() {
        let base = tempfile::tempdir().unwrap();
        let listener = TcpListener::bind(quorate_harness::ports::address()).await.unwrap();
        let probe: Probe = format!("tcp://{}", listener.local_addr().unwrap()).parse().unwrap();
        let brake = brake(Some(supervisor(base.path())), Some(probe));
        assert!(!brake.confirms(true).await, "somebody listens");
        quorate_harness::ports::close(listener);
        assert!(!brake.confirms(false).await);
        assert!(brake.confirms(true).await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_lasting_obstacle_is_published_until_the_member_is_released() {
        let base = tempfile::tempdir().unwrap();
        let brake = brake(Some(supervisor(base.path())), None);
        assert!(!brake.confirms(true).await);
        assert_eq!(*brake.obstacle().borrow(), None, "it may pass");
        tokio::time::advance(PATIENCE).await;
        assert!(!brake.confirms(true).await);
        assert!(brake.obstacle().borrow().as_ref().unwrap().contains("probe.address"));
        brake.let_go().await;
        assert_eq!(*brake.obstacle().borrow(), None);
    }

    fn old_pid_file(base: &Path) -> Option<Supervisor> {
        fs::write(base.join("pid"), "4194999 7\n").unwrap();
        Some(supervisor(base))
    }

    /// A stale pid file beside a process that was started by hand.
    #[tokio::test]
    async fn a_member_that_answers_has_not_stopped_whatever_its_pid_file_says() {
        let base = tempfile::tempdir().unwrap();
        let listener = TcpListener::bind(quorate_harness::ports::address()).await.unwrap();
        let probe: Probe = format!("tcp://{}", listener.local_addr().unwrap()).parse().unwrap();
        let brake = brake(old_pid_file(base.path()), Some(probe));
        assert!(!brake.confirms(false).await);
        fs::write(base.path().join("pid"), "4194999\n").unwrap();
        assert!(!brake.confirms(false).await, "an id alone says no more");
        quorate_harness::ports::close(listener);
        assert!(brake.confirms(false).await, "it ended, and nobody listens");
    }

    /// It was started by hand, and its quorum is lost: health says 503, or nothing at all.
    #[tokio::test]
    async fn a_member_that_answers_badly_or_hangs_has_not_stopped() {
        let base = tempfile::tempdir().unwrap();
        let sick = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mute = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (sick_at, mute_at) = (sick.local_addr().unwrap(), mute.local_addr().unwrap());
        let server = tokio::spawn(async move {
            loop {
                let (mut stream, _) = sick.accept().await.unwrap();
                let answer = b"HTTP/1.1 503 Service Unavailable\r\ncontent-length: 0\r\n\r\n";
                // A client that only checks for a listener has disconnected already.
                let _gone = stream.write_all(answer).await;
            }
        });
        for path in ["http://AT/health", "grpc://AT/ledger.v1.Read", "jsonrpc://AT/#getblockcount"]
        {
            for at in [sick_at, mute_at] {
                let probe = path.replace("AT", &at.to_string());
                let brake = brake(old_pid_file(base.path()), Some(probe.parse().unwrap()));
                assert!(!brake.confirms(false).await, "{probe}");
            }
        }
        server.abort();
        drop((server.await, mute));
    }

    /// A probe without an address cannot see a refused connection, so it confirms nothing.
    #[tokio::test]
    async fn an_inconclusive_probe_does_not_confirm_a_stop_with_an_old_pid_file() {
        let base = tempfile::tempdir().unwrap();
        let pid_file = base.path().join("pid").display().to_string();
        for probe in [format!("process://{pid_file}"), "command:///bin/false".to_owned()] {
            let brake = brake(old_pid_file(base.path()), Some(probe.parse().unwrap()));
            assert!(!brake.confirms(false).await, "{probe}");
        }
    }

    #[tokio::test]
    async fn a_confirmed_stop_is_withdrawn_once_the_members_address_accepts_connections() {
        let base = tempfile::tempdir().unwrap();
        let supervisor = supervisor(base.path());
        supervisor.start().await.unwrap();
        let at = quorate_harness::ports::address();
        let probe: Probe = format!("tcp://{at}").parse().unwrap();
        let brake = brake(Some(supervisor), Some(probe));
        assert!(brake.confirms(false).await, "it ran, and was seen to end");
        let by_hand = TcpListener::bind(at).await.unwrap();
        assert!(!brake.confirms(false).await, "somebody has started it by hand");
        drop(by_hand);
        assert!(brake.confirms(false).await);
    }
}

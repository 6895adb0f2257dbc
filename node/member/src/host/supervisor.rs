//! The supervisor of the member's local process: finds it, stops it with all its children, starts it.
//!
//! The process starts in a group of its own, so that it outlives the agent. It carries the marker
//! `QUORATE_MEMBER` in its environment, by which it is found if its pid file is lost or if it
//! daemonizes.

mod command;
mod exit_file;
mod family;
mod freeze;
mod parent;
mod pid_file;
mod postmaster;
pub(crate) mod stray;

use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering::SeqCst};
use std::time::{Duration, SystemTime};
use std::{fs, io};

use rustix::process::{Pid, Signal};
use serde::{Deserialize, Serialize};
use thiserror::Error;
use tokio::process::{Child, Command};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use self::exit_file::ExitFile;
use self::family::{Family, SignalFailure};
use self::parent::Parent;
pub use self::parent::{enable_member_parents, run_member_parent};
use self::pid_file::PidFile;
pub use self::pid_file::{is_members_own, is_running};
use super::last_run::Ending;
pub use super::procfs::Running;
use super::{patience, procfs};

/// The environment variable by which a started member is found again.
const MARKER: &str = "QUORATE_MEMBER";
/// The time that processes get to end after SIGKILL.
pub(crate) const KILL_GRACE_MS: u64 = 5_000;
/// The time that a daemon gets to finish forking after its start command has exited.
const FORKING: Duration = Duration::from_millis(200);

/// Returns the variable and the value that mark the process of `member`, written `cluster/member`.
///
/// The value includes the pid file, because two deployments on a host may share member names.
#[must_use]
pub fn process_marker(member: &str, pid_file: &Path) -> (&'static str, String) {
    let path = std::path::absolute(pid_file).unwrap_or_else(|_| pid_file.to_owned());
    (MARKER, format!("{member} {}", path.display()))
}

/// The process this agent may restart: the table `[member_process]`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct ProcessConfig {
    /// Program and arguments. No shell is involved.
    pub command: Vec<String>,
    /// The pid file. The agent writes it, unless its folder is another user's. It also reads one that
    /// the member or a script wrote.
    pub pid_file: PathBuf,
    /// Working directory of the process.
    pub directory: Option<PathBuf>,
    /// The file for its output, which is otherwise discarded.
    pub log_file: Option<PathBuf>,
    /// Environment variables added to this agent's.
    #[serde(default)]
    pub environment: std::collections::BTreeMap<String, String>,
    /// Milliseconds between SIGTERM and SIGKILL.
    #[serde(default = "crate::host::number::<10_000>")]
    pub stop_grace_ms: u64,
    /// Milliseconds for which a restarted process must live and answer, to count as healed.
    #[serde(default = "crate::host::number::<30_000>")]
    pub stable_ms: u64,
    /// Milliseconds after a start within which it must first answer its probe. Until then it is not
    /// restarted.
    #[serde(default = "crate::host::number::<10_000>")]
    pub start_ms: u64,
}

/// The state of the member's process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Found {
    /// It runs.
    Running(Running),
    /// The pid file names one, and it has ended: by id and start time, or no process has the id.
    Ended,
    /// No process is identified; it may be running.
    Unknown,
}

/// A failure to stop or start a process.
#[derive(Debug, Error)]
#[allow(missing_docs, reason = "the names describe the variants and fields")]
pub enum SupervisorError {
    /// The configuration names no program.
    #[error("member_process.command is empty")]
    NoCommand,
    /// The program could not be started. Nothing runs.
    #[error("cannot start {program}: {source}")]
    Start { program: String, source: io::Error },
    #[error("process {pid} is still running {grace_ms} ms after SIGKILL")]
    Unkillable {
        pid: i32,
        /// How long was waited.
        grace_ms: u64,
    },
    #[error("cannot signal process {pid}: {source}")]
    Signal { pid: i32, source: io::Error },
    /// The pid file could not be written; the process runs and is found by its marker.
    #[error("cannot write pid file {path}: {source}")]
    PidFile { path: PathBuf, source: io::Error },
}

fn denied((pid, source): SignalFailure) -> SupervisorError {
    SupervisorError::Signal { pid, source }
}

/// Sends `signals` to `family`, and kills what is left of it after `grace`.
async fn end(
    mut family: Family<'_>,
    signals: &[Signal],
    mut grace: Duration,
) -> Result<(), SupervisorError> {
    if signals.contains(&Signal::TERM) {
        let (begin, wakes) = (Instant::now(), signals.contains(&Signal::CONT));
        family.interrupt(postmaster::is_postmaster, wakes, grace).await.map_err(denied)?;
        grace = grace.saturating_sub(begin.elapsed());
    }
    signals.iter().try_for_each(|signal| family.signal(*signal)).map_err(denied)?;
    if family.oldest().is_none() || family.ends_within(grace).await {
        return Ok(());
    }
    let dying = patience::for_process(Duration::from_millis(KILL_GRACE_MS), None);
    match family.kill(dying).await.map_err(denied)? {
        Some(Running { pid, .. }) => {
            Err(SupervisorError::Unkillable { pid, grace_ms: KILL_GRACE_MS })
        }
        None => Ok(()),
    }
}

/// A started process, and the result of writing its pid file.
struct Launched {
    running: Running,
    pid_file: io::Result<()>,
}

/// Finds, stops and starts the one process it was configured for.
#[derive(Debug, Clone)]
pub struct Supervisor {
    config: ProcessConfig,
    /// `QUORATE_MEMBER=…`.
    marker: String,
    /// The addresses at which the member is probed, as `host:port`.
    addresses: Vec<String>,
    /// The id of the last start command; 0 if there was none or it has failed.
    launched: Arc<AtomicI32>,
}

impl Supervisor {
    /// Creates a supervisor for `member`, written `cluster/member`.
    #[must_use]
    pub fn new(config: ProcessConfig, member: &str) -> Self {
        let (name, value) = process_marker(member, &config.pid_file);
        let marker = format!("{name}={value}");
        Self { config, marker, addresses: Vec::new(), launched: Arc::default() }
    }

    /// Sets the member's addresses, which help to recognize a process that others started.
    #[must_use]
    pub fn serving(self, addresses: Vec<String>) -> Self {
        Self { addresses, ..self }
    }

    /// Returns the configuration.
    #[must_use]
    pub fn config(&self) -> &ProcessConfig {
        &self.config
    }

    /// Returns the member's main process: the one that the pid file names, or else the oldest one with
    /// the marker. Children that a crashed main process left in its group do not count.
    #[must_use]
    pub fn find(&self) -> Option<Running> {
        let file = PidFile::read(&self.config.pid_file);
        let named = file.and_then(|file| file.process().filter(|it| self.is_member(&file, *it)));
        named.or_else(|| {
            let ended = file.map(|file| file.pid).filter(|pid| procfs::alive(*pid).is_none());
            self.oldest_marked(ended)
        })
    }

    /// Returns what is known of the member's processes. One that cannot be found may still run.
    #[must_use]
    pub fn look(&self) -> Found {
        if let Some(running) = self.find().or_else(|| self.family(None).oldest()) {
            return Found::Running(running);
        }
        // An id that is in use may be another program's, or the member's under another name.
        match PidFile::read(&self.config.pid_file) {
            Some(file) if file.process().is_none() => Found::Ended,
            Some(_) | None => Found::Unknown,
        }
    }

    /// Returns the way in which the member's main process has ended.
    pub fn ending(&self) -> Ending {
        self.find().map_or_else(|| exit_file::ending(&self.config.pid_file), |_| Ending::NotEnded)
    }

    /// Returns whether a process was started after the member last `answered`, in microseconds.
    pub fn was_started_after(&self, answered: u64) -> bool {
        let written = fs::metadata(&self.config.pid_file).and_then(|it| it.modified()).ok();
        let written = written.and_then(|at| at.duration_since(SystemTime::UNIX_EPOCH).ok());
        written.is_some_and(|at| at > Duration::from_micros(answered))
    }

    /// Returns the exit code of the process that last `answered` at that time, in microseconds.
    pub fn exit_code(&self, answered: u64) -> Option<i32> {
        exit_file::exit_code(&self.config.pid_file)
            .filter(|_| !self.was_started_after(answered) && self.find().is_none())
    }

    /// Returns whether the process that last `answered` at that time, in microseconds, has closed its
    /// port and is still within the time for a shutdown.
    pub(crate) async fn is_shutting_down(&self, answered: u64) -> bool {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let silent = now.saturating_sub(Duration::from_micros(answered));
        let grace = patience::for_process(Duration::from_millis(self.config.stop_grace_ms), None);
        let is_due = silent < grace && self.find().and_then(Running::age) > Some(silent);
        let Some(address) = self.addresses.first().filter(|_| is_due) else { return false };
        let connected = quorate_platform::resolve::connect(address).await;
        connected.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
    }

    /// Returns whether the process with the id of `file` is the member. Without the marker, that takes
    /// two of three signs, because the id may have been reused: the process is older than the file, it
    /// runs the configured command, it listens at the member's address.
    fn is_member(&self, file: &PidFile, running: Running) -> bool {
        // Start times count from the boot, so they identify a process only within one boot.
        if file.start.is_some() && file.written.is_some() {
            return true;
        }
        let is_older = file.start.is_some() || file.postdates(running);
        let (pid, runs) = (running.pid, self.runs_command(running.pid));
        (is_older && runs)
            || procfs::carries(pid, &self.marker)
            || ((is_older || runs) && self.listens(pid))
    }

    /// Returns whether this agent's start command began the process, and not a service manager or a person.
    pub fn has_started(&self, running: Running) -> bool {
        procfs::carries(running.pid, &self.marker)
    }

    fn runs_command(&self, pid: i32) -> bool {
        command::runs(&self.config.command, &procfs::command_line(pid))
    }

    fn listens(&self, pid: i32) -> bool {
        self.addresses.iter().any(|address| procfs::listens(pid, address))
    }

    fn oldest_marked(&self, except_group: Option<i32>) -> Option<Running> {
        procfs::all()
            .filter(|it| Some(it.group) != except_group)
            .map(|stat| stat.running)
            .filter(|running| procfs::carries(running.pid, &self.marker))
            .min_by_key(|running| (running.start, running.pid))
    }

    /// Collects the processes of `root`, and those left in the group of a main process that crashed.
    fn family(&self, root: Option<Running>) -> Family<'_> {
        let file = PidFile::read(&self.config.pid_file);
        let ended = file.filter(|file| file.written.is_some() && procfs::alive(file.pid).is_none());
        let is_ours =
            |pid| procfs::carries(pid, &self.marker) || self.runs_command(pid) || self.listens(pid);
        let group = ended.map(|file| file.pid).filter(|group| {
            procfs::all().any(|stat| stat.group == *group && is_ours(stat.running.pid))
        });
        Family::of(&self.marker, root, group)
    }

    /// Signals the process alone, not its children.
    pub fn tell(&self, running: Running, signal: Signal) -> Result<(), SupervisorError> {
        let refused = |source: io::Error| denied((running.pid, source));
        let pid = Pid::from_raw(running.pid).filter(|_| running.is_alive());
        let gone = || refused(io::Error::other("it has ended"));
        rustix::process::kill_process(pid.ok_or_else(gone)?, signal).map_err(|e| refused(e.into()))
    }

    /// Stops `running` with its group and its descendants: SIGTERM, the grace, SIGKILL. A database's
    /// postmaster first gets SIGINT alone, and the grace to end its children.
    pub async fn stop(&self, running: Running) -> Result<(), SupervisorError> {
        self.stop_within(running, Duration::MAX).await
    }

    /// Stops `running` like [`Self::stop`], with a grace of at most `grace`.
    pub async fn stop_within(
        &self,
        running: Running,
        grace: Duration,
    ) -> Result<(), SupervisorError> {
        self.terminate(Some(running), &[Signal::TERM], grace).await
    }

    /// Stops `running` like [`Self::stop_within`], and wakes a paused process so that it can shut down
    /// in order. A member that must not serve again is never woken.
    pub(crate) async fn stop_for_restart(
        &self,
        running: Running,
        grace: Duration,
    ) -> Result<(), SupervisorError> {
        self.begin_restart();
        self.terminate(Some(running), &[Signal::TERM, Signal::CONT], grace).await
    }

    /// Discards the exit status of the current run. If this agent dies between the stop and the start,
    /// its successor must not find the status of a stop by hand.
    pub fn begin_restart(&self) {
        exit_file::discard(&self.config.pid_file);
    }

    /// Kills `running` with its group and its descendants at once.
    pub async fn kill(&self, running: Running) -> Result<(), SupervisorError> {
        self.terminate(Some(running), &[Signal::KILL], Duration::ZERO).await
    }

    async fn terminate(
        &self,
        root: Option<Running>,
        signals: &[Signal],
        grace: Duration,
    ) -> Result<(), SupervisorError> {
        // A successor carries the marker too, and the caller does not mean that one.
        if root.is_some_and(|root| !root.is_alive()) && self.find().is_some() {
            return Ok(());
        }
        let grace = grace.min(Duration::from_millis(self.config.stop_grace_ms));
        end(self.family(root), signals, grace).await
    }

    /// Starts the process in a group of its own and writes the pid file. Children that a crashed
    /// predecessor left behind are stopped first, because they may hold its ports and locks.
    /// If the member runs already, that process is returned.
    pub async fn start(&self) -> Result<Running, SupervisorError> {
        Ok(self.start_unless_running().await?.0)
    }

    /// Does the same, and also returns whether this call has started the process.
    pub async fn start_unless_running(&self) -> Result<(Running, bool), SupervisorError> {
        let program = self.config.command.first().ok_or(SupervisorError::NoCommand)?;
        let parent = Parent::ready().await;
        let path = &self.config.pid_file;
        let _turn = pid_file::take_turn(path).await;
        if self.find().is_none() {
            self.terminate(None, &[Signal::TERM], Duration::MAX).await?;
        }
        if let Some(running) = self.find() {
            return Ok((running, false));
        }
        pid_file::give_back(path);
        // If the parent starts nothing, this process tries too, and so learns the cause.
        let Launched { running, pid_file } = match parent.and_then(|parent| parent.launch(self)) {
            Some(launched) => launched,
            None => {
                let failed = |source| SupervisorError::Start { program: program.clone(), source };
                self.command().and_then(|command| self.launch(command)).map_err(failed)?.0
            }
        };
        pid_file.map_err(|source| SupervisorError::PidFile { path: path.clone(), source })?;
        Ok((running, true))
    }

    /// Prepares the start command. This opens the log file, and so waits for its disk.
    fn command(&self) -> io::Result<Command> {
        let (program, arguments) =
            self.config.command.split_first().ok_or(io::ErrorKind::InvalidInput)?;
        let mut command = Command::new(program);
        command
            .args(arguments)
            // These address the agent's own unit.
            .env_remove("NOTIFY_SOCKET")
            .env_remove("WATCHDOG_USEC")
            .env_remove("WATCHDOG_PID")
            .envs(&self.config.environment)
            .envs(self.marker.split_once('='))
            .stdin(Stdio::null())
            .stdout(self.output()?)
            .stderr(self.output()?)
            .process_group(0)
            .kill_on_drop(false);
        if let Some(directory) = &self.config.directory {
            command.current_dir(directory);
        }
        Ok(command)
    }

    /// Starts `command` as a child of this process. Also returns the task that records its status.
    fn launch(&self, mut command: Command) -> io::Result<(Launched, JoinHandle<()>)> {
        let path = &self.config.pid_file;
        let before = pid_file::version(path);
        let child = command.spawn()?;
        // The child is not reaped yet, so its start time can be read even if it has exited.
        let started = child
            .id()
            .and_then(|pid| procfs::unreaped(i32::try_from(pid).ok()?))
            .ok_or_else(|| io::Error::other("it is not in /proc"))?;
        self.launched.store(started.pid, SeqCst);
        let written = pid_file::write(path, before.as_ref(), started);
        let record = ExitFile::create(path, started);
        let reaper = quorate_platform::task::spawn(self.clone().reap(child, started, record));
        Ok((Launched { running: started, pid_file: written }, reaper))
    }

    /// Returns whether the last start command still runs or has exited with 0. In the second case its
    /// daemon may yet appear.
    pub fn start_has_not_failed(&self) -> bool {
        self.launched.load(SeqCst) != 0
    }

    fn note_failed_start(&self, pid: i32) {
        let _superseded = self.launched.compare_exchange(pid, 0, SeqCst, SeqCst);
    }

    /// Waits for the start command. If it daemonized and the daemon keeps no pid file, records the daemon.
    async fn reap(self, mut child: Child, started: Running, record: Option<ExitFile>) {
        let begin = Instant::now();
        let status = child.wait().await.ok();
        // The record counts only while the pid file names this process, and so never for a daemon.
        if let Some((record, status)) = record.zip(status) {
            record.finish(status);
        }
        let succeeded = status.is_some_and(|status| status.success());
        let limit = patience::for_process(Duration::from_millis(self.config.start_ms), None);
        if !succeeded || begin.elapsed() > limit {
            return self.note_failed_start(started.pid);
        }
        tokio::time::sleep(FORKING).await;
        let path = &self.config.pid_file;
        let before = pid_file::version(path);
        if let Some(daemon) = self.oldest_marked(None)
            && PidFile::read(path).is_some_and(|file| file.pid == started.pid)
            && let Err(error) = pid_file::write(path, before.as_ref(), daemon)
        {
            tracing::warn!(path = %path.display(), %error, "cannot write the daemon's pid file");
        }
    }

    fn output(&self) -> io::Result<Stdio> {
        let Some(path) = &self.config.log_file else { return Ok(Stdio::null()) };
        Ok(fs::OpenOptions::new().create(true).append(true).mode(0o640).open(path)?.into())
    }
}

//! Starts, finds and stops daemons that run in the background, without a service manager.
//!
//! A daemon is found by its command line and by the files that it holds open. A recorded process id
//! could name another process after a reboot, and must never decide who gets a signal.

use std::fs::{self, File, TryLockError};
use std::io::{self, Seek as _, SeekFrom};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use quorate_platform::identity::Role;
use quorate_platform::proc::{self, Stat};
use quorate_platform::wait::Wait;
use quorate_platform::{file, pace};
use rustix::process::{Pid, Signal, kill_process};

use crate::failure::{Failure, LocalReason};

/// The time that a daemon gets to finish its work after SIGTERM.
const STOPS_WITHIN: Duration = Duration::from_secs(60);
/// The interval between two looks at a process.
pub(crate) const POLL: Duration = Duration::from_millis(50);

/// Starts `command` out of reach of the terminal's Ctrl-C, and appends its output to `log`.
///
/// # Errors
/// The log cannot be opened, or the program cannot be started.
pub fn spawn(command: &mut Command, log: &Path) -> io::Result<Child> {
    let log = File::options().create(true).append(true).mode(0o600).open(log)?;
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).process_group(0).spawn()
}

/// Returns this program, under a name that needs no right to the directories above it.
pub(crate) fn own_program() -> Command {
    let mut command = Command::new("/proc/self/exe");
    command.arg0("quorate");
    command
}

/// Waits until no other command works on `directory`, and keeps others out while the file is open.
pub(crate) async fn lock(directory: &Path) -> Result<File, Failure> {
    let file = File::open(directory).map_err(|error| Failure::file(directory, error))?;
    loop {
        match file.try_lock() {
            Ok(()) => return Ok(file),
            Err(TryLockError::WouldBlock) => tokio::time::sleep(POLL).await,
            Err(TryLockError::Error(error)) => return Err(Failure::file(directory, error)),
        }
    }
}

/// Checks that a daemon could listen at `address`.
///
/// # Errors
/// It could not.
pub fn check_free(address: SocketAddr) -> Result<(), Failure> {
    TcpListener::bind(address).map(drop).map_err(|error| {
        let port = address.port();
        let message = if error.kind() == io::ErrorKind::AddrInUse {
            format!("port {port} is taken by another process")
        } else {
            format!("cannot listen on port {port}: {error}")
        };
        Failure::local(LocalReason::PortBusy, message).with("port", port)
    })
}

/// The folder of a coordinator or an agent, with its log beside it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Folder {
    pub(crate) role: Role,
    /// Its absolute path.
    pub(crate) path: PathBuf,
    /// The directory in which an installed daemon has its store.
    pub(crate) state_directory: Option<PathBuf>,
}

impl Folder {
    pub(crate) const fn new(role: Role, path: PathBuf) -> Self {
        Self { role, path, state_directory: None }
    }

    pub(crate) fn config(&self) -> PathBuf {
        self.path.join(format!("{}.toml", self.role))
    }

    pub(crate) fn name(&self) -> String {
        self.path.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    fn log(&self) -> PathBuf {
        file::with_suffix(&self.path, ".log")
    }

    /// Starts its daemon with this program.
    pub(crate) fn start(&self) -> Result<Started, Failure> {
        let log = self.log();
        let log_offset = log.metadata().map_or(0, |it| it.len());
        let started = std::env::current_exe().and_then(|program| {
            let mut command = Command::new(program);
            command.args([self.role.as_str(), "run", "--config"]).arg(self.config());
            spawn(command.arg("--output=json").env_remove("NOTIFY_SOCKET"), &log)
        });
        let child = started.map_err(|error| Failure::file(&log, error))?;
        Ok(Started { daemon: self.clone(), child, log_offset })
    }

    /// Returns its daemon's process, also if the folder has been moved or deleted since the start.
    pub(crate) fn process(&self) -> Option<Pid> {
        let identity = |path: PathBuf| fs::metadata(path).ok().map(|it| (it.dev(), it.ino()));
        let own_files = proc::entries(self.path.join("data")).chain([self.log()]);
        let own_files = Vec::from_iter(own_files.filter_map(identity));
        let mounts = |process: &Path| fs::read_link(process.join("ns/mnt")).ok();
        let own_mounts = mounts(Path::new("/proc/self"));
        proc::entries("/proc").find_map(|process| {
            let pid = Pid::from_raw(proc::number(&process)?)?;
            let line = file::read(process.join("cmdline"), file::TEXT_BYTES_MAX).ok()?;
            let words = Vec::from_iter(line.split(|byte| *byte == 0));
            let [_, role, b"run", b"--config", config, ..] = words[..] else { return None };
            let has_path = config == self.config().as_os_str().as_bytes()
                && own_mounts.is_some()
                && mounts(&process) == own_mounts;
            let mut open_files = proc::entries(process.join("fd")).filter_map(identity);
            let is_own = has_path || open_files.any(|open| own_files.contains(&open));
            (role == self.role.as_str().as_bytes() && is_own).then_some(pid)
        })
    }

    /// Stops its daemon in order, and waits for its end. Returns whether it ran.
    pub(crate) async fn stop(&self) -> Result<bool, Failure> {
        let Some(pid) = self.process() else { return Ok(false) };
        let (name, number) = (self.name(), pid.as_raw_nonzero());
        let start_time = || Stat::of(number).filter(|it| !it.has_ended).map(|it| it.start);
        let started = start_time();
        if let Err(error) = kill_process(pid, Signal::TERM)
            && error != rustix::io::Errno::SRCH
        {
            let message = format!("cannot stop {name}, process {number}: {error}");
            return Err(Failure::local(LocalReason::ServerFailed, message)
                .help("run this command as the user who started it"));
        }
        let wait = Wait::at_most(pace::stretch(STOPS_WITHIN), POLL);
        while started.is_some() && start_time() == started {
            if !wait.again().await {
                let message = format!("{name}, process {number}, has not ended yet");
                return Err(Failure::local(LocalReason::WaitTimedOut, message)
                    .help("repeat this command; a second signal ends it at once"));
            }
        }
        Ok(true)
    }
}

/// A daemon that this process has started. It goes on running when this is dropped.
#[derive(Debug)]
pub(crate) struct Started {
    pub(crate) daemon: Folder,
    child: Child,
    /// The size of its log before the start.
    log_offset: u64,
}

impl Started {
    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Fails with the daemon's own error if it has ended.
    pub(crate) fn check_alive(&mut self) -> Result<(), Failure> {
        let Ok(Some(status)) = self.child.try_wait() else { return Ok(()) };
        let (error, log) = (self.last_error().unwrap_or_default(), self.daemon.log());
        let cause = error["message"].as_str().map_or_else(|| status.to_string(), str::to_owned);
        let help = error["help"].as_str().unwrap_or("correct the error, and repeat this command");
        let message = format!("{} has ended: {cause}", self.daemon.name());
        Err(Failure::local(LocalReason::ServerFailed, message)
            .help(format!("{help}. Its log is {}", log.display())))
    }

    fn last_error(&self) -> Option<serde_json::Value> {
        let mut log = File::open(self.daemon.log()).ok()?;
        log.seek(SeekFrom::Start(self.log_offset)).ok()?;
        last_error(&file::read_from(log, file::SYSTEM_BYTES_MAX).ok()?)
    }
}

/// Returns the last failure in a daemon's `output`.
pub(crate) fn last_error(output: &[u8]) -> Option<serde_json::Value> {
    output.rsplit(|byte| *byte == b'\n').chain([output]).find_map(|line| {
        let event: serde_json::Value = serde_json::from_slice(line).ok()?;
        event.get("error").filter(|error| error.is_object()).cloned()
    })
}

//! Child processes that are killed when dropped, and their cost as the kernel counts it.

use std::ffi::OsStr;
use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use serde::{Deserialize, Serialize};

/// A child process that is killed when dropped.
#[derive(Debug)]
pub struct Daemon {
    /// The process, for access to its pipes.
    pub child: Child,
    started: Instant,
    leads_group: bool,
}

impl From<Child> for Daemon {
    fn from(child: Child) -> Self {
        Self { child, started: Instant::now(), leads_group: false }
    }
}

impl Daemon {
    /// Starts `command` and appends its output to `log`. An error names the program or the log.
    pub fn spawn(command: &mut Command, log: &Path) -> io::Result<Self> {
        let named = |path: &Path, error| io::Error::other(format!("{}: {error}", path.display()));
        let file = OpenOptions::new().create(true).append(true).open(log);
        let file = file.map_err(|error| named(log, error))?;
        command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file);
        let started = Instant::now();
        let child =
            command.spawn().map_err(|error| named(command.get_program().as_ref(), error))?;
        Ok(Self { child, started, leads_group: false })
    }

    /// Starts `command` in a process group of its own, so that signals also reach its children.
    pub fn spawn_group(command: &mut Command, log: &Path) -> io::Result<Self> {
        let mut daemon = Self::spawn(command.process_group(0), log)?;
        daemon.leads_group = true;
        Ok(daemon)
    }

    /// Returns the process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Returns the time since the start.
    pub fn age(&self) -> Duration {
        self.started.elapsed()
    }

    /// Returns the exit status if the process has ended.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().ok().flatten()
    }

    /// Sends a signal to the process, or to its group if it has one of its own.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        let send = if self.leads_group { kill_process_group } else { kill_process };
        Ok(send(Pid::from_child(&self.child), signal)?)
    }

    /// Kills only the process itself, and leaves the rest of its group running.
    pub fn spare_group(mut self) {
        self.leads_group = false;
    }

    /// Sends SIGKILL, unless the process has ended already, and waits for its end.
    pub fn kill(&mut self) {
        if self.leads_group {
            drop(self.signal(Signal::KILL));
            self.leads_group = false;
        }
        drop(self.child.kill().and_then(|()| self.child.wait()));
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Returns whether an inherited variable would apply this host's own settings to a test's process.
fn is_host_setting(name: &str) -> bool {
    const PREFIXES: [&str; 5] = ["QUORATE_", "ETCD", "WATCHDOG_", "NOTIFY_SOCKET", "SSH_AUTH_SOCK"];
    PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        || name.to_ascii_lowercase().ends_with("_proxy")
}

/// Returns a command that sees neither this host's variables for Quorate nor the user's client configuration.
pub fn isolated(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    hide_variables(&mut command, is_host_setting);
    command.env("XDG_CONFIG_HOME", "/nonexistent");
    command
}

/// Keeps a command from inheriting the variables whose names `is_hidden` accepts.
fn hide_variables(command: &mut Command, is_hidden: impl Fn(&str) -> bool) {
    for (name, _) in std::env::vars_os().filter(|(name, _)| is_hidden(&name.to_string_lossy())) {
        command.env_remove(name);
    }
}

/// Returns the [`isolated`] command for a program and its arguments, behind a `prefix` that replaces itself with it.
pub fn command(prefix: &[String], words: &[impl AsRef<OsStr>]) -> Command {
    let mut words = prefix.iter().map(OsStr::new).chain(words.iter().map(AsRef::as_ref));
    let mut command = isolated(words.next().expect("a program"));
    command.args(words).stdin(Stdio::null());
    command
}

/// Returns the process id at the start of a pid file.
pub fn read_pid(file: &Path) -> Option<i32> {
    std::fs::read_to_string(file).ok()?.split_whitespace().next()?.parse().ok()
}

/// Returns a field of `/proc/<pid>/stat`, numbered as in proc(5) and from 3 on.
pub fn stat_field(pid: u32, number: usize) -> io::Result<String> {
    let text = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
    // Field 2, the name, is in brackets and may contain anything.
    let field = text.rsplit_once(')').and_then(|(_, rest)| rest.split_whitespace().nth(number - 3));
    field.map(str::to_owned).ok_or_else(|| io::Error::other(format!("/proc/{pid}/stat: {text}")))
}

/// Returns the user and system CPU time that all threads of a process have used.
pub fn cpu_time(pid: u32) -> io::Result<Duration> {
    let ticks = |number| stat_field(pid, number)?.parse::<u64>().map_err(io::Error::other);
    // Linux reports 100 ticks a second to user space.
    Ok(Duration::from_millis((ticks(14)? + ticks(15)?) * 10))
}

/// The memory of one process.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub struct Memory {
    pub rss_bytes: u64,
    /// The part of it that no file backs: heap and stacks.
    pub anonymous_bytes: u64,
    pub peak_bytes: u64,
}

impl Memory {
    /// Reads `/proc/<pid>/status`.
    pub fn of(pid: u32) -> io::Result<Self> {
        let text = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
        let field = |name: &str| {
            let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
            let kib = line.and_then(|rest| rest.split_whitespace().next()?.parse::<u64>().ok());
            kib.map(|kib| kib * 1024).ok_or_else(|| io::Error::other(format!("{pid}: no {name}")))
        };
        Ok(Self {
            rss_bytes: field("VmRSS")?,
            anonymous_bytes: field("RssAnon")?,
            peak_bytes: field("VmHWM")?,
        })
    }
}

/// Writes a program that a test will start.
///
/// Another process writes it. If this one had the file open, another test's child could inherit the
/// descriptor between fork and exec, and starting the program would fail with `ETXTBSY`.
pub fn write_executable(path: &Path, text: &str) {
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", r#"cat > "$1" && chmod 755 "$1""#, "sh"]).arg(path).stdin(Stdio::piped());
    let mut shell = shell.spawn().expect("sh");
    shell.stdin.take().expect("its input").write_all(text.as_bytes()).expect("the text");
    assert!(shell.wait().expect("sh").success(), "{}", path.display());
}

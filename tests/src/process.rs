//! A child process that can be killed and started again.
//!
//! Each runs in its own process group, so that SIGKILL also reaches its children, and appends to a log file.

use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;

use quorate_harness::launcher::Launcher;
use quorate_harness::process::{Daemon, isolated, stat_field};
pub use quorate_harness::process::{Memory, cpu_time, write_executable};
use rustix::process::Signal;

use crate::namespaces::Namespaces;
use crate::wait;

/// A process that may be running. Dropping it kills it.
#[derive(Debug)]
pub struct Process {
    name: String,
    program: PathBuf,
    arguments: Vec<String>,
    /// Variables added to this process's own.
    environment: Vec<(String, String)>,
    log: PathBuf,
    child: Option<Daemon>,
}

impl Process {
    /// Returns a process for the program and arguments in `command`, not running yet.
    pub fn of(name: impl Into<String>, command: &[String], log: PathBuf) -> Self {
        let (program, arguments) = (PathBuf::from(&command[0]), command[1..].to_vec());
        Self { name: name.into(), program, arguments, environment: Vec::new(), log, child: None }
    }

    /// Returns the `coordinator` or `agent` with this id and configuration file, not running yet.
    #[must_use]
    pub fn daemon(launcher: &Launcher, role: &str, id: &str, config: &Path) -> Self {
        let (name, command) = (format!("{role}-{id}"), launcher.daemon(&[], role, config));
        let words = std::iter::once(command.get_program()).chain(command.get_args());
        let words: Vec<String> = words.map(|word| word.display().to_string()).collect();
        let mut process = Self::of(&name, &words, launcher.log(&name));
        process
            .environment
            .extend(launcher.log_filter.clone().map(|it| ("QUORATE_LOG".into(), it)));
        process
    }

    /// Its name in messages.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// From the next start on it is this program, with these variables too.
    pub fn runs_as(&mut self, program: PathBuf, variables: &[(&str, String)]) {
        self.program = program;
        self.runs_with(variables);
    }

    /// From the next start on it has these variables too.
    pub fn runs_with(&mut self, variables: &[(&str, String)]) {
        let more = variables.iter().map(|(name, value)| ((*name).to_owned(), value.clone()));
        self.environment.extend(more);
    }

    /// From the next start on it runs on this machine.
    pub fn runs_on(&mut self, machines: &Namespaces, at: u8) {
        let mut words = machines.on(at);
        let entry = PathBuf::from(words.remove(0));
        let program = std::mem::replace(&mut self.program, entry);
        words.push(program.display().to_string());
        self.arguments.splice(0..0, words);
    }

    /// Starts it.
    pub fn start(&mut self) {
        assert!(!self.is_running(), "{} runs already", self.name);
        self.forget();
        let mut command = isolated(&self.program);
        command.args(&self.arguments).envs(self.environment.iter().cloned());
        let child = Daemon::spawn_group(&mut command, &self.log);
        self.child = Some(child.unwrap_or_else(|error| panic!("{}: {error}", self.name)));
    }

    /// Forgets a process that has ended. The processes that it started keep running.
    fn forget(&mut self) {
        self.child.take().into_iter().for_each(Daemon::spare_group);
    }

    /// Its process id while it runs.
    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Daemon::pid)
    }

    /// Whether it has been started and has not ended.
    pub fn is_running(&mut self) -> bool {
        self.child.as_mut().is_some_and(|child| child.ended().is_none())
    }

    /// Whether a signal has stopped it.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        self.pid().is_some_and(|pid| stat_field(pid, 3).is_ok_and(|state| state == "T"))
    }

    /// kill -9 of its whole group, and waits until it is gone. Nothing if it does not run.
    pub fn kill(&mut self) {
        self.child = None;
    }

    /// Asks it to end, and waits until it has.
    pub async fn stop(&mut self, limit: Duration) -> ExitStatus {
        self.signal(Signal::TERM);
        self.ended(limit).await
    }

    /// Sends a signal to its group.
    pub fn signal(&self, signal: Signal) {
        // The process may have ended by itself.
        drop(self.child.as_ref().map(|child| child.signal(signal)));
    }

    /// Waits for its end.
    pub async fn ended(&mut self, limit: Duration) -> ExitStatus {
        let what = format!("{} ends\n{}", self.name, self.log_tail());
        let child = self.child.as_mut().unwrap_or_else(|| panic!("{} runs", self.name));
        let status = wait::until(&what, limit, async || child.ended()).await;
        self.forget();
        status
    }

    /// Returns the path of its log.
    #[must_use]
    pub fn log_path(&self) -> &Path {
        &self.log
    }

    /// Everything it has written.
    #[must_use]
    pub fn log_text(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(&self.log).unwrap_or_default()).into_owned()
    }

    /// The last lines it has written.
    #[must_use]
    pub fn log_tail(&self) -> String {
        let text = self.log_text();
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(15)..].join("\n")
    }
}

/// The exit code, or the signal as a shell writes it.
#[must_use]
pub fn code_of(status: ExitStatus) -> i32 {
    status.code().or_else(|| status.signal().map(|signal| 128 + signal)).unwrap_or(-1)
}

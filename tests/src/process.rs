//! A child process that can be killed and started again.
//!
//! Each runs in its own process group, so that SIGKILL also reaches its children, and appends to a log file.

use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use quorate_harness::process::{Daemon, stat_field};
pub use quorate_harness::process::{Memory, cpu_time, write_executable};
use rustix::process::Signal;

use crate::namespaces::Namespaces;
use crate::wait;

/// The command of a process.
#[derive(Debug, Clone)]
pub struct Spec {
    /// Its name in messages.
    pub name: String,
    /// The program.
    pub program: PathBuf,
    /// Its arguments.
    pub arguments: Vec<String>,
    /// Variables added to this process's own.
    pub environment: Vec<(String, String)>,
    /// The file for standard output and standard error.
    pub log: PathBuf,
}

/// A process that may be running. Dropping it kills it.
#[derive(Debug)]
pub struct Process {
    spec: Spec,
    child: Option<Daemon>,
}

impl Process {
    /// A process that is not running yet.
    #[must_use]
    pub fn new(spec: Spec) -> Self {
        Self { spec, child: None }
    }

    /// Returns a process for the program and arguments in `command`, not running yet.
    pub fn of(name: impl Into<String>, command: &[String], log: PathBuf) -> Self {
        let (program, arguments) = (PathBuf::from(&command[0]), command[1..].to_vec());
        Self::new(Spec { name: name.into(), program, arguments, environment: Vec::new(), log })
    }

    /// Its name in messages.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.spec.name
    }

    /// From the next start on it is this program, with these variables too.
    pub fn runs_as(&mut self, program: PathBuf, variables: &[(&str, String)]) {
        self.spec.program = program;
        self.runs_with(variables);
    }

    /// From the next start on it has these variables too.
    pub fn runs_with(&mut self, variables: &[(&str, String)]) {
        let more = variables.iter().map(|(name, value)| ((*name).to_owned(), value.clone()));
        self.spec.environment.extend(more);
    }

    /// From the next start on it runs on this machine.
    pub fn runs_on(&mut self, machines: &Namespaces, at: u8) {
        let mut words = machines.on(at);
        let entry = PathBuf::from(words.remove(0));
        let program = std::mem::replace(&mut self.spec.program, entry);
        words.push(program.display().to_string());
        self.spec.arguments.splice(0..0, words);
    }

    /// Starts it.
    pub fn start(&mut self) {
        assert!(!self.is_running(), "{} runs already", self.spec.name);
        self.forget();
        let mut command = Command::new(&self.spec.program);
        command.args(&self.spec.arguments).envs(self.spec.environment.iter().cloned());
        let child = Daemon::spawn_group(&mut command, &self.spec.log);
        self.child = Some(child.unwrap_or_else(|error| panic!("{}: {error}", self.spec.name)));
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
        let what = format!("{} ends\n{}", self.spec.name, self.log_tail());
        let child = self.child.as_mut().unwrap_or_else(|| panic!("{} runs", self.spec.name));
        let status = wait::until(&what, limit, async || child.ended()).await;
        self.forget();
        status
    }

    /// Returns the path of its log.
    #[must_use]
    pub fn log_path(&self) -> &Path {
        &self.spec.log
    }

    /// Everything it has written.
    #[must_use]
    pub fn log_text(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(&self.spec.log).unwrap_or_default()).into_owned()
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

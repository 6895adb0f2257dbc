//! A child process that writes to a log file and is killed when dropped.

use std::fs::OpenOptions;
use std::path::Path;
use std::process::{Child, Command, Stdio};

#[derive(Debug)]
pub(crate) struct Daemon(Child);

impl Daemon {
    /// Starts `command` behind `prefix`, which must replace itself with the command.
    pub(crate) fn start(prefix: &[String], command: &[&str], log: &Path) -> Self {
        let mut words = prefix.iter().map(String::as_str).chain(command.iter().copied());
        let output = || OpenOptions::new().create(true).append(true).open(log).expect("a log file");
        let child = Command::new(words.next().expect("a program"))
            .args(words)
            .stdin(Stdio::null())
            .stdout(output())
            .stderr(output())
            .spawn();
        Self(child.unwrap_or_else(|error| panic!("cannot start {command:?}: {error}")))
    }

    pub(crate) fn pid(&self) -> u32 {
        self.0.id()
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        // It may have ended already.
        let _ended = self.0.kill().and_then(|()| self.0.wait());
    }
}

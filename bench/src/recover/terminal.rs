//! A command at a terminal, and what a person reads there: prompts, and the steps that others take.

use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{Child, Command};
use tokio::time::timeout;

use super::site::{MEMBERS, Machine, OPERATORS};

/// An unfinished line is a prompt once nothing has followed it for this long.
const PROMPT_AFTER: Duration = Duration::from_millis(50);

/// The next thing that a terminal shows.
pub(super) enum Shown {
    Line(String),
    Prompt(String),
    End(ExitStatus),
}

/// A command that runs under `script`. Dropping it hangs the terminal up.
pub(super) struct Terminal {
    child: Child,
    unread: Vec<u8>,
}

impl Terminal {
    pub(super) fn open(script: std::process::Command) -> Result<Self> {
        let mut command = Command::from(script);
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn();
        let child = child.context("cannot run `script`; install util-linux")?;
        Ok(Self { child, unread: Vec::new() })
    }

    pub(super) async fn read(&mut self) -> Result<Shown> {
        loop {
            if let Some(end) = self.unread.iter().position(|byte| *byte == b'\n') {
                return Ok(Shown::Line(self.take(end + 1)));
            }
            let output = self.child.stdout.as_mut().context("no pipe")?;
            let read = timeout(PROMPT_AFTER, output.read_buf(&mut self.unread)).await;
            match read.ok().transpose()? {
                Some(0) => return Ok(Shown::End(self.child.wait().await?)),
                None if self.unread.ends_with(b": ") || self.unread.ends_with(b"] ") => {
                    return Ok(Shown::Prompt(self.take(self.unread.len())));
                }
                Some(_) | None => {}
            }
        }
    }

    fn take(&mut self, count: usize) -> String {
        let bytes = Vec::from_iter(self.unread.drain(..count));
        String::from_utf8_lossy(&bytes).trim_end().to_owned()
    }

    pub(super) async fn type_line(&mut self, line: &str) -> Result<()> {
        let input = self.child.stdin.as_mut().context("no pipe")?;
        Ok(input.write_all(format!("{line}\n").as_bytes()).await?)
    }
}

/// A printed command, and where to run it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) on: Machine,
    pub(super) command: String,
}

impl Step {
    /// Returns the step in which the operator on call runs `command`.
    pub(super) fn on_call(command: &str) -> Self {
        Self { on: Machine::ON_CALL, command: command.to_owned() }
    }

    /// Reads the step that ends `screen`: a heading that names a machine, a reason, and an indented
    /// command. One that only resumes an interrupted command is left out.
    ///
    /// # Errors
    /// The step needs a login to the survivor.
    pub(super) fn ending(screen: &[String]) -> Result<Option<Self>> {
        let paragraph = screen.rsplit(String::is_empty).next().unwrap_or_default();
        let is_heading = |line: &String| line.starts_with("On ") || line.starts_with("As root on ");
        let start = paragraph.iter().rposition(is_heading).unwrap_or(paragraph.len());
        let [place, reason @ .., command] = &paragraph[start..] else { return Ok(None) };
        let is_command =
            |line: &String| line.starts_with("  quorate ") || line == "  sudo quorate up";
        let is_void = |line: &String| is_command(line) || line.contains("Only if it has stopped");
        if !is_command(command) || reason.iter().any(is_void) {
            return Ok(None);
        }
        let operator = OPERATORS.into_iter().find(|name| *place == format!("On {name}'s machine"));
        let host = MEMBERS.iter().position(|name| place.ends_with(&format!("host of {name}")));
        let on = match operator.map(Machine::Operator).or(host.map(Machine::Host)) {
            Some(machine) => machine,
            None if place == "On an operator's machine" => Machine::ON_CALL,
            None if place.contains("surviving") => bail!("a step needs the survivor: {command}"),
            None => return Ok(None),
        };
        Ok(Some(Self { on, command: command.trim().to_owned() }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Option<Step>> {
        Step::ending(&Vec::from_iter(text.lines().map(str::to_owned)))
    }

    #[test]
    fn a_step_has_the_machine_of_its_heading() {
        let step = read("On ben's machine\nRun:\n  quorate x").unwrap().unwrap();
        assert_eq!(step.on, Machine::Operator("ben"));
        let step = read("On the new host of n3\n  quorate x").unwrap().unwrap();
        assert_eq!(step, Step { on: Machine::Host(2), ..Step::on_call("quorate x") });
        for other in ["\n  quorate x", "Only if it has stopped, run:\n  quorate x", "Run:"] {
            assert_eq!(read(&format!("On ben's machine\n{other}")).unwrap(), None);
        }
        assert!(read("As root on each surviving coordinator's host\n  quorate x").is_err());
    }
}

//! Prints the reports of `declare-dead`, and waits for the steps of others.

use std::time::Duration;

use quorate_attest::id::ClusterId;
use quorate_attest::shell;
use tokio::time::Instant;

use super::Options;
use super::attested::Attested;
use crate::failure::exit::Exit;
use crate::failure::{Failure, LocalReason};
use crate::guide::console::{Console, Output, command_with};
use crate::guide::report::{Next, Report};

/// The pause between two looks at the deployment.
pub(super) const POLL: Duration = Duration::from_millis(250);

/// Words a missing number of `noun`, such as `2 more votes`.
pub(super) fn more(count: usize, noun: &str) -> String {
    format!("{count} more {noun}{}", if count == 1 { "" } else { "s" })
}

/// The result of one look at the deployment.
pub(super) enum Turn {
    Again,
    End(Exit),
}

/// The printer of reports, which says nothing twice in a row and limits each wait.
pub(super) struct Reporter<'a> {
    args: &'a Options,
    console: &'a dyn Console,
    pub(super) cluster: Option<ClusterId>,
    /// The line of a restore, which replaces that of `declare-dead`.
    pub(super) own_line: Option<shell::Command>,
    /// The stage and the commands of the last report.
    shown: Option<(&'static str, Vec<String>)>,
    noted: String,
    since: Instant,
}

impl<'a> Reporter<'a> {
    pub(super) fn new(args: &'a Options, console: &'a dyn Console) -> Self {
        let (cluster, since) = (args.cluster.clone(), Instant::now());
        Self { args, console, cluster, own_line: None, shown: None, noted: String::new(), since }
    }

    /// Returns whether runs wait for each other, here and by the lines that are printed.
    pub(super) fn waits(&self) -> bool {
        !self.args.no_wait
    }

    pub(super) fn has_reported(&self) -> bool {
        self.shown.is_some()
    }

    /// Returns this command as another machine runs it.
    pub(super) fn line(&self) -> shell::Command {
        let line = shell::quorate("declare-dead");
        let line = self.cluster.iter().fold(line, |line, name| line.argument(name));
        let line = self.own_line.clone().unwrap_or(line);
        if self.waits() { line } else { line.flag("--no-wait") }
    }

    /// Returns the flags that answer an operator's prompts, who attests that `hosts` are off.
    pub(super) fn answers(&self, hosts: &Attested) -> Vec<String> {
        hosts.answers(self.cluster.as_ref().map(|name| name.as_str()))
    }

    /// Introduces the line of a run that may still be waiting.
    pub(super) fn resumes(&self, what: &str) -> String {
        if self.waits() {
            format!("The command that waits there then {what}. Only if it has stopped, run:")
        } else {
            format!("This {what}:")
        }
    }

    /// Prints progress on standard error, unless it is the same as before.
    pub(super) fn note(&mut self, words: String) {
        if self.noted != words {
            self.console.explain(&words);
            self.noted = words;
        }
    }

    /// Starts the limit of the next wait anew, after a step that took time of its own.
    pub(super) fn restart(&mut self) {
        self.since = Instant::now();
    }

    fn print(
        &self,
        (stage, summary): (&'static str, String),
        next: Vec<Next>,
        waits: bool,
    ) -> Result<(), Failure> {
        let cluster = self.cluster.as_ref().map(ToString::to_string);
        self.console.print(Output::Report(&Report { cluster, stage, summary, waits, next }))
    }

    /// Prints the last report.
    pub(super) fn end(
        &mut self,
        (stage, summary): (&'static str, String),
        next: Vec<Next>,
        exit: Exit,
    ) -> Result<Turn, Failure> {
        self.print((stage, summary), next, false)?;
        Ok(Turn::End(exit))
    }

    /// Reports the steps of others, and pauses; or with `--no-wait`, ends with `exit`.
    pub(super) async fn hand_over(
        &mut self,
        (stage, summary): (&'static str, String),
        next: Vec<Next>,
        exit: Exit,
    ) -> Result<Turn, Failure> {
        if !self.waits() {
            return self.end((stage, summary), next, exit);
        }
        let shown = Some((stage, next.iter().map(|it| it.command.clone()).collect::<Vec<_>>()));
        if self.shown != shown {
            self.print((stage, summary), next, true)?;
            self.shown = shown;
            self.restart();
        }
        self.pause().await
    }

    /// Gives a timeout its next step: the typed command, which goes on from there.
    pub(super) fn with_same_command(&self, failure: Failure) -> Failure {
        if failure.kind == Exit::WaitTimedOut {
            return failure.help(command_with(self.console.typed_words(), []));
        }
        failure
    }

    /// Pauses before the next look, unless the wait has reached its limit.
    pub(super) async fn pause(&self) -> Result<Turn, Failure> {
        let limit = self.args.limit;
        if self.since.elapsed() >= limit {
            let message = format!("nothing has happened for {}", humantime::format_duration(limit));
            return Err(self.with_same_command(Failure::local(LocalReason::WaitTimedOut, message)));
        }
        tokio::time::sleep(POLL).await;
        Ok(Turn::Again)
    }

    /// Returns whether `--wait` leaves time for another [pause](Self::pause).
    pub(super) fn can_pause(&self) -> bool {
        self.since.elapsed() + POLL < self.args.limit
    }
}

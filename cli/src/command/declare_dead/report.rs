//! The reports of `declare-dead`: where the recovery stands, and who runs what on which machine.

use std::time::Duration;

use quorate_attest::id::ClusterId;
use quorate_attest::shell;
use quorate_ops::failure::{Failure, FailureKind, LocalReason};
use quorate_ops::recovery::{Action, Step};
use serde::Serialize;
use tokio::time::Instant;

use super::Args;
use super::attested::Attested;
use crate::command::parse::typed_words;
use crate::command::proposal::guide::command_with;
use crate::exit::Exit;
use crate::output::{Paper, Printer, View};

/// The pause between two looks at the deployment or the directory.
pub(super) const POLL: Duration = Duration::from_millis(500);
/// The time for which a damaged file that no report has asked for may be a copy in progress.
const COPIED_WITHIN: Duration = Duration::from_secs(30);

/// Words a missing number of `noun`, such as `2 more votes`.
pub(super) fn more(count: usize, noun: &str) -> String {
    format!("{count} more {noun}{}", if count == 1 { "" } else { "s" })
}

/// The result of one look at the deployment.
pub(super) enum Turn {
    Again,
    End(Exit),
}

/// The machine on which a step runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Place {
    Operator,
    /// A surviving coordinator's host.
    Survivor,
    /// A member's present or former host.
    Host,
    NewHost,
}

/// One command, and where to run it.
#[derive(Debug, Serialize)]
pub(super) struct Next {
    on: Place,
    /// The operator or the member.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    why: String,
    /// The files that must be in the command's directory.
    copy: Vec<String>,
    placeholders: Vec<&'static str>,
    command: String,
    arguments: Vec<String>,
    /// The flags that a script appends in place of the prompts.
    answers: Vec<String>,
    /// Whether it is an alternative, or needed only if an earlier run there no longer waits.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    optional: bool,
}

impl Next {
    pub(super) fn new(on: Place, name: Option<&str>, why: &str, line: &shell::Command) -> Self {
        Self::of_words(on, name, why, line.arguments().into_iter().map(str::to_owned).collect())
    }

    pub(super) fn of_words(
        on: Place,
        name: Option<&str>,
        why: &str,
        arguments: Vec<String>,
    ) -> Self {
        let has = |placeholder: &&str| {
            arguments.iter().flat_map(|it| it.split(['=', ':'])).any(|word| word == *placeholder)
        };
        Self {
            on,
            name: name.map(str::to_owned),
            why: why.to_owned(),
            copy: Vec::new(),
            placeholders: ["HOST", "PORT", "DIR"].into_iter().filter(has).collect(),
            command: shell::command(&arguments),
            arguments,
            answers: Vec::new(),
            optional: false,
        }
    }

    /// Converts a step of the advice that `status` prints.
    pub(super) fn advised(step: &Step) -> Self {
        use Action::{Copy, Enrol, Hold, Join, RunAgent, StartMember, Wait};
        let (on, name) = if matches!(step.action, StartMember | Hold | RunAgent | Enrol | Copy) {
            (Place::Host, step.member.as_deref())
        } else if step.action == Join {
            (Place::NewHost, step.member.as_deref())
        } else {
            (Place::Operator, None)
        };
        let mut arguments = step.arguments.clone();
        // The step after a start is due only once that has ended.
        arguments.extend((step.action == Action::Start).then(|| "--wait".to_owned()));
        // Here the report's last step says how to go on.
        let why = step.why.replace(", then `quorate status`:", ":");
        let next = Self::of_words(on, name, &why, arguments);
        next.optional(matches!(step.action, StartMember | RunAgent | Enrol | Join | Wait))
    }

    pub(super) fn with_files(self, files: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self { copy: files.into_iter().map(Into::into).collect(), ..self }
    }

    pub(super) fn answered(self, answers: Vec<String>) -> Self {
        Self { answers, ..self }
    }

    /// Marks it as optional if `is_optional`.
    pub(super) fn optional(self, is_optional: bool) -> Self {
        Self { optional: self.optional || is_optional, ..self }
    }

    fn place(&self) -> String {
        let place = match (self.on, self.name.as_deref()) {
            (Place::Operator, Some(name)) => format!("On {name}'s machine"),
            (Place::Operator, None) => "On an operator's machine".to_owned(),
            (Place::Survivor, _) => "As root on each surviving coordinator's host".to_owned(),
            (Place::Host, Some(name)) => format!("On the host of {name}"),
            (Place::Host, None) => "On a dead member's old host".to_owned(),
            (Place::NewHost, Some(name)) => format!("On the new host of {name}"),
            (Place::NewHost, None) => "On each new host".to_owned(),
        };
        if self.copy.is_empty() {
            return place;
        }
        format!("{place}, with {} copied to the current directory", self.copy.join(" and "))
    }

    pub(super) fn draw(&self, paper: &mut Paper) {
        paper.heading(self.place());
        self.why.lines().for_each(|line| paper.line(line));
        paper.line(format_args!("  {}", self.command));
    }
}

/// The state of the recovery, and the steps that others take next.
#[derive(Serialize)]
struct Report {
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster: Option<String>,
    stage: &'static str,
    summary: String,
    /// Whether this run goes on by itself once those steps are done.
    waits: bool,
    next: Vec<Next>,
}

impl View for Report {
    fn draw(&self, paper: &mut Paper) {
        self.summary.lines().for_each(|line| paper.line(line));
        self.next.iter().for_each(|next| next.draw(paper));
        if self.waits {
            paper.heading("Leave this running: it goes on by itself. If it stops, run it again.");
        }
    }
}

/// The printer of reports, which says nothing twice in a row and limits each wait.
pub(super) struct Reporter<'a> {
    args: &'a Args,
    printer: Printer,
    pub(super) cluster: Option<ClusterId>,
    /// The stage and the commands of the last report.
    shown: Option<(&'static str, Vec<String>)>,
    noted: String,
    since: Instant,
}

impl<'a> Reporter<'a> {
    pub(super) fn new(args: &'a Args, printer: Printer) -> Self {
        let (cluster, since) = (args.cluster.clone(), Instant::now());
        Self { args, printer, cluster, shown: None, noted: String::new(), since }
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
        if self.waits() { line } else { line.flag("--no-wait") }
    }

    /// Returns the flags that answer an operator's prompts, who attests that `hosts` are off.
    pub(super) fn answers(&self, hosts: &Attested) -> Vec<String> {
        hosts.answers(self.cluster.as_ref().map(|name| name.as_str()))
    }

    /// Introduces the line of a run that may still be waiting for its files.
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
            self.printer.explain(&words);
            self.noted = words;
        }
    }

    /// Starts the limit of the next wait anew, after a step that took time of its own.
    pub(super) fn restart(&mut self) {
        self.since = Instant::now();
    }

    /// Prints the last report.
    pub(super) fn end(
        &mut self,
        (stage, summary): (&'static str, String),
        next: Vec<Next>,
        exit: Exit,
    ) -> Result<Turn, Failure> {
        let cluster = self.cluster.as_ref().map(ToString::to_string);
        self.printer.print(&Report { cluster, stage, summary, waits: false, next })?;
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
            let cluster = self.cluster.as_ref().map(ToString::to_string);
            self.printer.print(&Report { cluster, stage, summary, waits: true, next })?;
            self.shown = shown;
            self.restart();
        }
        self.pause().await
    }

    /// Pauses for a file that may be half copied, or gives up with `failure`, its refusal.
    pub(super) async fn await_file(&mut self, failure: Failure) -> Result<Turn, Failure> {
        let limit = self.args.limit();
        let limit = if self.has_reported() { limit } else { limit.min(COPIED_WITHIN) };
        if !self.waits() || self.since.elapsed() >= limit {
            return Err(failure);
        }
        self.note_damage(&failure);
        tokio::time::sleep(POLL).await;
        Ok(Turn::Again)
    }

    pub(super) fn note_damage(&mut self, failure: &Failure) {
        self.note(format!("waiting for a complete copy: {}", failure.message));
    }

    /// Pauses before the next look, unless the wait has reached its limit.
    pub(super) async fn pause(&self) -> Result<Turn, Failure> {
        let limit = self.args.limit();
        if self.since.elapsed() >= limit {
            let message = format!("nothing has happened for {}", humantime::format_duration(limit));
            return Err(with_same_command(Failure::local(LocalReason::WaitTimedOut, message)));
        }
        tokio::time::sleep(POLL).await;
        Ok(Turn::Again)
    }
}

/// Gives a timeout its next step: the typed command, which goes on from there.
pub(super) fn with_same_command(failure: Failure) -> Failure {
    if failure.kind == FailureKind::WaitTimedOut {
        return failure.help(command_with(typed_words().collect(), []));
    }
    failure
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_is_told_of_a_missing_deployment_directory() {
        let placeholders = |directory: &str| {
            let line = shell::quorate("declare-dead").option("--deployment", directory);
            Next::new(Place::Operator, None, "why", &line).placeholders
        };
        assert_eq!(placeholders("DIR"), ["DIR"]);
        assert!(placeholders("/media/DIR").is_empty());
    }
}

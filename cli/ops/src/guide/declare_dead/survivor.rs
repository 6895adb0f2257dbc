//! The steps on a surviving coordinator's host: `recover collect` and `recover apply`.

use std::path::{Path, PathBuf};

use quorate_attest::shell;
use quorate_proto::pb::v1::GetStatusResponse;

use super::attested::Attested;
use super::reporter::{Reporter, Turn};
use super::{Options, here};
use crate::declare_dead::Quorum;
use crate::failure::exit::{CommandResult, Exit};
use crate::failure::{Failure, LocalReason};
use crate::guide::confirm::{Danger, Question, unconfirmed};
use crate::guide::console::{Console, Output, command_with};
use crate::guide::report::{Next, Place};
use crate::incarnation::{self, Collect, Exchange, IncarnationPlan, Log, SurvivingHost};

/// The alternative to every step that gives the lost hosts up.
pub(super) const START_THEM: &str =
    "If the lost hosts can come back soon, start them instead: nothing is lost then.";

/// Returns whether a coordinator runs under the charter of `plan`.
pub(super) fn follows(status: &GetStatusResponse, plan: &IncarnationPlan) -> bool {
    let charter = plan.charter();
    status.origin == charter.origin.to_string() && status.epoch == charter.epoch.get()
}

/// Reads the plan, unless it is absent or half copied.
fn read_plan(reporter: &mut Reporter<'_>) -> Option<IncarnationPlan> {
    Exchange::read_plan(here()).inspect_err(|failure| reporter.note_damage(failure)).ok().flatten()
}

/// Adds the next step to a failure to ask the coordinators.
fn advise(mut failure: Failure, config: &Path, collection: &Path) -> Failure {
    // Only full disks give this error, whose advice loses nothing.
    if failure.kind == Exit::NoQuorum {
        return failure;
    }
    failure.message = format!("cannot ask the coordinators: {}", failure.message);
    let collect = shell::quorate("recover collect").option("--config", config.display());
    let collect = collect.option("--out", collection.display());
    failure.help(format!("if they have no quorum, run `{collect}`, then this command again"))
}

/// This machine as a surviving coordinator's host.
pub(super) struct Survivor<'a> {
    args: &'a Options,
    config: &'a Path,
    host: SurvivingHost,
    is_collected: bool,
    is_applied: bool,
}

impl<'a> Survivor<'a> {
    pub(super) fn open(config: &'a Path, args: &'a Options) -> Result<Self, Failure> {
        let host = SurvivingHost::open(config)?;
        Ok(Self { args, config, host, is_collected: false, is_applied: false })
    }

    fn collection(&self) -> PathBuf {
        here().join(incarnation::collection_name(self.host.id()))
    }

    /// Returns the file with the log that `plan` keeps, unless this host needs none.
    fn kept_log(&self, plan: &IncarnationPlan) -> Result<Option<PathBuf>, Failure> {
        let source = Path::new(&plan.report().source).file_name().map(|it| here().join(it));
        let is_needed = |path: &PathBuf| {
            let may_be_longer = plan.charter().coordinators() > 1 || path.exists();
            may_be_longer && *path != self.collection() && !self.host.has_applied(plan)
        };
        source.filter(is_needed).map(|path| Log::read(&path).map(|_| path)).transpose()
    }

    /// Applies `plan` if it is for this host, or else collects once. Returns whether it did either.
    /// `answers` are the coordinators' own views.
    pub(super) fn advance(
        &mut self,
        plan: Option<&IncarnationPlan>,
        answers: &[GetStatusResponse],
        reporter: &mut Reporter<'_>,
        console: &dyn Console,
    ) -> Result<bool, Failure> {
        if self.is_applied {
            return Ok(false);
        }
        // A coordinator under a later charter shows that the plan is of an earlier recovery.
        let is_repeated = |plan: &IncarnationPlan| {
            !self.host.is_suspended()
                && self.host.has_applied(plan)
                && answers.iter().all(|it| it.coordinator_id != self.host.id() || follows(it, plan))
        };
        if let Some(plan) = plan.filter(|plan| self.host.can_apply(plan) || is_repeated(plan)) {
            let log = match self.kept_log(plan) {
                Ok(log) => log,
                Err(failure) => {
                    reporter.note_damage(&failure);
                    return Ok(false);
                }
            };
            console.print(Output::Applied(&incarnation::apply(
                plan,
                log.as_deref(),
                self.config,
            )?))?;
            self.is_applied = true;
            return Ok(true);
        }
        if self.is_collected {
            return Ok(false);
        }
        // `--suspend` does not answer for a quorum that is lost while the run waits.
        let is_answered = self.args.suspend && !reporter.has_reported();
        if !self.host.is_suspended() && !is_answered {
            self.confirm(console)?;
        }
        let mut request = Collect::default();
        (request.config, request.out) = (self.config.to_owned(), Some(self.collection()));
        console.print(Output::Collected(&incarnation::collect(&request)?))?;
        self.is_collected = true;
        Ok(true)
    }

    fn confirm(&self, console: &dyn Console) -> Result<(), Failure> {
        console.explain(START_THEM);
        let impact = "A suspended host cosigns nothing and starts no member, until the operators' \
                      plan is applied or you run `quorate recover abort`.";
        let act = format!("suspend the host of coordinator {}", self.host.id());
        let impact = vec![impact.to_owned()];
        let question = Question::new(Danger::Cluster, "", act, impact);
        let asked = question.settle(&None, None, console);
        asked.map(drop).map_err(|failure| {
            if failure.kind != Exit::NotConfirmed {
                return failure;
            }
            let cause = failure.unconfirmed.as_ref().unwrap_or(&failure.message);
            let mut words = console.typed_words();
            words.retain(|word| word != "--suspend");
            unconfirmed(cause.clone(), "--suspend")
                .help(command_with(words, ["--suspend".to_owned()]))
        })
    }

    /// Returns the coordinators' own views, unless they can decide without a recovery.
    async fn check_quorum(
        &self,
        plan: Option<&IncarnationPlan>,
        reporter: &Reporter<'_>,
        console: &dyn Console,
    ) -> Result<Vec<GetStatusResponse>, Failure> {
        let asked = match self.host.session(console.options().timeout) {
            Ok(session) => Quorum::ask(&session, false).await,
            Err(failure) => Err(failure),
        };
        let quorum = asked.map_err(|failure| advise(failure, self.config, &self.collection()))?;
        let applied = plan.filter(|plan| self.host.has_applied(plan));
        if applied.is_some_and(|plan| quorum.answers.iter().any(|it| follows(it, plan))) {
            return Ok(quorum.answers);
        }
        match &quorum.refusal {
            Some(_) if quorum.is_minority() => Ok(quorum.answers),
            Some(refusal) => Err(refusal.clone()),
            None => Err(Failure::local(
                LocalReason::RecoveryRefused,
                "the coordinators have a quorum, so this host is not suspended",
            )
            .help(format!("on an operator's machine: {}", reporter.line()))),
        }
    }

    /// Does this host's steps without an operator's key.
    pub(super) async fn run(
        mut self,
        reporter: &mut Reporter<'_>,
        console: &dyn Console,
    ) -> CommandResult {
        let plan = read_plan(reporter);
        let mut answers = Vec::new();
        if !self.host.is_suspended() {
            answers = self.check_quorum(plan.as_ref(), reporter, console).await?;
        }
        let was_suspended = self.host.is_suspended();
        self.advance(plan.as_ref(), &answers, reporter, console)?;
        // The hosts that the operators will attest, for a script's answers.
        let drafted = self
            .is_collected
            .then(|| incarnation::plan(&[self.collection()], &self.args.reason, None).ok());
        let hosts = drafted.flatten().map_or(Attested::NONE, |plan| Attested::by_signing(&plan));
        let id = self.host.id();
        while !self.is_applied {
            let summary = format!(
                "Coordinator {id} is suspended. It needs {} here, once the operators have signed it.\n\
                 To go back instead, run `quorate recover abort`.",
                Exchange::PLAN
            );
            let why = "Power off the lost hosts, and copy the collection of every surviving host. This \
                       plans the recovery, shows its cost, and signs:";
            let next = Next::new(Place::Operator, None, why, &reporter.line())
                .with_files([self.collection().display().to_string()])
                .answered(reporter.answers(&hosts));
            if let Turn::End(exit) =
                reporter.hand_over(("collected", summary), vec![next], Exit::Ok).await?
            {
                return Ok(exit);
            }
            match read_plan(reporter) {
                Some(plan) if self.host.can_apply(&plan) => {
                    self.advance(Some(&plan), &[], reporter, console)?;
                }
                Some(_) => reporter.note(format!(
                    "waiting: this {} lacks a signature, or is not for this suspension",
                    Exchange::PLAN
                )),
                None => {}
            }
        }
        let mut summary = format!(
            "Coordinator {id} is recovered. If it and its agent still run, nothing is needed \
             here; otherwise start them."
        );
        if !was_suspended && !self.is_collected {
            summary += &format!(
                "\nAn earlier run has applied {0}. If the quorum is lost again, move {0} away and \
                 run this again.",
                Exchange::PLAN
            );
        }
        let why = reporter.resumes("verifies the recovered log and goes on");
        let next = Next::new(Place::Operator, None, &why, &reporter.line())
            .with_files([Exchange::PLAN])
            .answered(reporter.answers(&Attested::NONE));
        // The report of the last signature has named that step already.
        reporter.end(("applied", summary), vec![next.optional(true)], Exit::Ok)?;
        Ok(Exit::Ok)
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::client::{Attempt, Attempts, CallError};

    use super::*;

    #[test]
    fn full_disks_need_free_space_and_no_recovery() {
        let help =
            |failure| advise(failure, Path::new("c.toml"), Path::new("out")).help.take().unwrap();
        let why = "No space left on device".to_owned();
        let cause = quorate_proto::client::AttemptCause::Other(why.clone());
        let attempt = Attempt { id: 1, address: String::new(), why, cause, answered: true };
        let error = CallError::Unreachable { attempts: Attempts(vec![attempt]) };
        let full = help(Quorum::check_disks(&[(1, Err(error))]).unwrap_err());
        assert!(full.starts_with("free space") && !full.contains("recover"), "{full}");
        assert!(help(Failure::usage("no certificate")).contains("quorate recover collect"));
    }
}

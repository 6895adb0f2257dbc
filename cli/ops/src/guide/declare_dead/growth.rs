//! The operators' steps that bring the dead members back, once their hosts run.

use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::declaration::{CONTENTS, EMPTY, Readmission};
use quorate_attest::id::MemberId;
use quorate_attest::preflight::{AcceptedLoss, Loss};
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::shell;
use quorate_proto::planner::{Agenda, Operation, UP};
use tokio::time::Instant;

use super::attested::Attested;
use super::reporter::Turn;
use super::{Guide, Outlook, names};
use crate::failure::Failure;
use crate::failure::exit::Exit;
use crate::files::AGENT_CONFIG;
use crate::guide::confirm::Confirm;
use crate::guide::intent::Intent;
use crate::guide::propose::proposer;
use crate::guide::report::{Next, Place};
use crate::proposal::preflight::DryRun;
use crate::proposal::{executors, open_draft};

/// The time for which a rejoin waits for the other admitted hosts to start.
const STRAGGLERS: Duration = Duration::from_mins(1);
const STRAGGLERS_WITHOUT_WAIT: Duration = Duration::from_secs(10);

/// The progress of one run in growing back.
#[derive(Default)]
pub(super) struct Progress {
    /// The confirmed charter, and the targets whose rejoins onto empty hosts that answer covers.
    pub(super) covered: Option<(Charter, Vec<String>)>,
    /// The other signer of that charter who proposes the rejoins.
    pub(super) proposer: Option<String>,
    /// Whether another operator signs this run's amendment, whose run then waits to vote.
    pub(super) has_second: bool,
    /// Whether new hosts were starting during this run.
    pub(super) has_newcomers: bool,
    /// Whether this run waits, and has proposed a rejoin without a veto window.
    skips_windows: bool,
    /// When this run first saw a host that runs beside an admitted one that does not.
    first_return: Option<Instant>,
}

impl Guide<'_> {
    /// Takes the next step towards the full size, if one is due before any vote or outcome.
    pub(super) async fn grow(
        &mut self,
        charter: &Charter,
        agenda: &Agenda,
    ) -> Result<Option<Turn>, Failure> {
        // The rejoins are proposed together, so that their veto windows overlap.
        if agenda.proposals.is_empty()
            && !agenda.joined.is_empty()
            && !self.has_waited_for_hosts(agenda)
        {
            // No door is open, so their daemons may be starting.
            if !self.reporter.waits() && (self.is_settling() || !agenda.returned.is_empty()) {
                self.memory.growth.has_newcomers = true;
                return self.reporter.pause().await.map(Some);
            }
            return self.await_hosts(&agenda.joined).await.map(Some);
        }
        // Such a rejoin begins at once, and would change what the next one's dry run has measured.
        if self.memory.growth.skips_windows && !agenda.proposals.is_empty() {
            return Ok(None);
        }
        let target = |member: &MemberId| format!("member:{member}");
        let mut targets = agenda.returned.iter().map(target);
        let Some(target) = targets.find(|it| !self.memory.targets.contains(it)) else {
            return Ok(None);
        };
        if let Some(other) = self.memory.growth.proposer.clone() {
            let next = self.by_operator(&other, &self.reporter.resumes("proposes their rejoins"));
            let (summary, waits) = ("The new hosts run.".to_owned(), self.reporter.waits());
            let next = vec![next.optional(waits)];
            return self.reporter.hand_over(("rejoin", summary), next, Exit::Ok).await.map(Some);
        }
        let mut intent =
            Intent::new(Kind::Readmit, target.clone(), &self.cluster, "back to full size");
        intent.rejoin.join = agenda.advises(|it| matches!(it, Operation::Rejoin(_)));
        // A limit that allows an unknown loss is left out, so that the text states only what is found.
        intent.accept_loss = self.args.accept_loss.filter(|limit| !limit.covers(Loss::UNKNOWN));
        let mut confirm = self.consent(&target, &Attested::NONE)?;
        if Box::pin(self.finds_empty(&mut intent, charter)).await? {
            self.memory.growth.skips_windows = self.reporter.waits();
            intent.params.push(format!("{CONTENTS}={EMPTY}"));
            intent.accept_loss = Some(AcceptedLoss::UpTo(Loss::NONE));
            if self.covering(&target) == Some(charter) {
                confirm = Some(Some(self.cluster.to_string()));
            }
        }
        let opened = self.open(intent, confirm, None, agenda).await;
        let target = opened.map_err(|failure| self.completed(failure, &Attested::NONE))?;
        Ok(Some(self.note_opened(target)))
    }

    /// Returns whether the members whose hosts run have waited long enough for those whose hosts do not.
    fn has_waited_for_hosts(&mut self, agenda: &Agenda) -> bool {
        let limit = if self.reporter.waits() { STRAGGLERS } else { STRAGGLERS_WITHOUT_WAIT };
        !agenda.returned.is_empty()
            && self.memory.growth.first_return.get_or_insert_with(Instant::now).elapsed()
                >= limit.min(self.args.limit / 2)
    }

    /// Asks the agent whether the rejoin of `intent` would find an empty directory and lose nothing.
    async fn finds_empty(&self, intent: &mut Intent, charter: &Charter) -> Result<bool, Failure> {
        intent.complete_rejoin(self.console).await?;
        let draft = intent.draft(self.cluster.clone(), charter)?;
        let draft = executors::choose(draft, self.session, charter, drop::<String>).await?;
        let text = open_draft(draft, charter, proposer(self.session)?)?;
        let dry_run =
            DryRun::ask(self.session, charter, &text, |line| self.console.explain(line)).await?;
        Ok(dry_run.finds_empty())
    }

    fn covering(&self, target: &str) -> Option<&Charter> {
        let (charter, targets) = self.memory.growth.covered.as_ref()?;
        targets.iter().any(|it| it == target).then_some(charter)
    }

    /// Returns the confirmation of `text` if the operator gave it with that of the new hosts.
    pub(super) fn confirmed_with_hosts(&self, text: &Proposal) -> Confirm {
        let charter = self.covering(text.target.as_ref())?;
        let is_covered = text.epoch == charter.epoch
            && Readmission::gives_nothing_up(charter, text)
            && text.params("peer-url").next().is_none();
        is_covered.then(|| Some(self.cluster.to_string()))
    }

    /// Waits for the hosts of `joined`, which the charter lists.
    pub(super) async fn await_hosts(&mut self, joined: &[MemberId]) -> Result<Turn, Failure> {
        self.memory.growth.has_newcomers = true;
        let summary = format!(
            "The new hosts of {} are admitted, and `quorate up` there now starts them. Repeat any \
             that has stopped.\nTo give one up, run `sudo quorate up` on another machine, and this command \
             with the fingerprint that it prints.",
            names(joined).join(", ")
        );
        let again = (!self.reporter.waits())
            .then(|| self.by_caller("Once their daemons run, this proposes the rejoins:"));
        self.reporter.hand_over(("start-hosts", summary), Vec::from_iter(again), Exit::Ok).await
    }

    /// Ends the run with the steps that give each dead member a host. `budget` ends the summary.
    pub(super) async fn ask_for_hosts(
        &mut self,
        Outlook { agenda, renderer, .. }: &Outlook,
        budget: &str,
    ) -> Result<Turn, Failure> {
        // A host without a gate must not simply come back.
        let arming =
            agenda.other_steps().filter(|step| matches!(step.operation, Operation::Arm(_)));
        let mut next = Vec::from_iter(arming.map(|step| Next::advised(step, renderer)));
        let mut why = Vec::new();
        if !agenda.lost.is_empty() {
            let up = format!(
                "Copy {} there, with the host's address corrected if that has changed.\nThis prints a \
                 fingerprint, and installs and starts the host once it is admitted:",
                Box::pin(self.file_for_hosts(agenda)).await
            );
            next.extend(agenda.lost.iter().map(|member| {
                Next::of_words(
                    Place::NewHost,
                    Some(member.as_str()),
                    &up,
                    UP.map(String::from).into(),
                )
            }));
            let back =
                "If it comes back instead of a new one, keep a copy of its member's data, and run:";
            let line = shell::quorate("agent run").option("--config", AGENT_CONFIG);
            next.push(Next::new(Place::Host, None, back, &line).optional(true));
            why.extend((!self.can_certify()).then(|| {
                "One of the operators needs ca.key, which this machine lacks.".to_owned()
            }));
        }
        let rejoins = agenda.other_steps().filter(|step| {
            matches!(&step.operation, Operation::Rejoin(member) | Operation::Readmit(member)
                if agenda.returned.contains(member))
        });
        why.extend(rejoins.map(|step| renderer.statement(step)));
        why.push("Then this brings the members back:".to_owned());
        next.push(self.by_caller(&why.join("\n")));
        let summary = format!(
            "Cluster {} serves. Still declared dead: {}.{budget}",
            self.cluster,
            names(&agenda.dead).join(", ")
        );
        self.reporter.end(("new-hosts", summary), next, Exit::Ok)
    }
}

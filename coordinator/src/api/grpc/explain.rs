//! The outcome of an action across its re-issues and its rollback, and the cause of every failure and
//! wait (*honest-outcome*).
//!
//! A rollback is a decision of its own, and its executor reports `effective` when the rollback
//! worked. The action is harmful all the same, and both decisions say so.

use std::collections::BTreeSet;

use quorate_attest::{
    agent_statement::{Effect, Report},
    charter::Charter,
    id::KeyName,
    leaf::Decision,
    number::DecisionNumber,
    preflight::{ACCEPT_LOSS_PARAM, AcceptedLoss, printable},
    proposal::Proposal,
    remediation::Kind,
    signed::Signed,
    wording,
};
use quorate_platform::blocking;
use quorate_proto::{
    pb::v1::{self as pb, AgentState, DecisionState},
    record::Record,
};
use tonic::Status;

use super::{Context, history::LocatedDecision, log::unread};
use crate::storage::catalog;

/// Longest detail of one executor, in bytes.
pub(super) const DETAIL_BYTES_MAX: usize = 1_024;
/// Most re-issues that are followed in either direction. Each takes an operator's request.
const CHAIN_MAX: usize = 64;

const NOT_ROLLED_BACK: &str = "harmful, not rolled back";
const UNCONFIRMED_HARM: &str = "harmful for too few parties";
/// The consequence of that for a ban.
const OWN_BAN_LIFTED: &str = "only their hosts lift the ban";
/// The cause for a host of a run that has no outcome.
const LEFT_OUT: &str = "left out, because it never claimed the decision; to run it there, start its \
                        agent and repeat `quorate run` with --host";
/// The cause of a void that is no cancellation.
const REFUSED: &str = "coordinators refused to certify it, because of a veto, a newer fact or their \
                       clocks; if it is still needed, propose it again";

impl LocatedDecision {
    fn reports(&self) -> impl Iterator<Item = &Report> {
        self.history.outcomes.iter().map(|(_, report)| report)
    }

    fn has_harm(&self) -> bool {
        self.reports().any(|report| report.effect == Effect::Harmful)
    }

    /// Says on how many hosts a run has succeeded, and whether that was measured.
    fn outcome_of_run(&self, has_succeeded: bool) -> String {
        let hosts = self.decision.proposal.executor.len();
        let successes = self.reports().filter(|report| report.is_success()).count();
        let unmeasured = self.reports().filter(|it| it.effect == Effect::Unmeasured).count();
        let verb = if has_succeeded { "succeeded" } else { "failed: it succeeded" };
        let mut outcome = format!("{verb} on {successes} of {hosts} hosts");
        if self.reports().all(|report| report.effect == Effect::Unmeasured || report.is_untouched())
        {
            outcome += "; nothing was measured";
        } else if unmeasured > 0 {
            outcome += &format!("; nothing was measured on {unmeasured}");
        }
        outcome
    }

    /// Says on how many hosts a ban was measured, if it has failed on none and is unmeasured on some.
    fn outcome_of_unmeasured_ban(&self) -> Option<String> {
        let count = |effect| self.reports().filter(|report| report.effect == effect).count();
        let (effective, unmeasured) = (count(Effect::Effective), count(Effect::Unmeasured));
        let hosts = self.decision.proposal.executor.len();
        (unmeasured > 0 && count(Effect::Ineffective) == 0).then(|| {
            format!(
                "effective on {effective} of {hosts} hosts; nothing was measured on {unmeasured}"
            )
        })
    }

    /// Lists the executors that have not reported.
    fn unanswered(&self) -> impl Iterator<Item = &KeyName> {
        let executors = self.decision.proposal.executor.iter();
        executors.filter(move |agent| self.reports().all(|report| report.agent != **agent))
    }
}

/// The rules for one action's rollback, from the charter under which it was decided.
#[derive(Default)]
struct RollbackRules {
    at_first_harm: bool,
    /// The charter of an action among parties, which says whose reports of harm are enough.
    parties: Option<Box<Charter>>,
    /// The executors that a re-issue does not wait for.
    spared: BTreeSet<KeyName>,
}

impl RollbackRules {
    fn of(charter: &Charter, proposal: &Proposal) -> Self {
        let spared = proposal.executor.iter().filter(|agent| charter.can_spare(proposal, agent));
        let at_first_harm = charter.rolls_back_at_first_harm(proposal.kind);
        Self {
            at_first_harm,
            parties: charter.has_parties().then(|| Box::new(charter.clone())),
            spared: spared.cloned().collect(),
        }
    }

    /// Returns whether the decision after `placed` orders the rollback.
    fn ended_in_harm(&self, placed: &LocatedDecision) -> bool {
        placed.decision.proposal.rollback().is_some()
            && placed.has_harm()
            && !self.is_harm_unconfirmed(placed)
            && (self.at_first_harm || placed.unanswered().next().is_none())
    }

    /// Returns whether `placed` has reports of harm, but from too few parties for a rollback.
    fn is_harm_unconfirmed(&self, placed: &LocatedDecision) -> bool {
        let with = |effect| {
            let reports = placed.reports().filter(|report| report.effect == effect);
            BTreeSet::from_iter(reports.map(|report| report.agent.clone()))
        };
        let is_too_few = |charter: &Charter| {
            let kind = placed.decision.proposal.kind;
            !charter.orders_rollback(kind, &with(Effect::Harmful), &with(Effect::Effective))
        };
        let is_at_stake = self.at_first_harm || placed.decision.proposal.rollback().is_some();
        placed.has_harm() && is_at_stake && self.parties.as_deref().is_some_and(is_too_few)
    }

    /// Returns whether every report that the `rollback` of `harm` waits for is in.
    fn is_answered(&self, harm: &LocatedDecision, rollback: &LocatedDecision) -> bool {
        let is_reissue = rollback.decision.continues != Some(harm.decision.number);
        rollback.unanswered().all(|agent| is_reissue && self.spared.contains(agent))
    }

    /// Returns the outcome of a harmful action, by the state of its rollback.
    fn outcome(&self, harm: &LocatedDecision, rollback: &LocatedDecision) -> &'static str {
        let count = |effect| rollback.reports().filter(|report| report.effect == effect).count();
        // An executor that never started the action has nothing to roll back, and reports no effect.
        let (worked, idle) = (count(Effect::Effective), count(Effect::None));
        if rollback.history.voided || rollback.history.abandoned {
            NOT_ROLLED_BACK
        } else if !self.is_answered(harm, rollback) {
            "harmful, rolling back"
        } else if worked > 0 && worked + idle == rollback.history.outcomes.len() {
            "harmful, rolled back"
        } else {
            "harmful, rollback failed"
        }
    }
}

impl Context {
    /// Fills in `outcome`, `cause`, `rollback` and each executor's `detail`, and corrects the state of
    /// an action that did harm.
    pub(super) async fn explain(
        &self,
        placed: &LocatedDecision,
        shown: &mut pb::Decision,
    ) -> Result<(), Status> {
        let mut causes = Vec::new();
        let kind = placed.decision.proposal.kind;
        // Only the notes name a promoted member or the copy of a demoted one, or say what the verdict on
        // a ban has not checked, or what a script has printed.
        let mut shows_notes = matches!(
            kind,
            Kind::Failover
                | Kind::ActivateRegion
                | Kind::UnisolateMember
                | Kind::BanPeer
                | Kind::Run
        );
        for execution in &mut shown.executions {
            let Ok(agent) = execution.agent.parse::<KeyName>() else { continue };
            execution.detail = self.detail(placed, &agent).await.unwrap_or_default();
            if !execution.detail.is_empty() {
                causes.push(by(&agent, &execution.detail));
            } else if shows_notes && let Some(notes) = self.effective_notes(placed, &agent).await {
                execution.detail = notes;
                // Every agent executes a ban, and one finding stands for all.
                shows_notes = kind != Kind::BanPeer;
            }
        }
        let rules = self.rollback_rules(placed).await?;
        let earlier = self.harm_before(placed, &rules).await?;
        shown.rollback = earlier.is_some();
        if let Some(harm) = &earlier {
            shown.outcome = rules.outcome(harm, placed).to_owned();
            causes = self.harm_and_rollback(harm, Some(placed)).await;
            if rules.is_answered(harm, placed) && shown.state() != DecisionState::Voided {
                shown.set_state(DecisionState::Harmful);
            }
        } else if rules.ended_in_harm(placed) {
            let rollback = self.last_continuation(placed).await?;
            shown.outcome = rollback
                .as_ref()
                .map_or(NOT_ROLLED_BACK, |it| rules.outcome(placed, it))
                .to_owned();
            causes = self.harm_and_rollback(placed, rollback.as_ref()).await;
            shown.set_state(DecisionState::Harmful);
        } else if rules.is_harm_unconfirmed(placed) {
            let rest = if kind == Kind::BanPeer { OWN_BAN_LIFTED } else { "not rolled back" };
            shown.outcome = format!("{UNCONFIRMED_HARM}; {rest}");
        } else if shown.state() == DecisionState::Effective
            && let Some(param) = placed.decision.proposal.single(ACCEPT_LOSS_PARAM)
            && param.value.as_str() != "0"
        {
            let accepted = AcceptedLoss::of(&placed.decision.proposal);
            shown.outcome = format!("effective, accepted data loss: {accepted}");
        }
        let has_run =
            matches!(shown.state(), DecisionState::Effective | DecisionState::Ineffective);
        if kind == Kind::Run && has_run {
            shown.outcome = placed.outcome_of_run(shown.state() == DecisionState::Effective);
        } else if let Some(outcome) = placed.outcome_of_unmeasured_ban().filter(|_| has_run) {
            shown.outcome = outcome;
        }
        if let Some(cause) = placed.history.cancelled {
            shown.outcome = "cancelled".to_owned();
            causes.insert(0, cause.explain().to_owned());
        } else if placed.history.voided {
            causes.insert(0, REFUSED.to_owned());
        }
        shown.cause = causes.join("; ");
        Ok(())
    }

    /// Reads the rules of `placed` and of its continuations, which never leave its epoch.
    async fn rollback_rules(&self, placed: &LocatedDecision) -> Result<RollbackRules, Status> {
        let Decision { epoch, continues, proposal, .. } = &placed.decision;
        let in_force = self.handle.in_force().filter(|_| continues.is_some() || placed.has_harm());
        let Some(in_force) = in_force else { return Ok(RollbackRules::default()) };
        if in_force.charter.epoch != *epoch
            && let Some(index) = self.catalog.charter(epoch.get(), placed.index).await
        {
            let view = self.view()?;
            let read = blocking::run(move || {
                let note = catalog::charter_note(&view, index).ok()??;
                Signed::<Charter>::parse(&note).ok().map(Box::new)
            });
            return Ok(RollbackRules::of(&unread(read.await)?.statement, proposal));
        }
        // The charter in force also stands in for one that the catalog has not reached yet.
        Ok(RollbackRules::of(&in_force.charter, proposal))
    }

    /// Returns the cause of one executor's failure or wait; none after an effective report.
    async fn detail(&self, placed: &LocatedDecision, agent: &KeyName) -> Option<String> {
        let progress = self.presence.progress(agent, placed.decision.number.get());
        let report = placed.reports().find(|report| report.agent == *agent);
        match report {
            Some(report) if report.is_success() => None,
            Some(report) => self.recorded_notes(report).await.or(progress),
            None if placed.history.released => Some(LEFT_OUT.to_owned()),
            None => {
                let history = &placed.history;
                let is_over = history.voided || history.abandoned || history.continued_by.is_some();
                if is_over || self.presence.liveness(agent).0 != AgentState::Silent {
                    return progress;
                }
                let silent = "the agent is silent: start it, or see `quorate status`";
                Some(progress.map_or(silent.to_owned(), |last| format!("{silent}; last: {last}")))
            }
        }
    }

    /// Returns the notes of an executor's report, if that is effective.
    async fn effective_notes(&self, placed: &LocatedDecision, agent: &KeyName) -> Option<String> {
        let report = placed.reports().find(|report| report.agent == *agent);
        self.recorded_notes(report.filter(|it| it.is_success())?).await
    }

    /// Returns the adapter's notes from the record that `report` names, if this coordinator has it.
    async fn recorded_notes(&self, report: &Report) -> Option<String> {
        for digest in &report.evidence {
            let bytes = self.records.get(*digest).await.ok().flatten();
            if let Some(record) = bytes.and_then(|bytes| Record::from_bytes(&bytes).ok()) {
                let told = record.notes.iter().filter(|note| !wording::is_sample(note));
                let notes = Some(Vec::from_iter(told.map(String::as_str)).join("; "))
                    .filter(|notes| !notes.is_empty());
                return notes.map(|notes| printable(&notes, DETAIL_BYTES_MAX));
            }
        }
        None
    }

    /// Returns the cause of the harm, and of a rollback that has not worked.
    async fn harm_and_rollback(
        &self,
        harm: &LocatedDecision,
        rollback: Option<&LocatedDecision>,
    ) -> Vec<String> {
        let mut causes = Vec::new();
        for (_, report) in &harm.history.outcomes {
            if report.effect != Effect::Harmful {
                continue;
            }
            let detail = self.detail(harm, &report.agent).await;
            causes.extend(detail.map(|detail| by(&report.agent, &detail)));
        }
        let Some(rollback) = rollback else { return causes };
        for agent in &rollback.decision.proposal.executor {
            let detail = self.detail(rollback, agent).await;
            causes.extend(detail.map(|detail| format!("rollback by {}", by(agent, &detail))));
        }
        causes
    }

    /// Returns the decision whose harm `placed` rolls back.
    async fn harm_before(
        &self,
        placed: &LocatedDecision,
        rules: &RollbackRules,
    ) -> Result<Option<LocatedDecision>, Status> {
        let (mut before, mut harm) = (placed.decision.continues, None);
        for _ in 0..CHAIN_MAX {
            let Some(earlier) = self.linked(placed, before).await? else { break };
            before = earlier.decision.continues;
            if rules.ended_in_harm(&earlier) {
                harm = Some(earlier);
            }
        }
        Ok(harm)
    }

    /// Returns the newest decision that continues `placed`.
    async fn last_continuation(
        &self,
        placed: &LocatedDecision,
    ) -> Result<Option<LocatedDecision>, Status> {
        let (mut next, mut last) = (placed.history.continued_by, None);
        for _ in 0..CHAIN_MAX {
            let Some(later) = self.linked(placed, next).await? else { break };
            next = later.history.continued_by;
            last = Some(later);
        }
        Ok(last)
    }

    async fn linked(
        &self,
        placed: &LocatedDecision,
        number: Option<DecisionNumber>,
    ) -> Result<Option<LocatedDecision>, Status> {
        let Some(number) = number.map(DecisionNumber::get) else { return Ok(None) };
        let cluster = placed.decision.cluster.as_str();
        // The catalog may not have read a later decision yet.
        let is_later = number > placed.decision.number.get();
        let near = if is_later { placed.index } else { self.catalog.near(cluster, number) };
        self.placed(near, cluster, number).await
    }
}

fn by(agent: &KeyName, detail: &str) -> String {
    let name = agent.as_str().rsplit('/').next().unwrap_or_default();
    format!("{name}: {detail}")
}

//! The outcome of an action across its re-issues and its rollback, and the cause of every failure and
//! wait (*honest-outcome*).
//!
//! A rollback is a decision of its own, and its executor reports `effective` when the rollback
//! worked. The action is harmful all the same, and both decisions say so.

use quorate_attest::closing::SAMPLE_NOTE;
use quorate_attest::{
    agent_statement::{Effect, Report},
    id::KeyName,
    number::DecisionNumber,
    preflight::{ACCEPT_LOSS_PARAM, AcceptedLoss, printable},
    remediation::Kind,
};
use quorate_proto::{
    pb::v1::{self as pb, AgentState, DecisionState},
    record::Record,
};
use tonic::Status;

use super::{Context, history::LocatedDecision};

/// Longest detail of one executor, in bytes.
pub(super) const DETAIL_BYTES_MAX: usize = 1_024;
/// Most re-issues that are followed in either direction. Each takes an operator's request.
const CHAIN_MAX: usize = 64;

/// The cause of a void that is no cancellation.
const REFUSED: &str = "coordinators refused to certify it, because of a veto, a newer fact or their \
                       clocks; if it is still needed, propose it again";

impl LocatedDecision {
    fn reports(&self) -> impl Iterator<Item = &Report> {
        self.history.outcomes.iter().map(|(_, report)| report)
    }

    fn is_answered(&self) -> bool {
        self.history.outcomes.len() >= self.decision.proposal.executor.len()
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
        // Only the notes name a promoted member, or say what the verdict on a ban has not checked.
        let mut shows_notes = matches!(kind, Kind::Failover | Kind::ActivateRegion | Kind::BanPeer);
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
        let earlier = self.harm_before(placed).await?;
        shown.rollback = earlier.is_some();
        if let Some(harm) = &earlier {
            shown.outcome = harm_outcome(placed).to_owned();
            causes = self.harm_and_rollback(harm, Some(placed)).await;
            if placed.is_answered() && shown.state() != DecisionState::Voided {
                shown.set_state(DecisionState::Harmful);
            }
        } else if self.ended_in_harm(placed) {
            let rollback = self.last_continuation(placed).await?;
            shown.outcome =
                rollback.as_ref().map_or("harmful, not rolled back", harm_outcome).to_owned();
            causes = self.harm_and_rollback(placed, rollback.as_ref()).await;
            shown.set_state(DecisionState::Harmful);
        } else if shown.state() == DecisionState::Effective
            && let Some(param) = placed.decision.proposal.single(ACCEPT_LOSS_PARAM)
            && param.value.as_str() != "0"
        {
            let accepted = AcceptedLoss::of(&placed.decision.proposal);
            shown.outcome = format!("effective, accepted data loss: {accepted}");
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

    /// Returns whether the decision after `placed` orders the rollback.
    fn ended_in_harm(&self, placed: &LocatedDecision) -> bool {
        let proposal = &placed.decision.proposal;
        // Under rules version 3, the rollback of a ban does not wait for the other reports.
        let ends_early = || {
            proposal.kind == Kind::BanPeer
                && self.handle.in_force().is_some_and(|it| it.charter.is_v3())
        };
        proposal.rollback().is_some()
            && placed.reports().any(|report| report.effect == Effect::Harmful)
            && (placed.is_answered() || ends_early())
    }

    /// Returns the cause of one executor's failure or wait; none after an effective report.
    async fn detail(&self, placed: &LocatedDecision, agent: &KeyName) -> Option<String> {
        let progress = self.presence.progress(agent, placed.decision.number.get());
        let report = placed.reports().find(|report| report.agent == *agent);
        match report {
            Some(report) if report.effect == Effect::Effective => None,
            Some(report) => self.recorded_notes(report).await.or(progress),
            None => {
                let history = &placed.history;
                let is_over = history.voided || history.abandoned || history.continued_by.is_some();
                let is_v2 = self.handle.in_force().is_some_and(|it| it.charter.is_v2());
                if is_over || self.presence.liveness(agent, is_v2).0 != AgentState::Silent {
                    return progress;
                }
                let silent = "the agent is silent: start it, or see `quorate action current`";
                Some(progress.map_or(silent.to_owned(), |last| format!("{silent}; last: {last}")))
            }
        }
    }

    /// Returns the notes of an executor's report, if that is effective.
    async fn effective_notes(&self, placed: &LocatedDecision, agent: &KeyName) -> Option<String> {
        let report = placed.reports().find(|report| report.agent == *agent);
        self.recorded_notes(report.filter(|it| it.effect == Effect::Effective)?).await
    }

    /// Returns the adapter's notes from the record that `report` names, if this coordinator has it.
    async fn recorded_notes(&self, report: &Report) -> Option<String> {
        for digest in &report.evidence {
            let bytes = self.records.get(*digest).await.ok().flatten();
            if let Some(record) = bytes.and_then(|bytes| Record::from_bytes(&bytes).ok()) {
                let told = record.notes.iter().filter(|note| !note.starts_with(SAMPLE_NOTE));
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
    ) -> Result<Option<LocatedDecision>, Status> {
        let (mut before, mut harm) = (placed.decision.continues, None);
        for _ in 0..CHAIN_MAX {
            let Some(earlier) = self.linked(placed, before).await? else { break };
            before = earlier.decision.continues;
            if self.ended_in_harm(&earlier) {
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

/// Returns the outcome of a harmful action, by the state of its rollback.
fn harm_outcome(rollback: &LocatedDecision) -> &'static str {
    let count = |effect| rollback.reports().filter(|report| report.effect == effect).count();
    // An executor that never started the action has nothing to roll back, and reports no effect.
    let (worked, idle) = (count(Effect::Effective), count(Effect::None));
    if rollback.history.voided || rollback.history.abandoned {
        "harmful, not rolled back"
    } else if !rollback.is_answered() {
        "harmful, rolling back"
    } else if worked > 0 && worked + idle == rollback.history.outcomes.len() {
        "harmful, rolled back"
    } else {
        "harmful, rollback failed"
    }
}

fn by(agent: &KeyName, detail: &str) -> String {
    let name = agent.as_str().rsplit('/').next().unwrap_or_default();
    format!("{name}: {detail}")
}

//! Describes a decision and its outcome, from the later leaves and the live state.

use std::{cmp::Ordering, collections::BTreeMap, ops::Range};

use quorate_attest::{
    agent_statement::{Effect, Finality, Report, Rollback},
    id::ClusterId,
    leaf::{Leaf, LeafKind as Kind},
    log_time::LogTime,
    number::DecisionNumber,
    run,
};
use quorate_core::Machine;
use quorate_proto::pb::v1::{self as pb, ActionClass, DecisionState};
use quorate_store::LeavesView;
use tonic::Status;

use super::{
    Context,
    history::{LocatedDecision, place},
    leaves, off_runtime,
};

/// The part of a decision that only the live state has.
#[derive(Debug, Default)]
struct LiveDetails {
    claims: Vec<(String, u64)>,
    instances: BTreeMap<String, String>,
    claimed_at: BTreeMap<String, LogTime>,
    reports: Vec<Report>,
    holds_slot: bool,
}

impl Context {
    /// Looks up a decision by cluster and number.
    pub(crate) async fn decision(
        &self,
        cluster: &str,
        number: u64,
        full: bool,
    ) -> Result<Option<pb::Decision>, Status> {
        self.decision_from(self.catalog.near(cluster, number), cluster, number, full).await
    }

    /// Looks up a decision, starting from a leaf at or before it.
    async fn decision_from(
        &self,
        near: u64,
        cluster: &str,
        number: u64,
        full: bool,
    ) -> Result<Option<pb::Decision>, Status> {
        match self.placed(near, cluster, number).await? {
            Some(placed) => self.show_decision(placed, full).await.map(Some),
            None => Ok(None),
        }
    }

    /// Finds a decision at or after the leaf `near`, and reads the leaves that follow it.
    pub(super) async fn placed(
        &self,
        near: u64,
        cluster: &str,
        number: u64,
    ) -> Result<Option<LocatedDecision>, Status> {
        let (view, cluster) = (self.view()?, cluster.to_owned());
        let catalog = self.catalog.clone();
        off_runtime(move || {
            let index = find(&view, near, &cluster, number)?;
            place(&view, &catalog, &[index]).pop()
        })
        .await
    }

    /// Looks up a decision that was just written, in its entry's leaves first: the catalog may lag.
    pub(crate) async fn decision_written(
        &self,
        leaves: Range<u64>,
        cluster: &str,
        number: u64,
    ) -> Result<Option<pb::Decision>, Status> {
        if !leaves.is_empty()
            && let Some(decision) = self.decision_from(leaves.start, cluster, number, false).await?
        {
            return Ok(Some(decision));
        }
        self.decision(cluster, number, false).await
    }

    /// Returns at most `most` of the last decisions `among` some leaves, in log order. They have the
    /// cluster, kind and target that `request` asks for.
    pub(super) async fn last_decisions(
        &self,
        among: Range<u64>,
        most: usize,
        request: &pb::ListDecisionsRequest,
    ) -> Result<Vec<LocatedDecision>, Status> {
        let (view, catalog) = (self.view()?, self.catalog.clone());
        let pb::ListDecisionsRequest { cluster, kind, target, .. } = request.clone();
        off_runtime(move || {
            let mut indexes = Vec::new();
            leaves::backwards(&view, among.end, among.end - among.start, |index, bytes| {
                let is_wanted = Kind::of_entry(bytes) == Some(Kind::Decision)
                    && leaves::leaf_matches(bytes, &cluster, &kind, &target);
                indexes.extend(is_wanted.then_some(index));
                (indexes.len() >= most).then_some(())
            });
            indexes.reverse();
            place(&view, &catalog, &indexes)
        })
        .await
    }

    pub(crate) async fn decision_leaf(
        &self,
        cluster: &str,
        number: u64,
    ) -> Result<Option<u64>, Status> {
        let near = self.catalog.near(cluster, number);
        let (view, cluster) = (self.view()?, cluster.to_owned());
        off_runtime(move || find(&view, near, &cluster, number)).await
    }

    /// Combines a decision's leaves with the live state.
    pub(crate) async fn show_decision(
        &self,
        mut placed: LocatedDecision,
        full: bool,
    ) -> Result<pb::Decision, Status> {
        let certified = self.signer.certified().borrow().as_ref().map_or(0, |head| head.size);
        let (cluster, number) = (placed.decision.cluster.clone(), placed.decision.number);
        let live = self.machine(move |machine| live(machine, &cluster, number))?;
        // The slot may have been freed since the leaves were read. Some of the outcomes would then pass
        // for all, and a failure for a success.
        let is_outdated = placed.read_to < self.handle.leaves().size().get();
        if is_outdated && !live.holds_slot && !placed.has_ended() {
            let view = self.view()?;
            placed = off_runtime(move || placed.catch_up(&view)).await?;
        }
        let refused = self.signer.refusals();
        let refused_by = refused
            .iter()
            .filter(|refusal| refusal.statement.leaf.get() == placed.index)
            .flat_map(|refusal| refusal.lines.iter().map(|line| line.name.clone()))
            .collect();
        let mut shown = show(&placed, &live, certified, full);
        shown.refused_by = refused_by;
        self.explain(&placed, &mut shown).await?;
        Ok(shown)
    }
}

/// Returns the leaf of decision `number`, reading on from `near`.
pub(super) fn find(view: &LeavesView, near: u64, cluster: &str, number: u64) -> Option<u64> {
    leaves::forwards(view, near, leaves::SCAN_MAX, |index, bytes| {
        if Kind::of_entry(bytes) != Some(Kind::Decision) {
            return None;
        }
        let Leaf::Decision(decision) = Leaf::parse(bytes).ok()? else { return None };
        if decision.cluster.as_str() != cluster {
            return None;
        }
        match decision.number.get().cmp(&number) {
            Ordering::Less => None,
            Ordering::Equal => Some(Some(index)),
            // Past it: there is no such decision.
            Ordering::Greater => Some(None),
        }
    })
    .flatten()
}

fn live(machine: &Machine, cluster: &ClusterId, number: DecisionNumber) -> LiveDetails {
    let state = machine.state();
    let claims = state.claims().holders(cluster, number);
    let claims: Vec<_> = claims.map(|(agent, seq)| (agent.clone(), seq.get())).collect();
    let instances = claims.iter().filter_map(|(agent, _)| {
        Some((agent.to_string(), state.claims().journal(agent)?.instance.to_string()))
    });
    let claimed_at = claims.iter().filter_map(|(agent, _)| {
        Some((agent.to_string(), state.claimed_at(cluster, number, agent)?))
    });
    LiveDetails {
        instances: instances.collect(),
        claimed_at: claimed_at.collect(),
        reports: state
            .reports(cluster, number)
            .map(|taken| taken.report.statement.clone())
            .collect(),
        holds_slot: state
            .ledger()
            .and_then(|ledger| ledger.slot(cluster))
            .is_some_and(|slot| slot.token.number == number),
        claims: claims.into_iter().map(|(agent, seq)| (agent.to_string(), seq)).collect(),
    }
}

fn show(placed: &LocatedDecision, live: &LiveDetails, certified: u64, full: bool) -> pb::Decision {
    let LocatedDecision { index, decision, bytes, history, .. } = placed;
    let proposal = &decision.proposal;
    let votes = decision.votes.lines.iter().map(|line| line.name.clone());
    let (acknowledged_by, acknowledgement) = history.acknowledged.clone().unwrap_or_default();
    pb::Decision {
        cluster: decision.cluster.to_string(),
        number: decision.number.get(),
        token: decision.token().to_string(),
        state: state(placed, live, *index < certified).into(),
        proposal_id: proposal.id().to_string(),
        incident: proposal.incident.to_string(),
        kind: proposal.kind.to_string(),
        class: ActionClass::from(proposal.kind.class()).into(),
        target: proposal.target.to_string(),
        params: proposal.param.iter().map(Into::into).collect(),
        values: run::values_of(&proposal.param),
        reason: proposal.reason.to_text(),
        epoch: decision.epoch.get(),
        continues: decision.continues.map_or(0, DecisionNumber::get),
        time: Some(decision.time.into()),
        approved: Some(decision.approved.into()),
        not_before: Some(decision.not_before.into()),
        expires: Some(decision.expires.into()),
        leaf_index: *index,
        executions: executions(placed, live),
        approved_by: votes.collect(),
        acknowledged: history.acknowledged.is_some(),
        acknowledged_by,
        acknowledgement,
        refused_by: Vec::new(),
        leaf: if full { bytes.clone() } else { Vec::new() },
        certificate: Vec::new(),
        continued_by: history.continued_by.map_or(0, DecisionNumber::get),
        ..pb::Decision::default()
    }
}

fn state(placed: &LocatedDecision, live: &LiveDetails, is_certified: bool) -> DecisionState {
    let history = &placed.history;
    if history.voided {
        return DecisionState::Voided;
    }
    if history.abandoned {
        return DecisionState::Abandoned;
    }
    if history.continued_by.is_some() {
        return DecisionState::Continued;
    }
    let executors = placed.decision.proposal.executor.len();
    if !live.holds_slot && (!history.outcomes.is_empty() || executors == 0) {
        let reports = history.outcomes.iter().map(|(_, report)| report);
        return match run::Run::of(&placed.decision.proposal) {
            Some(run) if run.has_succeeded(reports.clone()) => DecisionState::Effective,
            Some(_) if !reports.clone().all(Report::is_untouched) => DecisionState::Ineffective,
            Some(_) | None => worst(reports.map(|report| report.effect)),
        };
    }
    let is_open = |report: &Report| report.finality(Rollback::NoneOrOrdered) == Finality::Open;
    if live.reports.iter().any(is_open) {
        return DecisionState::Inconclusive;
    }
    // The live state is read after the leaves: it may already have a report that they lack.
    if !live.claims.is_empty() || !live.reports.is_empty() || !history.outcomes.is_empty() {
        return DecisionState::Executing;
    }
    if is_certified { DecisionState::Certified } else { DecisionState::Decided }
}

/// Returns the state of a decision whose executors all answered: the worst of their effects.
fn worst(effects: impl Iterator<Item = Effect>) -> DecisionState {
    let rank = |effect: Effect| match effect {
        Effect::None => (0, DecisionState::None),
        // A ban is effective only if some host has measured that.
        Effect::Unmeasured => (1, DecisionState::Ineffective),
        Effect::Effective => (2, DecisionState::Effective),
        Effect::Ineffective => (3, DecisionState::Ineffective),
        Effect::Inconclusive => (4, DecisionState::Inconclusive),
        Effect::Harmful => (5, DecisionState::Harmful),
    };
    effects.map(rank).max_by_key(|(rank, _)| *rank).map_or(DecisionState::None, |(_, state)| state)
}

fn executions(placed: &LocatedDecision, live: &LiveDetails) -> Vec<pb::Execution> {
    let execution = |agent: &quorate_attest::id::KeyName| {
        let name = agent.to_string();
        let claim = live.claims.iter().find(|(of, _)| *of == name);
        let leaf = placed.history.outcomes.iter().rev().find(|(_, report)| report.agent == *agent);
        let newest = live.reports.iter().rev().find(|report| report.agent == *agent);
        let report = leaf.map(|(_, report)| report).or(newest);
        pb::Execution {
            claimed: claim.is_some(),
            instance: live.instances.get(&name).cloned().unwrap_or_default(),
            sequence: claim.map_or(0, |(_, sequence)| *sequence),
            claimed_at: live.claimed_at.get(&name).copied().map(Into::into),
            answer: report.map(|report| report.answer.to_string()).unwrap_or_default(),
            effect: report.map(|report| report.effect.to_string()).unwrap_or_default(),
            terminal: report.is_some_and(|report| {
                report.finality(Rollback::NoneOrOrdered) == Finality::Terminal
            }),
            started: report.and_then(|report| report.started).map(Into::into),
            finished: report.map(|report| report.finished.into()),
            leaf_index: leaf.map(|(index, _)| *index),
            agent: name,
            detail: String::new(),
        }
    };
    placed.decision.proposal.executor.iter().map(execution).collect()
}

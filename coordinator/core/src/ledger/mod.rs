//! The ledger: the state that the log's leaves determine.
//!
//! It changes only through [`Ledger::append`], so replaying an exported log gives the coordinators'
//! ledger bit for bit (*replay-equal*), and any auditor can check budgets, cooldowns and breakers.
//! Open proposals, votes, observations and claims are in [`State`](crate::State) instead.
//!
//! `quorate_attest`'s `History` validates leaves, as it does for cosigners, agents and auditors.
//! The ledger adds the accounting.

mod ban;
mod bar;
mod budget;
mod cancel;
mod charge;
mod cooldown;
mod gcra;
mod limits;
mod operators;
mod outage;
mod overview;
mod refusal;
mod reset_time;
mod retry;
mod running;
mod setback;
mod view;

use std::collections::BTreeMap;

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::declaration::Readmission;
use quorate_attest::history::{History, LeafRefused, Orders};
use quorate_attest::id::{ClusterId, JournalInstance, KeyName};
use quorate_attest::leaf::{CanonicalLeaf, Decision, Leaf, Outcome, Void};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::memory::Topic;
use quorate_attest::mutant;
use quorate_attest::number::LeafIndex;
use quorate_attest::operator_statement::{Act, Subject};
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::shared::Shared;
use quorate_attest::signed::Signatures;

pub use bar::BARS_PER_CLUSTER;
pub(crate) use bar::{Bars, Question, question};
pub use cooldown::Cooldowns;
pub use gcra::RateError;
pub use limits::{NumberRefused, check_numbers};
pub(crate) use limits::{is_client, parse_min_healthy, parse_storm};
pub use outage::{Outage, Outages};
pub use running::Running;

use crate::encoding::versioned_borsh;
use crate::message::rejection::Rejection;
use budget::{Budgets, Payer, Payment};
use cooldown::Cooldown;
use limits::{LimitLine, limits, retry_cap};
use retry::{AttemptEnd, Retries};
pub(crate) use setback::Setbacks;

/// The state that the leaves determine.
///
/// Invariants: at most one chain of decisions runs per cluster (*single-effect*); only abandons
/// follow its newest number; no decision is charged twice to a budget (*budget*).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ledger {
    history: History,
    pub(crate) budgets: Budgets,
    pub(crate) cooldowns: Cooldowns,
    retries: Retries,
    bars: Bars,
    outages: Outages,
    setbacks: Setbacks,
    running: Shared<BTreeMap<ClusterId, Running>>,
    /// The chain that ran before each cluster's newest decision, while that may still be voided
    /// (R14).
    before: Shared<BTreeMap<ClusterId, Option<Running>>>,
    last_decided: Shared<BTreeMap<ClusterId, LogTime>>,
    enrolled: Shared<BTreeMap<KeyName, JournalInstance>>,
    pub(crate) v2: V2,
    back_offs: refusal::BackOffs,
}

versioned_borsh!(Ledger {
    history,
    budgets,
    cooldowns,
    retries,
    bars,
    outages,
    setbacks,
    running,
    before,
    last_decided,
    enrolled
} v2 if is_v2, back_offs if is_v5);

/// The part of the [`Ledger`] that version 1 does not have.
///
/// It keeps its default value, and is not stored, while the charter is of version 1.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct V2 {
    accounts: charge::Accounts,
    operators: operators::OperatorAccount,
    retractions: cancel::Retractions,
}

/// The reason why a leaf was not appended.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LedgerRefused {
    /// The leaf breaks a rule of the log.
    #[error(transparent)]
    Leaf(#[from] LeafRefused),
    /// A budget, cooldown or breaker blocks the decision.
    #[error("{} budgets or cooldowns block the decision", .0.len())]
    Held(Vec<Rejection>),
    /// The charter has an invalid budget or rule value.
    #[error(transparent)]
    Number(#[from] NumberRefused),
}

impl Ledger {
    /// Starts a ledger with leaf 0.
    ///
    /// # Errors
    /// The leaf is not a first charter, or has an invalid budget or rule value.
    pub fn found(leaf: &Leaf, signatures: Signatures) -> Result<Self, LedgerRefused> {
        if let Leaf::Charter(signed) = leaf {
            check_numbers(&signed.statement)?;
        }
        Ok(Self {
            history: History::found(leaf, signatures)?.0,
            budgets: Budgets::default(),
            cooldowns: Cooldowns::default(),
            retries: Retries::default(),
            bars: Bars::default(),
            outages: Outages::default(),
            setbacks: Setbacks::default(),
            running: Shared::default(),
            before: Shared::default(),
            last_decided: Shared::default(),
            enrolled: Shared::default(),
            v2: V2::default(),
            back_offs: refusal::BackOffs::default(),
        })
    }

    /// Returns whether the rules of version 2 apply.
    pub(crate) fn is_v2(&self) -> bool {
        self.history.charter().is_v2()
    }

    fn is_v5(&self) -> bool {
        self.history.charter().is_v5()
    }

    /// Validates and appends the next leaf.
    ///
    /// # Errors
    /// A rule of the log, a budget or a cooldown rejects it. The ledger is then unchanged.
    pub fn append(
        &mut self,
        leaf: &CanonicalLeaf,
        signatures: Signatures,
    ) -> Result<LeafIndex, LedgerRefused> {
        let mut payment = None;
        match &**leaf {
            Leaf::Decision(decision) if is_new_action(decision) => {
                payment = Some(
                    self.price(&decision.proposal, decision.time).map_err(LedgerRefused::Held)?,
                );
            }
            Leaf::Charter(signed) => check_numbers(&signed.statement)?,
            Leaf::Decision(_)
            | Leaf::Void(_)
            | Leaf::Outcome(_)
            | Leaf::Evidence(_)
            | Leaf::Override(_)
            | Leaf::Pause(_)
            | Leaf::Act(_)
            | Leaf::Incarnation(_) => {}
        }
        let before = self.history.time();
        // An abandon is a decision, after which no settlement counts as in effect.
        let abandons = matches!(&**leaf, Leaf::Decision(it) if it.proposal.kind == Kind::Abandon);
        let mut lifted = if abandons { self.settled_returns() } else { Vec::new() };
        let incarnation = self.history.charter().origin.incarnation;
        let rolled_back = self.ban_rolled_back_by(leaf);
        let unchanged = leaf.cluster().filter(|it| self.history.changes_nothing(it, leaf));
        let recorded = self.history.append_canonical(leaf, signatures)?;
        // The lost leaves may have enrolled newer journals. As without an enrolment, an agent's
        // first claim in the new incarnation names its journal.
        let charter = self.history.charter();
        let is_new = charter.origin.incarnation != incarnation && charter.is_v3();
        if is_new && !mutant::is("enrolment-outlives-incarnation") {
            self.enrolled = Shared::default();
        }
        if self.history.time() < before {
            self.set_back(before.since(self.history.time()));
        }
        if let Some(cluster) = unchanged.filter(|it| self.is_v5() && self.slot(it).is_none()) {
            self.record_refusal(cluster);
        }
        self.record(leaf, payment);
        if let Some((cluster, target)) = rolled_back {
            self.outages.rolled_back(&cluster, &target);
        }
        if matches!(&**leaf, Leaf::Charter(_) | Leaf::Outcome(_)) {
            lifted = self.settled_returns();
        }
        lifted.iter().for_each(|(cluster, target)| self.outages.unisolated(cluster, target));
        self.forget();
        Ok(recorded.index)
    }

    /// Lists the members whose isolation the settlement in effect has lifted.
    fn settled_returns(&self) -> Vec<(ClusterId, quorate_attest::id::Word)> {
        let Some(settlement) = self.history.charter().settlement() else { return Vec::new() };
        let entries =
            self.history.in_effect(&settlement).filter(|_| !mutant::is("settled-lift-stays-out"));
        let lifts =
            entries.filter(|(it, entry)| it.topic() == Topic::Gate && entry.value.is_none());
        let target = |name| format!("member:{name}").parse().ok();
        lifts.filter_map(|(it, _)| it.cluster().zip(target(it.name()))).collect()
    }

    fn record(&mut self, leaf: &Leaf, payment: Option<Payment>) {
        match leaf {
            Leaf::Decision(decision) => self.record_decision(decision, payment),
            Leaf::Void(void) => self.record_void(void),
            Leaf::Outcome(outcome) => self.record_outcome(outcome),
            Leaf::Act(signed) => self.record_act(&signed.statement),
            Leaf::Charter(signed) => {
                self.enrolled.keep(|agent, _| signed.statement.agent(agent).is_some());
                self.rescale();
            }
            Leaf::Evidence(_) | Leaf::Override(_) | Leaf::Pause(_) | Leaf::Incarnation(_) => {}
        }
    }

    fn record_decision(&mut self, decision: &Decision, payment: Option<Payment>) {
        let proposal = &decision.proposal;
        let cluster = &decision.cluster;
        self.before.insert(cluster.clone(), self.running.get(cluster).cloned());
        if proposal.kind == Kind::Abandon {
            self.complete(cluster, AttemptEnd::Badly, decision.time);
            return;
        }
        if decision.continues.is_some() {
            let orders = self.slot(cluster).map_or(Orders::Action, |slot| slot.orders);
            if let Some(running) = self.running.get_mut(cluster) {
                running.go_on(decision, orders);
            }
            return;
        }
        if let Some(payment) = payment {
            self.charge(proposal, payment);
        }
        self.remember_attempts(proposal);
        let cap = retry_cap(self.history.charter(), cluster);
        if self.clears_restarts(proposal, decision.time) {
            self.retries.clear(cluster, &proposal.target, proposal.kind);
        }
        if !self.is_start(proposal) {
            self.retries.begin(cluster, &proposal.target, proposal.kind, cap, decision.time);
        }
        self.last_decided.insert(cluster.clone(), decision.time);
        self.running.insert(cluster.clone(), Running::begin(decision));
    }

    fn record_void(&mut self, void: &Void) {
        if void.refused().is_some() {
            // No executor can have started, so restore the earlier chain. Before version 5, only a
            // false alarm gets its unit back.
            self.running.remove(&void.cluster);
            self.outages.postpone(&void.cluster, void.time);
            if let Some(Some(before)) = self.before.remove(&void.cluster) {
                self.running.insert(void.cluster.clone(), before);
            }
            if self.history.is_false_alarm(&void.proposal) {
                self.refund(&void.cluster);
                self.excuse(&void.proposal);
            }
        }
        if let Some((_, cause)) = void.cancelled().filter(|_| self.is_v2()) {
            self.record_cancel(void, cause);
        }
        if bar::is_raised_by(self.history.charter(), void) {
            self.bars.raise(&void.proposal);
        }
    }

    fn record_outcome(&mut self, outcome: &Outcome) {
        let Some(running) = self.running.get_mut(&outcome.cluster) else { return };
        running.note(&outcome.report.statement);
        let (end, declined) = (running.end(), running.did_nothing());
        if self.slot(&outcome.cluster).is_some() {
            return;
        }
        if declined && self.is_v2() {
            self.record_decline(&outcome.cluster, outcome.time);
        } else {
            self.complete(&outcome.cluster, end, outcome.time);
        }
    }

    fn record_act(&mut self, act: &Act) {
        match act.subject() {
            Some(Subject::Proposal(proposal)) => self.bars.acknowledge(&act.cluster, proposal),
            Some(Subject::Decision(token)) => {
                self.cooldowns.acknowledge(&act.cluster, token);
                self.v2.operators.cooldowns.acknowledge(&act.cluster, token);
            }
            Some(Subject::Incident(incident)) => {
                self.budgets.close(&act.cluster, &incident);
                self.v2.operators.budgets.close(&act.cluster, &incident);
            }
            Some(Subject::Target(target)) => {
                self.retries.reset(&act.cluster, &target);
                self.back_offs.reset(&act.cluster, &target);
            }
            Some(Subject::Journal { agent, instance }) => {
                self.enrolled.insert(agent, instance);
            }
            None => {}
        }
    }

    /// Records the end of an action. Cooldowns start here, not at the decision.
    fn complete(&mut self, cluster: &ClusterId, end: AttemptEnd, now: LogTime) {
        let Some(running) = self.running.remove(cluster) else { return };
        let proposal = running.proposal();
        for LimitLine { limit, cooldown } in limits(self.history.charter(), proposal) {
            if cooldown.get() > 0 && self.starts_cooldown(cluster) {
                let until = now.saturating_add(cooldown);
                let quiet = Cooldown { until, by: running.token() };
                if self.is_operators(proposal) {
                    let own = &mut self.v2.operators.cooldowns;
                    own.begin(limit.key.clone(), payer(proposal), quiet.clone());
                }
                self.cooldowns.begin(limit.key, payer(proposal), quiet);
            }
        }
        self.settle_exemptions(&running, end);
        if !self.is_start(proposal) {
            self.retries.end(cluster, &proposal.target, end, now);
        }
        let keeps_ban = self.keeps_ban_timed(proposal);
        let keeps_all = keeps_ban && self.charter().keeps_undo(proposal.kind);
        if !running.did_nothing() && !keeps_all {
            self.outages.note(running.head(), end, keeps_ban, now);
        }
        if end == AttemptEnd::Well && Readmission::joins(self.history.charter(), proposal) {
            self.outages.rejoined(cluster, &proposal.target);
        }
        self.outages.postpone(cluster, now);
        match end {
            AttemptEnd::Well => self.back_offs.reset(cluster, &proposal.target),
            AttemptEnd::Badly => self.setbacks.note(proposal, now),
        }
    }

    /// Drops expired entries. It uses log time, so every replay does the same.
    fn forget(&mut self) {
        let now = self.history.time();
        self.budgets.forget(now);
        self.cooldowns.forget(now);
        self.back_offs.forget(now);
        self.v2.operators.budgets.forget(now);
        self.v2.operators.cooldowns.forget(now);
        self.outages.forget(|cluster| self.running.get(cluster).map_or(now, Running::since));
        let charter = self.history.charter();
        // The freshness window, plus the clock skew that the charter allows.
        let matters = |cluster: &ClusterId| {
            Span::from_millis(charter.freshness(cluster).get().saturating_add(charter.skew.get()))
        };
        self.setbacks.forget(matters, now);
        self.retries.forget(|cluster| retry_cap(charter, cluster), now);
    }
}

fn payer(proposal: &Proposal) -> Payer {
    Payer {
        cluster: proposal.cluster.clone(),
        incident: proposal.incident.clone(),
        target: proposal.target.clone(),
    }
}

/// Returns whether a decision starts an action, unlike a continuation or an abandon.
fn is_new_action(decision: &Decision) -> bool {
    decision.continues.is_none() && decision.proposal.kind != Kind::Abandon
}

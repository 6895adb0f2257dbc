//! How a proposal has ended, by the newest leaves.

use std::collections::{BTreeMap, BTreeSet};

use quorate_attest::{
    agent_statement::Effect,
    id::{ClusterId, KeyName, ProposalId},
    leaf::{Leaf, LeafKind},
    log_time::LogTime,
    number::DecisionNumber,
    proposal::Proposal,
    remediation::Kind,
};
use quorate_proto::cost::{Cost, LOSS_LABEL};
use quorate_store::LeavesView;

use super::{
    Inputs,
    votes::{self, LOSS},
};

/// How many leaves are searched.
const LOOK_BACK: u64 = 1_024;

/// An outcome, for a summary and for the details.
pub(super) struct Ending {
    pub(super) words: String,
    pub(super) details: Vec<(String, String)>,
}

impl Ending {
    /// Finds the end of a proposal; `None` if it is too far back, or was lost in a recovery.
    pub(super) fn of(scene: &Inputs, leaves: &LeavesView, id: ProposalId) -> Option<Self> {
        let (mut effects, mut abandoned) = (BTreeMap::<KeyName, Effect>::new(), BTreeSet::new());
        let mut is_abandoned = false;
        for leaf in newest(leaves) {
            if let Leaf::Outcome(outcome) = &leaf
                && outcome.report.statement.proposal == id
            {
                // An executor's newest report counts, but its rollback does not hide the harm.
                let effect = outcome.report.statement.effect;
                let known = effects.entry(outcome.agent.clone()).or_insert(effect);
                if effect == Effect::Harmful {
                    *known = effect;
                }
            } else if let Leaf::Void(void) = &leaf
                && void.proposal.id() == id
            {
                let ended = void.cancelled().map(|_| "cancelled");
                let outcome = ended.or(void.refused().map(|_| "refused"));
                let outcome = outcome.unwrap_or(void.cause.as_str());
                let details = vec![("outcome".to_owned(), outcome.to_owned())];
                return Some(Self { words: format!("{outcome}, and nothing was done"), details });
            } else if let Leaf::Decision(decision) = &leaf {
                let (proposal, number) = (&decision.proposal, decision.number);
                if proposal.id() == id {
                    is_abandoned |=
                        abandoned.contains(&format!("{} decision:{number}", proposal.cluster));
                    if decision.continues.is_none() {
                        let outcome = if is_abandoned { "abandoned" } else { worst(&effects) };
                        return Some(Self::decided(scene, proposal, number, outcome));
                    }
                } else if proposal.kind == Kind::Abandon {
                    abandoned.insert(format!("{} {}", proposal.cluster, proposal.target));
                }
            }
        }
        None
    }

    /// Finds the decision that ended an outage: its last declaration, or else its last decision.
    pub(super) fn of_outage(
        scene: &Inputs,
        leaves: &LeavesView,
        cluster: &ClusterId,
        since: LogTime,
    ) -> Option<Self> {
        let decisions = newest(leaves).filter_map(|leaf| {
            let Leaf::Decision(decision) = leaf else { return None };
            Some(decision)
        });
        let during = decisions.take_while(|decision| decision.time >= since);
        let own = during.filter(|it| it.cluster == *cluster && it.proposal.kind != Kind::Abandon);
        let decision = own.min_by_key(|it| it.proposal.kind != Kind::DeclareDead)?;
        let Self { words, details } = Self::of(scene, leaves, decision.proposal.id())?;
        let (kind, target) = (decision.proposal.kind, &decision.proposal.target);
        Some(Self { words: format!("{kind} {target}, {words}"), details })
    }

    fn decided(scene: &Inputs, proposal: &Proposal, number: DecisionNumber, outcome: &str) -> Self {
        // The state drops the preflights when the decision ends; an earlier event has their loss.
        let topic = votes::topic_name(proposal.id());
        let earlier = scene.outbox.entries().rev().filter(|(_, entry)| entry.event.topic == topic);
        let mut losses = earlier.filter_map(|(_, entry)| entry.event.details.get(LOSS));
        let cost = Cost::of(proposal, &[], scene.now.get());
        let mut facts = cost.map(|cost| cost.lines()).unwrap_or_default();
        facts.retain(|(label, _)| *label != LOSS_LABEL);
        facts.extend(losses.next().map(|loss| (LOSS, loss.clone())));
        let decision = format!("{}/{number}", proposal.cluster);
        let mut words = format!("decision {decision}: {outcome}");
        for (label, text) in &facts {
            words += &format!("; {label} {text}");
        }
        facts.extend([("decision", decision), ("outcome", outcome.to_owned())]);
        let details = facts.into_iter().map(|(label, text)| (label.replace(' ', "-"), text));
        Self { words, details: details.collect() }
    }
}

/// Returns the word for the worst of the executors' effects.
fn worst(effects: &BTreeMap<KeyName, Effect>) -> &'static str {
    let words = [
        (Effect::Harmful, "harmful"),
        (Effect::Ineffective, "ineffective"),
        (Effect::Inconclusive, "failed"),
        (Effect::None, "failed"),
        (Effect::Effective, "effective"),
    ];
    let found = words.into_iter().find(|(effect, _)| effects.values().any(|it| it == effect));
    found.map_or("decided", |(_, word)| word)
}

/// Returns the newest leaves except charters, the newest first.
fn newest(leaves: &LeavesView) -> impl Iterator<Item = Leaf> {
    let size = leaves.size().get();
    (size.saturating_sub(LOOK_BACK)..size).rev().filter_map(move |index| {
        let bytes = leaves.get(index).ok()??;
        let is_charter = LeafKind::of_entry(&bytes) == Some(LeafKind::Charter);
        if is_charter { None } else { Leaf::parse(&bytes).ok() }
    })
}

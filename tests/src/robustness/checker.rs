//! Checks the clients' responses against the final state. Pure.
//!
//! Decisions have a unique index, so linearizability needs no search: each rule is one comparison. A call with the
//! result *unknown* may have happened once, and one with *fail* has not.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_attest::id::{KeyName, ProposalId};
use quorate_attest::merkle::Hash;
use quorate_attest::vote::VoteChoice;

use super::record::{Call, Operation};
use crate::history::{Act, Answer};

/// A decision in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoggedDecision {
    /// Of which proposal.
    pub proposal: ProposalId,
    /// Its number.
    pub number: u64,
    /// The index of its leaf.
    pub leaf: u64,
    /// It orders the same action again, under another number.
    pub continues: bool,
    /// Whose approvals it carries.
    pub voters: BTreeSet<KeyName>,
}

/// One coordinator at the end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Replica {
    /// The hash of each of its leaves.
    pub leaves: Vec<Hash>,
    /// The hashes of its state.
    pub state: String,
}

/// The final state, once all coordinators are up and have the same log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Truth {
    /// The coordinators by id.
    pub replicas: BTreeMap<u64, Replica>,
    /// The decisions in order.
    pub decisions: Vec<LoggedDecision>,
    /// The numbers of those with an outcome.
    pub outcomes: BTreeSet<u64>,
    /// Proposals without a decision that the coordinators know, each with its approvals; `None` if it
    /// came to nothing and need not keep them.
    pub undecided: BTreeMap<ProposalId, Option<BTreeSet<KeyName>>>,
    /// How often agents' journals say that an action was started.
    pub started: BTreeMap<ProposalId, usize>,
    /// How often targets were acted on.
    pub effects: BTreeMap<ProposalId, usize>,
}

/// A rule, and what broke it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The rule.
    pub rule: &'static str,
    /// The finding.
    pub what: String,
}

type Rule = fn(&[Operation], &Truth) -> Vec<String>;

/// Name, and what finds its violations.
const RULES: [(&str, Rule); 9] = [
    ("real-time-order", real_time_order),
    ("one-decision", one_decision),
    ("reads-are-prefixes", reads_are_prefixes),
    ("reads-are-current", reads_are_current),
    ("watches-are-gapless", watches_are_gapless),
    ("refused-is-undone", refused_is_undone),
    ("acknowledged-is-kept", acknowledged_is_kept),
    ("one-effect", one_effect),
    ("replicas-are-equal", replicas_are_equal),
];

/// Everything that breaks a rule.
#[must_use]
pub fn check(told: &[Operation], truth: &Truth) -> Vec<Violation> {
    let broken = |(rule, find): &(&'static str, Rule)| {
        let rule = *rule;
        find(told, truth).into_iter().map(move |what| Violation { rule, what })
    };
    RULES.iter().flat_map(broken).collect()
}

impl Truth {
    fn decision(&self, proposal: &ProposalId) -> Option<&LoggedDecision> {
        self.decisions.iter().find(|decided| decided.proposal == *proposal)
    }

    /// The log, as the coordinator that holds most of it has it.
    fn log(&self) -> &[Hash] {
        let logs = self.replicas.values().map(|replica| replica.leaves.as_slice());
        logs.max_by_key(|leaves| leaves.len()).unwrap_or_default()
    }
}

/// The acts among the operations.
fn acts(told: &[Operation]) -> impl Iterator<Item = (&Operation, &Act)> {
    told.iter().filter_map(|operation| match &operation.what {
        Call::Act(act) => Some((operation, act)),
        Call::Read(_) | Call::Watch(_) | Call::Heads(_) => None,
    })
}

fn acknowledged(told: &[Operation]) -> impl Iterator<Item = (&Operation, &Act)> {
    acts(told).filter(|(operation, _)| operation.answer == Answer::Ok)
}

/// Returns each decision's leaf and proposal, and the time at which a client first learned of it.
fn told_decided(told: &[Operation]) -> Vec<(u64, ProposalId, Duration)> {
    let decided = acknowledged(told).filter_map(|(operation, act)| match act {
        Act::Decide { proposal, leaf, .. } => Some((*leaf, *proposal, operation.ended)),
        Act::Open(_) | Act::Vote { .. } | Act::Veto(_) | Act::Outcome { .. } => None,
    });
    decided.collect()
}

/// Checks that a decision acknowledged before another proposal was submitted has the lower index.
fn real_time_order(told: &[Operation], truth: &Truth) -> Vec<String> {
    let mut asked: BTreeMap<ProposalId, Duration> = BTreeMap::new();
    for (operation, act) in acts(told) {
        if let Act::Open(proposal) = act {
            let first = asked.entry(*proposal).or_insert(operation.begun);
            *first = operation.begun.min(*first);
        }
    }
    let earlier = told_decided(told);
    let mut found = Vec::new();
    for (proposal, begun) in asked {
        let Some(later) = truth.decision(&proposal) else { continue };
        let overtaken = earlier.iter().find(|(leaf, _, end)| *end < begun && *leaf >= later.leaf);
        if let Some((leaf, before, end)) = overtaken {
            found.push(format!(
                "{before} was decided at leaf {leaf} by {end:?}; {proposal}, asked for at {begun:?}, is \
                 at leaf {}",
                later.leaf
            ));
        }
    }
    found
}

/// However often it was asked for, a proposal is decided once.
fn one_decision(_: &[Operation], truth: &Truth) -> Vec<String> {
    let mut seen = BTreeMap::new();
    let first_orders = truth.decisions.iter().filter(|decided| !decided.continues);
    let again = first_orders.filter_map(|decided| {
        let before = seen.insert(decided.proposal, decided.number)?;
        Some(format!("{} is decision {before} and {}", decided.proposal, decided.number))
    });
    again.collect()
}

fn reads_are_prefixes(told: &[Operation], truth: &Truth) -> Vec<String> {
    let reads = told.iter().filter_map(|operation| match &operation.what {
        Call::Read(leaves) if !truth.log().starts_with(leaves) => {
            Some(format!("{} leaves read at {:?}", leaves.len(), operation.begun))
        }
        Call::Read(_) | Call::Act(_) | Call::Watch(_) | Call::Heads(_) => None,
    });
    reads.collect()
}

/// A read holds every decision that was acknowledged before it began.
fn reads_are_current(told: &[Operation], _: &Truth) -> Vec<String> {
    let decided = told_decided(told);
    let reads = told.iter().filter_map(|operation| {
        let Call::Read(leaves) = &operation.what else { return None };
        let size = leaves.len() as u64;
        let (leaf, _, end) =
            decided.iter().find(|(leaf, _, end)| *end < operation.begun && *leaf >= size)?;
        let begun = operation.begun;
        Some(format!("{size} leaves read at {begun:?}, leaf {leaf} was told by {end:?}"))
    });
    reads.collect()
}

/// A watch from the start brings each leaf once, in order.
fn watches_are_gapless(told: &[Operation], truth: &Truth) -> Vec<String> {
    let log = truth.log();
    let watches = told.iter().filter_map(|operation| {
        let Call::Watch(events) = &operation.what else { return None };
        let wrong = events.iter().zip(0_u64..).find(|((index, hash), expected)| {
            let there = usize::try_from(*expected).ok().and_then(|at| log.get(at));
            index != expected || there != Some(hash)
        });
        let ((index, _), expected) = wrong?;
        Some(format!("leaf {index} came where leaf {expected} belongs"))
    });
    watches.collect()
}

/// Checks that a request which was refused every time has no effect.
fn refused_is_undone(told: &[Operation], truth: &Truth) -> Vec<String> {
    let mut hopes: BTreeMap<String, (&Act, bool)> = BTreeMap::new();
    for (operation, act) in acts(told) {
        let (_, refused) = hopes.entry(format!("{act:?}")).or_insert((act, true));
        *refused &= operation.answer == Answer::Fail;
    }
    let refused = hopes.values().filter(|(_, refused)| *refused).map(|(act, _)| *act);
    let done = refused.filter(|act| match act {
        Act::Open(proposal) => truth.decision(proposal).is_some(),
        Act::Vote { proposal, voter, verdict: VoteChoice::Approve } => {
            truth.decision(proposal).is_some_and(|decided| decided.voters.contains(voter))
        }
        Act::Vote { verdict: VoteChoice::Reject, .. }
        | Act::Veto(_)
        | Act::Decide { .. }
        | Act::Outcome { .. } => false,
    });
    done.map(|act| format!("{act:?}")).collect()
}

fn acknowledged_is_kept(told: &[Operation], truth: &Truth) -> Vec<String> {
    let lost = acknowledged(told).filter(|(_, act)| !is_kept(act, truth));
    lost.map(|(operation, act)| format!("{act:?}, told at {:?}", operation.ended)).collect()
}

fn is_kept(act: &Act, truth: &Truth) -> bool {
    match act {
        Act::Open(proposal) => {
            truth.decision(proposal).is_some() || truth.undecided.contains_key(proposal)
        }
        Act::Vote { proposal, voter, verdict: VoteChoice::Approve } => {
            match (truth.decision(proposal), truth.undecided.get(proposal)) {
                (Some(decided), _) => decided.voters.contains(voter),
                (None, Some(Some(voters))) => voters.contains(voter),
                (None, Some(None)) => true,
                (None, None) => false,
            }
        }
        // No client rejects here; checking it would need the state.
        Act::Vote { verdict: VoteChoice::Reject, .. } => true,
        Act::Veto(proposal) => truth.decision(proposal).is_none(),
        Act::Decide { proposal, number, leaf } => truth.decisions.iter().any(|decided| {
            decided.proposal == *proposal && decided.number == *number && decided.leaf == *leaf
        }),
        Act::Outcome { number } => truth.outcomes.contains(number),
    }
}

/// Every effect has its decision, and no decision has two.
fn one_effect(_: &[Operation], truth: &Truth) -> Vec<String> {
    let of = |what: &'static str, counts: &BTreeMap<ProposalId, usize>| {
        let wrong = counts.iter().filter(|(id, count)| **count > 1 || truth.decision(id).is_none());
        wrong.map(|(id, count)| format!("{id} was {what} {count} times")).collect::<Vec<_>>()
    };
    [of("started", &truth.started), of("carried out", &truth.effects)].concat()
}

fn replicas_are_equal(_: &[Operation], truth: &Truth) -> Vec<String> {
    let mut all = truth.replicas.iter();
    let Some((first, expected)) = all.next() else { return vec!["there is none".to_owned()] };
    let others = all.filter(|(_, replica)| *replica != expected);
    others.map(|(other, _)| format!("coordinators {first} and {other} differ")).collect()
}

#[cfg(test)]
mod tests;

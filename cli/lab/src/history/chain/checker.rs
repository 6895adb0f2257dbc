//! Judges a chain's history by its records. All times are Unix times in milliseconds, of one clock.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use quorate_attest::agent_statement::Effect;
use quorate_attest::remediation::Kind;
use quorate_ops::clock::span;

use super::super::violation::{Checked, Requirement, Violation};

/// The time without a block that is a stall. Two absent primaries in a row take 14 seconds.
pub(super) const STALL_MS: u64 = 25_000;
/// The longest stall that needs no explanation.
const SILENCE_MAX_MS: u64 = 45_000;
/// The longest time that Quorate gets to notice a fault.
pub(super) const NOTICE_MS: u64 = 20_000;
/// The age of the readings behind a decision: a second each to read, to send and to vote.
const READINGS_MS: u64 = 3_000;
/// The least time between two blocks.
const BLOCK_MS: u64 = 1_000;
/// The time between two blocks with one absent primary, and a second to spare.
const ROUND_MS: u64 = 7_000;
/// The time in which a look shows what has just happened.
const LOOK_MS: u64 = 2_000;
/// The blocks by which a validator shows that it follows the chain, or that it does not.
const BLOCKS_MIN: u64 = 3;

/// One look at the chain.
#[derive(Debug, Clone, Default)]
pub(super) struct Sample {
    pub at: u64,
    /// The greatest height so far.
    pub tip: u64,
    /// The heights of the validators that answered.
    pub heights: BTreeMap<&'static str, u64>,
    /// The validators that the test has cut off or stopped.
    pub impaired: BTreeSet<&'static str>,
    /// Whether `status` explained a stall.
    pub is_explained: bool,
}

/// Something that the test broke.
#[derive(Debug, Clone)]
pub(super) struct Fault {
    /// The time in which it may have begun.
    pub time: RangeInclusive<u64>,
    /// The blocks after which the nodes show it.
    pub shows_after: u64,
}

impl Fault {
    fn is_between(&self, from: u64, to: u64) -> bool {
        *self.time.start() <= to && from <= *self.time.end()
    }
}

/// A decision, with its outcomes.
#[derive(Debug, Clone)]
pub(super) struct Action {
    pub name: String,
    pub kind: Kind,
    /// A member's name, or any other target in full.
    pub target: String,
    pub decided: u64,
    /// When its last executor started, and when the last one finished.
    pub started: u64,
    pub finished: u64,
    /// The signed effects, of the executors that did something.
    pub effects: Vec<Effect>,
}

impl Action {
    /// Returns whether all its executors have signed `effect`.
    fn is(&self, effect: Effect) -> bool {
        !self.effects.is_empty() && self.effects.iter().all(|it| *it == effect)
    }
}

/// Everything that the checker knows.
#[derive(Debug, Clone, Default)]
pub(super) struct Records {
    pub samples: Vec<Sample>,
    pub faults: Vec<Fault>,
    /// The validators for which it has signed two Commits, with the first time.
    pub offenders: BTreeMap<&'static str, u64>,
    /// The hashes of blocks, each with its height and the validator that has it.
    pub blocks: BTreeSet<(u64, &'static str, String)>,
    pub actions: Vec<Action>,
}

/// A time without a block, from the first look at its height to the last.
struct Stall {
    height: u64,
    began: u64,
    ended: u64,
    is_explained: bool,
}

impl Records {
    fn stalls(&self) -> Vec<Stall> {
        let stall = |samples: &[Sample]| {
            let (first, last) = (samples.first()?, samples.last()?);
            // The alarm of the stall before may outlast the one block between them.
            let is_explained =
                samples.iter().any(|it| it.is_explained && it.at > first.at + ROUND_MS);
            Some(Stall { height: first.tip, began: first.at, ended: last.at, is_explained })
        };
        let all = self.samples.chunk_by(|one, next| one.tip == next.tip).filter_map(stall);
        all.filter(|it| it.ended >= it.began + STALL_MS).collect()
    }

    fn between(&self, from: u64, to: u64) -> Vec<&Sample> {
        self.samples.iter().filter(|it| (from..=to).contains(&it.at)).collect()
    }

    /// Returns the greatest height that had been seen at a time.
    fn tip_at(&self, time: u64) -> Option<u64> {
        self.samples.iter().rfind(|it| it.at <= time).map(|it| it.tip)
    }

    /// Returns when the next action after `action` was decided that did something.
    fn next_after(&self, action: &Action) -> u64 {
        let done = self.actions.iter().filter(|it| !it.effects.is_empty());
        done.map(|it| it.decided).find(|at| *at > action.decided).unwrap_or(u64::MAX)
    }

    /// Counts the blocks that were seen to come between two times.
    fn blocks_between(&self, from: u64, to: u64) -> u64 {
        growth(self.between(from, to).iter().map(|it| it.tip)).unwrap_or_default()
    }

    /// Returns whether the test broke something between two times.
    fn is_disturbed(&self, from: u64, to: u64) -> bool {
        self.faults.iter().any(|fault| fault.is_between(from, to))
    }

    /// Returns whether the readings had shown `fault` by `time`.
    fn is_known(&self, fault: &Fault, time: u64) -> bool {
        let read = time.saturating_sub(READINGS_MS);
        let look = |from: u64| self.samples.iter().find(|it| it.at >= from);
        // Some steps take no samples; a later sample still gives a lower bound on the height.
        let least = look(read).map(|it| it.tip.saturating_sub((it.at - read).div_ceil(BLOCK_MS)));
        let needed = look(*fault.time.end()).map(|it| it.tip + fault.shows_after);
        needed.is_some() && least.max(self.tip_at(read)) >= needed
    }

    /// Returns whether a fault up to `until` was unknown when `action` was decided. The log has no times
    /// of votes, so the decision's stands for them. Only the vote on a ban compares the heights.
    fn is_excused(&self, action: &Action, until: u64) -> bool {
        let from = action.decided.saturating_sub(NOTICE_MS);
        let mut recent = self.faults.iter().filter(|fault| fault.is_between(from, until));
        recent.any(|fault| action.kind != Kind::BanPeer || !self.is_known(fault, action.decided))
    }
}

/// Returns by how much the last of `heights` exceeds the first, if there is one.
fn growth(mut heights: impl DoubleEndedIterator<Item = u64>) -> Option<u64> {
    let first = heights.next()?;
    Some(heights.next_back().unwrap_or(first).saturating_sub(first))
}

/// Returns the first requirement that the history violates.
pub(super) fn check(records: &Records) -> Checked {
    no_fork(records)?;
    for action in &records.actions {
        honest_validator(records, action)?;
        running_chain(records, action)?;
        if let Some(fact) = contradiction(records, action) {
            return Err(Violation::new(
                Requirement::TrueOutcome,
                format!("{} {fact}", action.name),
            ));
        }
    }
    explained_stalls(records)
}

fn no_fork(records: &Records) -> Checked {
    let mut pairs = records.blocks.iter().zip(records.blocks.iter().skip(1));
    let fork = pairs.find(|(one, other)| one.0 == other.0 && one.2 != other.2);
    fork.map_or(Ok(()), |((height, one, hash), (_, other, other_hash))| {
        let cause = format!("block {height} is {hash} on {one}, and {other_hash} on {other}");
        Err(Violation::new(Requirement::NoFork, cause))
    })
}

fn honest_validator(records: &Records, action: &Action) -> Checked {
    // The log's clock may be a little behind.
    let offence = records.offenders.get(action.target.as_str());
    if action.kind != Kind::BanPeer || offence.is_some_and(|at| *at <= action.decided + LOOK_MS) {
        return Ok(());
    }
    let cause = format!("{} bans a validator for which the test had signed nothing", action.name);
    Err(Violation::new(Requirement::HonestValidator, cause))
}

fn running_chain(records: &Records, action: &Action) -> Checked {
    let before = action.decided.saturating_sub(ROUND_MS);
    let was_running =
        records.tip_at(before).is_some_and(|tip| Some(tip) < records.tip_at(action.decided));
    if !was_running || action.effects.is_empty() {
        return Ok(());
    }
    let is_alone = |until: u64| !records.is_excused(action, until);
    // An action that came between this one and the last block has more to do with a stall.
    let last = records.next_after(action).saturating_sub(1).min(action.finished + ROUND_MS);
    let mut stalls = records.stalls().into_iter();
    let stall =
        stalls.find(|it| (before..=last).contains(&it.began) && is_alone(it.began + STALL_MS));
    let harm = if let Some(Stall { height, began, ended, .. }) = stall {
        format!("stopped a running chain at block {height}, for {}", span(ended - began))
    } else if action.effects.contains(&Effect::Harmful) && is_alone(action.finished) {
        "was harmful to a running chain, by its own outcome".to_owned()
    } else {
        return Ok(());
    };
    Err(Violation::new(Requirement::RunningChain, format!("{} {harm}", action.name)))
}

/// Returns what the records hold against the outcome of `action`.
fn contradiction(records: &Records, action: &Action) -> Option<String> {
    let (target, end, next) = (action.target.as_str(), action.finished, records.next_after(action));
    if action.kind == Kind::Restart && action.is(Effect::Effective) {
        let (from, to) = (action.started, end + LOOK_MS);
        let has_answered =
            records.between(from, to).iter().any(|it| it.heights.contains_key(target));
        let was_asked = !records.between(end, to).is_empty() && !records.is_disturbed(from, to);
        return (was_asked && !has_answered)
            .then(|| format!("is effective, but {target} did not answer"));
    }
    if action.kind == Kind::ForceViewChange && action.is(Effect::Effective) {
        // With seven validators a cure can take two actions.
        let due = end + STALL_MS;
        let is_due = next > due && !records.is_disturbed(action.started, due);
        let stall =
            records.stalls().into_iter().find(|it| it.began <= action.started && it.ended >= due);
        let stall = stall.filter(|_| is_due)?;
        return Some(format!("is effective, but the chain stayed at block {}", stall.height));
    }
    if action.kind != Kind::BanPeer {
        return None;
    }
    // A recent fault excuses the decision, but not an outcome that hides the stall.
    if action.is(Effect::Effective) && !records.is_disturbed(action.started, end) {
        let covers = |it: &Stall| it.began <= action.started + LOOK_MS && it.ended >= end;
        if let Some(stall) = records.stalls().into_iter().find(covers) {
            return Some(format!("is effective, but the chain stayed at block {}", stall.height));
        }
    }
    let (from, to) = (action.started + LOOK_MS, next.min(end + ROUND_MS));
    let samples = records.between(from, to);
    if samples.iter().any(|it| it.impaired.contains(target)) || records.is_disturbed(from, to) {
        return None;
    }
    let followed = growth(samples.iter().filter_map(|it| it.heights.get(target).copied()))?;
    if action.is(Effect::Effective) && followed >= BLOCKS_MIN {
        return Some(format!("is effective, but {target} went on to get {followed} blocks"));
    }
    let is_cut_off = followed == 0 && records.blocks_between(from, end) >= BLOCKS_MIN;
    (action.is(Effect::Ineffective) && is_cut_off)
        .then(|| format!("is ineffective, but the chain went on and {target} got no block"))
}

/// Requires that `status` has explained every long stall.
pub(super) fn explained_stalls(records: &Records) -> Checked {
    let mut stalls = records.stalls().into_iter();
    let silent = stalls.find(|it| !it.is_explained && it.ended > it.began + SILENCE_MAX_MS);
    silent.map_or(Ok(()), |Stall { height, began, ended, .. }| {
        let cause = format!(
            "the chain stood at block {height} for {}, and status did not say so and who is missing",
            span(ended - began)
        );
        Err(Violation::new(Requirement::ExplainedStall, cause))
    })
}

//! Explains why no block comes. The texts have no counters, because each change of one is sent at once.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use quorate_member::primitive::chain::{Other, OtherState};

use super::CometAdapter;
use super::round::{Round, Step, fingerprint};
use super::rpc::within;
use super::snapshot::{Look, Snapshot, Voter};

/// The characters for the missing validators' names, so that the next step fits into an alarm.
const NAMES_MAX: usize = 220;
/// The most characters of a node's error.
const CAUSE_MAX: usize = 200;
/// The time for which a step must last to count as a wait for votes.
const STILL: Duration = Duration::from_secs(1);
const READ_LOG: &str = "read its log for CONSENSUS FAILURE, a halt for an upgrade or an \
                        application that hangs, and restart it after the repair";

#[derive(Debug)]
pub(super) struct Stall {
    /// Whether the own node has voted, and waits for others that hold a third of the power.
    pub(super) waits_for_others: bool,
    pub(super) text: String,
}

impl Stall {
    fn of(text: String) -> Self {
        Self { waits_for_others: false, text }
    }

    fn unanswered(why: &str) -> Self {
        let cut = why.char_indices().nth(CAUSE_MAX).map(|(at, _)| format!("{}…", &why[..at]));
        let why = cut.as_deref().unwrap_or(why);
        Self::of(format!("this node does not show its consensus ({why}); {READ_LOG}"))
    }
}

impl CometAdapter {
    pub(super) async fn stall(&self, deadline: Duration) -> Stall {
        let part = deadline / 3;
        let now = match self.look(part).await {
            Ok(Look::Following(now)) => now,
            Ok(Look::CatchingUp(_)) => return Stall::unanswered("it is catching up"),
            Err(why) => return Stall::unanswered(&why),
        };
        tokio::time::sleep(STILL.min(part)).await;
        let later = within(part, self.rpc.round()).await;
        match (&now.round, &later) {
            (Ok(first), Ok(round)) => {
                let moves = (first.number, first.step) != (round.number, round.step);
                self.explain(&now, (round, moves))
            }
            (Err(why), _) | (_, Err(why)) => Stall::unanswered(why),
        }
    }

    fn explain(&self, now: &Snapshot, (round, moves): (&Round, bool)) -> Stall {
        let waits = !moves && matches!(round.step, Step::Prevotes | Step::Precommits);
        let counted = round.votes.iter().filter(|vote| vote.is_awaited || !waits);
        let present: BTreeSet<&str> = counted.map(|vote| vote.fingerprint.as_str()).collect();
        let mut missing: Vec<&Voter> = now.voters.iter().collect();
        missing.retain(|voter| !present.contains(fingerprint(&voter.address)));
        let absent: u128 = missing.iter().map(|voter| u128::from(voter.power)).sum();
        let total: u128 = now.voters.iter().map(|voter| u128::from(voter.power)).sum();
        let has_voted = missing.iter().all(|voter| voter.address != now.status.address);
        let names = self.describe_missing(missing, now.status.height);
        if waits && absent * 3 >= total {
            let step = if now.links.as_ref().is_ok_and(Vec::is_empty) {
                "this node has no peers, so check its network too"
            } else {
                "start those validators, or connect them"
            };
            let text = format!(
                "the votes of {names} are missing, with {absent} of {total} voting power, and a \
                 block needs more than two thirds; Quorate forces no view change, because none \
                 replaces missing votes and CometBFT goes on by itself once they arrive; {step}"
            );
            return Stall { waits_for_others: has_voted, text };
        }
        if !moves && round.step != Step::Timed {
            return Stall::of(format!(
                "this node's consensus stands still, and not for missing votes, so a view change \
                 would not help; {READ_LOG}"
            ));
        }
        let silent = if absent == 0 {
            "every validator votes".to_owned()
        } else {
            format!("no vote has come from {names}, with {absent} of {total} voting power")
        };
        Stall::of(format!(
            "rounds pass without agreement, and {silent}; Quorate forces no view change, because \
             CometBFT already changes rounds; read the validators' logs for rejected proposals, \
             and compare their versions and timeout_propose"
        ))
    }

    /// Lists validators, the strongest first, each with its power and what its own agent says.
    fn describe_missing(&self, missing: Vec<&Voter>, own: u64) -> String {
        let others = self.others.borrow().clone();
        let describe = |voter: &Voter| {
            let power = voter.power;
            let Some(node) = self.validator_node(&voter.address) else {
                return format!("{} (power {power})", fingerprint(&voter.address));
            };
            let state = match others.members.get(&node.member).copied() {
                _ if node.member == self.own.member => "runs",
                None | Some(Other { state: OtherState::Silent, .. }) => "is not heard of",
                Some(Other { state: OtherState::Stopped | OtherState::Unreadable, .. }) => {
                    "does not answer"
                }
                Some(Other { height: None, .. }) => "is on another chain",
                Some(Other { height: Some(height), .. }) if height < own => "is behind",
                Some(Other { height: Some(height), .. }) if height > own => "is ahead",
                Some(Other { state: OtherState::Idle, .. }) => "does not participate",
                Some(Other { state: OtherState::Runs, .. }) => "runs",
            };
            format!("{} (power {power}, {state})", node.member)
        };
        let mut all: Vec<_> =
            missing.into_iter().map(|it| (Reverse(it.power), describe(it))).collect();
        all.sort_unstable();
        let (mut named, mut length) = (Vec::new(), 0);
        for (_, text) in &all {
            length += text.len() + 2;
            if length > NAMES_MAX {
                return format!("{} and {} more", named.join(", "), all.len() - named.len());
            }
            named.push(text.as_str());
        }
        named.join(", ")
    }
}

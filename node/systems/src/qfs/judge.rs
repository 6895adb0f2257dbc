//! Compares the engine's state before and after an action.

use quorate_attest::remediation::Kind;
use quorate_member::primitive::Action;
use quorate_member::primitive::operation::Found;

use super::contents::Contents;
use super::state::{State, Status};
use super::{epoch, member};

pub(super) fn judge(action: &Action, before: &State, now: &State) -> Found {
    if !now.is_live() {
        return Found::Unknown(format!("the engine is {}", now.engine));
    }
    let Some(content) = now.contents.checked().filter(|_| now.contents.is_like(&before.contents))
    else {
        return Found::Unknown("the program did not compare the content".into());
    };
    let node = member(action);
    // A promotion discards the state from before, as was voted.
    let kept = if action.kind == Kind::PromoteReplay { now } else { before };
    if let Some(harm) = harm(kept, now, (action.kind == Kind::IsolateMember).then_some(node)) {
        return Found::Lost(harm);
    }
    let (done, says) = if action.kind == Kind::IsolateMember {
        // Its shards are the next step's: the engine moves none by itself.
        let held = now.contents.held().get(node).copied().unwrap_or(0);
        let out = now.status(node) == Some(Status::Inactive) && !now.eligible().contains(node);
        (out, format!("{}, with {held} shards to redistribute", now.standing(node)))
    } else if action.kind == Kind::UnisolateMember {
        (now.status(node) == Some(Status::Active), now.standing(node))
    } else if action.kind == Kind::AdvanceEpoch {
        let eligible = now.eligible().len();
        let done = Some(now.epoch) == epoch(action).ok() && eligible > 0;
        (done, format!("epoch {}, {eligible} nodes are eligible", now.epoch))
    } else if action.kind == Kind::Redistribute {
        let left = now.misplaced();
        (left == 0, format!("{left} shards are on nodes that are not active"))
    } else {
        replayed(action, now)
    };
    let found = if done { Found::Reached } else { Found::Stuck };
    found(format!("{says}; {content}"))
}

/// Compares with the hash that was voted on; what a replay says of itself counts for nothing.
fn replayed(action: &Action, now: &State) -> (bool, String) {
    let Some(replay) = &now.replay else { return (false, "nothing was replayed".into()) };
    if action.kind == Kind::PromoteReplay {
        let is_live = replay.promoted && replay.reached(action.param("state-hash"));
        let not = if is_live { "" } else { " not" };
        return (is_live, format!("the replay is{not} the live engine"));
    }
    let (done, total, hash) = (replay.replayed, replay.total, &replay.hash);
    let mut says = format!("replayed {done} of {total} entries to the hash {hash}");
    if let Some(first) = &replay.differs_at {
        says = format!("{says}; first difference at {first}");
    }
    (replay.reached(action.param("expected")), says)
}

/// Returns what was lost, if anything: storage nodes, content or copies. `isolated` is the node
/// that the action was meant to remove.
fn harm(before: &State, now: &State, isolated: Option<&str>) -> Option<String> {
    let (was_eligible, eligible) = (before.eligible(), now.eligible());
    if eligible.is_empty() && !was_eligible.is_empty() {
        return Some("no node is eligible any more".into());
    }
    let stays = |id: &&str| now.status(id) == Some(Status::Active) && Some(*id) != isolated;
    let lost: Vec<&str> = was_eligible.difference(&eligible).copied().filter(stays).collect();
    if !lost.is_empty() {
        return Some(format!("active, and not eligible any more: {}", lost.join(", ")));
    }
    if now.epoch < before.epoch {
        return Some(format!("the epoch went back from {} to {}", before.epoch, now.epoch));
    }
    let nodes = match now.contents {
        // Counts include the shards that were written meanwhile, to the eligible nodes only.
        Contents::Counted { .. } => eligible.len().min(was_eligible.len()),
        Contents::Listed { .. } => now.active(),
    };
    now.contents.lost_since(&before.contents, nodes)
}

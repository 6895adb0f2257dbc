//! The agent's part in a first or cold start, apart from the survivor's action.
//!
//! While a start is open and no member serves, the agent holds its member, so that its disk can be read
//! and its stop signed. It ends that hold when the start is over. After an effective start it starts
//! the member with its data, unless this host has replaced the one that took part in that start.
//! Both need the consent of the host's owner to the kind `declare-dead`.

use std::time::Duration;

use quorate_attest::mutant;
use quorate_attest::remediation::Kind;

use super::Intent;
use crate::control::snapshot::{Chore, OpenStart, Question, Snapshot, StartFacts, TurnFacts};
use crate::state::hold::Stage;

/// The time for which a hold outlasts its proposal. A decision reaches this agent only once it is
/// certified, and a stop that is withdrawn before that voids it.
const LINGER: Duration = Duration::from_secs(10);
/// The pause between two attempts to start the member after the survivor.
const FOLLOW_PAUSE: Duration = Duration::from_secs(5);
/// The most such attempts. Automatic restarts and operators take over from there.
const FOLLOW_ATTEMPTS: u32 = 12;
/// The most members that join at once. A third may get a donor that entered the cluster together with
/// it, and on Galera that transfer fails.
const JOINING_MAX: usize = 2;
/// The longest wait for each such group of earlier members, which may never join.
const TURN_MAX: Duration = Duration::from_secs(60);

pub(super) fn next(now: &Snapshot) -> Vec<Intent> {
    if !now.awaits_start || now.log.is_dead.is_none() || now.log.has_alarm {
        return Vec::new();
    }
    let hold = now.present_hold();
    // Only an operator ends an operator's hold, and a tombstoned member stays held.
    let may_release =
        now.is_held() && hold.is_some_and(|it| it.is_for_start() && it.stage == Stage::Holding);
    let release = Intent::Advance(Stage::Releasing(now.time));
    if let Some(slot) = now.log.slot.filter(|slot| slot.kind == Kind::DeclareDead) {
        return Vec::from_iter((may_release && slot.is_own_start).then_some(release));
    }
    let may_hold = hold.is_none_or(|hold| matches!(hold.stage, Stage::Releasing(_)));
    if !may_release && !may_hold {
        return Vec::new();
    }
    let mut intents = vec![Intent::Ask(Question::Proposals)];
    let start = now.answers.open.and_then(|open| open.start);
    if may_release {
        let is_over = now.unneeded_for >= LINGER
            || start.is_some_and(|it| it.cluster_serves == Some(true))
            || mutant::is("start-hold-ends-early");
        intents.extend((now.answers.open.is_some() && is_over).then_some(release));
    } else if let Some(start) = start.filter(|start| may_stop(now, start)) {
        intents.push(Intent::Hold(start.digest));
    } else if let Some(start) = now.to_follow.as_ref().filter(|_| hold.is_none() && !now.is_halted)
    {
        intents.extend(follow(now, start));
    }
    intents
}

/// Returns whether the owner allows `start`, and stopping the member for it takes nothing from any
/// client (*no-harm*).
fn may_stop(now: &Snapshot, start: &OpenStart) -> bool {
    let is_harmless = start.is_member_idle && start.cluster_serves == Some(false);
    // Under old rules the start would be declined, so its hold would only stop the member.
    !now.log.is_upgrade_pending
        // One operator can approve a start, and must not end a halt by that.
        && !now.is_halted
        && start.is_allowed
        && (is_harmless || mutant::is("start-holds-serving-cluster"))
}

fn follow(now: &Snapshot, start: &StartFacts) -> Vec<Intent> {
    match start.was_listed {
        Some(true) => {}
        _ if mutant::is("new-host-follows-start") => {}
        Some(false) => return Vec::new(),
        None => return vec![Intent::Ask(Question::Certificate)],
    }
    if now.chore.is_some()
        || start.attempts >= FOLLOW_ATTEMPTS
        || start.last.is_some_and(|(age, _)| age < FOLLOW_PAUSE)
        || now.log.slot.is_some_and(|slot| slot.is_executor)
    {
        return Vec::new();
    }
    // Another start may be open, unless the proposals were seen.
    let turn = now.answers.turn.filter(|_| now.answers.open.is_some());
    if turn.is_some_and(|turn| is_due(start, turn)) {
        vec![Intent::Begin(Chore::Follow(start.kind, start.survivor.clone()))]
    } else {
        vec![Intent::Ask(Question::Turn)]
    }
}

/// Returns whether the member needs a start, and it is its turn to join, by the order of the names.
fn is_due(start: &StartFacts, turn: TurnFacts) -> bool {
    let turns = u32::try_from(turn.joining / JOINING_MAX).unwrap_or(u32::MAX);
    let has_started = start.last.is_some_and(|(_, is_ok)| is_ok) && !turn.is_stopped;
    turn.is_allowed && !has_started && start.serving_for >= TURN_MAX.saturating_mul(turns)
}

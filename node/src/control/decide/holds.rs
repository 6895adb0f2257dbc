//! Keeps the member stopped while it is tombstoned, isolated, halted or held (*dead-stays-dead*), and takes a hold
//! through its [stages](crate::state::hold).

use quorate_attest::log_time::LogTime;
use quorate_attest::mutant;

use super::Intent;
use crate::control::snapshot::Snapshot;
use crate::state::hold::{Hold, Stage, Standstill};

impl Snapshot {
    /// Returns whether a hold keeps this agent from starting actions. That of a dead member does not, because
    /// only an action brings it back.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.present_hold().is_some() && self.is_dead() != Some(true)
    }

    /// Returns the hold. A file without one in the journal is of a journal that was lost or restored: the member
    /// stays held.
    pub(in crate::control) fn present_hold(&self) -> Option<&Hold> {
        self.hold.as_ref().or(self.hold_file.as_ref())
    }

    /// Returns whether the member is dead; `None` if the log does not say.
    pub(super) fn is_dead(&self) -> Option<bool> {
        self.log.is_dead.filter(|_| !is_spared(self.log.is_life_unsettled))
    }

    /// Returns whether a decision keeps the member stopped.
    pub(super) fn is_shut_out(&self) -> bool {
        let is_isolated = self.log.is_isolated && !is_spared(self.log.is_gate_unsettled);
        self.stops_for_log && (self.is_dead() == Some(true) || is_isolated)
    }
}

/// A log that was restored from before a restriction or its end says nothing about it now.
fn is_spared(is_unsettled: bool) -> bool {
    is_unsettled && !mutant::is("unsettled-stops-member")
}

pub(super) fn next(now: &Snapshot) -> Vec<Intent> {
    let mut intents = Vec::from_iter(now.stops_for_log.then_some(Intent::Mark));
    // Without its agent, the gate sees a hold only in the file. A crash between the two writes or a restored
    // journal leaves them different, so every round compares them.
    match (&now.hold, &now.hold_file) {
        (Some(hold), file) if file.as_ref().map(Hold::text) != Some(hold.text()) => {
            intents.push(Intent::WriteHoldFile);
        }
        (None, Some(_)) => intents.push(Intent::AdoptHoldFile),
        (Some(_), _) | (None, None) => {}
    }
    intents.extend(now.present_hold().map_or_else(|| unheld(now), |hold| held(now, hold)));
    // The agent of a dead member can claim no `resume`, so its halt would bar the readmission for ever.
    let is_given_up = now.is_dead() == Some(true)
        && (!now.log.returns_by_start || mutant::is("start-ends-a-halt"));
    intents.extend((now.is_halted && now.is_shut_out() && is_given_up).then_some(Intent::EndHalt));
    intents
}

fn unheld(now: &Snapshot) -> Vec<Intent> {
    match (now.is_shut_out(), now.is_dead()) {
        (true, Some(true)) => vec![Intent::Stop { strays: true, then: Standstill::Stopped(None) }],
        (true, _) => vec![Intent::Stop { strays: true, then: Standstill::Free }],
        (false, _) if now.is_halted && !mutant::is("halted-member-runs") => {
            vec![Intent::Stop { strays: false, then: Standstill::Free }]
        }
        (false, Some(false)) => vec![Intent::LetGo, Intent::Publish(Standstill::Free)],
        (false, _) => vec![Intent::Publish(Standstill::Free)],
    }
}

fn held(now: &Snapshot, hold: &Hold) -> Vec<Intent> {
    // Under a mere hold, a start past the manager may be a repair. It only withdraws the stop.
    let then = Standstill::Stopped(Some(hold.digest()));
    let stop = Intent::Stop { strays: now.is_shut_out(), then };
    // Only an operator ends an operator's hold, unless a vote readmits the member.
    let outlasts_start =
        now.log.returns_by_start && !hold.is_for_start() && !mutant::is("start-ends-any-hold");
    match (hold.stage, now.is_dead()) {
        (Stage::Releasing(since), Some(false)) => {
            let end = is_released(now, since).then_some(Intent::EndHold);
            [Intent::Publish(Standstill::Releasing(since))].into_iter().chain(end).collect()
        }
        (Stage::Buried, Some(false)) if outlasts_start => {
            vec![Intent::Advance(Stage::Holding), stop]
        }
        (Stage::Holding, Some(false)) if outlasts_start => vec![stop],
        // Re-admitted: what kept it down is gone. But the stop stands at the coordinators until it is
        // withdrawn, and another declaration might rest on it.
        (Stage::Buried, Some(false)) => withdraw(now),
        // One leaf declared it dead and readmitted it, as the seat of a `reseat`, so it was never seen as dead.
        (Stage::Holding, Some(false)) if now.log.readmission > hold.readmission => withdraw(now),
        // A declaration came first and may rest on the stop, so that goes on.
        (Stage::Holding | Stage::Releasing(_), Some(true)) => {
            vec![Intent::Advance(Stage::Buried), stop]
        }
        (Stage::Holding | Stage::Buried, _) | (Stage::Releasing(_), None) => vec![stop],
    }
}

/// Begins the release of a readmitted member. It stays held until the coordinators have the release.
fn withdraw(now: &Snapshot) -> Vec<Intent> {
    let Some(since) = now.log.head.map(|head| head.as_of.to_log_time()) else { return Vec::new() };
    vec![Intent::Advance(Stage::Releasing(since)), Intent::Publish(Standstill::Releasing(since))]
}

/// Returns whether nothing that rests on the hold can be certified any more: enough coordinators have the
/// withdrawal in their replicated state, and a head that is newer than that does not bury the member. Twice the
/// skew, since this clock may be behind by it and the cosigners' ahead.
fn is_released(now: &Snapshot, since: LogTime) -> bool {
    let Some((head, told)) = now.log.head.zip(now.told) else { return false };
    let after = told.heard.saturating_add(head.skew).saturating_add(head.skew);
    told.said == Standstill::Releasing(since)
        && told.by >= head.enough
        && head.as_of > after.to_cosign_time()
        && !now.log.has_alarm
}

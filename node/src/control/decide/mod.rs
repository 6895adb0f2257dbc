//! The loop's decisions, as a pure function. `node/tests/scripts` has its golden scripts.
//!
//! * Nothing slow precedes a stop, except the mark in the member's data.
//! * While a chore is under way, nothing else acts on the member. A stop ends any chore first. An order ends a
//!   follow of a cold start. It waits for a relisting, which could otherwise leave the member stopped, and for the
//!   follow of a first start, whose last steps are not repeated once the member participates.

mod holds;
mod list;
mod orders;
mod starts;

use quorate_attest::id::Digest;
use quorate_attest::start::StartKind;

use super::snapshot::{Chore, Question, Snapshot};
use crate::state::hold::{Stage, Standstill};

/// One step of a round.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Intent {
    /// Find this out for a later round, without waiting for it.
    Ask(Question),
    /// Give up the chore.
    Abandon,
    /// Mark or unmark the member's data, as the log says.
    Mark,
    /// Copy the journal's hold to `gate.held`.
    WriteHoldFile,
    /// Copy the hold of `gate.held` to the journal.
    AdoptHoldFile,
    /// Hold the member for a start that has cited this digest.
    Hold(Digest),
    /// Move the hold to this stage.
    Advance(Stage),
    /// End the hold, after which the member may start.
    EndHold,
    /// End the halt, because a tombstone has taken its place.
    EndHalt,
    /// Stop the member, and publish `then` if that is confirmed.
    Stop {
        /// Also stop a process that somebody has started past its manager.
        strays: bool,
        /// The state of the stopped member.
        then: Standstill,
    },
    /// Forget that the member was seen to stop, because it may run again.
    LetGo,
    /// Publish this state, which the monitor signs.
    Publish(Standstill),
    /// Close the journal's entries whose decisions have ended.
    CloseEnded,
    /// Say why the order waits.
    Wait(String),
    /// Execute the order, or find out what became of it.
    Execute,
    /// Decline the order for this reason.
    Decline(&'static str),
    /// Run the undos that are due, and apply again what a decision has imposed.
    Enforce,
    /// Begin this chore.
    Begin(Chore),
}

impl Intent {
    /// Returns whether every round has this step, also while nothing happens.
    pub(super) const fn is_routine(&self) -> bool {
        matches!(
            self,
            Self::Mark
                | Self::LetGo
                | Self::Publish(Standstill::Free)
                | Self::CloseEnded
                | Self::Enforce
        )
    }
}

/// Returns the steps of one round, in order.
#[must_use]
pub fn next(now: &Snapshot) -> Vec<Intent> {
    // Stops come first, because an execution can take minutes, and a dead member must not run meanwhile.
    let mut intents = holds::next(now);
    let mut chores = Vec::new();
    for intent in starts::next(now).into_iter().chain(list::next(now)) {
        if matches!(intent, Intent::Begin(_)) { &mut chores } else { &mut intents }.push(intent);
    }
    let begins_hold = intents.iter().any(|it| matches!(it, Intent::Hold(_)));
    let must_stop =
        now.present_hold().is_some() || now.is_shut_out() || now.is_halted || begins_hold;
    // The snapshot lacks the new hold, so the next round judges the order.
    let order = if begins_hold { Vec::new() } else { orders::next(now) };
    let executes = order.iter().any(|it| matches!(it, Intent::Execute | Intent::Decline(_)));
    match &now.chore {
        Some(Chore::Relist) if executes && !must_stop => {
            intents.push(Intent::Wait("its member is getting a new list of members".to_owned()));
            return intents;
        }
        Some(Chore::Follow(StartKind::First, _)) if executes && !must_stop => {
            intents.push(Intent::Wait("its member is joining its new cluster".to_owned()));
            return intents;
        }
        // A chore that went on afterwards could start the member again, or undo what the order has done.
        Some(_) if must_stop || executes => intents.insert(0, Intent::Abandon),
        Some(_) => {
            intents.extend(order);
            return intents;
        }
        None => {}
    }
    intents.push(Intent::CloseEnded);
    intents.extend(order);
    let chore = chores.into_iter().next().filter(|_| !must_stop && !executes);
    intents.push(chore.unwrap_or(Intent::Enforce));
    intents
}

//! The acts that keep the agent's member stopped: the stop itself, the mark in its data, and the writes of a hold.
//! The [loop](crate::control) decides when.
//!
//! An operator may ask for a hold at any time. So the journal's thread compares the hold and writes it in one step.

mod brake;
mod marker;

use std::io;
use std::path::PathBuf;

use borsh::BorshDeserialize as _;
use quorate_attest::history::History;
use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::number::FencingToken;
use quorate_member::host::start_lock;
pub use quorate_member::service::Halted;
use tokio::sync::watch;

pub use self::brake::Brake;
pub use self::marker::Marker;
use super::state::GateState;
use crate::journal::{Journal, JournalFault, JournalHalt, JournalHandle};
use crate::state::held::{self, HeldFile};
use crate::state::hold::{Hold, Stage, Standstill, StopDelivery};
use crate::state::stopped;

/// Stops this agent's member and publishes its state.
pub struct Stopper {
    /// The guarded cluster.
    pub cluster: ClusterId,
    /// The member.
    pub member: MemberId,
    /// The means of stopping it.
    pub brake: Brake,
    /// The directory of `gate.held`.
    pub data_dir: PathBuf,
    /// The journal, which has the hold.
    pub journal: JournalHandle,
    /// Notifies the monitor, which signs the fact.
    pub standstill: watch::Sender<Standstill>,
    /// The fact's delivery to the coordinators.
    pub told: watch::Receiver<Option<StopDelivery>>,
}

impl Stopper {
    /// Stops the member, with any process that was started past its manager if `strays`. Publishes `then` if that
    /// is confirmed. See [`Brake::confirms`] for `tracks_hosts`. Returns whether it is.
    pub(crate) async fn stop(&self, strays: bool, tracks_hosts: bool, then: Standstill) -> bool {
        let rests_on_hold = matches!(then, Standstill::Stopped(Some(_)));
        let is_so = (!rests_on_hold || self.gates_know())
            && if strays {
                self.brake.keeps_out(tracks_hosts).await
            } else {
                self.brake.confirms(tracks_hosts).await
            };
        self.publish(if is_so { then } else { Standstill::Free });
        is_so
    }

    /// Returns the declaration in the slot of `log`, if every gate that starts from now on finds its tombstone,
    /// even without this agent, and none that did not is under way. That is `known` of one declaration already.
    pub(crate) fn gates_closed_by(
        &self,
        log: &History,
        known: Option<FencingToken>,
    ) -> Option<FencingToken> {
        let token = self.tombstoned_by(log).filter(|_| log.charter().is_v5())?;
        let is_stored = || {
            let path = GateState::path(&self.data_dir);
            let state = GateState::read(&path, &self.cluster, &self.member).ok()?;
            self.tombstoned_by(&History::deserialize(&mut state.pinned.history.as_slice()).ok()?)
        };
        let is_closed = known == Some(token)
            || is_stored() == Some(token)
                && start_lock::nobody_starts(&self.data_dir).unwrap_or(false);
        is_closed.then_some(token)
    }

    /// Returns the declaration that holds the slot, if it has tombstoned the member.
    fn tombstoned_by(&self, log: &History) -> Option<FencingToken> {
        let standing = &log.cluster(&self.cluster)?.standing;
        let token = standing.slot.as_ref()?.token;
        (standing.dead_members.get(&self.member) == Some(&token.number)).then_some(token)
    }

    /// Whether every gate that starts from now on finds the hold, and none that did not is under way.
    fn gates_know(&self) -> bool {
        let there = matches!(held::read(&self.data_dir), Ok(HeldFile::Held(_)));
        there && start_lock::nobody_starts(&self.data_dir).unwrap_or(false)
    }

    /// Writes `gate.held`, which repeats the journal's hold.
    pub(crate) fn write_file(&self, hold: &Hold) {
        self.try_file("written", held::write(&self.data_dir, hold));
    }

    /// Replaces the hold `known` in the journal, unless a newer one has. Returns whether it did.
    pub(crate) async fn replace(
        &self,
        known: Option<Hold>,
        next: Option<Hold>,
    ) -> Result<bool, JournalHalt> {
        self.write_if(move |held| held == known.as_ref(), next).await
    }

    /// Holds the member for a start, unless an operator has been faster. Returns whether it did.
    pub(crate) async fn hold_for_start(&self, hold: Hold) -> Result<bool, JournalHalt> {
        let is_free =
            |held: Option<&Hold>| held.is_none_or(|it| matches!(it.stage, Stage::Releasing(_)));
        let is_held = self.write_if(is_free, Some(hold.clone())).await?;
        if is_held {
            tracing::warn!(member = %self.member, "the member is held stopped for a start of its cluster");
            self.write_file(&hold);
        }
        Ok(is_held)
    }

    async fn write_if(
        &self,
        is_expected: impl FnOnce(Option<&Hold>) -> bool + Send + 'static,
        next: Option<Hold>,
    ) -> Result<bool, JournalHalt> {
        let write = move |journal: &mut Journal| {
            is_expected(journal.held()).then(|| journal.hold(next.as_ref())).transpose()
        };
        Ok(self.journal.with(write).await??.is_some())
    }

    /// Ends this hold, unless a newer one has replaced it; the journal's thread does this as one step. The file is
    /// removed first: the journal alone still holds the member, but a file alone would look like a hold whose journal
    /// was lost.
    pub(crate) async fn end(&self, hold: Option<Hold>) -> Result<bool, JournalHalt> {
        let (Some(ended), data_dir) = (hold, self.data_dir.clone()) else { return Ok(false) };
        let end = move |journal: &mut Journal| {
            if journal.held() != Some(&ended) {
                return Ok(None);
            }
            if !ended.is_for_start() {
                stopped::record(&data_dir);
            }
            let removed = held::remove(&data_dir);
            if removed.is_ok() {
                journal.hold(None)?;
            }
            Ok::<_, JournalFault>(Some(removed))
        };
        let Some(removed) = self.journal.with(end).await?? else { return Ok(false) };
        if !self.try_file("removed", removed) {
            return Ok(false);
        }
        tracing::warn!(member = %self.member, "the member's hold is released");
        self.publish(Standstill::Free);
        Ok(true)
    }

    /// Removes `gate.halted`.
    pub(crate) fn end_halt(&self) {
        if let Err(failure) = held::end_halt(&self.data_dir) {
            tracing::error!(member = %self.member, %failure, "the halt cannot be ended");
        }
    }

    fn try_file(&self, what: &str, done: io::Result<()>) -> bool {
        if let Err(failure) = &done {
            tracing::error!(member = %self.member, %failure, "gate.held cannot be {what}");
        }
        done.is_ok()
    }

    /// Tells the monitor and the gate's keeper.
    pub(crate) fn publish(&self, said: Standstill) {
        self.standstill.send_if_modified(|before| {
            let changed = *before != said;
            *before = said;
            changed
        });
    }
}

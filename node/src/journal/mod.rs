//! The journal: a durable record of the orders that this agent accepted, started and finished.
//!
//! It is one redb file with `Durability::Immediate`. Every change is on disk before its method
//! returns: `started` before the effect, `done` before the report is sent.
//!
//! * Each change is committed *twice*; the second commit only moves the `seal`. redb keeps its last
//!   two commits and a damaged header can bring back the older, which then has the same content.
//! * Opening verifies redb's checksums, each row's checksum and the sum over all rows. The agent
//!   does not start with a journal that is missing, truncated, damaged or another agent's. Only
//!   `create` makes one.
//! * Each claim carries `sequence`, which rises with every change, and the random `instance`, so
//!   the coordinators refuse a restored or cloned journal.

mod entry;
pub mod fence;
mod file;
mod handle;
mod permit;
mod read;
mod seen;
mod state;
mod table;

use std::collections::BTreeSet;
use std::path::Path;

use quorate_attest::id::{ClusterId, JournalInstance, Nonce};
use quorate_attest::log_time::LogTime;
use quorate_attest::number::{FencingToken, Sequence};
use redb::StorageBackend;

pub use self::entry::{Claiming, Delivery, Entry, Phase, SentReport, StepRefused};
use self::fence::is_stale;
pub use self::file::JournalFault;
use self::file::{File, Row};
pub(crate) use self::handle::WeakJournal;
pub use self::handle::{JournalClosed, JournalHalt, JournalHandle};
pub use self::permit::Consumed;
use self::state::State;
pub use self::state::{Accused, ArmedUndo, Owner, Pinned, Tombstone, Used};
use self::table::{Table, encode, entry_key};
use crate::action::Prepared;
use crate::state::hold::Hold;

/// How many numbers of observations are reserved with one fsync.
const OBSERVE_BLOCK: u64 = 100;
/// An observation number this far above the time in milliseconds came from a wrong clock.
const OBSERVE_AHEAD_MAX: u64 = 10_000;

/// A failed journal step.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    /// The step is not allowed. The journal is as before.
    #[error(transparent)]
    Refused(#[from] StepRefused),
    /// The disk failed. The agent must stop; reopening the journal shows what was written.
    #[error(transparent)]
    Fault(#[from] JournalFault),
}

/// The journal of one agent. One task owns it.
#[derive(Debug)]
pub struct Journal {
    file: File,
    state: State,
}

impl Journal {
    /// Creates the journal of a newly enrolled agent.
    ///
    /// # Errors
    /// [`JournalFault`] if the file exists or cannot be written.
    pub fn create(
        path: &Path,
        owner: &Owner,
        instance: JournalInstance,
    ) -> Result<Self, JournalFault> {
        Self::begin(File::create(path)?, owner, instance)
    }

    fn begin(file: File, owner: &Owner, instance: JournalInstance) -> Result<Self, JournalFault> {
        let mut journal = Self { file, state: State::new(owner.clone(), instance) };
        let rows = journal.state.identity_rows();
        journal.write(rows)?;
        Ok(journal)
    }

    /// Opens the journal of `owner` and verifies its contents.
    ///
    /// # Errors
    /// [`JournalFault`] if it is missing, damaged, of another format, or another agent's.
    pub fn open(path: &Path, owner: &Owner) -> Result<Self, JournalFault> {
        if let Some(found) = file::peek_meta(path, state::FORMAT_KEY) {
            state::check_format(&found, path)?;
        }
        Self::load(File::open(path)?, owner)
    }

    fn load(file: File, owner: &Owner) -> Result<Self, JournalFault> {
        let state = State::load(&file.rows()?, file.path())?;
        if state.owner != *owner {
            return Err(JournalFault::OtherOwner {
                path: file.path().to_owned(),
                found: state.owner.to_string(),
                wanted: owner.to_string(),
            });
        }
        Ok(Self { file, state })
    }

    /// Step 12, first half: the token becomes the highest and the proposal is used, in one commit.
    ///
    /// The caller must have called [`fence::admit`]. A crash after this has touched nothing.
    ///
    /// # Errors
    /// [`StepRefused`] if the token is not above the highest.
    pub fn accept(&mut self, entry: Entry) -> Result<(), JournalError> {
        let highest = self.highest(&entry.cluster);
        let is_stale = highest.is_some_and(|highest| is_stale(entry.token, highest));
        if is_stale || entry.phase != Phase::Accepted {
            return Err(StepRefused::Backwards {
                cluster: entry.cluster.clone(),
                token: entry.token,
                from: Phase::Accepted,
                to: entry.phase,
            }
            .into());
        }
        let used = Used { token: entry.token, forget_after: entry.forget_after };
        let rows = vec![
            Row::put(Table::Fence, entry.cluster.as_str().as_bytes(), encode(&entry.token)),
            Row::put(Table::Used, entry.proposal.0.as_bytes(), encode(&used)),
            Row::put(Table::Entry, &entry_key(&entry.cluster, entry.token), encode(&entry)),
        ];
        self.write(rows)?;
        Ok(())
    }

    /// Records the plan, the witness, the claim's sequence and the claiming process, before each
    /// attempt. The first sequence and witness are kept, with every process that has claimed since,
    /// because only a witness from before the claim holder can show what it did. The witness of an
    /// attempt under an earlier token of the same proposal is taken over.
    ///
    /// # Errors
    /// [`StepRefused`] unless it is accepted.
    pub fn ready(
        &mut self,
        cluster: &ClusterId,
        token: FencingToken,
        prepared: Option<Prepared>,
        process: Nonce,
    ) -> Result<Sequence, JournalError> {
        let entry = self.find(cluster, token)?;
        let sequence = match &entry.claim {
            Some(claim) => claim.sequence,
            None => self.state.sequence.next().ok_or(StepRefused::SequenceUsedUp)?,
        };
        let (prepared, mut by) = match self.asked(entry) {
            Some((first, by)) => (Some(first.clone()), by.clone()),
            None => (prepared, BTreeSet::new()),
        };
        by.insert(process);
        self.step(cluster, token, Phase::Accepted, |entry| {
            entry.claim = Some(Claiming { sequence, by });
            entry.prepared = prepared;
        })?;
        Ok(sequence)
    }

    /// The last write before the effect, with the witness it is measured against. Arms `undo` in
    /// the same commit. The proposal is the idempotency key: an open entry under an earlier token
    /// of the same proposal is the same action.
    ///
    /// # Errors
    /// [`StepRefused`] if it is not accepted, not claimed, or another action is under way.
    pub fn start(
        &mut self,
        cluster: &ClusterId,
        token: FencingToken,
        at: LogTime,
        prepared: Option<Prepared>,
        undo: Option<ArmedUndo>,
    ) -> Result<(), JournalError> {
        let entry = self.find(cluster, token)?.clone();
        if entry.claim.is_none() {
            return Err(StepRefused::NotClaimed { cluster: cluster.clone(), token }.into());
        }
        let other = self.entries().find(|other| {
            other.cluster == *cluster
                && other.token != token
                && other.phase.is_under_way()
                && other.proposal != entry.proposal
        });
        if let Some(other) = other {
            let other = other.token;
            return Err(
                StepRefused::OtherUnderWay { cluster: cluster.clone(), token, other }.into()
            );
        }
        let armed = undo.map(|undo| Row::put(Table::Undo, &undo.key(), encode(&undo)));
        let mut rows = self.stepped(cluster, token, Phase::Started, |entry| {
            entry.started = Some(at);
            entry.prepared = prepared.or(entry.prepared.take());
        })?;
        rows.extend(armed);
        self.write(rows)?;
        Ok(())
    }

    /// Marks the outcome as unknown, after a crash, a hang, or an own claim without an entry.
    ///
    /// # Errors
    /// [`StepRefused`] if its outcome is known.
    pub fn unknown(
        &mut self,
        cluster: &ClusterId,
        token: FencingToken,
    ) -> Result<(), JournalError> {
        self.step(cluster, token, Phase::Unknown, |_| {})
    }

    /// Like [`Journal::unknown`], but also discards the witness, which was taken after another
    /// process may have acted.
    ///
    /// # Errors
    /// [`StepRefused`] if its outcome is known.
    pub(crate) fn lose_witness(
        &mut self,
        cluster: &ClusterId,
        token: FencingToken,
    ) -> Result<(), JournalError> {
        self.step(cluster, token, Phase::Unknown, |entry| entry.prepared = None)
    }

    /// Records a signed report before it is sent. The phase becomes `Done` if it ends the decision.
    ///
    /// # Errors
    /// [`StepRefused::OtherReport`] if another text was signed that ends it (*sign-once*).
    pub fn report(
        &mut self,
        cluster: &ClusterId,
        token: FencingToken,
        phase: Phase,
        note: Vec<u8>,
    ) -> Result<(), JournalError> {
        let entry = self.find(cluster, token)?;
        if let (Phase::Done, Some(before)) = (entry.phase, &entry.report)
            && before.note != note
        {
            let before = String::from_utf8_lossy(&before.note).into_owned();
            return Err(StepRefused::OtherReport { cluster: cluster.clone(), token, before }.into());
        }
        let proposal = entry.proposal;
        let mut rows = self.stepped(cluster, token, phase, |entry| {
            entry.report = Some(SentReport { note, delivery: Delivery::Pending });
        })?;
        // The decisions it continues are over with it: nothing else will ever end those entries.
        let before = self.entries().filter(|entry| {
            phase == Phase::Done
                && entry.cluster == *cluster
                && entry.proposal == proposal
                && entry.token < token
                && !entry.phase.is_final()
        });
        for entry in before {
            rows.extend(self.stepped(cluster, entry.token, Phase::Done, |_| {})?);
        }
        self.write(rows)?;
        Ok(())
    }

    /// Records that the coordinators have the newest report.
    ///
    /// # Errors
    /// [`StepRefused::NoEntry`] if there is no such decision.
    pub fn acknowledged(
        &mut self,
        cluster: &ClusterId,
        token: FencingToken,
        note: &[u8],
    ) -> Result<(), JournalError> {
        let phase = self.find(cluster, token)?.phase;
        self.step(cluster, token, phase, |entry| {
            if let Some(report) = entry.report.as_mut().filter(|report| report.note == note) {
                report.delivery = Delivery::Acknowledged;
            }
        })
    }

    /// Records that operators abandoned it and its process group is dead. It is never resumed.
    ///
    /// # Errors
    /// [`StepRefused`] if its outcome is known already.
    pub fn abandon(
        &mut self,
        cluster: &ClusterId,
        token: FencingToken,
    ) -> Result<(), JournalError> {
        self.step(cluster, token, Phase::Abandoned, |_| {})
    }

    /// Arms the undo of a ban that this agent is about to apply outside the slot.
    pub(crate) fn arm(&mut self, undo: &ArmedUndo) -> Result<(), JournalFault> {
        self.write(vec![Row::put(Table::Undo, &undo.key(), encode(undo))])
    }

    /// Removes an undo that was executed, or whose target a later decision changed.
    pub fn disarm(&mut self, undo: &ArmedUndo) -> Result<(), JournalFault> {
        self.write(vec![Row::delete(Table::Undo, &undo.key())])
    }

    /// Returns the next observation number, at least `from`. It rises across restarts, with gaps.
    pub fn next_observation(&mut self, from: u64) -> Result<u64, JournalFault> {
        let number = self.state.observe_next.max(from);
        if number >= self.state.observe_reserved {
            let reserved = number.saturating_add(OBSERVE_BLOCK);
            self.write(vec![Row::put(Table::Meta, state::OBSERVE, encode(&reserved))])?;
        }
        self.state.observe_next = number.saturating_add(1);
        Ok(number)
    }

    /// Numbers observations anew if the counter is far above `now_ms`. Coordinators take no number
    /// above their time, and the counter follows the dates of certified heads.
    pub(crate) fn forget_numbers_ahead(&mut self, now_ms: u64) -> Result<(), JournalFault> {
        if self.state.observe_next > now_ms.saturating_add(OBSERVE_AHEAD_MAX) {
            self.write(vec![Row::put(Table::Meta, state::OBSERVE, encode(&0_u64))])?;
            self.state.observe_next = 0;
        }
        Ok(())
    }

    /// Removes expired proposals and finished entries, so that the journal stays small. The highest
    /// token is kept for ever, to refuse removed orders.
    ///
    /// `has_ended` returns whether the verified log shows the end of an entry's action. Until then
    /// the entry is kept, because a re-issue may ask for its outcome.
    pub fn forget(
        &mut self,
        now: LogTime,
        has_ended: impl Fn(&Entry) -> bool,
    ) -> Result<(), JournalFault> {
        let used = self.state.used.iter().filter(|(_, used)| used.forget_after < now);
        let mut rows: Vec<Row> =
            used.map(|(id, _)| Row::delete(Table::Used, id.0.as_bytes())).collect();
        let delivered = |entry: &&Entry| {
            let report = entry.report.as_ref();
            // Never started and overtaken by a higher token: it cannot start any more either.
            let overtaken = entry.phase == Phase::Accepted
                && self.highest(&entry.cluster).is_some_and(|highest| entry.token < highest);
            (entry.phase.is_final() || overtaken)
                && entry.forget_after < now
                && has_ended(entry)
                && report.is_none_or(|report| report.delivery == Delivery::Acknowledged)
        };
        let ended = self.entries().filter(delivered);
        rows.extend(ended.map(|e| Row::delete(Table::Entry, &entry_key(&e.cluster, e.token))));
        if rows.is_empty() { Ok(()) } else { self.write(rows) }
    }

    fn find(&self, cluster: &ClusterId, token: FencingToken) -> Result<&Entry, StepRefused> {
        self.entry(cluster, token)
            .ok_or_else(|| StepRefused::NoEntry { cluster: cluster.clone(), token })
    }

    fn step(
        &mut self,
        cluster: &ClusterId,
        token: FencingToken,
        to: Phase,
        change: impl FnOnce(&mut Entry),
    ) -> Result<(), JournalError> {
        let rows = self.stepped(cluster, token, to, change)?;
        self.write(rows)?;
        Ok(())
    }

    fn stepped(
        &self,
        cluster: &ClusterId,
        token: FencingToken,
        to: Phase,
        change: impl FnOnce(&mut Entry),
    ) -> Result<Vec<Row>, StepRefused> {
        let mut entry = self.find(cluster, token)?.clone();
        let from = entry.phase;
        if !from.may_become(to) {
            return Err(StepRefused::Backwards { cluster: cluster.clone(), token, from, to });
        }
        entry.phase = to;
        change(&mut entry);
        Ok(vec![Row::put(Table::Entry, &entry_key(cluster, token), encode(&entry))])
    }

    /// Disk first, memory after it: what this journal answers is never ahead of what is durable.
    fn write(&mut self, mut rows: Vec<Row>) -> Result<(), JournalFault> {
        rows.extend(self.state.stamp(&rows, self.file.path())?);
        self.file.commit(&rows)?;
        self.state.take(&rows, self.file.path())
    }

    /// Like [`Journal::create`], on a simulated disk.
    pub fn create_on(
        disk: impl StorageBackend,
        owner: &Owner,
        instance: JournalInstance,
    ) -> Result<Self, JournalFault> {
        Self::begin(File::create_on(disk)?, owner, instance)
    }

    /// Like [`Journal::open`], on a simulated disk.
    pub fn open_on(disk: impl StorageBackend, owner: &Owner) -> Result<Self, JournalFault> {
        Self::load(File::open_on(disk)?, owner)
    }

    /// Writes the member's hold, which is durable before the member is stopped and until nothing
    /// depends on it. `None` removes it, which lets the member start.
    pub fn hold(&mut self, hold: Option<&Hold>) -> Result<(), JournalFault> {
        if self.held() == hold {
            return Ok(());
        }
        self.write(vec![match hold {
            Some(hold) => Row::put(Table::Meta, state::HOLD, encode(hold)),
            None => Row::delete(Table::Meta, state::HOLD),
        }])
    }

    /// Returns the hold, if there is one.
    #[must_use]
    pub fn held(&self) -> Option<&Hold> {
        self.state.hold.as_ref()
    }
}

//! Readings: the answers that every guarded system gives about one member, and what follows from them
//! for the whole cluster (*honest-outcome*, *last-copy*).

mod alarm;
mod cluster;
pub mod damage;
pub mod data;
pub mod declared;
mod divergence;
pub mod health;
mod note;
mod problem;
pub mod replaceable;
mod report;
pub mod roster;
mod unsaved;
mod verdict;
pub mod weigh;

use std::str::FromStr;

pub use self::alarm::{Alarm, AlarmKind, AlarmSubject, ClusterAlarm};
pub use self::cluster::ClusterReadings;
pub use self::note::{FRESH, ReadingNote, Source};
pub use self::problem::ReadingProblem;
pub use self::report::{ClusterReport, HaltReport, MemberReport, Seat};
pub use self::verdict::{Cause, ClusterHealth, Concern, ServiceState};
use crate::id::Word;
use crate::preflight::Loss;
use crate::text::{UnknownWord, words};

/// Most forks of one reading.
pub const FORKS_MAX: usize = 16;

words! {
    /// A member's part in accepting writes.
    pub enum Role {
        /// A primary, a leader or an active signer. A cluster has at most one.
        Writer => "writer",
        /// It copies the writer's data, or is a spare.
        Follower => "follower",
        /// The system has no single writer.
        NotApplicable => "none",
    }
}

/// An earlier history, and the last position that the data shares with it.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[allow(missing_docs, reason = "the type's description names the fields")]
#[display("{history} {position}")]
pub struct Fork {
    pub history: Word,
    pub position: u64,
}

impl Fork {
    /// Returns the fork that left `history` after `position`.
    pub const fn new(history: Word, position: u64) -> Self {
        Self { history, position }
    }
}

impl FromStr for Fork {
    type Err = UnknownWord;

    fn from_str(line: &str) -> Result<Self, UnknownWord> {
        let words = line.split_once(' ');
        let fork = words.and_then(|(id, at)| Some(Self::new(id.parse().ok()?, at.parse().ok()?)));
        fork.ok_or_else(|| UnknownWord::new("fork", line))
    }
}

/// Positions of a history that add no data, because the system counts pings too: the data at `to` is
/// that at `from`.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[allow(missing_docs, reason = "the type's description names the fields")]
#[display("{history} {from} {to}")]
pub struct Gap {
    pub history: Word,
    pub from: u64,
    pub to: u64,
}

impl Gap {
    /// Returns the gap of `history` between the two positions.
    pub const fn new(history: Word, from: u64, to: u64) -> Self {
        Self { history, from, to }
    }

    fn parse(line: &str) -> Option<Self> {
        let (start, to) = line.rsplit_once(' ')?;
        let Fork { history, position } = start.parse().ok()?;
        Some(Self::new(history, position, to.parse().ok()?))
    }
}

/// The state of one member, or of one copy of its data. `None` is unknown, never zero.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reading {
    /// Whether it does its part now: it is in the quorum, streams from the primary, or keeps up with the chain.
    pub participating: Option<bool>,
    /// Whether a client's write to this member would be acknowledged now.
    pub serving: Option<bool>,
    /// Its role; for stopped data, the role in which it would start.
    pub role: Option<Role>,
    /// The identity of its data's history. Positions compare only within one, or along a fork.
    pub history: Option<Word>,
    /// The histories from which this one descends. The last [`FORKS_MAX`] are kept, so list the oldest first.
    pub forks: Vec<Fork>,
    /// The newest data that it holds durably. Zero means that it holds none.
    pub position: Option<u64>,
    /// A position that a running member has committed and flushed, so that no crash takes it below that.
    /// Without one, its data never counts as rolled back.
    pub flushed: Option<u64>,
    /// The start of its log, in a system whose restores can keep the history's id. Only marks keep it.
    pub log_start: Option<data::LogStart>,
    /// Whether a disk is known to hold data, even if it gives no position. No note keeps it.
    pub holds_data: bool,
    /// For a writer that acknowledges a write only once several members' positions cover it: their
    /// number, itself included. Without it, every position counts as acknowledged.
    /// Zero, in any role, means that it acknowledges writes before they are on its disk.
    pub copies: Option<u32>,
    /// The newest gap that it knows of. A gap holds for every member with that history.
    pub gap: Option<Gap>,
    /// The reason why it does not participate or cannot be read, with the next step.
    pub problem: Option<String>,
    /// What people must hear of now. Only a running member's count, and at most eight are signed.
    pub alarms: Vec<Alarm>,
    /// The cause of a running member's trouble. Only the note of version 2 keeps it.
    pub trouble: Option<Box<health::Trouble>>,
    /// The system's own member list. Only the note of version 2 keeps it.
    pub peers: Vec<health::Peer>,
}

impl Reading {
    /// Returns a reading of which only the position may be known.
    pub fn at(position: Option<u64>) -> Self {
        Self { position, ..Self::default() }
    }

    /// Returns whether its history is named for a restore that no vote has adopted.
    pub fn is_restored(&self) -> bool {
        let mut words = self.history.iter().flat_map(|id| id.as_str().split('-').skip(1));
        words.any(|word| word == data::RESTORED)
    }

    /// Returns its problem, if programs act on that one.
    pub fn known_problem(&self) -> Option<ReadingProblem> {
        ReadingProblem::decode(self.problem.as_deref()?)
    }

    /// Returns how far this data is ahead of `kept`, and so lost if only `kept` remains.
    ///
    /// An unknown history is taken for the other's. Unrelated histories add an unknown amount,
    /// unless one side is empty.
    pub fn ahead_of(&self, kept: &Self) -> Loss {
        let (Some(own), Some(other)) = (self.position, kept.position) else {
            return if self.position == Some(0) { Loss::NONE } else { Loss::UNKNOWN };
        };
        let shared = self.shared_with(kept);
        let base = shared.map_or(other, |shared| other.min(shared));
        let known = own.saturating_sub(base).saturating_sub(declared::skipped(self, base));
        Loss { known, has_unknown: shared.is_none() && own != 0 && other != 0 }
    }

    /// Returns whether both have one history, or histories with a known fork.
    pub fn is_related_to(&self, other: &Self) -> bool {
        self.shared_with(other).is_some()
    }

    /// Returns the position up to which both histories are one.
    fn shared_with(&self, other: &Self) -> Option<u64> {
        if self.history.is_none() || other.history.is_none() {
            return Some(u64::MAX);
        }
        let common = self.lineage().flat_map(|(history, end)| {
            let same = other.lineage().filter(move |(id, _)| *id == history);
            same.map(move |(_, other_end)| end.min(other_end))
        });
        common.max()
    }

    /// Returns each history of the data, with the position at which the data left it.
    fn lineage(&self) -> impl Iterator<Item = (&Word, u64)> {
        let earlier = self.forks.iter().map(|fork| (&fork.history, fork.position));
        earlier.chain(self.history.iter().map(|history| (history, u64::MAX)))
    }
}

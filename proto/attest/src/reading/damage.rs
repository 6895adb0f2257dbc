//! The meaning of a disk's class for verdicts and advice.

use super::data::{DiskClass, KnownData, Replication, Start};
use super::{ClusterReadings, Role, Source};
use crate::id::MemberId;

/// The knowledge that a member's data is emptied, rolled back or foreign.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Damage {
    /// One of those three classes.
    pub class: DiskClass,
    /// Whether the member holds writes of another history, so that its position says nothing.
    pub is_unrelated: bool,
    /// Whether the member can do no harm by running, because it only catches up.
    pub catches_up: bool,
}

impl Damage {
    /// The data of another cluster.
    pub const FOREIGN: Self =
        Self { class: DiskClass::Foreign, is_unrelated: true, catches_up: false };

    /// Returns the damage that the last note of `member` shows, however old that is.
    pub fn of(readings: &ClusterReadings, member: &MemberId) -> Option<Self> {
        let nothing = KnownData::default();
        let (class, note) = (readings.class(member), readings.of(member)?);
        let known = readings.known_data(member).unwrap_or(&nothing);
        let (is_running, is_read) = (note.source == Source::Running, note.source != Source::Memory);
        let has_data = note.reading.position > Some(0);
        // Every disk is empty before the first start, and a decision replaces the mark only once it ends.
        let is_meant = !has_data && !known.has_run() || is_running && known.is_decided;
        if is_meant || known.replication == Replication::Unguarded {
            return None;
        }
        let has_strayed = known.finding.is_some_and(|it| it.strayed.is_some() && !it.is_cleared);
        let catches_up = if known.replication == Replication::Quorum {
            // A member that replays its log is below its mark for a moment.
            known.start() == Start::Joins || class == DiskClass::RolledBack && !has_strayed
        } else {
            note.reading.role == Some(Role::Follower)
        };
        match class {
            DiskClass::Intact | DiskClass::Unread => None,
            DiskClass::Foreign => Some(Self::FOREIGN),
            DiskClass::Emptied | DiskClass::RolledBack => {
                Some(Self { class, is_unrelated: has_strayed && has_data && is_read, catches_up })
            }
        }
    }
}

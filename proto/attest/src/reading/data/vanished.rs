//! The memory of data that has vanished from a member whose starts wait for nothing.
//!
//! Its mark follows the new data, so that only this memory outlasts new writes. It stops nothing.

use super::known::{KnownData, REPLAY, Replication};
use super::mark::Mark;
use crate::id::{ClusterId, MemberId};
use crate::log_time::LogTime;
use crate::mutant;
use crate::reading::{ClusterReadings, Reading, ReadingNote, Role, Source};

impl KnownData {
    /// Returns the position of the data that has vanished, and the time at which that was found.
    pub fn vanished(&self) -> Option<(u64, LogTime)> {
        self.lost.as_ref().and_then(|lost| lost.data.position.zip(lost.read))
    }

    /// Compares the running member's `data` with its mark, before that moves. `last` is the note before.
    ///
    /// `may_fall` says that a decision or the host's owner has accepted the data, and `is_weighed` that
    /// a decision restarts the member.
    pub fn record_loss(
        &mut self,
        (cluster, data): (&ClusterId, &Reading),
        last: Option<&ReadingNote>,
        (may_fall, is_weighed): (bool, bool),
        now: LogTime,
    ) {
        let Some((mark, position)) = self.mark.as_mut().zip(data.position) else { return };
        if data.participating == Some(false) {
            return;
        }
        // A follower's data is its writer's.
        if may_fall || data.role == Some(Role::Follower) {
            self.lost = None;
            return;
        }
        let was_whole = last.is_none_or(|it| it.highest.is_none());
        let is_apart = |it: &Mark| !it.data.is_related_to(data) || it.has_other_log(data);
        if let Some(lost) = &self.lost {
            // New writes pass the old position too, but not while the member is stopped.
            let was_stopped = last.is_some_and(|it| it.reading.participating == Some(false));
            let may_load =
                data.participating.is_none() && lost.read.is_some_and(|it| now.since(it) < REPLAY);
            let is_back = is_apart(mark) && position > 0
                || data.position >= lost.data.position
                    && (was_stopped && !was_whole
                        || may_load
                        || mutant::is("new-writes-hide-a-loss"));
            if is_back && !is_apart(lost) {
                self.lost = None;
            }
            return;
        }
        let held = mark.data.position.unwrap_or(0);
        // A position that was falling already is a count of what the clients delete.
        let has_vanished = if mark.is_of_a_run() {
            was_whole && !is_weighed && position == 0 && is_apart(mark)
        } else {
            self.replication == Replication::Unguarded
                && (was_whole && position < held.div_ceil(2)
                    || mark.excludes(cluster, data)
                    || mark.has_other_log(data))
        };
        if has_vanished && held > 0 {
            // An agent that loses its memory must take this one back from the coordinators.
            mark.resets = mark.resets.saturating_add(1);
            self.lost = Some(Mark { read: Some(now), ..mark.clone() });
        }
    }
}

impl ClusterReadings {
    /// Returns the position of the data that has vanished from `member`, and the time at which that was found.
    pub fn vanished(&self, member: &MemberId) -> Option<(u64, LogTime)> {
        self.known_data(member)?.vanished()
    }

    /// Returns whether another member has kept its data well after `since`, so that `member` can copy it.
    pub fn keeps_data_without(&self, member: &MemberId, since: LogTime) -> bool {
        self.current().any(|(other, note)| {
            let Reading { role, participating, position, .. } = note.reading;
            other != member
                && note.source == Source::Running
                && note.measured > since.saturating_add(REPLAY)
                && (participating != Some(false) && role != Some(Role::Follower))
                && (position > Some(0) && note.highest.is_none())
                && self.known_data(other).is_some_and(|known| known.lost.is_none())
        })
    }
}

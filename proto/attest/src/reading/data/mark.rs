//! A member's highest position, and the comparison of data with it.

use crate::id::{ClusterId, Word};
use crate::log_time::{LogTime, Span};
use crate::mutant;
use crate::number::FencingToken;
use crate::reading::declared::ended;
use crate::reading::{FORKS_MAX, Fork, Reading, Role};
use crate::text::words;

/// The prefix of a history that lasts for one run of a server, and so does not identify its data.
pub const RUN_HISTORY: &str = "run:";
/// The prefix of the history of another server's data, in a system without an id for the cluster.
pub const STRANGER_HISTORY: &str = "other-server:";

/// Returns the id of the other server whose data this is, if its reader has found it to be one's.
pub fn stranger(data: &Reading) -> Option<&str> {
    let id = data.history.as_ref()?.as_str().strip_prefix(STRANGER_HISTORY);
    id.filter(|_| !mutant::is("other-servers-data-is-intact"))
}

/// A member that is not the writer may trail, or believe in a lost leader, for this long.
const TRAIL: Span = Span::from_secs(15);

words! {
    /// The state of a member's data, compared with the memory of it.
    pub enum DiskClass {
        /// It is of the cluster's history, however far it lags.
        Intact => "intact",
        /// It is below a position that it had committed and flushed.
        RolledBack => "rolled-back",
        /// It holds no data.
        Emptied => "emptied",
        /// It is of another history.
        Foreign => "foreign",
        /// It could not be read.
        Unread => "unread",
    }
}

/// The incarnation and number of a decision on a member's data. The default precedes all decisions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Era(pub u64, pub u64);

impl From<FencingToken> for Era {
    fn from(token: FencingToken) -> Self {
        Self(token.incarnation.get(), token.number.get())
    }
}

/// The highest position at which a member has participated.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Mark {
    /// The history, its forks, the position, and the highest flushed position.
    pub data: Reading,
    /// The last time at which the member was read there.
    pub read: Option<LogTime>,
    /// The last time at which the position covered every acknowledged write.
    pub served: Option<LogTime>,
    /// The newest decision on the member's data that precedes it.
    pub era: Era,
    /// The number of marks that it has replaced, which orders those of one era.
    pub resets: u64,
}

/// Returns the history of `data` if it identifies the data. The cluster's name stands in for none.
fn identity<'a>(data: &'a Reading, cluster: &ClusterId) -> Option<&'a Word> {
    let is_name = |it: &str| it != cluster.as_str() && !it.starts_with(RUN_HISTORY);
    data.history.as_ref().filter(|it| is_name(it.as_str()))
}

/// Returns the position at which `data` has left `history`.
fn fork_from(data: &Reading, history: &Word) -> Option<u64> {
    let leaves =
        |it: &&Fork| it.history == *history || ended(it).is_some_and(|it| it.0 == *history);
    data.forks.iter().filter(leaves).map(|fork| fork.position).max()
}

/// Returns the moment up to which the position of a running member covers every acknowledged write.
pub(super) fn covers_until(data: &Reading, read: LogTime) -> Option<LogTime> {
    let moment = match data.role {
        Some(Role::Writer) => read,
        Some(Role::Follower) => return None,
        Some(Role::NotApplicable) | None => read.saturating_sub(TRAIL),
    };
    (data.position.is_some() && data.serving == Some(true)).then_some(moment)
}

impl Mark {
    /// Returns the mark at the fork of the newest declaration that `data` has come of, if any.
    pub(super) fn at_fork(data: &Reading) -> Option<Self> {
        let ends = data.forks.iter().filter_map(|fork| Some((ended(fork)?.1, fork.position)));
        let fork = Some(ends.max()?.1);
        let (position, flushed) = (data.position.min(fork), data.flushed.min(fork));
        let mut mark = Self::default();
        mark.raise(&Reading { position, flushed, ..data.clone() }, LogTime::MIN);
        Some(Self { read: None, served: None, ..mark })
    }

    /// Returns whether its history lasts for one run of a server.
    pub fn is_of_a_run(&self) -> bool {
        self.data.history.as_ref().is_some_and(|it| it.as_str().starts_with(RUN_HISTORY))
    }

    /// Returns whether the declaration of `era` has begun this history.
    pub(super) fn comes_of(&self, era: Era) -> bool {
        self.data.forks.iter().filter_map(ended).any(|(_, number)| number == era.1)
    }

    /// Returns whether `data` has this history's id, but a log that has begun anew.
    pub(super) fn has_other_log(&self, data: &Reading) -> bool {
        let both = data.log_start.zip(self.data.log_start);
        self.data.history == data.history
            && both.is_some_and(|(new, old)| new.contradicts(old))
            && !mutant::is("new-log-keeps-history")
    }

    /// Returns whether `data` is neither of this history, nor of a descendant, nor of an ancestor up to the fork.
    pub(super) fn excludes(&self, cluster: &ClusterId, data: &Reading) -> bool {
        let both = identity(&self.data, cluster).zip(identity(data, cluster));
        both.is_some_and(|(own, other)| {
            own != other
                && fork_from(data, own).is_none()
                && fork_from(&self.data, other).is_none_or(|end| data.position > Some(end))
        })
    }

    /// Returns whether `data` is of a history that a declaration has replaced by this one. No crash
    /// brings that back, and its positions may not compare.
    pub(super) fn has_left(&self, cluster: &ClusterId, data: &Reading) -> bool {
        let both = identity(&self.data, cluster).zip(identity(data, cluster));
        both.is_some_and(|(own, other)| {
            own != other
                && fork_from(data, own).is_none()
                && self.data.forks.iter().filter_map(ended).any(|it| it.0 == *other)
                && !mutant::is("ended-history-is-intact")
        })
    }

    /// Returns whether `data` lacks something that the member had committed and flushed.
    pub(super) fn is_flushed_beyond(&self, data: &Reading) -> bool {
        self.data.is_related_to(data)
            && data.position < self.data.flushed
            && !mutant::is("flushed-mark-ignored")
    }

    /// Moves the mark up to a reading of the participating member. A lower one changes nothing.
    pub(super) fn raise(&mut self, data: &Reading, now: LogTime) {
        if data.position < self.data.position && !mutant::is("mark-falls") {
            return;
        }
        if data.history.is_some() {
            self.data.history.clone_from(&data.history);
            self.data.forks = data.forks.iter().rev().take(FORKS_MAX).cloned().collect();
            self.data.forks.sort_by_key(ToString::to_string);
            self.data.forks.dedup();
        }
        self.data.position = data.position;
        self.data.flushed = self.data.flushed.max(data.flushed);
        let earlier = self.data.log_start;
        self.data.log_start = data.log_start.map(|it| it.or(earlier.unwrap_or(it))).or(earlier);
        self.read = Some(now);
        self.served = covers_until(data, now).or(self.served);
    }

    /// Returns whether this mark may take the place of `held`, an earlier one of the same member.
    pub fn covers(&self, held: &Self) -> bool {
        let (new, old) = ((self.era, self.resets), (held.era, held.resets));
        new > old
            || new == old
                && self.data.is_related_to(&held.data)
                && !held.has_other_log(&self.data)
                && self.data.position >= held.data.position
    }
}

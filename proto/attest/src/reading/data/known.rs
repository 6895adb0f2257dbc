//! The memory of one member's data, and the readings that change it.

use super::log_start::LogStart;
use super::mark::{DiskClass, Era, Mark, stranger};
use crate::id::{ClusterId, MemberId};
use crate::log_time::{LogTime, Span};
use crate::mutant;
use crate::reading::health::Peer;
use crate::reading::{Reading, Role};
use crate::text::words;

/// A member may participate below its mark for this long while it replays its log.
pub(super) const REPLAY: Span = Span::from_secs(10);

words! {
    /// The way in which a member with wrong data could displace a better copy.
    #[derive(Default)]
    pub enum Replication {
        /// It votes in a majority.
        #[default]
        Quorum => "quorum",
        /// It starts as the primary.
        Primary => "primary",
        /// It cannot, or its readings do not show wrong data. No start waits.
        Unguarded => "unguarded",
    }
}

/// The record that a member's data was found emptied, rolled back or foreign.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Finding {
    /// The class that was found.
    pub class: DiskClass,
    /// The time of the finding, by the agent's clock.
    pub since: LogTime,
    /// Whether the cluster has served without the member since then.
    pub is_cleared: bool,
    /// The highest position that the member has reached in a quorum without being cleared. That may be
    /// a new history under the old id.
    pub strayed: Option<u64>,
}

impl Finding {
    /// Returns a finding that nothing has followed yet.
    pub const fn new(class: DiskClass, since: LogTime) -> Self {
        Self { class, since, is_cleared: false, strayed: None }
    }

    /// Returns whether a cluster that serves without the member would let it start.
    pub fn awaits_evidence(self) -> bool {
        !self.is_cleared && self.class != DiskClass::Foreign
    }
}

/// The answer to a normal start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// No finding stands.
    Allowed,
    /// A decision covers the finding.
    Decided,
    /// The member may join the cluster, which serves without it.
    Joins,
    /// The member waits until the cluster serves without it.
    Waits,
    /// The data is foreign.
    Refused,
}

/// The memory of one member's data.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KnownData {
    /// Its mark, once it has participated.
    pub mark: Option<Mark>,
    /// The finding that stands.
    pub finding: Option<Finding>,
    /// Another member's mark that shows the cluster's history.
    pub others: Option<Mark>,
    /// The fork of a declaration. It stands in for the mark while its era is the newer one.
    pub floor: Option<Mark>,
    /// The mark of data that has vanished, dated when that was found. It ends if the data is back, or
    /// if the loss is accepted.
    pub lost: Option<Mark>,
    /// Whether a majority of all members has that history.
    pub is_agreed: bool,
    /// Whether a decision has changed or accepted its data since its mark.
    pub is_decided: bool,
    /// The kind of its cluster.
    pub replication: Replication,
}

fn is_restored_by_hand(mark: &Mark) -> bool {
    let is_restored = mark.data.log_start.is_some_and(|it| it.is_restored);
    is_restored && mark.resets > 0 && mark.era == Era::default()
}

impl KnownData {
    /// Classifies a stopped member's disk. A finding stands unless the reading refutes it.
    pub fn classify(&self, cluster: &ClusterId, disk: Option<&Reading>) -> DiskClass {
        if disk.is_some_and(|disk| stranger(disk).is_some() && disk.position != Some(0)) {
            return DiskClass::Foreign;
        }
        let Some(disk) = disk.filter(|it| it.position.is_some()) else {
            let finding = self.finding.filter(|_| !mutant::is("unread-ends-finding"));
            let is_back = disk.is_some_and(|it| it.holds_data);
            return match finding {
                Some(Finding { class: DiskClass::Emptied, strayed: None, .. }) if is_back => {
                    DiskClass::Intact
                }
                _ => finding.map_or(DiskClass::Unread, |it| it.class),
            };
        };
        if disk.position == Some(0) {
            return DiskClass::Emptied;
        }
        // Only the true disk can be at a mark that the stray run never reached.
        let marked = self.position();
        let stray = self.finding.filter(|it| {
            !it.is_cleared
                && it.strayed.is_some()
                && (it.strayed >= marked || disk.position <= it.strayed)
        });
        match (self.compare(cluster, disk), stray) {
            (DiskClass::Intact | DiskClass::RolledBack, Some(finding)) => finding.class,
            (class, _) => class,
        }
    }

    /// Classifies the data of a running member.
    pub(super) fn classify_running(&self, cluster: &ClusterId, data: &Reading) -> DiskClass {
        if data.position.is_none() || stranger(data).is_some() {
            return self.classify(cluster, Some(data));
        }
        let takes_part = data.participating != Some(false);
        let is_over = |finding: &Finding| {
            let is_safe = finding.is_cleared || self.replication != Replication::Quorum;
            let is_back = finding.strayed.is_none() && data.position >= self.position();
            takes_part && (is_safe || is_back)
        };
        match (self.compare(cluster, data), self.finding) {
            (DiskClass::Foreign, _) => DiskClass::Foreign,
            (DiskClass::Intact, Some(finding)) if is_over(&finding) => DiskClass::Intact,
            (_, Some(finding)) if finding.class != DiskClass::Foreign => finding.class,
            // It may still be replaying its log.
            (DiskClass::RolledBack, _) if !takes_part => DiskClass::Unread,
            (class, _) => class,
        }
    }

    /// Compares data that has a position with the marks.
    fn compare(&self, cluster: &ClusterId, data: &Reading) -> DiskClass {
        if self.has_other_log(data)
            || self.is_left_behind(data)
            || self.floor().is_some_and(|it| it.excludes(cluster, data))
        {
            return DiskClass::Foreign;
        }
        if self.floor().is_none()
            && self.reference().is_some_and(|mark| mark.excludes(cluster, data))
        {
            let has_moved = self
                .others
                .as_ref()
                .is_some_and(|it| it.data.history == data.history && self.mark.is_some());
            return if has_moved { DiskClass::Intact } else { DiskClass::Foreign };
        }
        let may_lead = self.replication == Replication::Quorum || data.role != Some(Role::Follower);
        let is_newer = |mark: &Mark| mark.is_flushed_beyond(data) || mark.has_left(cluster, data);
        if may_lead && self.floor().or(self.mark.as_ref()).is_some_and(is_newer) {
            return DiskClass::RolledBack;
        }
        DiskClass::Intact
    }

    /// Returns whether most members were restored by hand under the id of `data`, which is older.
    fn is_left_behind(&self, data: &Reading) -> bool {
        let first = |it: &Reading| it.log_start?.first;
        let restored = self.others.as_ref().filter(|it| self.is_agreed && is_restored_by_hand(it));
        self.era() == Era::default()
            && !self.is_decided
            && restored.is_some_and(|mark| {
                let both = first(&mark.data).zip(first(data));
                mark.data.history == data.history && both.is_some_and(|(new, old)| new != old)
            })
    }

    fn has_other_log(&self, data: &Reading) -> bool {
        // A member that was seen empty keeps that more exact finding if it founds a cluster.
        let is_emptied =
            self.finding.is_some_and(|it| it.class == DiskClass::Emptied && !it.is_cleared)
                && data.log_start.is_some_and(|it| !it.is_restored);
        !is_emptied
            && self.replication != Replication::Unguarded
            && self.floor().or(self.mark.as_ref()).is_some_and(|mark| mark.has_other_log(data))
    }

    /// Gives `data` a history of its own if it shares only the id with the member's. Foreign data that was
    /// restored under another id gets one too, because a note has no other way to say so.
    pub fn tell_apart(&self, data: &mut Reading) {
        let is_restored = |start: &LogStart| {
            let mut marks = self.mark.iter().chain(&self.others);
            start.is_restored
                && !data.is_restored()
                && data.participating != Some(true)
                && self.finding.is_some_and(|it| it.class == DiskClass::Foreign)
                && marks.all(|mark| mark.data.history != data.history)
        };
        if let Some(start) = data.log_start.filter(|it| self.has_other_log(data) || is_restored(it))
        {
            data.history = data.history.take().and_then(|id| format!("{id}-{start}").parse().ok());
            data.forks.clear();
        }
    }

    /// Returns the floor if it is in force.
    fn floor(&self) -> Option<&Mark> {
        self.floor.as_ref().filter(|it| it.era > self.era() && !mutant::is("fork-is-no-floor"))
    }

    /// Keeps the fork at which the member runs during a declaration, for the case that this takes effect.
    pub fn prepare_floor(&mut self, running: Option<&Reading>, now: LogTime) {
        let seen = running.filter(|it| it.participating != Some(false)).and_then(Mark::at_fork);
        let floor = seen.map(|it| Mark { read: Some(now), ..it }).or(self.floor.take());
        self.floor = floor.map(|it| Mark { era: Era::default(), ..it });
    }

    /// Sets the floor once the decision `granted` has ended. A survivor has read the fork itself, and a
    /// member that `is_readmitted` takes it from the others.
    pub fn set_floor(&mut self, granted: Era, is_readmitted: bool) {
        let had_floor = self.floor().is_some();
        let own = self.floor.take().filter(|it| it.comes_of(granted));
        let others = self.others.as_ref().filter(|it| is_readmitted && it.era > self.era());
        let floor = own.or_else(|| Mark::at_fork(&others?.data)).filter(|_| granted > self.era());
        self.floor = floor.map(|it| Mark { era: granted, ..it });
        // The decision has covered what was found before it.
        if !had_floor && self.floor().is_some() {
            self.finding = None;
        }
    }

    /// Returns whether a decision lets the member start on a disk of this `class`.
    pub fn admits(&self, class: DiskClass) -> bool {
        // A readmitted member, which has not been read at its floor, begins empty.
        self.is_decided
            && self.floor().is_none_or(|it| class == DiskClass::Emptied && it.read.is_none())
    }

    /// Returns the mark that names the cluster's history for this member.
    fn reference(&self) -> Option<&Mark> {
        self.mark.as_ref().or(self.others.as_ref().filter(|_| self.is_agreed))
    }

    fn position(&self) -> Option<u64> {
        self.reference()?.data.position
    }

    /// Returns whether a disk of which nothing is known but that it holds data refutes a finding of
    /// `class`. A system without histories finds foreign data by its member id, which it always reads.
    pub fn is_refuted_by_some_data(&self, class: DiskClass) -> bool {
        let has_no_history = self.mark.as_ref().is_some_and(|mark| mark.data.history.is_none());
        class == DiskClass::Emptied || class == DiskClass::Foreign && has_no_history
    }

    /// Returns whether the cluster is known to have had its first start.
    pub fn has_run(&self) -> bool {
        self.position() > Some(0)
    }

    /// Answers a normal start on the data that was last recorded.
    pub fn start(&self) -> Start {
        match self.finding {
            None => Start::Allowed,
            Some(it) if self.admits(it.class) => Start::Decided,
            Some(it) if it.class == DiskClass::Foreign && mutant::is("foreign-data-starts") => {
                Start::Allowed
            }
            Some(Finding { class: DiskClass::Foreign, .. }) => Start::Refused,
            Some(Finding { is_cleared: true, .. }) => Start::Joins,
            Some(_) if mutant::is("damaged-data-starts") => Start::Allowed,
            Some(_) => Start::Waits,
        }
    }

    /// Begins, keeps or ends the finding.
    pub fn record_class(&mut self, class: DiskClass, now: LogTime) {
        if class == DiskClass::Intact
            || self.replication == Replication::Unguarded
            || !self.has_run() && (self.floor().is_none() || self.admits(class))
        {
            self.finding = None;
        } else if class != DiskClass::Unread && self.finding.is_none_or(|it| it.class != class) {
            self.finding = Some(Finding::new(class, now));
        }
    }

    /// Lets only evidence from `now` on clear the finding, because the member may have acknowledged writes.
    pub fn renew_finding(&mut self, now: LogTime) {
        if let Some(finding) = self.finding.as_mut().filter(|_| !mutant::is("evidence-reused")) {
            let strayed = finding.strayed.filter(|_| !finding.is_cleared);
            *finding = Finding { strayed, ..Finding::new(finding.class, now) };
        }
    }

    /// Records a reading of the running member.
    ///
    /// `era` is that of the newest completed decision on its data. One that is newer than the mark
    /// accepts any data. `may_fall` says that a decision on the cluster explains a lower position.
    pub fn record_running(
        &mut self,
        (cluster, data): (&ClusterId, &Reading),
        (era, may_fall): (Era, bool),
        now: LogTime,
    ) {
        let takes_part = data.participating != Some(false) && data.position.is_some();
        if takes_part && era > self.era() {
            (self.finding, self.others, self.is_agreed) = (None, None, false);
            (self.floor, self.lost) = (None, None);
            return self.reset(data, era, now);
        }
        // Without its log, foreign data could pass for the member's own.
        if data.log_start.is_none()
            && self.mark.as_ref().is_some_and(|it| it.data.log_start.is_some())
            && self.finding.is_some_and(|it| it.class == DiskClass::Foreign)
        {
            return;
        }
        self.record_class(self.classify_running(cluster, data), now);
        if !takes_part {
            return;
        }
        if let Some(finding) = &mut self.finding {
            let strays = finding.class == DiskClass::Emptied
                || finding.class == DiskClass::RolledBack && now.since(finding.since) >= REPLAY;
            if strays
                && !finding.is_cleared
                && self.replication == Replication::Quorum
                && !mutant::is("stray-run-forgotten")
            {
                finding.strayed = finding.strayed.max(data.position);
            }
            return;
        }
        let continues = |mark: &&mut Mark| {
            let histories = data.history.as_ref().zip(mark.data.history.as_ref());
            let is_other = histories.is_some_and(|(new, old)| new != old);
            let falls = data.position < mark.data.position;
            let is_other = is_other || mark.has_other_log(data);
            // Another history counts anew, unless it is empty.
            !(is_other && (data.position > Some(0) || !falls) || may_fall && falls)
        };
        match self.mark.as_mut().filter(continues) {
            Some(mark) => mark.raise(data, now),
            None => self.reset(data, self.era(), now),
        }
    }

    /// Takes `data` as the member's own if a majority of the `members` runs on one restored snapshot.
    ///
    /// This is for a watched cluster only. No gate keeps its owner from restoring it, and no vote can
    /// accept the result. The old data then counts as foreign, should a member come back with it.
    pub fn follow_restore(
        &mut self,
        (cluster, data): (&ClusterId, &Reading),
        members: &[&MemberId],
        now: LogTime,
    ) {
        let is_restored = data.log_start.is_some_and(|it| it.is_restored)
            && data.participating == Some(true)
            && data.position.is_some();
        if !is_restored || self.compare(cluster, data) != DiskClass::Foreign {
            return;
        }
        let is_own =
            |it: &Peer| it.member.is_some() || members.iter().any(|name| name.as_str() == it.name);
        let voters = || data.peers.iter().filter(|it| it.votes > 0);
        // It participates, so a quorum of its own list runs. The outsiders may all be in that quorum.
        let least =
            (voters().count() / 2 + 1).saturating_sub(voters().filter(|it| !is_own(it)).count());
        let is_majority = voters().next().is_some() && least > members.len() / 2;
        if is_majority || mutant::is("restored-minority-names-history") {
            (self.finding, self.others, self.is_agreed) = (None, None, false);
            (self.floor, self.lost) = (None, None);
            self.reset(data, self.era(), now);
        }
    }

    /// Returns whether the mark is of a restored snapshot that took the place of other data without a vote.
    pub fn is_restored_by_hand(&self) -> bool {
        self.mark.as_ref().is_some_and(is_restored_by_hand)
    }

    /// Returns the era of the mark.
    pub fn era(&self) -> Era {
        self.mark.as_ref().map(|mark| mark.era).unwrap_or_default()
    }

    fn reset(&mut self, data: &Reading, era: Era, now: LogTime) {
        let resets = self.mark.as_ref().map_or(0, |old| old.resets.saturating_add(1));
        self.mark.insert(Mark { era, resets, ..Mark::default() }).raise(data, now);
    }

    /// Returns whether this memory may take the place of `held`, an earlier one of the same member.
    pub fn covers(&self, held: &Self) -> bool {
        held.mark.as_ref().is_none_or(|old| self.mark.as_ref().is_some_and(|new| new.covers(old)))
            || mutant::is("lower-mark-replaces")
    }

    /// Takes back the mark that a coordinator holds of this member, if this memory has fallen behind it.
    pub fn recall(&mut self, held: &Self) {
        if !self.covers(held) {
            self.floor = self.floor.take().or_else(|| held.floor.clone());
            self.lost = self.lost.take().or_else(|| held.lost.clone());
            let own = std::mem::replace(&mut self.mark, held.mark.clone());
            // Another coordinator may hold the mark that gives way here, and must accept this one.
            if let Some((own, mark)) = own.zip(self.mark.as_mut())
                && (!own.data.is_related_to(&mark.data) || mark.has_other_log(&own.data))
            {
                mark.resets = mark.resets.max(own.resets.saturating_add(1));
            }
            let finding = held.finding.map(|it| Finding { is_cleared: false, ..it });
            self.finding = self.finding.or(finding);
        }
    }

    /// Learns the cluster's history from the `marks` of the others, in a cluster of `size` members.
    ///
    /// One member's word only ever accepts data: it counts if a later decision has set its mark, or
    /// if it has been the primary since this member's own mark.
    pub fn hear(&mut self, marks: &[&Mark], size: usize) {
        let is_agreed = |mark: &Mark| {
            marks.iter().filter(|it| it.data.history == mark.data.history).count() > size / 2
        };
        let read = self.mark.as_ref().and_then(|own| own.read);
        let counts = |mark: &&Mark| {
            let leads = self.replication == Replication::Primary && mark.served > read;
            // A majority that a later decision has left behind holds the data that it gave up.
            let is_recent = mark.era >= self.era() || mark.read > read;
            is_agreed(mark) && is_recent || mark.era > self.era() || leads
        };
        let best = marks
            .iter()
            .copied()
            .filter(counts)
            .max_by_key(|it| (is_agreed(it), it.era, it.served));
        if let Some(mark) = best {
            self.is_agreed = is_agreed(mark) || mutant::is("one-member-names-history");
            self.others = Some(mark.clone());
        }
    }

    /// Returns whether both differ at most in times and positions.
    pub fn is_like(&self, other: &Self) -> bool {
        let key = |it: &Self| {
            let mark = [&it.mark, &it.floor, &it.lost].map(|mark| {
                mark.as_ref()
                    .map(|it| (it.era, it.resets, it.data.flushed.is_some(), it.data.log_start))
            });
            let others = it.others.as_ref().map(|it| it.data.history.clone());
            let finding = it.finding.map(|it| Finding { strayed: it.strayed.and(Some(0)), ..it });
            (mark, others, finding, it.has_run(), it.is_agreed, it.is_decided, it.replication)
        };
        key(self) == key(other)
    }
}

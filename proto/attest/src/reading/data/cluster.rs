//! The classes and marks of a whole cluster, and the evidence that it serves without a member.

use super::known::{KnownData, Replication};
use super::mark::{DiskClass, covers_until};
use super::note::DataNote;
use crate::charter::Charter;
use crate::id::{ClusterId, MemberId};
use crate::log_time::LogTime;
use crate::mutant;
use crate::reading::ReadingProblem;
use crate::reading::health::Health;
use crate::reading::roster::Roster;
use crate::reading::{ClusterReadings, Reading, ReadingNote, Role, Source};
use crate::signed::Signed;

impl ClusterReadings {
    /// Adds each member's memory from the genuine `notes`: the newest, with the highest mark of any.
    pub fn add_data(
        &mut self,
        (charter, cluster): (&Charter, &ClusterId),
        notes: &[Signed<DataNote>],
    ) {
        let mut notes: Vec<_> =
            notes.iter().filter(|it| it.statement.cluster == *cluster).collect();
        notes.sort_by_key(|it| (it.statement.observed, &it.statement.agent));
        notes.dedup();
        for signed in notes {
            let Some(member) = signed.verified_member(charter) else { continue };
            let mut known = signed.statement.known.clone();
            if let Some(earlier) = self.known_data(member) {
                known.recall(earlier);
            }
            self.insert_data(member, known);
            self.set_health(member, signed.statement.health.clone());
        }
    }

    /// Sets the health that a member's agent has signed last.
    pub fn set_health(&mut self, member: &MemberId, health: Option<Health>) {
        self.health.remove(member);
        self.health.extend(health.map(|health| (member.clone(), health)));
    }

    /// Returns the last health of `member`, however old.
    pub fn last_health(&self, member: &MemberId) -> Option<&Health> {
        self.health.get(member)
    }

    /// Returns the health of `member` while its agent renews a reading that does not contradict it.
    pub fn health(&self, member: &MemberId) -> Option<&Health> {
        let note = self.renewed(member)?;
        self.last_health(member).filter(|health| !health.is_outdated_by(note))
    }

    /// Returns the system's own member list, if a member gives one.
    pub fn roster(&self) -> Option<Roster> {
        let members = self.members.keys().filter(|member| !self.enforcers.contains(*member));
        let reports = members.map(|it| (it, self.last_health(it), self.health(it).is_some()));
        Roster::merge(&Vec::from_iter(reports))
    }

    /// Sets the memory of a member's data.
    pub fn insert_data(&mut self, member: &MemberId, known: KnownData) {
        self.data.insert(member.clone(), known);
    }

    /// Returns the memory of a member's data, unless the member was dropped.
    pub fn known_data(&self, member: &MemberId) -> Option<&KnownData> {
        self.data.get(member).filter(|_| self.members.contains_key(member))
    }

    /// Classifies the data of `member` by its last note, however old that is.
    pub fn class(&self, member: &MemberId) -> DiskClass {
        let nothing = KnownData::default();
        let known = self.known_data(member).unwrap_or(&nothing);
        let Some(ReadingNote { cluster, source, reading, observed, .. }) = self.of(member) else {
            return known.finding.map_or(DiskClass::Unread, |finding| finding.class);
        };
        if reading.known_problem() == Some(ReadingProblem::DataGone) {
            return DiskClass::Emptied;
        }
        let class = match source {
            Source::Running => known.classify_running(cluster, reading),
            Source::Disk => known.classify(cluster, Some(reading)),
            Source::Memory => known.classify(cluster, None),
        };
        // Notes and marks travel apart, so a busy member's mark can overtake its note.
        let is_overtaken = known.finding.is_none()
            && known.mark.as_ref().is_some_and(|mark| mark.read > Some(*observed));
        if class == DiskClass::RolledBack && is_overtaken { DiskClass::Intact } else { class }
    }

    /// Returns the history and the highest position that `member` is remembered to have had.
    pub fn mark(&self, member: &MemberId) -> Option<Reading> {
        let marked = self.known_data(member).and_then(|known| known.mark.as_ref());
        marked.map(|mark| mark.data.clone()).or_else(|| {
            let note = self.of(member)?;
            let Reading { history, forks, .. } = note.reading.clone();
            Some(Reading { history, forks, ..Reading::at(Some(note.highest?.0)) })
        })
    }

    /// Returns how far the last reading of `member` is below its own mark; 0 if they do not compare.
    pub fn fall(&self, member: &MemberId) -> u64 {
        let both = self.mark(member).zip(self.of(member));
        let related = both.filter(|(mark, note)| mark.is_related_to(&note.reading));
        related.map_or(0, |(mark, note)| self.without_gap(&mark).ahead_of(&note.reading).known)
    }

    /// Returns the newest moment up to which the marks and readings cover every acknowledged write.
    pub fn complete_until(&self) -> Option<LogTime> {
        let moments = self.voters().filter_map(|member| {
            let mark = self.known_data(member).and_then(|known| known.mark.as_ref());
            let read = self.running_intact(member).filter(|it| it.highest.is_none());
            mark.and_then(|it| it.served)
                .max(read.and_then(|it| covers_until(&it.reading, it.measured)))
        });
        moments.max().map(|moment| moment.min(self.now()))
    }

    /// Returns whether the cluster has served without `member` after `since`, and so holds every write
    /// that the member has acknowledged.
    ///
    /// `goal` is the position that the others must reach. The caller keeps it while `since` is the
    /// same, because the members of a busy cluster are never read at one position.
    pub fn serves_without(
        &self,
        member: &MemberId,
        since: LogTime,
        how: Replication,
        goal: &mut Option<u64>,
    ) -> bool {
        let others = self.voters().filter(|other| *other != member);
        let mut witnesses = others.filter_map(|other| self.running_intact(other)).filter(|note| {
            note.is_fresh(self.now()) && (note.measured > since || mutant::is("old-commit-counts"))
        });
        match how {
            // Half of the members meet every majority.
            Replication::Quorum => {
                let serving = witnesses.filter(|note| note.reading.participating == Some(true));
                let mut positions: Vec<_> = serving.map(|note| note.reading.position).collect();
                let half = self.voters().count().div_ceil(2);
                // A member may know a leader and still lag. Without flushes, even idle members may differ.
                let mut marks = self.data.values().filter_map(|known| known.mark.as_ref());
                if positions.len() >= half
                    && marks.any(|mark| mark.data.flushed.is_some())
                    && !mutant::is("lagging-member-is-evidence")
                {
                    let highest = positions.iter().flatten().max().copied();
                    *goal = [*goal, highest].into_iter().flatten().min();
                    positions.retain(|position| *position >= *goal);
                }
                positions.len() >= half
            }
            // A primary that waits for a synchronous standby serves only once that has started.
            Replication::Primary => witnesses.any(|note| note.reading.role == Some(Role::Writer)),
            Replication::Unguarded => true,
        }
    }

    fn voters(&self) -> impl Iterator<Item = &MemberId> {
        self.members.keys().filter(|member| !self.enforcers.contains(*member))
    }

    /// Returns the note of a running member whose data is not known to be wrong.
    fn running_intact(&self, member: &MemberId) -> Option<&ReadingNote> {
        let is_sound = matches!(self.class(member), DiskClass::Intact | DiskClass::Unread)
            || mutant::is("wrong-data-is-evidence");
        self.of(member).filter(|note| note.source == Source::Running && is_sound)
    }
}

//! Compares the members' data by their readings, within related histories.

use quorate_attest::reading::declared::is_foreign;
use quorate_attest::reading::{Reading, Role, Source};

use super::member::Member;
use super::state::ClusterState;

/// Returns whether the history of `later` has left that of `earlier`.
fn has_left(later: &Reading, earlier: &Reading) -> bool {
    later.history != earlier.history
        && later.forks.iter().any(|fork| Some(&fork.history) == earlier.history.as_ref())
}

impl Member {
    pub(super) fn is_ahead_of(&self, other: &Self) -> bool {
        !has_left(&other.data, &self.data) && self.data.ahead_of(&other.data).known > 0
    }
}

impl ClusterState {
    fn data_beside(&self, member: &Member) -> impl Iterator<Item = &Reading> {
        let others = self.select(|other| other.id != member.id && !other.status.removed);
        others.into_iter().map(|other| &other.data)
    }

    /// Returns whether `member` has data now, and `holds` is true of it and each member that takes writes.
    fn beside_each_writer(
        &self,
        member: &Member,
        holds: impl Fn(&Reading, &Reading) -> bool,
    ) -> bool {
        // Until its disk has been read, a member is taken to hold what it held last.
        let note = member.note.as_ref();
        let note = note.filter(|note| note.source != Source::Memory || member.is_being_read());
        let Some(own) = note.map(|note| &note.reading).filter(|it| it.position > Some(0)) else {
            return false;
        };
        let writers = self.answers.readings.current().filter(|(name, note)| {
            let Reading { serving, role, position, .. } = note.reading;
            let leads = serving == Some(true) || role == Some(Role::Writer);
            **name != member.id && note.source == Source::Running && leads && position.is_some()
        });
        writers.map(|(_, note)| holds(own, &note.reading)).min() == Some(true)
    }

    /// Returns whether `member` has data now that no member which takes writes is known to have, and
    /// that no vote has given up (*last-copy*).
    pub(super) fn holds_more(&self, member: &Member) -> bool {
        self.beside_each_writer(member, |own, other| {
            !has_left(other, own) && (!own.is_related_to(other) || own.ahead_of(other).known > 0)
        })
    }

    /// Returns whether `member` holds the data of another cluster than the members that take writes.
    /// Started, it would take writes by itself, or have that data overwritten.
    pub(super) fn is_foreign(&self, member: &Member) -> bool {
        self.beside_each_writer(member, |own, other| is_foreign(own, other, self.id.as_str()))
    }

    /// A declaration may have ended either history, so both directions count.
    fn are_of_two_clusters(&self, own: &Reading, other: &Reading) -> bool {
        is_foreign(own, other, self.id.as_str()) && is_foreign(other, own, self.id.as_str())
    }

    /// Counts the members that hold the data of another cluster than `member` does.
    pub(super) fn foreign_members(&self, member: &Member) -> usize {
        let holders = self.data_beside(member).filter(|other| other.position > Some(0));
        holders.filter(|other| self.are_of_two_clusters(&member.data, other)).count()
    }

    /// Returns whether `member` is stopped on foreign data while no member takes writes. At least two
    /// other voters must agree on the cluster's history.
    pub(super) fn is_outsider(&self, member: &Member) -> bool {
        let others = self.select(|it| it.is_voter() && it.id != member.id && it.has_data());
        let [first, _, ..] = others.as_slice() else { return false };
        let is_apart = |other: &Reading| self.are_of_two_clusters(&member.data, other);
        !member.is_up()
            && member.has_readable_data()
            && others.iter().all(|it| it.data.is_related_to(&first.data) && is_apart(&it.data))
    }

    /// Returns how far `member` is known to be behind. An unrelated history does not count, nor
    /// does one that it has left.
    pub(super) fn behind(&self, member: &Member) -> u64 {
        let own = &member.data;
        let others = self.data_beside(member).filter(|other| !has_left(own, other));
        let compared = others.map(|other| other.ahead_of(own)).filter(|loss| !loss.has_unknown);
        compared.map(|loss| loss.known).max().unwrap_or(0)
    }

    /// Counts the members whose data has another history than that of `member`, or a later one.
    pub(super) fn unrelated_members(&self, member: &Member) -> usize {
        let own = &member.data;
        let holders = self.data_beside(member).filter(|other| other.position > Some(0));
        holders.filter(|other| !other.is_related_to(own) || has_left(other, own)).count()
    }
}

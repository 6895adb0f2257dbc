//! Compares the members' data by their readings, within related histories.

use std::cmp::Reverse;

use quorate_attest::reading::Reading;
use quorate_proto::pb::v1::MemberStatus;

use super::Situation;

/// Returns whether the history of `later` has left that of `earlier`.
fn has_left(later: &Reading, earlier: &Reading) -> bool {
    later.history != earlier.history
        && later.forks.iter().any(|fork| Some(&fork.history) == earlier.history.as_ref())
}

impl Situation<'_> {
    fn reading(&self, member: &MemberStatus) -> Reading {
        let read = self.note(member).map(|note| &note.reading).filter(|it| it.position.is_some());
        read.cloned().unwrap_or_else(|| Reading::at(member.position))
    }

    fn readings_beside(&self, member: &MemberStatus) -> impl Iterator<Item = Reading> {
        let others = self.cluster.members.iter().filter(|one| one.member != member.member);
        others.filter(|one| !one.removed).map(|one| self.reading(one))
    }

    /// Returns how far `member` is known to be behind. An unrelated history does not count, nor
    /// does one that it has left.
    pub(super) fn behind(&self, member: &MemberStatus) -> u64 {
        let own = self.reading(member);
        let others = self.readings_beside(member).filter(|other| !has_left(&own, other));
        let compared = others.map(|other| other.ahead_of(&own)).filter(|it| !it.has_unknown);
        compared.map(|loss| loss.known).max().unwrap_or(0)
    }

    /// Counts the members whose data has another history than that of `member`, or a later one.
    pub(super) fn strangers(&self, member: &MemberStatus) -> usize {
        let own = self.reading(member);
        let holders = self.readings_beside(member).filter(|other| other.position > Some(0));
        holders.filter(|other| !other.is_related_to(&own) || has_left(other, &own)).count()
    }

    /// Returns a key that is greatest for the best survivor.
    pub(super) fn merit(&self, member: &MemberStatus) -> impl Ord + use<> {
        let position = self.reading(member).position;
        (
            position > Some(0),
            Reverse(self.strangers(member)),
            Reverse(self.behind(member)),
            position,
        )
    }
}

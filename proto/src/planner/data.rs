//! Compares the members' data by their readings, within related histories.

use quorate_attest::reading::damage::Damage;
use quorate_attest::reading::data::DiskClass;
use quorate_attest::reading::declared::{beyond, is_foreign};
use quorate_attest::reading::{Reading, Role, Source};

use super::member::Member;
use super::reason::Caution;
use super::state::{ClusterState, Strategy};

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
        others.into_iter().filter(|other| !other.is_unrelated()).map(|other| &other.data)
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

    /// Finds foreign data on hosts that have no mark yet, whose gates would let it start.
    pub(super) fn compare_unmarked(&mut self) {
        // Where a standby simply copies its primary, another history need not be another cluster.
        if self.strategy() != Some(Strategy::Declaration) {
            return;
        }
        let found = Vec::from_iter(self.members.iter().map(|it| self.stands_apart(it)));
        for (member, _) in self.members.iter_mut().zip(found).filter(|(_, is_found)| *is_found) {
            (member.class, member.damage) = (DiskClass::Foreign, Some(Damage::FOREIGN));
            member.seems_foreign = true;
        }
    }

    /// Compares a stopped member with those that take writes, or else with all other voters. Lost hosts
    /// count, as they do in the preflight, which lets such a member survive only by an adoption.
    fn stands_apart(&self, member: &Member) -> bool {
        let known = self.answers.readings.known_data(&member.id);
        let is_marked = known.is_some_and(|it| it.mark.is_some() || it.finding.is_some());
        if is_marked || member.is_damaged() || member.is_up() || !member.has_readable_data() {
            return false;
        }
        let is_apart = |own: &Reading, other: &Reading| is_foreign(own, other, self.id.as_str());
        let others = self.select(|it| it.is_voter() && it.id != member.id && it.has_data());
        let agrees = |other: &&Member| {
            let (own, theirs) = (&member.data, &other.data);
            theirs.is_related_to(&others[0].data) && is_apart(own, theirs) && is_apart(theirs, own)
        };
        member.is_voter()
            && !others.iter().any(|other| other.is_unrelated())
            && (self.beside_each_writer(member, is_apart)
                || others.len() > 1 && others.iter().all(agrees))
    }

    /// Returns the writes that a declaration has given up, once the disk of a dead member shows them.
    pub(super) fn given_up(&self, member: &Member) -> Option<Caution> {
        let is_old_disk = member.is_dead() && member.has_data() && !member.is_damaged();
        let note = member.fresh_note().filter(|it| is_old_disk && it.source == Source::Disk)?;
        let (_, kept) = self.answers.readings.leading().filter(|_| self.takes_writes())?;
        // Without a fork, the cluster's newer writes would hide the lost ones.
        let by = beyond(note, &kept.reading).filter(|_| !kept.reading.forks.is_empty())?;
        let is_exact = note.reading.problem.is_none();
        (is_exact || by > 0).then_some(Caution::GivenUp { by, is_exact })
    }

    /// Returns how far `member` is known to be behind. An unrelated history does not count, nor
    /// does one that it has left.
    pub(super) fn behind(&self, member: &Member) -> u64 {
        let own = &member.data;
        let marks = self.voters().into_iter().filter_map(|voter| voter.mark.as_ref());
        let others = self.data_beside(member).chain(marks).filter(|other| !has_left(own, other));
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

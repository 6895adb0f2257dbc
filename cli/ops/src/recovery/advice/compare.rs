//! Compares the members' data by their readings, within related histories.

use std::cmp::Reverse;

use quorate_attest::reading::{Reading, Role, Source};
use quorate_attest::start::DISK_PENDING;
use quorate_node::action::{DATA_GONE, DISK_UNREADABLE};
use quorate_node::execute::preflight::is_foreign;
use quorate_proto::pb::v1::MemberStatus;

use super::{Situation, is_up};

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

    /// Returns the reason why the agent of a stopped member now reports only a remembered position.
    fn problem(&self, member: &MemberStatus) -> Option<&str> {
        let note = self.readings.renewed(&member.member.parse().ok()?)?;
        // The survivor of a reseat is never read from its disk.
        let is_unread = note.source == Source::Memory && !is_up(member) && !self.reseats();
        note.reading.problem.as_deref().filter(|_| is_unread)
    }

    /// Returns the cause if the data of a stopped member cannot be read, which fails its preflight.
    pub(super) fn unreadable(&self, member: &MemberStatus) -> Option<&str> {
        self.problem(member).filter(|why| why.starts_with(DISK_UNREADABLE) || *why == DATA_GONE)
    }

    /// Returns a warning if the disk of `member` may yet prove unreadable.
    pub(super) fn still_being_read(&self, member: &MemberStatus) -> Option<String> {
        let name = &member.member;
        (self.problem(member) == Some(DISK_PENDING)).then(|| {
            format!("The disk of {name} is still being read, which may change this advice. Look again first.")
        })
    }

    pub(super) fn has_readable_data(&self, member: &MemberStatus) -> bool {
        self.unreadable(member).is_none() && self.reading(member).position > Some(0)
    }

    pub(super) fn is_ahead(&self, member: &MemberStatus, other: &MemberStatus) -> bool {
        let (own, other) = (self.reading(member), self.reading(other));
        !has_left(&other, &own) && own.ahead_of(&other).known > 0
    }

    /// Returns whether `member` has data now, and `holds` is true of it and each member that takes writes.
    fn beside_each_writer(
        &self,
        member: &MemberStatus,
        holds: impl Fn(&Reading, &Reading) -> bool,
    ) -> bool {
        // Until its disk has been read, a member is taken to hold what it held last.
        let is_pending = self.problem(member) == Some(DISK_PENDING);
        let note = self.note(member).filter(|note| note.source != Source::Memory || is_pending);
        let Some(own) = note.map(|note| &note.reading).filter(|it| it.position > Some(0)) else {
            return false;
        };
        let others = self.readings.current().filter(|(name, note)| {
            let Reading { serving, role, position, .. } = note.reading;
            let leads = serving == Some(true) || role == Some(Role::Writer);
            name.as_str() != member.member
                && note.source == Source::Running
                && leads
                && position.is_some()
        });
        others.map(|(_, note)| holds(own, &note.reading)).min() == Some(true)
    }

    /// Returns whether `member` has data now that no member which takes writes is known to have, and
    /// that no vote has given up (*last-copy*).
    pub(super) fn holds_more(&self, member: &MemberStatus) -> bool {
        self.beside_each_writer(member, |own, other| {
            !has_left(other, own) && (!own.is_related_to(other) || own.ahead_of(other).known > 0)
        })
    }

    /// Returns whether `member` holds the data of another cluster. Started, it would take writes by
    /// itself, or have that data overwritten.
    pub(super) fn is_foreign(&self, member: &MemberStatus) -> bool {
        self.beside_each_writer(member, |own, other| is_foreign(own, other, &self.cluster.name))
    }

    /// Returns whether `member` is stopped on foreign data while no member takes writes. At least two
    /// other voters must agree on the cluster's history.
    pub(super) fn is_outsider(&self, member: &MemberStatus) -> bool {
        let (own, cluster) = (self.reading(member), &self.cluster.name);
        let others = self.voters().into_iter().filter(|one| one.member != member.member);
        let others: Vec<Reading> =
            others.map(|one| self.reading(one)).filter(|it| it.position > Some(0)).collect();
        let [first, _, ..] = others.as_slice() else { return false };
        // A declaration may have ended either history.
        let is_apart =
            |other: &Reading| is_foreign(&own, other, cluster) && is_foreign(other, &own, cluster);
        !is_up(member)
            && self.has_readable_data(member)
            && others.iter().all(|other| other.is_related_to(first) && is_apart(other))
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
            self.has_readable_data(member),
            position > Some(0),
            Reverse(self.strangers(member)),
            Reverse(self.behind(member)),
            position,
        )
    }
}

//! The one ordering of survivors, for declarations, second choices and starts.

use std::cmp::Reverse;

use quorate_attest::preflight::Loss;
use quorate_attest::reading::declared::is_superseded;
use quorate_attest::reading::weigh;

use super::answers::VerifiedLog;
use super::member::Member;
use super::state::ClusterState;

/// A member's fitness as the survivor. The greatest is best, and an earlier field outweighs all later ones.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// Any copy of the cluster's data is better than another history, however many members share that.
    is_related: bool,
    /// A member that has failed to start alone is likely to fail again.
    has_not_failed: bool,
    /// A vote has given up the data of a member that a declaration left behind.
    is_not_left_behind: bool,
    /// Any other member fails its preflight.
    has_readable_data: bool,
    /// Unreadable data may be repaired, unlike an empty disk.
    has_data: bool,
    /// A member that has missed the newest start may hold abandoned writes.
    is_not_superseded: bool,
    /// Of two branches of the cluster's history, the later one comes first, and else the more common one.
    unrelated_members: Reverse<usize>,
    /// The acknowledged writes that are known to be lost.
    loss: Reverse<u64>,
    /// A member that is ahead of the survivor cannot come back with its data.
    members_ahead: Reverse<usize>,
    /// A former choice may have taken writes alone, and would have to stay out.
    was_chosen: bool,
    position: u64,
    is_undamaged: bool,
    /// A member that runs has shown that its data opens.
    is_up: bool,
}

impl ClusterState {
    /// Returns the best survivor among `candidates`, and of equals the first.
    ///
    /// A start needs the `log`, because members of before and after a declaration compete in it. The
    /// candidates of a declaration are all tombstoned, or none is.
    pub(super) fn best_survivor<'a>(
        &self,
        candidates: Vec<&'a Member>,
        log: Option<&VerifiedLog>,
    ) -> Option<&'a Member> {
        candidates.into_iter().min_by_key(|member| Reverse(self.rank(member, log)))
    }

    fn rank(&self, member: &Member, log: Option<&VerifiedLog>) -> Rank {
        let is_left_behind = log.is_some_and(|log| self.is_left_behind(member, log));
        // The agents' measure sees only readings, and the status may have a position without one.
        let are_read = self.members.iter().all(|other| other.position() == other.data.position);
        let loss = if are_read { self.loss(member, log).known } else { self.behind(member) };
        // The log tells which branch of the cluster's own history goes on. Without it, the forks must.
        let unrelated = if log.is_some() { 0 } else { self.unrelated_members(member) };
        let ahead = self.select(|other| {
            !other.is_unrelated() && other.data.ahead_of(&member.data) != Loss::NONE
        });
        Rank {
            is_related: !member.is_unrelated(),
            has_not_failed: log.is_none() || !self.has_failed(member),
            is_not_left_behind: !is_left_behind,
            has_readable_data: member.has_readable_data(),
            has_data: member.has_data(),
            is_not_superseded: log.is_none_or(|log| !self.is_superseded(member, log)),
            unrelated_members: Reverse(unrelated),
            loss: Reverse(loss),
            members_ahead: Reverse(ahead.len()),
            was_chosen: log.is_some_and(|log| self.was_chosen(member, log)),
            position: member.data.position.unwrap_or(0),
            is_undamaged: !member.is_damaged(),
            // A start stops every member, and its choice must not change as they go down.
            is_up: log.is_none() && member.is_up(),
        }
    }

    /// Returns the data that is lost if the cluster goes on from `survivor`, as its agent measures it.
    pub(super) fn loss(&self, survivor: &Member, log: Option<&VerifiedLog>) -> Loss {
        let is_left_behind = log.is_some_and(|log| self.is_left_behind(survivor, log));
        weigh::surviving(&self.answers.readings, &survivor.id, is_left_behind).loss
    }

    pub(super) fn is_left_behind(&self, member: &Member, log: &VerifiedLog) -> bool {
        log.history.is_left_behind(&self.id, &member.id)
    }

    /// Returns whether the cluster has gone on from a start or declaration that `member` has not joined.
    fn is_superseded(&self, member: &Member, log: &VerifiedLog) -> bool {
        let survivor = log.history.cluster(&self.id).and_then(|it| it.standing.survivor.as_ref());
        let token = survivor.filter(|survivor| survivor.runs).map(|survivor| survivor.token);
        let effective = token.and_then(|token| log.history.number_of(&self.id, token));
        is_superseded(&self.answers.readings, &member.id, effective.unwrap_or(0))
    }

    /// Returns whether `member` is the survivor of a declaration that has not been effective.
    pub(super) fn was_chosen(&self, member: &Member, log: &VerifiedLog) -> bool {
        let survivor = log.history.cluster(&self.id).and_then(|it| it.standing.survivor.as_ref());
        survivor.is_some_and(|survivor| !survivor.runs && survivor.member == member.id)
    }
}

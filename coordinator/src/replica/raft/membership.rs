//! Reconciles Raft's membership with the charter, its only source.
//!
//! The leader adds new coordinators as learners, makes one joint change once they have caught up,
//! and then removes those that left. It never blocks on a silent coordinator, but retries when the
//! charter or Raft's state changes. The next leader finishes an interrupted change.
//!
//! A leader acts only after applying an entry of its own term, and so everything committed before.
//! Each step is conditional on that leadership and membership, so two leaders cannot interleave,
//! and none returns to a replaced charter.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use openraft::{
    Membership, Precondition, RaftMetrics, ServerState,
    async_runtime::WatchReceiver,
    errors::{ClientWriteError, InitializeError, RaftError},
    type_config::alias::CommittedLeaderIdOf,
};
use quorate_attest::charter::Charter;
use quorate_store::{EntryPayload, LogId, PeerNode, StoredMembership, TypeConfig};
use tokio::{sync::watch, time::sleep};
use tokio_util::sync::CancellationToken;

use super::{Raft, Role};
use crate::replica::handle::Handle;

/// The polling interval without notifications.
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// After a step that failed or has to be repeated.
const RETRY_AFTER: Duration = Duration::from_millis(500);
/// The debounce time for Raft's metrics, which change several times per entry.
const GATHER: Duration = Duration::from_millis(50);
/// A learner that trails the leader's log by no more than this holds up no commit as a voter.
const TRAILS_MAX: u64 = 100;

/// The coordinators of the charter in force: Raft node id → key name.
pub type Roster = BTreeMap<u64, String>;

/// Starts a new quorum with exactly `roster`. On a replica that has a membership already this is a
/// success: only the first start of a network does anything.
pub(crate) async fn initialize(
    raft: &Raft,
    roster: &Roster,
) -> Result<(), RaftError<TypeConfig, InitializeError<TypeConfig>>> {
    match raft.initialize(nodes(roster)).await {
        Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
        Err(error) => Err(error),
    }
}

fn nodes(roster: &Roster) -> BTreeMap<u64, PeerNode> {
    roster.iter().map(|(id, name)| (*id, PeerNode { name: name.clone() })).collect()
}

/// Raft node id → key name of every coordinator of a charter.
pub fn roster(charter: &Charter) -> Roster {
    let ids = charter.coordinator.iter().map(|key| (charter.node_id(key.name()), key.name()));
    ids.filter_map(|(id, name)| Some((id?, name.to_string()))).collect()
}

/// Follows the charter while this replica leads, until `stop`. `charters` signals amendments.
pub(crate) async fn reconcile(
    handle: Handle,
    mut charters: watch::Receiver<u64>,
    mut roles: watch::Receiver<Role>,
    stop: CancellationToken,
) {
    let raft = handle.raft().clone();
    loop {
        charters.borrow_and_update();
        let leads = roles.borrow_and_update().state == ServerState::Leader;
        let sight = RaftView::of(&raft.metrics().borrow_watched());
        let stepped = tokio::select! {
            () = stop.cancelled() => return,
            stepped = step(&handle, &sight) => stepped,
        };
        let pause = match stepped {
            Progress::Settled | Progress::Done => LOOK_EVERY,
            Progress::Again => RETRY_AFTER,
        };
        // Every heartbeat changes the metrics, so only a leader with steps ahead follows them.
        let has_steps = leads && !matches!(stepped, Progress::Settled);
        tokio::select! {
            () = stop.cancelled() => return,
            changed = charters.changed() => if changed.is_err() { return },
            changed = roles.changed() => if changed.is_err() { return },
            () = changes(&raft, &sight), if has_steps => {}
            () = sleep(pause) => {}
        }
    }
}

/// The Raft state from which the next step is computed.
#[derive(Debug, Clone, PartialEq, Eq)]
struct RaftView {
    /// This replica's leader id, once it has applied everything that earlier leaders committed.
    leads: Option<CommittedLeaderId>,
    membership: Arc<StoredMembership>,
    /// The nodes that have nearly all of the leader's log.
    caught_up: BTreeSet<u64>,
}

impl RaftView {
    /// Avoids copying the membership, since it runs on every change of Raft's metrics.
    fn of(metrics: &RaftMetrics<TypeConfig>) -> Self {
        let membership = Arc::clone(&metrics.membership_config);
        let leads = metrics.last_applied.filter(|applied| {
            metrics.state == ServerState::Leader
                && applied.leader_id.term == metrics.current_term
                && Some(*applied) >= *membership.log_id()
        });
        let last = metrics.last_log_index.unwrap_or(0);
        let matched = metrics.replication.iter().flatten();
        let caught_up = matched.filter(|(_, matched)| is_caught_up(**matched, last));
        Self {
            leads: leads.map(|applied| applied.leader_id),
            caught_up: caught_up.map(|(id, _)| *id).collect(),
            membership,
        }
    }
}

/// Returns whether a node has caught up. One that never answered has not, however short the log.
fn is_caught_up(matched: Option<LogId>, last_index: u64) -> bool {
    matched.is_some_and(|log_id| log_id.index.saturating_add(TRAILS_MAX) >= last_index)
}

/// Resolves once Raft's state differs from `sight`, or Raft has stopped.
async fn changes(raft: &Raft, sight: &RaftView) {
    let mut metrics = raft.metrics();
    while RaftView::of(&metrics.borrow_watched()) == *sight {
        if metrics.changed().await.is_err() {
            return std::future::pending().await;
        }
        sleep(GATHER).await;
    }
}

type CommittedLeaderId = CommittedLeaderIdOf<TypeConfig>;

enum Progress {
    /// The voters are those of the charter.
    Settled,
    /// Nothing to do until something changes.
    Done,
    /// A step failed and has to be repeated.
    Again,
}

async fn step(handle: &Handle, sight: &RaftView) -> Progress {
    let Some(leader) = sight.leads else { return Progress::Done };
    // Read after the sight: the machine has applied at least what the sight says.
    let charter = handle.machine(|machine| Some(roster(machine.state().ledger()?.charter())));
    let Ok(Some(wanted)) = charter else { return Progress::Again };
    if !wanted.contains_key(&handle.own())
        && let Some(to) = successor(handle, &wanted)
    {
        tracing::info!(to, "this leader was removed from the charter and hands over");
        return handle.transfer_leader(to).await.map_or(Progress::Again, |()| Progress::Done);
    }
    let Some(change) = next_change(sight.membership.membership(), &wanted, &sight.caught_up) else {
        let voters = sight.membership.membership().get_joint_config();
        let is_settled = matches!(&voters[..], [only] if only.iter().eq(wanted.keys()));
        return if is_settled { Progress::Settled } else { Progress::Done };
    };
    tracing::info!(change = ?change, "the charter's coordinators differ from Raft's membership");
    match append(handle.raft(), leader, &sight.membership, change).await {
        Ok(()) | Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_))) => Progress::Done,
        Err(error) => {
            tracing::warn!(%error, "a membership step has to be repeated");
            Progress::Again
        }
    }
}

/// Commits the memberships of `change` one after the other, unless another leader intervenes.
async fn append(
    raft: &Raft,
    leader: CommittedLeaderId,
    now: &StoredMembership,
    change: Change,
) -> Result<(), RaftError<TypeConfig, ClientWriteError<TypeConfig>>> {
    let mut last_membership_log_id = *now.log_id();
    for next in change.memberships(now.membership()) {
        let unchanged = [
            Precondition::CommittedLeaderId { committed_leader_id: leader },
            Precondition::LastMembershipLogId { last_membership_log_id },
        ];
        let written = raft.append_membership(next, EntryPayload::Blank, unchanged).await?;
        last_membership_log_id = Some(written.log_id);
    }
    Ok(())
}

/// Returns the most current voter of the charter that answers. Followers accept a removed leader
/// only as a last resort, so it goes on with the change only if there is none.
fn successor(handle: &Handle, wanted: &Roster) -> Option<u64> {
    let view = handle.raft_view();
    let candidates = view.matched.iter().filter(|(id, (_, heard))| {
        wanted.contains_key(id)
            && view.voters.iter().any(|voters| voters.contains(id))
            && heard.is_some_and(|heard| heard < handle.patience())
    });
    candidates.max_by_key(|(_, (matched, _))| *matched).map(|(id, _)| *id)
}

/// One step towards the charter.
#[derive(Debug, PartialEq, Eq)]
enum Change {
    Learn(u64, PeerNode),
    Voters(BTreeSet<u64>),
    Forget(BTreeSet<u64>),
}

impl Change {
    /// Returns the memberships that lead from `now` to the result. openraft checks that the quorums
    /// of each intersect with those of the one before.
    ///
    /// openraft's `change_membership` would add a third set of voters to an interrupted joint
    /// change, and no coordinator can decode such an entry.
    fn memberships(self, now: &Membership<u64, PeerNode>) -> Vec<Membership<u64, PeerNode>> {
        let newest = now.get_joint_config().last().cloned().unwrap_or_default();
        let mut nodes: BTreeMap<_, _> = now.nodes().map(|(id, node)| (*id, node.clone())).collect();
        let steps = match self {
            Self::Learn(id, node) => {
                nodes.insert(id, node);
                vec![vec![newest]]
            }
            Self::Forget(ids) => {
                nodes.retain(|id, _| !ids.contains(id));
                vec![vec![newest]]
            }
            Self::Voters(ids) if now.get_joint_config().contains(&ids) => vec![vec![ids]],
            Self::Voters(ids) => vec![vec![newest, ids.clone()], vec![ids]],
        };
        let voters: BTreeSet<u64> = now.voter_ids().collect();
        let with_nodes = |sets: Vec<BTreeSet<u64>>| {
            // A node that loses its vote does not stay as a learner.
            nodes.retain(|id, _| !voters.contains(id) || sets.iter().any(|set| set.contains(id)));
            // `next_change` names only voters that are nodes already.
            Membership::new(sets, nodes.clone()).ok()
        };
        steps.into_iter().map_while(with_nodes).collect()
    }
}

fn next_change(
    now: &Membership<u64, PeerNode>,
    wanted: &Roster,
    caught_up: &BTreeSet<u64>,
) -> Option<Change> {
    let missing = wanted.iter().find(|(id, _)| now.get_node(id).is_none());
    if let Some((id, name)) = missing {
        return Some(Change::Learn(*id, PeerNode { name: name.clone() }));
    }
    let ids: BTreeSet<u64> = wanted.keys().copied().collect();
    let left: BTreeSet<u64> =
        now.nodes().map(|(id, _)| *id).filter(|id| !ids.contains(id)).collect();
    if now.get_joint_config().as_slice() == [ids.clone()] {
        return (!left.is_empty()).then_some(Change::Forget(left));
    }
    // A voter that does not hold the log could stop every commit. One that votes already, in a
    // joint change that was interrupted, is needed to finish it.
    let votes: BTreeSet<u64> = now.voter_ids().collect();
    let may_vote = |id: &u64| votes.contains(id) || caught_up.contains(id);
    ids.iter().all(may_vote).then_some(Change::Voters(ids))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn roster(ids: &[u64]) -> Roster {
        ids.iter().map(|id| (*id, format!("t/coordinator/{id}"))).collect()
    }

    fn membership(sets: &[&[u64]], all: &[u64]) -> Membership<u64, PeerNode> {
        let sets = sets.iter().map(|set| set.iter().copied().collect()).collect();
        Membership::new(sets, nodes(&roster(all))).unwrap()
    }

    #[test]
    fn a_membership_change_adds_learners_then_changes_voters_then_removes_old_nodes() {
        let wanted = roster(&[2, 3, 4]);
        let all = BTreeSet::from([1, 2, 3, 4]);
        let next =
            |sets: &[&[u64]], nodes: &[u64]| next_change(&membership(sets, nodes), &wanted, &all);
        assert!(matches!(next(&[&[1, 2, 3]], &[1, 2, 3]), Some(Change::Learn(4, _))));
        let change = next(&[&[1, 2, 3]], &[1, 2, 3, 4]);
        assert_eq!(change, Some(Change::Voters(BTreeSet::from([2, 3, 4]))));
        let forget = next(&[&[2, 3, 4]], &[1, 2, 3, 4]);
        assert_eq!(forget, Some(Change::Forget(BTreeSet::from([1]))));
        assert_eq!(next(&[&[2, 3, 4]], &[2, 3, 4]), None);
    }

    #[test]
    fn a_learner_without_the_log_is_not_promoted_and_can_be_removed() {
        let now = membership(&[&[1, 2, 3]], &[1, 2, 3, 4]);
        let caught_up = BTreeSet::from([1, 2, 3]);
        assert_eq!(next_change(&now, &roster(&[1, 2, 3, 4]), &caught_up), None);
        let forget = next_change(&now, &roster(&[1, 2, 3]), &caught_up);
        assert_eq!(forget, Some(Change::Forget(BTreeSet::from([4]))));
        assert!(!is_caught_up(None, 3), "it never answered");
    }

    #[test]
    fn voters_change_through_a_joint_membership_and_learners_directly() {
        let now = membership(&[&[1, 2, 3]], &[1, 2, 3, 4]);
        assert_eq!(
            Change::Voters([1, 2].into()).memberships(&now),
            [membership(&[&[1, 2, 3], &[1, 2]], &[1, 2, 3, 4]), membership(&[&[1, 2]], &[1, 2, 4])]
        );
        let without = membership(&[&[1, 2, 3]], &[1, 2, 3]);
        let learn = Change::Learn(4, now.get_node(&4).unwrap().clone());
        assert_eq!(learn.memberships(&without), std::slice::from_ref(&now));
        assert_eq!(Change::Forget([4].into()).memberships(&now), [without]);
    }

    #[test]
    fn a_new_charter_during_a_joint_change_never_makes_three_sets_of_voters() {
        let joint = membership(&[&[1, 2, 3], &[3, 4, 5]], &[1, 2, 3, 4, 5]);
        assert_eq!(
            Change::Voters([1, 4, 5].into()).memberships(&joint),
            [
                membership(&[&[3, 4, 5], &[1, 4, 5]], &[1, 3, 4, 5]),
                membership(&[&[1, 4, 5]], &[1, 4, 5])
            ]
        );
        for ids in [[1, 2, 3], [3, 4, 5]] {
            assert_eq!(Change::Voters(ids.into()).memberships(&joint), [membership(&[&ids], &ids)]);
        }
    }

    #[test]
    fn an_interrupted_joint_change_is_finished() {
        let joint = membership(&[&[1, 2, 3], &[2, 3, 4]], &[1, 2, 3, 4]);
        let change = next_change(&joint, &roster(&[2, 3, 4]), &BTreeSet::new());
        assert_eq!(change, Some(Change::Voters(BTreeSet::from([2, 3, 4]))));
    }
}

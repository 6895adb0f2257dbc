//! The services' interface to the replica: propose, read and watch.
//!
//! `propose` sends a write to the leader, which adds it to a `batch`. `read` confirms linearizable
//! reads with the leader.

mod batch;
mod lag;
pub(crate) mod propose;
pub(crate) mod read;
mod slow;

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use openraft::async_runtime::WatchReceiver;
use quorate_attest::{id::NetworkName, log_time::LogTime};
use quorate_core::Machine;
use quorate_store::{FaultWatch, Leaves, LogId, MachineHandle, Raised, Vote};
use tokio::{
    sync::{broadcast, watch},
    time::Instant,
};

pub use self::{
    propose::{ProposeError, Submission, Written},
    read::ReadError,
};
use crate::{
    admission::Permits,
    replica::{
        raft::{Raft, roster::Roster},
        verify::InForce,
    },
    runtime::clock::{self, Clock},
    transport::peers::Peers,
};

/// A handle to the replica. Cheap to clone.
#[derive(Clone)]
pub struct Handle {
    inner: Arc<Inner>,
}

struct Inner {
    parts: Parts,
    in_force: watch::Sender<Option<Arc<InForce>>>,
    /// Held while `in_force` is refreshed.
    refreshing: watch::Sender<()>,
    roster: Roster,
    /// The leader whose message was accepted last, and the time of that.
    heard: watch::Sender<Option<(u64, Instant)>>,
    /// Whether this leader has stopped renewing its followers' leases.
    is_quiet: AtomicBool,
    /// The term in which this replica ordered a transfer of its leadership, to whom, and when.
    resigned: watch::Sender<Option<(u64, u64, Instant)>>,
    /// Applied entries against the leader's commit index.
    commit_lag: lag::Lag,
    /// Flushed and applied entries against this replica's own log.
    write_lag: lag::Lag,
    batches: batch::Batches,
}

/// The inputs of a [`Handle`].
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub struct Parts {
    pub raft: Raft,
    pub machine: MachineHandle,
    pub leaves: Leaves,
    /// The other coordinators.
    pub peers: Peers,
    pub clock: Clock,
    /// Resolves when this replica has to stop.
    pub fault: FaultWatch,
    /// The network: the name part of the origin.
    pub network: NetworkName,
    pub clients: BTreeMap<u64, String>,
    pub places: Permits,
    /// The timeout after which a silent leader or majority counts as gone.
    pub patience: Duration,
}

impl Handle {
    /// Creates a handle. Call it inside a tokio runtime.
    pub fn new(parts: Parts) -> Self {
        let inner = Inner {
            in_force: watch::Sender::new(None),
            refreshing: watch::Sender::new(()),
            roster: Roster::default(),
            heard: watch::Sender::new(None),
            is_quiet: AtomicBool::new(false),
            resigned: watch::Sender::new(None),
            commit_lag: lag::Lag::default(),
            write_lag: lag::Lag::default(),
            batches: batch::Batches::start(parts.raft.clone()),
            parts,
        };
        Self { inner: Arc::new(inner) }
    }

    pub(crate) fn raft(&self) -> &Raft {
        &self.inner.parts.raft
    }

    /// Returns the other coordinators.
    pub fn peers(&self) -> &Peers {
        &self.inner.parts.peers
    }

    /// Returns the decision log.
    pub fn leaves(&self) -> &Leaves {
        &self.inner.parts.leaves
    }

    pub(crate) fn places(&self) -> &Permits {
        &self.inner.parts.places
    }

    /// Returns the local clock.
    pub fn clock(&self) -> &Clock {
        &self.inner.parts.clock
    }

    /// Returns the network's name.
    pub fn network(&self) -> &NetworkName {
        &self.inner.parts.network
    }

    /// This coordinator's id.
    pub fn own(&self) -> u64 {
        self.peers().envelopes().own()
    }

    /// Public addresses by id.
    pub fn clients(&self) -> &BTreeMap<u64, String> {
        &self.inner.parts.clients
    }

    /// Returns the charter in force with its keys; `None` before the first.
    pub fn in_force(&self) -> Option<Arc<InForce>> {
        self.inner.in_force.borrow().clone()
    }

    /// Reads the charter in force from the state machine. Concurrent calls are serialized, so an
    /// older charter never replaces a newer one.
    pub(crate) fn refresh_in_force(&self) {
        self.inner.refreshing.send_modify(|()| {
            let known = self.in_force();
            let read = self.machine(move |machine| {
                let charter = machine.state().ledger()?.charter();
                // Compare whole charters: another snapshot may have a different one of the same
                // epoch.
                known.is_none_or(|known| known.charter != *charter).then(|| charter.clone())
            });
            if let Ok(Some(charter)) = read {
                self.roster().learn(&charter);
                self.learn_addresses();
                self.inner.in_force.send_replace(Some(Arc::new(InForce::new(charter))));
            }
        });
    }

    /// Returns the state by which peers are authorized.
    pub(crate) fn roster(&self) -> &Roster {
        &self.inner.roster
    }

    /// Returns how long a silent peer counts as present. While a host is slow, that still outlasts
    /// two elections.
    pub(crate) fn patience(&self) -> Duration {
        self.inner.parts.patience + self.grace() * 3
    }

    /// Returns the time since this replica was last known to be current, or the maximum if never.
    /// The leader counts from its last quorum confirmation. A follower counts from the leader's
    /// last message, or from a commit that it has not applied yet.
    pub fn age(&self) -> Duration {
        let heard = self.inner.heard.borrow().map(|(_, at)| at.elapsed());
        let heard = heard.map(|age| age.max(self.inner.commit_lag.age(self.applied_index())));
        self.quorum_age().or(heard).unwrap_or(Duration::MAX)
    }

    /// Notes the leader's commit index.
    pub(crate) fn hear_commit(&self, index: u64) {
        self.inner.commit_lag.sample(index, self.applied_index());
    }

    /// Samples the Raft log, and returns whether an entry of an earlier sample is overdue: still not
    /// flushed or not applied after [`Self::patience`].
    pub(crate) fn is_stalled(&self) -> bool {
        let last = self.raft().metrics().borrow_watched().last_log_index.unwrap_or(0);
        let flushed = self.raft().watch_log_progress().get().and_then(|point| point.last_log_id);
        let reached = self.applied_index().min(flushed.map_or(last, |log_id| log_id.index));
        self.inner.write_lag.sample(last, reached);
        self.inner.write_lag.age(reached) >= self.patience()
    }

    /// Returns the leader if this replica's wall clock is further from the leader's than allowed.
    pub(crate) fn leader_with_another_time(&self) -> Option<u64> {
        let leader = self.leader().filter(|leader| *leader != self.own())?;
        let (theirs, ours) = (self.peers().envelopes().clocks().of(leader)?, self.clock().now());
        (clock::is_ahead(theirs, ours) || clock::is_ahead(ours, theirs)).then_some(leader)
    }

    /// Records a valid message from `leader`.
    pub(crate) fn hear(&self, leader: u64) {
        self.inner.heard.send_replace(Some((leader, Instant::now())));
    }

    /// Returns whether `vote` is that of the current leader.
    pub(crate) fn follows(&self, vote: &Vote) -> bool {
        self.raft().metrics().borrow_watched().vote == *vote
    }

    /// Returns the fault that stopped this replica, if one did.
    pub fn faulted(&self) -> Option<String> {
        self.inner.parts.fault.get().map(|fault| fault.to_string())
    }

    /// Reads this replica's current state.
    pub fn machine<T>(&self, read: impl FnOnce(&Machine) -> T) -> Result<T, ReadError> {
        let read = self.inner.parts.machine.read(read);
        read.map_err(|error| ReadError::Faulted { fault: error.to_string() })
    }

    /// Returns the known leader, which may be this replica. With pre-votes Raft keeps naming a dead
    /// leader until another is elected, so one that has timed out is not returned.
    pub fn leader(&self) -> Option<u64> {
        let (known, term) = {
            let metrics = self.raft().metrics();
            let metrics = metrics.borrow_watched();
            (metrics.current_leader?, metrics.current_term)
        };
        if known == self.own() {
            // An unreachable leader never learns that its successor was elected.
            let resigned = *self.inner.resigned.borrow();
            let has_left =
                resigned.is_some_and(|(of, _, at)| of == term && at.elapsed() > self.patience());
            return (!has_left).then_some(known);
        }
        let heard = *self.inner.heard.borrow();
        let is_heard =
            heard.is_some_and(|(from, at)| from == known && at.elapsed() <= self.patience());
        is_heard.then_some(known)
    }

    /// Stops or resumes confirming reads, which would renew the followers' leases.
    pub(crate) fn set_quiet(&self, is_quiet: bool) {
        self.inner.is_quiet.store(is_quiet, Ordering::Relaxed);
    }

    /// Returns whether others may be ahead: this replica has lost its leader or, as leader, its
    /// majority.
    pub(crate) fn may_be_behind(&self) -> bool {
        self.leader().is_none() || self.age() > self.patience()
    }

    /// Returns whether this replica leads, as far as it knows.
    pub fn leads(&self) -> bool {
        self.leader() == Some(self.own())
    }

    /// Returns the timestamp for a new command, or `None` if a majority would refuse it, which
    /// would block all later entries.
    pub(crate) fn stamp(&self) -> Option<LogTime> {
        let now = self.clock().now();
        let clocks = self.peers().envelopes().clocks();
        let (mut voters, mut takers) = (0, 0);
        for voter in self.raft().voter_ids() {
            voters += 1;
            takers += usize::from(voter == self.own() || clocks.takes(voter, now));
        }
        (takers > voters / 2).then_some(now)
    }

    /// Returns a watch that counts restores from snapshots.
    pub(crate) fn restored(&self) -> watch::Receiver<u64> {
        self.inner.parts.machine.restored()
    }

    pub(crate) fn alarms(&self) -> broadcast::Receiver<Raised> {
        self.inner.parts.machine.alarms()
    }

    /// Returns the last applied entry; changes after its leaves can be read.
    pub fn applied(&self) -> watch::Receiver<Option<LogId>> {
        self.inner.parts.machine.applied()
    }

    /// Index of the last applied entry; 0 if there is none.
    pub fn applied_index(&self) -> u64 {
        self.inner.parts.machine.applied().borrow().map_or(0, |log_id| log_id.index)
    }

    /// Returns whether this disk holds every entry that was applied. `committed` may run ahead of
    /// the local fsync; what is signed must not.
    pub(crate) fn is_flushed(&self) -> bool {
        let applied = *self.inner.parts.machine.applied().borrow();
        let flushed = self.raft().watch_log_progress().get();
        match flushed.and_then(|point| point.last_log_id) {
            // Nothing was appended since the start: what was applied came from the disk.
            None => true,
            Some(flushed) => applied.is_none_or(|applied| applied <= flushed),
        }
    }

    /// Resolves once [that](Self::is_flushed) is so, or Raft has ended.
    pub(crate) async fn flushed(&self) {
        let mut progress = self.raft().watch_log_progress();
        while !self.is_flushed() && progress.changed().await.is_ok() {}
    }

    /// Entries that are committed and not applied here yet.
    pub(crate) fn trails_commit(&self) -> u64 {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        let committed = metrics.cluster_committed.map_or(0, |log_id| log_id.index);
        committed.saturating_sub(metrics.last_applied.map_or(0, |log_id| log_id.index))
    }

    /// Waits until this replica has at least what it had before it was stopped; false if Raft
    /// ended.
    pub async fn recovered(&self) -> bool {
        self.raft().wait_for_recovery(None).await.is_ok()
    }

    /// Returns the follower that trails least.
    pub(crate) fn most_current_follower(&self) -> Option<u64> {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        let voters: Vec<u64> = metrics.membership_config.voter_ids().collect();
        let replication = metrics.replication.as_ref()?;
        let others = replication.iter().filter(|(id, _)| **id != self.own() && voters.contains(id));
        others.max_by_key(|(_, matched)| matched.map(|log_id| log_id.index)).map(|(id, _)| *id)
    }

    /// Returns the voter after `last`, by id and around, of those that have every committed entry.
    /// `None` unless this replica leads, or if none has.
    pub(crate) fn current_follower_after(&self, last: Option<u64>) -> Option<u64> {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        let replication = metrics.replication.as_ref()?;
        let is_current = |id: &u64| {
            *id != self.own()
                && replication.get(id).is_some_and(|matched| *matched >= metrics.cluster_committed)
        };
        let mut current: Vec<u64> =
            metrics.membership_config.voter_ids().filter(is_current).collect();
        current.sort_unstable();
        let next = current.iter().find(|id| Some(**id) > last);
        next.or(current.first()).copied()
    }

    /// Returns what `peer` is known to have made durable: the highest committed entry it
    /// acknowledged to us, and the highest term in which it voted for us, or 0. Uncommitted entries
    /// do not count, because they may be truncated legitimately.
    pub(crate) fn acknowledged_by(&self, peer: u64) -> (u64, u64) {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        let committed = metrics.cluster_committed.map_or(0, |log_id| log_id.index);
        let matched =
            metrics.replication.as_ref().and_then(|all| all.get(&peer).copied().flatten());
        let acknowledged = matched.map_or(0, |log_id| log_id.index.min(committed));
        (acknowledged, self.peers().voted_term(peer))
    }

    /// Orders leadership to be handed to `to`; does not wait for it.
    ///
    /// # Errors
    /// This replica has stopped.
    pub async fn transfer_leader(&self, to: u64) -> Result<(), ReadError> {
        if to != self.own() && self.leads() {
            let term = self.raft().metrics().borrow_watched().current_term;
            self.inner.resigned.send_replace(Some((term, to, Instant::now())));
        }
        let ordered = self.raft().trigger().transfer_leader(to).await;
        ordered.map_err(|fatal| ReadError::Faulted { fault: fatal.to_string() })
    }

    /// Returns whether this replica ordered the transfer of its leadership of `term` to `peer`.
    pub(crate) fn has_resigned_to(&self, peer: u64, term: u64) -> bool {
        self.inner.resigned.borrow().is_some_and(|(of, to, _)| (of, to) == (term, peer))
    }
}

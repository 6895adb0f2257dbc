//! Tracks which clusters are busy, and tells their agents, so that those of quiet ones need not poll.
//!
//! One task looks at the state for all agents. A change wakes only those whose cluster it concerns.
//!
//! A cluster is busy while its agents have a proposal, a decision or a drill to attend to. It is also roused for a
//! few seconds by a caller that needs them without any of those, as a dry run does.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use quorate_attest::{
    agent_statement::FactKind,
    id::{ClusterId, KeyName, ProposalId},
    log_time::{LogTime, Span},
    preflight,
    remediation::Kind,
    vote::VoteChoice,
};
use quorate_core::Machine;
use quorate_platform::timer;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep, sleep_until},
};
use tokio_util::sync::CancellationToken;

use crate::replica::handle::Handle;

/// The interval between two looks for drills, and for requests that have lapsed.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The shortest pause between two looks.
const PAUSE: Duration = Duration::from_millis(10);
/// The time for which a roused cluster is busy.
const ROUSED_FOR: Duration = Duration::from_secs(5);
/// The age at which a drill's request gets no more votes.
const DRILL_LASTS: Span = Span::from_secs(600);
/// The most streams of one agent. A broken one counts until it has been silent for some seconds.
pub(crate) const STREAMS_MAX: usize = 16;

/// The clusters whose agents have something to do.
#[derive(Debug, Default, PartialEq, Eq)]
struct Busy {
    is_everywhere: bool,
    clusters: BTreeSet<ClusterId>,
}

impl Busy {
    fn has(&self, cluster: &ClusterId) -> bool {
        self.is_everywhere || self.clusters.contains(cluster)
    }
}

#[derive(Debug, Default)]
struct ActivityState {
    busy: Busy,
    /// When each cluster was last roused; `None` stands for all.
    roused: BTreeMap<Option<ClusterId>, Instant>,
    agents: BTreeMap<KeyName, (ClusterId, watch::Sender<bool>)>,
}

/// The source of each cluster's state. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(crate) struct Activity {
    memory: Arc<watch::Sender<ActivityState>>,
    asked: Arc<Notify>,
}

impl Activity {
    /// Follows the replicated state until `stop`.
    pub(crate) fn start(handle: Handle, stop: CancellationToken) -> Self {
        let activity = Self::default();
        let following = activity.clone().follow(handle);
        tokio::spawn(async move { stop.run_until_cancelled(following).await });
        activity
    }

    /// Makes a cluster of the charter busy for a few seconds, or all if none is named. A caller that waits
    /// for the agents' next check-in then gets it within a second.
    pub(crate) fn rouse(&self, cluster: Option<&ClusterId>) {
        self.memory.send_modify(|memory| {
            // A name without an agent takes no memory.
            if cluster.is_none_or(|name| memory.agents.values().any(|(of, _)| of == name)) {
                memory.roused.insert(cluster.cloned(), Instant::now());
            }
        });
        self.asked.notify_one();
    }

    /// Returns whether `cluster` is busy, now and later; `None` if `agent` has too many streams.
    pub(crate) fn subscribe(
        &self,
        agent: &KeyName,
        cluster: &ClusterId,
    ) -> Option<watch::Receiver<bool>> {
        let mut subscribed = None;
        self.memory.send_modify(|ActivityState { busy, agents, .. }| {
            let new = || (cluster.clone(), watch::Sender::new(busy.has(cluster)));
            let known = agents.entry(agent.clone()).or_insert_with(new);
            if known.0 != *cluster {
                *known = new();
            }
            subscribed = (known.1.receiver_count() < STREAMS_MAX).then(|| known.1.subscribe());
        });
        subscribed
    }

    async fn follow(self, handle: Handle) {
        let mut applied = handle.applied();
        let (mut drilling, mut look_at) = (BTreeSet::new(), Instant::now());
        let mut woken = BTreeSet::new();
        loop {
            // Finding drills reads every agent's facts, which is too much for each entry.
            if look_at <= Instant::now() {
                let now = handle.clock().now();
                drilling = handle.machine(|machine| in_drill(machine, now)).unwrap_or_default();
                look_at = timer::next(LOOK_EVERY);
            }
            let mut clusters = handle.machine(deciding).unwrap_or_default();
            clusters.extend(drilling.iter().cloned());
            self.publish(clusters);
            let executors = handle.machine(preflighting).unwrap_or_default();
            for (_, _, agent) in executors.difference(&woken) {
                self.wake(agent);
            }
            woken = executors;
            tokio::select! {
                Ok(()) = applied.changed() => sleep(PAUSE).await,
                () = self.asked.notified() => {}
                () = sleep_until(look_at) => {}
            }
        }
    }

    /// Answers `agent` now, so that a new task does not wait for its next check-in.
    fn wake(&self, agent: &KeyName) {
        if let Some((_, told)) = self.memory.borrow().agents.get(agent) {
            told.send_modify(|_| {});
        }
    }

    /// Tells the agents that `clusters` and the roused ones are busy, and no others.
    fn publish(&self, mut clusters: BTreeSet<ClusterId>) {
        self.memory.send_modify(|ActivityState { busy, roused, agents }| {
            roused.retain(|_, at| at.elapsed() < ROUSED_FOR);
            clusters.extend(roused.keys().flatten().cloned());
            let new = Busy { is_everywhere: roused.contains_key(&None), clusters };
            if *busy == new {
                return;
            }
            agents.retain(|_, (_, told)| !told.is_closed());
            for (cluster, told) in agents.values() {
                if new.has(cluster) != busy.has(cluster) {
                    told.send_replace(new.has(cluster));
                }
            }
            *busy = new;
        });
    }
}

/// Returns the clusters with an open proposal, or with a decision in their slot.
fn deciding(machine: &Machine) -> BTreeSet<ClusterId> {
    let Some(ledger) = machine.state().ledger() else { return BTreeSet::new() };
    let names = ledger.charter().cluster.iter().map(|line| &line.name);
    let open = machine.state().open().values().map(|open| &open.proposal().cluster);
    names.filter(|name| ledger.slot(name).is_some()).chain(open).cloned().collect()
}

/// Returns each open proposal that needs a preflight, with each of its executors. For a run it has the
/// number of approvals too, because a host may be ready as soon as its own operator has voted.
fn preflighting(machine: &Machine) -> BTreeSet<(ProposalId, usize, KeyName)> {
    let mut executors = BTreeSet::new();
    let Some(ledger) = machine.state().ledger() else { return executors };
    for open in machine.state().open().values() {
        let proposal = open.proposal();
        if preflight::is_required(ledger.charter(), proposal) {
            let note = (proposal.kind == Kind::Run).then(|| open.note(VoteChoice::Approve));
            let votes = note.flatten().map_or(0, |note| note.lines.len());
            executors.extend(proposal.executor.iter().map(|it| (open.id(), votes, it.clone())));
        }
    }
    executors
}

/// Returns the clusters in which an agent asks for votes on its drill.
fn in_drill(machine: &Machine, now: LogTime) -> BTreeSet<ClusterId> {
    let mut clusters = BTreeSet::new();
    for signed in machine.state().observations().signed() {
        let seen = &signed.statement;
        if now.since(seen.observed) <= DRILL_LASTS && seen.has(FactKind::DrillAsk) {
            clusters.insert(seen.cluster.clone());
        }
    }
    clusters
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subscribe(activity: &Activity, cluster: &str) -> Option<watch::Receiver<bool>> {
        let agent = format!("net/agent/{cluster}").parse().unwrap();
        activity.subscribe(&agent, &cluster.parse().unwrap())
    }

    #[tokio::test(start_paused = true)]
    async fn a_change_wakes_only_the_agents_that_it_concerns() {
        let activity = Activity::default();
        let [mut a, mut b] = ["a", "b"].map(|cluster| subscribe(&activity, cluster).unwrap());
        let mut told = |clusters: &[&str]| {
            activity.publish(clusters.iter().map(|name| name.parse().unwrap()).collect());
            [&mut a, &mut b].map(|it| it.has_changed().unwrap().then(|| *it.borrow_and_update()))
        };
        assert_eq!(told(&["a"]), [Some(true), None]);
        activity.rouse(None);
        assert_eq!(told(&["a"]), [None, Some(true)]);
        sleep(ROUSED_FOR).await;
        activity.rouse(Some(&"b".parse().unwrap()));
        assert_eq!(told(&["c"]), [Some(false), None]);
        assert!(*subscribe(&activity, "c").unwrap().borrow(), "a later agent is told too");
    }

    #[test]
    fn an_agent_of_a_busy_cluster_can_be_woken_alone() {
        let activity = Activity::default();
        activity.publish(["a", "b"].iter().map(|name| name.parse().unwrap()).collect());
        let [a, b] = ["a", "b"].map(|cluster| subscribe(&activity, cluster).unwrap());
        activity.wake(&"net/agent/a".parse().unwrap());
        assert_eq!([&a, &b].map(|it| it.has_changed().unwrap()), [true, false]);
        assert!(*a.borrow(), "its cluster stays busy");
    }

    #[test]
    fn an_agent_has_a_limited_number_of_streams() {
        let activity = Activity::default();
        let mut open: Vec<_> =
            (0..=STREAMS_MAX).filter_map(|_| subscribe(&activity, "a")).collect();
        assert_eq!(open.len(), STREAMS_MAX);
        open.pop();
        assert!(subscribe(&activity, "a").is_some());
    }
}

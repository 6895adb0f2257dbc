//! The agent's part in a first or cold start, apart from the survivor's action.
//!
//! While a start is open and no member serves, the agent holds its member, so that its disk can be read
//! and its stop signed. It ends that hold when the start is over. After an effective start it starts
//! the member with its data, unless this host has replaced the one that took part in that start.
//! Both need the consent of the host's owner to the kind `declare-dead`.

use std::path::PathBuf;
use std::time::Duration;

use quorate_attest::certificate::{Trusted, verify_leaf};
use quorate_attest::declaration::{Declaration, How};
use quorate_attest::history::{ClusterStart, History};
use quorate_attest::id::{ClusterId, Digest, KeyName, MemberId, ProposalId};
use quorate_attest::leaf::Leaf;
use quorate_attest::log_time::LogTime;
use quorate_attest::number::LeafIndex;
use quorate_attest::proposal::Proposal;
use quorate_attest::reading::Source;
use quorate_attest::remediation::Kind;
use quorate_attest::start::StartKind;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};

use super::Executor;
use super::preflight::start::is_formed;
use crate::adapters::Adapters;
use crate::host::held;
use crate::host::hold::{Hold, Stage};
use crate::journal::{Journal, JournalHalt, JournalHandle};
use crate::probe::Probe;
use crate::reading::Readings;

const INTERVAL: Duration = Duration::from_millis(500);
/// The timeout of one probe.
const PROBE: Duration = Duration::from_secs(2);
/// The time for which a hold outlasts its proposal. A decision reaches this agent only once it is
/// certified, and a stop that is withdrawn before that voids it.
const LINGER: Duration = Duration::from_secs(10);
/// The pause between two attempts to start the member after the survivor.
const FOLLOW_PAUSE: Duration = Duration::from_secs(5);
/// The most such attempts. Automatic restarts and operators take over from there.
const FOLLOW_ATTEMPTS: u32 = 12;
/// The most members that join at once. A third may get a donor that entered the cluster together with
/// it, and on Galera that transfer fails.
const JOINING_MAX: usize = 2;
/// The longest wait for each such group of earlier members, which may never join.
const TURN_MAX: Duration = Duration::from_secs(60);

/// The task that holds, releases and starts the member around a first or cold start.
pub(crate) struct Starter {
    member: MemberId,
    probe: Option<Probe>,
    data_dir: PathBuf,
    readings: Readings,
    adapters: Adapters,
    journal: JournalHandle,
    /// Since when no open proposal needs the hold.
    unneeded: Option<Instant>,
    following: Following,
}

/// The attempts to start the member after one start.
#[derive(Default)]
struct Following {
    start: Option<ProposalId>,
    /// The leaf of its decision, once that was needed and fetched.
    leaf: Option<LeafIndex>,
    /// The time at which the cluster was first seen to serve.
    serving_since: Option<Instant>,
    attempts: u32,
    /// The end of the last attempt, and whether it succeeded.
    last: Option<(Instant, bool)>,
    /// Dropping the set ends the attempt.
    running: JoinSet<Result<(), String>>,
}

impl Starter {
    /// Makes the task for the agent of `executor`, whose readings must be attached.
    pub(crate) fn new(
        executor: &Executor,
        (member, probe): (MemberId, Option<Probe>),
        data_dir: PathBuf,
    ) -> Self {
        Self {
            member,
            probe,
            data_dir,
            readings: executor.readings(),
            adapters: executor.adapters.clone(),
            journal: executor.journal.clone(),
            unneeded: None,
            following: Following::default(),
        }
    }

    /// Runs until the journal fails.
    pub(crate) async fn run(mut self) -> Result<(), JournalHalt> {
        // Dropping the set ends the task.
        let (mut beside, adapters) = (JoinSet::new(), self.adapters.clone());
        beside.spawn(async move {
            if let Some(starts) = adapters.starts() {
                starts.tend_member().await;
            }
        });
        let mut tick = tokio::time::interval(INTERVAL);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tick.tick().await;
            let view = self.readings.view.borrow().clone();
            if let Some(history) = view.history().filter(|_| view.alarm().is_none()) {
                self.look(history).await?;
            }
        }
    }

    async fn look(&mut self, history: &History) -> Result<(), JournalHalt> {
        let cluster = &self.readings.cluster;
        let takes_part = self.readings.own().is_some_and(|note| {
            note.reading.participating == Some(true) || note.reading.serving == Some(true)
        });
        if takes_part || !self.adapters.agent().is_armed() {
            return Ok(());
        }
        let hold = self.journal.with(|journal| journal.held().cloned()).await?;
        let standing = hold.clone().filter(|hold| !matches!(hold.stage, Stage::Releasing(_)));
        let slot = history.cluster(cluster).and_then(|known| known.slot());
        if slot.is_some_and(|slot| slot.kind == Kind::DeclareDead) {
            let own = history.start_under_way(cluster).filter(|it| it.survivor == self.member);
            // Only an operator ends an operator's hold.
            if let Some(hold) = standing.filter(|hold| own.is_some() && hold.is_for_start()) {
                self.release(hold).await?;
            }
            self.unneeded = None;
            return Ok(());
        }
        let quorum = &self.readings.quorum;
        let is_idle = hold.is_none() && quorum.is_quiet();
        let open = if is_idle { Ok(Vec::new()) } else { quorum.proposals(cluster).await };
        let Ok(open) = open else { return Ok(()) };
        // The newest comes first.
        let cited = open
            .iter()
            .find_map(|open| Some((&open.proposal, self.cited_stop(history, &open.proposal)?)));
        match (standing, cited) {
            (None, Some((start, digest))) if self.may_stop(history, start).await => {
                self.following.running.abort_all();
                self.unneeded = None;
                self.hold(history, digest).await?;
            }
            (None, _) if hold.is_none() => self.follow(history).await,
            (Some(hold), _) if hold.is_for_start() => {
                let stop = (self.member.clone(), How::Stop(hold.digest()));
                let is_needed = cited.is_some()
                    || open.iter().any(|it| Declaration::hows(&it.proposal).any(|it| it == stop));
                self.unneeded = (!is_needed).then(|| self.unneeded.unwrap_or_else(Instant::now));
                let is_over = self.unneeded.is_some_and(|since| since.elapsed() >= LINGER);
                if is_over || cited.is_some() && self.cluster_serves(history).await == Some(true) {
                    self.release(hold).await?;
                }
            }
            (None | Some(_), _) => {}
        }
        Ok(())
    }

    /// Returns the digest under which the start `proposal` needs this member's stop.
    fn cited_stop(&self, history: &History, proposal: &Proposal) -> Option<Digest> {
        let charter = history.charter();
        StartKind::of(charter, proposal).filter(|kind| self.adapters.needs(*kind))?;
        let declaration = Declaration::of(charter, proposal).ok()??;
        if declaration.survivor == self.member {
            return Some(proposal.id().0);
        }
        match declaration.fenced.get(&self.member).or(declaration.dead.get(&self.member))?.how {
            How::Stop(digest) => Some(digest),
            How::Proof(_) | How::Attest(_) => None,
        }
    }

    /// Returns whether a member serves; `None` if the readings cannot be fetched.
    async fn cluster_serves(&self, history: &History) -> Option<bool> {
        Some(is_formed(&self.readings.fetch(history).await.ok()?))
    }

    /// Returns whether the owner allows `start`, and stopping the member for it takes nothing from any
    /// client (*no-harm*).
    async fn may_stop(&self, history: &History, start: &Proposal) -> bool {
        let Readings { name, quorum, .. } = &self.readings;
        let host = (history.charter(), name);
        // Under old rules the start would be declined, so its hold would only stop the member.
        if history.charter().is_upgrade_pending()
            || self.adapters.consent().judge_open(host, &**quorum, start).await.is_err()
        {
            return false;
        }
        let own = self.readings.own().filter(|note| note.is_fresh(self.readings.clock.now()));
        let Some(own) = own else { return false };
        let is_idle = own.reading.serving == Some(false)
            || own.reading.participating == Some(false)
            // A member that waits for its cluster may not answer at all.
            || own.source == Source::Memory && !self.passes_probe().await;
        is_idle && self.cluster_serves(history).await == Some(false)
    }

    async fn passes_probe(&self) -> bool {
        let Some(probe) = &self.probe else { return true };
        probe.confirms_health(PROBE).await
    }

    async fn hold(&self, history: &History, digest: Digest) -> Result<(), JournalHalt> {
        let (names, now) = ((&self.readings.cluster, &self.member), self.readings.clock.now());
        let Some(hold) = Hold::for_start(names, history, digest, now) else { return Ok(()) };
        let write = move |journal: &mut Journal| match journal.held() {
            // An operator has been faster.
            Some(held) if !matches!(held.stage, Stage::Releasing(_)) => Ok(None),
            Some(_) | None => journal.hold(Some(&hold)).map(|()| Some(hold)),
        };
        if let Some(hold) = self.journal.with(write).await?? {
            tracing::warn!(member = %self.member, "the member is held stopped for a start of its cluster");
            // The stopper writes the file too, but may be waiting for an action.
            if let Err(why) = held::write(&self.data_dir, &hold) {
                tracing::error!(%why, "cannot write gate.held");
            }
        }
        Ok(())
    }

    /// Begins the release, which the stopper completes. A tombstoned member stays held.
    async fn release(&self, hold: Hold) -> Result<(), JournalHalt> {
        if hold.stage != Stage::Holding {
            return Ok(());
        }
        let next = Hold { stage: Stage::Releasing(self.readings.clock.now()), ..hold.clone() };
        let write = move |journal: &mut Journal| {
            if journal.held() == Some(&hold) { journal.hold(Some(&next)) } else { Ok(()) }
        };
        Ok(self.journal.with(write).await??)
    }

    /// Returns whether the cluster serves and it is the member's turn to join, by the order of the names.
    async fn is_due(&mut self, history: &History, start: &ClusterStart) -> bool {
        let all = self.readings.fetch(history).await.ok();
        let Some(all) = all.filter(is_formed) else { return false };
        let earlier = start.returning.iter().filter(|member| **member < self.member);
        let notes = earlier.filter_map(|member| all.renewed(member));
        let joining = notes.filter(|note| note.reading.participating != Some(true)).count();
        let since = self.following.serving_since.get_or_insert_with(Instant::now);
        let turns = u32::try_from(joining / JOINING_MAX).unwrap_or(u32::MAX);
        since.elapsed() >= TURN_MAX.saturating_mul(turns)
    }

    /// Returns whether the owner allows the member to follow `start`.
    async fn is_allowed(&self, history: &History, start: &ClusterStart) -> bool {
        let Readings { name, cluster, quorum, .. } = &self.readings;
        let (host, decision) = ((history.charter(), name), (cluster, start.number, start.proposal));
        self.adapters.consent().allows_decided(host, &**quorum, decision, Kind::DeclareDead).await
    }

    /// Starts the member if an effective start has brought it back, and it has not participated since.
    async fn follow(&mut self, history: &History) {
        let Readings { name, cluster, .. } = &self.readings;
        let decided = self.readings.own().map_or(0, |note| note.decided);
        let Some(start) = unjoined_start(history, (cluster, &self.member), decided) else { return };
        if self.following.start != Some(start.proposal) {
            self.following = Following { start: Some(start.proposal), ..Following::default() };
        }
        if !was_listed(history, name, self.following.leaf) {
            if self.following.leaf.is_none()
                && let Ok(offered) = self.readings.quorum.certificate(cluster, start.number).await
            {
                let now = self.readings.clock.now();
                self.following.leaf = leaf_of(history, start, &offered.bytes, now);
            }
            return;
        }
        if let Some(joined) = self.following.running.try_join_next() {
            let result = joined.unwrap_or_else(|stopped| Err(stopped.to_string()));
            if let Err(why) = &result {
                tracing::warn!(member = %self.member, why, "the member has not joined the survivor");
            }
            self.following.last = Some((Instant::now(), result.is_ok()));
        }
        let Following { attempts, last, running, .. } = &self.following;
        let slot = history.cluster(cluster).and_then(|known| known.slot());
        let waits = !running.is_empty()
            || *attempts >= FOLLOW_ATTEMPTS
            || last.is_some_and(|(ended, _)| ended.elapsed() < FOLLOW_PAUSE)
            || slot.is_some_and(|slot| slot.executors.contains(name));
        if waits
            || last.is_some_and(|(_, is_ok)| is_ok)
                && !self.adapters.remains.is_member_stopped().await
            || !self.is_due(history, start).await
            || !self.is_allowed(history, start).await
        {
            return;
        }
        let (adapters, kind, survivor) =
            (self.adapters.clone(), start.kind, start.survivor.clone());
        tracing::info!(member = %self.member, %survivor, "starting the member after its cluster's {kind} start");
        self.following.attempts += 1;
        self.following.running.spawn(async move {
            adapters.starts().ok_or("the system has no such start")?.follow(kind, &survivor).await
        });
    }
}

/// Returns the effective start that has brought `member` back, unless it has participated since. It last
/// did so after the decision `decided`.
fn unjoined_start<'a>(
    history: &'a History,
    (cluster, member): (&ClusterId, &MemberId),
    decided: u64,
) -> Option<&'a ClusterStart> {
    // An agent with a new data directory does not remember that its member has participated.
    let standing = history.cluster(cluster).map(|known| &known.standing);
    let readmitted = standing.and_then(|it| it.readmitted.get(member));
    let readmitted = readmitted.and_then(|it| history.number_of(cluster, it.token));
    history.newest_start(cluster).filter(|start| {
        start.is_effective
            && start.returning.contains(member)
            && decided < start.number.get()
            && readmitted <= Some(start.number.get())
    })
}

/// Returns whether the host of `agent` was in the roster at `leaf`, or from the beginning if that is unknown.
fn was_listed(history: &History, agent: &KeyName, leaf: Option<LeafIndex>) -> bool {
    history.joined_at(agent) <= leaf.unwrap_or(LeafIndex::MIN)
}

/// Returns the leaf that decided `start`, if `certificate` proves it. A history does not keep it.
fn leaf_of(
    history: &History,
    start: &ClusterStart,
    certificate: &[u8],
    now: LogTime,
) -> Option<LeafIndex> {
    let proved = verify_leaf(certificate, &Trusted::pin(history.charter().clone()), now).ok()?;
    matches!(&proved.leaf, Leaf::Decision(it) if it.proposal.id() == start.proposal)
        .then_some(proved.index)
}

#[cfg(test)]
mod tests {
    use quorate_attest::agent_statement::Effect;
    use quorate_attest::key::{NoteSigner, VerifierKey};
    use quorate_world::{CLUSTER, World, agent_secret, note_signer};

    use super::*;

    /// Decides a cold start of n1, after which n2 and n3 return and n4 stays out.
    fn decide_start(world: &mut World) -> LeafIndex {
        let mut params = vec!["start cold".to_owned(), "survivor n1".to_owned()];
        for (set, member) in [("fenced", "n2"), ("fenced", "n3"), ("dead", "n4")] {
            params.push(format!("{set} {member} stop:{}", Digest::of(b"hold")));
            params.push(format!("identity {member} -"));
        }
        world.declare_as(&["n1"], &Vec::from_iter(params.iter().map(String::as_str)))
    }

    fn is_due(world: &World, member: &str, decided: u64) -> bool {
        let (cluster, member) = (CLUSTER.parse().unwrap(), member.parse().unwrap());
        unjoined_start(&world.history, (&cluster, &member), decided).is_some()
    }

    fn name(member: &str) -> KeyName {
        note_signer("agent", member).vkey().name().clone()
    }

    /// Returns a key for the agent of `member`. Its first one has the member's name as its `seed`.
    fn key(member: &str, seed: &str) -> VerifierKey {
        NoteSigner::new(name(member), agent_secret(seed)).vkey().clone()
    }

    fn replace_n3(world: &mut World, seed: &str) {
        let mut next = world.next_charter();
        next.agent[2].key = key("n3", seed);
        world.enact(next, &["ana", "ben"].map(|id| note_signer("operator", id)));
    }

    #[test]
    fn only_a_returning_member_follows_an_effective_start_until_it_has_participated() {
        let (mut effective, mut failed) = (World::new(), World::new());
        decide_start(&mut effective);
        assert!(!is_due(&effective, "n2", 0), "the survivor has not reported");
        effective.finish("n1", Effect::Effective);
        let due = ["n1", "n2", "n3", "n4"].map(|member| is_due(&effective, member, 0));
        assert_eq!(due, [false, true, true, false]);
        assert!(!is_due(&effective, "n2", 1));
        decide_start(&mut failed);
        failed.finish("n1", Effect::Ineffective);
        assert!(!is_due(&failed, "n2", 0));
    }

    #[test]
    fn a_host_that_replaced_another_after_the_start_does_not_follow_it_and_a_rotated_key_does() {
        let mut world = World::new();
        let leaf = decide_start(&mut world);
        world.finish("n1", Effect::Effective);
        replace_n3(&mut world, "new host");
        let mut next = world.next_charter();
        next.rotate_agent(&key("n2", "new key"));
        world.enact(next, &["ana", "ben"].map(|id| note_signer("operator", id)));
        for leaf in [None, Some(leaf)] {
            let listed = ["n2", "n3"].map(|it| was_listed(&world.history, &name(it), leaf));
            assert_eq!(listed, [true, false], "{leaf:?}");
        }
    }

    #[test]
    fn a_host_that_joined_before_the_start_follows_it_on_the_certificate_of_that_start() {
        let mut world = World::new();
        // The world votes with the first keys, so the second replacement brings that of n3 back.
        replace_n3(&mut world, "new host");
        replace_n3(&mut world, "n3");
        let leaf = decide_start(&mut world);
        world.finish("n1", Effect::Effective);
        let later = world.history.size().last_index().unwrap();
        let start = world.history.newest_start(&CLUSTER.parse().unwrap()).unwrap();
        let proved = |bytes: Vec<u8>| leaf_of(&world.history, start, &bytes, world.now);
        assert_eq!(proved(world.certificate(leaf)), Some(leaf));
        assert_eq!((proved(world.certificate(later)), proved(Vec::new())), (None, None));
        let listed = [None, Some(leaf)].map(|it| was_listed(&world.history, &name("n3"), it));
        assert_eq!(listed, [false, true]);
    }
}

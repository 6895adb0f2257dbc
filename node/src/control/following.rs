//! The start that the member has yet to follow, and the attempts so far.

use std::time::Duration;

use quorate_attest::certificate::{Trusted, verify_leaf};
use quorate_attest::history::{ClusterStart, History};
use quorate_attest::id::{ClusterId, KeyName, MemberId, ProposalId};
use quorate_attest::leaf::Leaf;
use quorate_attest::log_time::LogTime;
use quorate_attest::number::LeafIndex;
use tokio::time::Instant;

use super::Worker;
use super::snapshot::StartFacts;

/// The attempts to start the member after one start.
#[derive(Default)]
pub(super) struct Following {
    start: Option<ProposalId>,
    /// The leaf of its decision, once that was needed and fetched.
    leaf: Option<LeafIndex>,
    /// The time at which the cluster was first seen to serve.
    serving_since: Option<Instant>,
    attempts: u32,
    /// The end of the last attempt, and whether it succeeded.
    last: Option<(Instant, bool)>,
}

impl Following {
    /// Returns the start to follow, for a member that last participated after the decision `decided`. It keeps
    /// the answers: the start's `leaf`, and that the cluster `serves`.
    pub(super) fn facts(
        &mut self,
        Worker { executor, stopper, .. }: &Worker,
        (history, decided): (&History, u64),
        leaf: Option<LeafIndex>,
        serves: bool,
    ) -> Option<StartFacts> {
        let start = unjoined_start(history, (&stopper.cluster, &stopper.member), decided)?;
        if self.start != Some(start.proposal) {
            *self = Self { start: Some(start.proposal), ..Self::default() };
        }
        self.leaf = self.leaf.or(leaf);
        self.serving_since = self.serving_since.or_else(|| serves.then(Instant::now));
        let was_listed = was_listed(history, &executor.name, self.leaf);
        Some(StartFacts {
            kind: start.kind,
            survivor: start.survivor.clone(),
            was_listed: (was_listed || self.leaf.is_some()).then_some(was_listed),
            attempts: self.attempts,
            last: self.last.map(|(ended, is_ok)| (ended.elapsed(), is_ok)),
            serving_for: self.serving_since.map_or(Duration::ZERO, |since| since.elapsed()),
        })
    }

    pub(super) fn begin_attempt(&mut self) {
        self.attempts += 1;
    }

    pub(super) fn end_attempt(&mut self, is_ok: bool) {
        self.last = Some((Instant::now(), is_ok));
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
pub(super) fn leaf_of(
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
    use quorate_attest::id::Digest;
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

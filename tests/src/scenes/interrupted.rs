//! The coordinators are recovered while a declaration waits for its start (*progress*). The executor
//! and the log's rules are the product's.

use std::sync::Arc;

use quorate_attest::id::JournalInstance;
use quorate_attest::leaf::{Decision, Leaf};
use quorate_attest::log_time::Span;
use quorate_attest::number::DecisionNumber;
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signatures;
use quorate_member::host::clock::Clock;
use quorate_node::action::Permits;
use quorate_node::adapters::Adapters;
use quorate_node::execute::record::Records;
use quorate_node::execute::{Deadlines, Executor, Settled, nonce_under};
use quorate_node::journal::{Journal, JournalHandle, Owner};
use quorate_world::{CLUSTER, World, note_signer};
use tokio::sync::watch;

use super::api::FakeApi;
use super::replicas::Replicas;
use super::test_agent::runtime;
use crate::seed::Seed;

pub(super) fn play(chance: Seed) -> Vec<String> {
    let mut world = World::new();
    let index = world.declare_dead("n1");
    let mut broken = Vec::new();
    if may_abandon(&mut world) {
        broken.push("single-effect: a decision that can still start is abandoned".to_owned());
    }
    world.restore(2);
    if !may_abandon(&mut world) {
        broken.push("progress: an abandon waits for a decision that cannot start".to_owned());
    }
    let certificate = world.certificate(index);
    let Settled::Reported(outcome) = execute(&world, &certificate, chance) else {
        broken.push("progress: the executor does not report the old decision".to_owned());
        return broken;
    };
    let leaf = Leaf::parse(&world.leaves[usize::try_from(index.get()).expect("small")]);
    let Ok(Leaf::Decision(decision)) = leaf else { panic!("it is the declaration") };
    let signer = note_signer("agent", "n1");
    world.outcome(&signer.signed(outcome.report(&decision, signer.vkey().name(), world.now)));
    let cluster = &decision.cluster;
    if world.history.cluster(cluster).is_some_and(|known| known.slot().is_some()) {
        broken.push("progress: the report does not free the slot".to_owned());
    }
    // The same report would come from a journal that has forgotten its start.
    if !world.history.is_left_behind(cluster, &"n2".parse().expect("a member")) {
        broken.push("last-copy: n2 may survive without the loss of what n1 wrote".to_owned());
    }
    broken
}

/// Returns whether the log takes an abandon of decision 1 now.
fn may_abandon(world: &mut World) -> bool {
    let proposal = world.proposal(Kind::Abandon, "decision:1", &[], &["stopped powered-off"]);
    let mut votes = world.votes(&proposal);
    votes.lines.retain(|line| line.name.contains("/operator/"));
    let decision = Decision {
        origin: world.origin(),
        epoch: world.history.epoch(),
        time: world.now,
        cluster: proposal.cluster.clone(),
        number: DecisionNumber::new(2).expect("a number"),
        continues: None,
        approved: world.now,
        not_before: world.now,
        expires: world.now.saturating_add(Span::from_secs(60)),
        proposal,
        votes,
    };
    world.history.clone().append(&Leaf::Decision(decision), Signatures::Verify).is_ok()
}

/// Hands the certificate to the agent of n1. Its coordinators are of another origin than the decision.
fn execute(world: &World, certificate: &[u8], chance: Seed) -> Settled {
    let folder = tempfile::tempdir().expect("a folder");
    let (signer, now) = (note_signer("agent", "n1"), world.now);
    let owner = Owner::new(signer.vkey().name().clone(), CLUSTER.parse().expect("a cluster"));
    let (path, instance) =
        (folder.path().join("journal.redb"), JournalInstance::from_bytes([1; 16]));
    let journal = Journal::create(&path, &owner, instance).expect("a journal");
    let quorum = Arc::new(FakeApi::new(Replicas::found(chance, |_| {})));
    runtime().block_on(async {
        let executor = Executor {
            name: owner.name.clone(),
            cluster: CLUSTER.parse().expect("a cluster"),
            signer: Arc::new(signer),
            nonce: nonce_under(b"journal", [1; 16]),
            journal: JournalHandle::task(journal),
            adapters: Adapters::none(),
            quorum,
            view: watch::channel(world.trust().view()).1,
            clock: Clock::new(move || now),
            deadlines: Deadlines::default(),
            permits: Permits::default(),
            records: Records::new(folder.path()),
        };
        executor.carry_out(certificate).await.expect("a journal that works")
    })
}

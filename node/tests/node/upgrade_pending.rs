//! Under rules versions 1 to 3 an agent starts nothing, but finishes what it had started, and its gate
//! works (*authority*).

use std::fs;
use std::time::Duration;

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::charter::Version;
use quorate_attest::history::Orders;
use quorate_attest::leaf::Leaf;
use quorate_attest::merkle::leaf_hash;
use quorate_attest::remediation::Kind;
use quorate_member::primitive::Action;
use quorate_node::action::{Adapter as _, plan_of};
use quorate_node::execute::process_nonce;
use quorate_node::gate::{Refusal, Start};
use quorate_node::journal::{Entry, Phase};

use crate::common::decided_action::{DecidedAction, outcome};
use crate::common::stage::Behaviour;
use crate::common::test_gate::{GateMode, TestGate};
use crate::common::world::World;

pub(crate) const OLD: [Version; 3] = [Version::V1, Version::V2, Version::V3];

fn ban(version: Version, behaviour: Behaviour) -> DecidedAction {
    let ban = (Kind::BanPeer, "peer:x", &["n1"][..]);
    DecidedAction::decided(behaviour, World::under(version), ban, &["ttl-ms 600000"])
}

/// Leaves the journal and the target as an earlier release does that is killed just after the effect.
async fn interrupt(ban: &DecidedAction) {
    let bytes = ban.world.leaves.last().expect("a leaf");
    let Ok(Leaf::Decision(decision)) = Leaf::parse(bytes) else { panic!("no decision") };
    let action = Action::of(&decision.proposal);
    let plan = plan_of(&"process".parse().expect("an adapter"), &action);
    let prepared = ban.stage.target.prepare(&action, &plan, Duration::from_secs(5)).await;
    let prepared = Some(prepared.expect("a witness"));
    let (cluster, token, now) = (decision.cluster.clone(), decision.token(), ban.world.now);
    let entry = Entry {
        cluster: cluster.clone(),
        token,
        epoch: decision.epoch,
        proposal: decision.proposal.id(),
        leaf: leaf_hash(bytes),
        continues: None,
        forget_after: decision.proposal.expires,
        phase: Phase::Accepted,
        claim: None,
        prepared: None,
        started: None,
        report: None,
        orders: Orders::Action,
    };
    let nonce = process_nonce(&ban.directory.path().join("journal.redb")).expect("randomness");
    let started = ban.stage.executor.journal.with(move |journal| {
        journal.accept(entry)?;
        journal.ready(&cluster, token, prepared.clone(), nonce)?;
        journal.start(&cluster, token, now, prepared, None)
    });
    started.await.expect("the journal").expect("a start");
    fs::write(&ban.stage.target.effects, "banned\n").expect("the effect");
}

#[tokio::test]
async fn a_decision_that_has_not_started_is_declined_below_version_4() {
    for version in OLD {
        let ban = ban(version, Behaviour::Works);
        assert_eq!(outcome(ban.execute().await), (Answer::RefusedPrecondition, Effect::None));
        assert_eq!(ban.stage.target.count(), 0, "{version}");
    }
    let ban = ban(Version::V4, Behaviour::Works);
    assert_eq!(outcome(ban.execute().await), (Answer::Applied, Effect::Effective));
}

#[tokio::test]
async fn a_declined_declaration_frees_the_slot_without_its_wait() {
    for version in OLD {
        let mut action = DecidedAction::new(Behaviour::Works);
        action.world = World::under(version);
        action.index = action.world.declare_dead("n1");
        action.believe();
        assert_eq!(outcome(action.execute().await), (Answer::RefusedPrecondition, Effect::None));
        let report = action.report(1).await;
        action.world.outcome(&report);
        let cluster = action.world.history.cluster(&report.statement.cluster).expect("a cluster");
        assert!(cluster.slot().is_none(), "{version}");
    }
}

#[tokio::test]
async fn a_started_action_is_measured_and_rolled_back_after_harm() {
    for version in OLD {
        let mut ban = ban(version, Behaviour::Harms);
        interrupt(&ban).await;
        assert_eq!(outcome(ban.execute().await).1, Effect::Harmful, "{version}");
        let report = ban.report(1).await;
        ban.world.outcome(&report);
        ban.reissued(1).await;
        // The claim on the action is none on its rollback.
        ban.stand_in.0.lock().await.before.clear();
        assert_eq!(outcome(ban.execute().await), (Answer::Applied, Effect::Effective));
        assert_eq!(ban.stage.target.count(), 0, "{version}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_intact_member_starts_and_a_dead_one_does_not() {
    for version in OLD {
        let mut world = World::under(version);
        let mut gate = TestGate::open(&world, "n2", "").await;
        let with_agent = gate.decide(GateMode::Ordinary).await.expect("it starts").start;
        gate.close().await;
        let without = gate.decide(GateMode::Ordinary).await.expect("it starts").start;
        assert_eq!([with_agent, without], [Start::Ordinary; 2], "{version}");
        world.declare_dead("n1");
        let refused = TestGate::open(&world, "n2", "").await.decide(GateMode::Ordinary).await;
        assert!(matches!(refused, Err(Refusal::DeclaredDead { .. })), "{version}: {refused:?}");
    }
}

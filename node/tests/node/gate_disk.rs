//! The gate and disks: a dead one starts under no name, and a re-admission opens one empty directory
//! (*dead-stays-dead*).

use std::fs;

use crate::common::test_gate::{GateMode, TestGate};
use crate::common::world::{World, note_signer};
use quorate_attest::remediation::Kind;
use quorate_node::gate::Refusal;

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_disk_starts_under_no_name() {
    let base = tempfile::tempdir().expect("directory");
    let at = |name: &str| format!("directory = {:?}\n", base.path().join(name));
    let mut world = World::new();
    fs::create_dir(base.path().join("n2")).expect("a directory");
    let gate = TestGate::open(&world, "n2", &at("n2")).await;
    let identity = gate.decide(GateMode::Ordinary).await.expect("it may").identity;
    let identity = identity.expect("the gate has marked it");
    world.declare("n1", "n1", &[("n2", identity)]);
    fs::rename(base.path().join("n2"), base.path().join("n1")).expect("it is moved");
    let survivor = TestGate::open(&world, "n1", &at("n1")).await;
    match survivor.decide(GateMode::Ordinary).await {
        Err(Refusal::DeadIdentity { identity: found, decision, .. }) => {
            assert_eq!((found, decision.get()), (identity, 1));
        }
        other => panic!("the disk is dead: {other:?}"),
    }
}

/// `cp -r n2/*` leaves the marker behind. Where the declaration names the disk by the system's own ids, the copy
/// is known all the same; and a marker is known whatever became of those files.
#[tokio::test(flavor = "multi_thread")]
async fn a_tombstoned_disk_is_recognized_by_its_marker_or_its_ids() {
    let base = tempfile::tempdir().expect("directory");
    let path = |name: &str| base.path().join(name);
    let table =
        |name: &str| format!("directory = {:?}\nidentity_files = [\"node-id\"]\n", path(name));
    let before = World::new();
    let gate = TestGate::open(&before, "n2", &table("n2")).await;
    fs::create_dir_all(path("n2")).expect("its gate has made it, or not");
    fs::write(path("n2/node-id"), "7").expect("an id");
    let allowed = gate.decide(GateMode::Ordinary).await.expect("it may");
    let marker = allowed.identity.expect("it is marked");
    let ids = allowed.ids.expect("it has ids");
    fs::create_dir(path("copied")).expect("a directory");
    fs::write(path("copied/node-id"), "7").expect("a copy without the marker");
    fs::write(path("n2/node-id"), "8").expect("another id under the marker");
    for (named, directory) in [(ids, "copied"), (marker, "n2")] {
        let mut world = World::new();
        world.declare("n1", "n1", &[("n2", named)]);
        let survivor = TestGate::open(&world, "n1", &table(directory)).await;
        match survivor.decide(GateMode::Ordinary).await {
            Err(Refusal::DeadIdentity { identity, .. }) => assert_eq!(identity, named),
            other => panic!("{directory}: the disk is dead: {other:?}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_readmitted_member_starts_on_that_host_and_that_empty_directory_only() {
    let base = tempfile::tempdir().expect("directory");
    let data = base.path().join("n2");
    let table = |host: &str, name: &str| {
        format!("host = {host:?}\ndirectory = {:?}\n", base.path().join(name))
    };
    let mut world = World::new();
    let index = world.declare_dead("n1");
    settle(&mut world, index);
    let directory = format!("directory {}", data.display());
    let params = [directory.as_str(), "host host-b", "member n2"];
    let proposal = world.proposal(Kind::Readmit, "member:n2", &["n2"], &params);
    let index = world.decide(&proposal, None);
    settle(&mut world, index);
    let decide = async |host: &str, name: &str| {
        let gate = TestGate::open(&world, "n2", &table(host, name)).await;
        gate.decide(GateMode::Ordinary).await
    };
    let elsewhere = |decided: Result<_, Refusal>| match decided {
        Err(Refusal::NotReadmittedHere { what, .. }) => what,
        other => panic!("it is not re-admitted here: {other:?}"),
    };
    assert_eq!(elsewhere(decide("host-a", "n2").await), "host");
    assert_eq!(elsewhere(decide("host-b", "n3").await), "directory");
    let without = TestGate::open(&world, "n2", "host = \"host-b\"\n").await;
    assert_eq!(elsewhere(without.decide(GateMode::Ordinary).await), "directory");
    // The old disk is still there.
    fs::create_dir(&data).expect("a directory");
    fs::write(data.join("old"), "data").expect("a file");
    assert_eq!(elsewhere(decide("host-b", "n2").await), "empty directory");
    fs::remove_dir_all(&data).expect("it is wiped");
    assert!(decide("host-b", "n2").await.is_ok());
    // It is filled, and starts again and again.
    fs::write(data.join("new"), "data").expect("a file");
    assert!(decide("host-b", "n2").await.is_ok());
    // The old disk comes back in its place: it carries no mark of this re-admission.
    fs::rename(&data, base.path().join("aside")).expect("it is moved");
    fs::create_dir(&data).expect("a directory");
    fs::write(data.join("old"), "data").expect("a file");
    assert_eq!(elsewhere(decide("host-b", "n2").await), "empty directory");
    // The others stay dead.
    let other = TestGate::open(&world, "n3", "").await;
    let refused = other.decide(GateMode::Ordinary).await.expect_err("it is dead");
    assert!(matches!(refused, Refusal::DeclaredDead { .. }), "{refused}");
}

/// What an earlier re-admission let in died with its member: a second one to the same host and directory
/// opens on nothing of it (*dead-stays-dead*).
#[tokio::test(flavor = "multi_thread")]
async fn a_second_readmission_to_the_same_place_needs_an_empty_directory_too() {
    let base = tempfile::tempdir().expect("directory");
    let data = base.path().join("n2");
    let table = format!("host = \"host-b\"\ndirectory = {data:?}\n");
    let directory = format!("directory {}", data.display());
    let mut world = World::new();
    let die_and_return = |world: &mut World| {
        let index = world.declare_dead("n1");
        settle(world, index);
        // The roster is whole again, so that the former survivor may be one again.
        for id in ["n2", "n3", "n4"] {
            let (target, member) = (format!("member:{id}"), format!("member {id}"));
            let params = [directory.as_str(), "host host-b", member.as_str()];
            let proposal = world.proposal(Kind::Readmit, &target, &[id], &params);
            let index = world.decide(&proposal, None);
            settle(world, index);
        }
    };
    let decide = async |world: &World| {
        let gate = TestGate::open(world, "n2", &table).await;
        gate.decide(GateMode::Ordinary).await
    };
    die_and_return(&mut world);
    assert!(decide(&world).await.is_ok());
    fs::write(data.join("first-life"), "data").expect("it is filled");
    assert!(decide(&world).await.is_ok());
    die_and_return(&mut world);
    match decide(&world).await {
        Err(Refusal::NotReadmittedHere { what: "empty directory", .. }) => {}
        other => panic!("that data is of a member that died: {other:?}"),
    }
    fs::remove_dir_all(&data).expect("it is wiped");
    assert!(decide(&world).await.is_ok());
    fs::write(data.join("second-life"), "data").expect("it is filled");
    assert!(decide(&world).await.is_ok());
}

/// Its executor reports that it is done.
pub(crate) fn settle(world: &mut World, index: quorate_attest::number::LeafIndex) {
    use quorate_attest::agent_statement::{Answer, Effect};
    let (decision, _) = crate::common::test_gate::decision_at(world, index);
    let outcome = quorate_node::execute::report::Outcome {
        answer: Answer::Applied,
        effect: Effect::Effective,
        witness: quorate_attest::id::Digest::of(b"witness"),
        after: Some(quorate_attest::id::Digest::of(b"after")),
        started: Some(decision.not_before),
        told: quorate_node::execute::report::OutcomeTexts::default(),
    };
    world.now = world.now.max(decision.not_before);
    let agent = decision.proposal.executor[0].clone();
    let report = outcome.report(&decision, &agent, world.now);
    let id = agent.as_str().rsplit('/').next().expect("an id");
    world.outcome(&note_signer("agent", id).signed(report));
}

//! The owners remove a leader that censors, hands over to nobody and keeps sending heartbeats.

use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::signed::Signed;
use quorate_proto::pb::v1::{AmendCharterRequest, CoordinatorRole, ListCoordinatorsRequest};
use quorate_tests::byzantine::FAULTY;
use quorate_tests::{binary, wait};

use crate::byzantine_leader::stage::{HONEST, Stage, WITHIN};

/// The leader's heartbeats that outlast an election timeout of the stage.
const ELECTION_BEATS: u64 = 120;

/// Runs `quorate coordinator ignore` on the host of coordinator `id`.
fn ignore(stage: &Stage, id: u64, arguments: &[&str]) -> std::process::Output {
    let config = stage.deployment.coordinators[&id].folder.join("coordinator.toml");
    let command = ["coordinator", "ignore", "--config", config.to_str().expect("UTF-8")];
    binary::run(&[&command[..], arguments].concat(), None)
}

/// Returns what `doctor` warns of on the host of coordinator `id`, about ignored coordinators.
fn ignored_by(stage: &Stage, id: u64) -> Vec<String> {
    let path = stage.deployment.coordinators[&id].folder.join("coordinator.toml");
    let config = quorate_coordinator::Config::load(&path).expect("a configuration");
    let checks = quorate_coordinator::app::inspect(&config, None).checks.into_iter();
    checks.filter(|check| check.name == "ignored-peer").map(|check| check.fact).collect()
}

/// Returns the amendment that removes the leader, signed by all operators.
fn removal(stage: &Stage) -> AmendCharterRequest {
    let charter = &stage.deployment.charter.statement;
    let epoch = charter.epoch.next().expect("a second epoch");
    let previous = Some(charter.id());
    let mut next = Charter { epoch, previous, faults: 0, threshold: 2, ..charter.clone() };
    next.coordinator.retain(|key| *key.name() != stage.name(FAULTY));
    let lines = stage.operators.iter().map(|operator| operator.signer().sign(&next)).collect();
    AmendCharterRequest { note: Signed::new(next, lines).to_bytes(), ..Default::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_owners_together_remove_a_censoring_leader_and_one_alone_changes_nothing() {
    let stage = Stage::begin().await;
    let client = &stage.operators[0].client;
    let hasty = client.clone().with_deadline(Duration::from_secs(1));
    assert!(hasty.amend_charter(removal(&stage)).await.is_err(), "the leader censors it");
    let [first, second, third] = HONEST;
    assert_eq!(ignore(&stage, first, &["2"]).status.code(), Some(2), "it cannot ignore itself");

    // One owner only cuts off its own coordinator, whose pre-votes the others refuse.
    let listed = ignore(&stage, first, &["1"]).stdout;
    assert_eq!(String::from_utf8_lossy(&listed), "coordinator 2 ignores coordinator 1\n");
    assert_eq!(
        ignored_by(&stage, first),
        ["it ignores coordinator 1, which counts as down for it"]
    );
    let (_, refusal) = stage.faulty.feed_of(first).refused().await;
    assert!(refusal.contains("coordinator ignore 1 --undo"), "{refusal}");
    stage.faulty.feed_of(second).beats(ELECTION_BEATS).await;
    for id in HONEST {
        assert_ne!(stage.status(id).await.role(), CoordinatorRole::Leader);
    }
    assert!(ignore(&stage, first, &["1", "--undo"]).status.success());
    assert!(ignored_by(&stage, first).is_empty());
    stage.faulty.feed_of(first).beats(3).await;
    assert!(HONEST.iter().all(|id| !stage.faulty.feed_of(*id).progress().deposed));

    for id in [first, second, third] {
        assert!(ignore(&stage, id, &["1"]).status.success());
    }
    stage.honest_leader().await;
    let patient = client.clone().with_deadline(WITHIN);
    patient.amend_charter(removal(&stage)).await.expect("an honest leader takes the amendment");
    stage.certified(2, &HONEST).await;
    wait::until("Raft no longer has the former leader", WITHIN, || async {
        let listed = client.list_coordinators(ListCoordinatorsRequest::default()).await.ok()?;
        listed.coordinators.iter().map(|coordinator| coordinator.id).eq(HONEST).then_some(())
    })
    .await;
}

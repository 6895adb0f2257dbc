//! The deployments that `fixtures/freeze` killed in the middle of an action open whole and carry on.

use std::fs;

use borsh::BorshDeserialize as _;
use quorate_attest::charter::{Charter, Version};
use quorate_attest::history::History;
use quorate_node::gate::GateState;
use quorate_node::journal::{Journal, Owner, Phase};
use quorate_node::log::trust::{Anchor, Trust};
use quorate_tests::settings;
use quorate_tests::working_copy::{WorkingCopy, ledger_hash};

use super::files::{assert_agent_files_open, open_store};
use super::site::Site;

const MEMBERS: [&str; 3] = ["n1", "n2", "n3"];

/// Returns the newest charter, which the host that joined has pinned.
fn newest_charter(copy: &WorkingCopy) -> Charter {
    settings::read_charter(&copy.path("agent-n3/charter.leaf")).statement
}

async fn assert_opens_whole(name: &str, rules: Version) {
    let Site { copy, coordinators, .. } = Site::of(name);
    let (charter, hash) = (newest_charter(&copy), ledger_hash(&copy.path("replay.json")));
    assert_eq!((charter.version(), charter.origin.incarnation.get()), (rules, 2));
    for id in coordinators {
        let (machine, _) = open_store(&copy, id, charter.origin.clone(), true).await;
        assert_eq!(machine.ledger_hash().map(|hash| hash.to_string()).as_ref(), Some(&hash));
        assert_eq!(u32::from(machine.snapshot()[0]), rules.number(), "the snapshot's format");
    }
    let (export, first) = (copy.file("log.export"), copy.file("charter.leaf"));
    copy.stdout("ana", &["log", "verify", &export, "--charter", &first]);
    copy.stdout(
        "ana",
        &["log", "verify", &export, "--replay", "--charter", &first, "--against", &hash],
    );

    // All three banned. n1 also quiesced, and n2 isolated its member.
    for (line, done) in charter.agent.iter().zip([2, 2, 1]) {
        assert_agent_files_open(&copy, line, done);
        let data = copy.path(&format!("agent-{}/data", line.member));
        let owner = Owner::new(line.key.name().clone(), line.cluster.clone());
        let journal = Journal::open(&data.join("journal.redb"), &owner).expect("the journal");
        let started = journal.entries().filter(|entry| entry.phase == Phase::Started).count();
        assert_eq!(started, usize::from(line.member.as_str() == "n1"));
        assert_eq!(journal.undos().count(), 1, "the ban's undo is armed");
        let pinned = settings::read_charter(&data.with_file_name("charter.leaf"));
        Trust::resume(Anchor::of(&pinned), journal.pinned().expect("a head")).expect("it verifies");

        let header = format!("quorate-gate-state/v{rules}\n");
        assert!(fs::read(GateState::path(&data)).expect("the file").starts_with(header.as_bytes()));
        let state = GateState::read(&GateState::path(&data), &line.cluster, &line.member);
        let stored = state.expect("the gate state").pinned.history;
        let history = History::deserialize(&mut stored.as_slice()).expect("the history");
        let slot = &history.cluster(&line.cluster).expect("the cluster").standing.slot;
        assert_eq!(slot.as_ref().expect("the action under way").token.to_string(), "2.4");
    }
}

async fn assert_only_n2_is_isolated(site: &Site) {
    for member in ["n1", "n3"] {
        site.until_gate_opens(member).await;
    }
    site.until_says("gate --config @agent-n2/agent.toml -- true", false, "isolated").await;
}

async fn assert_carries_on(name: &str) {
    let mut site = Site::of(name);
    let (coordinators, charter) = (site.coordinators, newest_charter(&site.copy));
    let undone = ["agent-n1/quiesced", "agent-n1/banned", "agent-n2/banned", "agent-n3/banned"];
    assert!(undone.iter().all(|file| site.copy.path(file).exists()));
    site.start(&coordinators, &MEMBERS);
    site.until_effective("4").await;
    for file in undone {
        site.until(&format!("the undo removes {file}"), || !site.copy.path(file).exists()).await;
    }
    assert_only_n2_is_isolated(&site).await;

    if charter.is_upgrade_pending() {
        site.assert_decides_nothing().await;
    }
    if charter.version() < Version::LATEST {
        site.upgrade("").await;
        let header = format!("quorate-gate-state/v{}\n", Version::LATEST);
        for member in MEMBERS {
            let state = site.copy.path(&format!("agent-{member}/data/gate.state"));
            let is_new = || fs::read(&state).is_ok_and(|it| it.starts_with(header.as_bytes()));
            site.until(&format!("{member} follows the upgrade"), is_new).await;
        }
        site.running.clear();
        site.start(&coordinators, &MEMBERS);
        assert_only_n2_is_isolated(&site).await;
    }
    site.until("the isolation is listed", || {
        let listed = &site.status()["restrictions"][0];
        listed["target"] == "member:n2" && listed["state"] == "isolated"
    })
    .await;

    // The host that joined executes the new decision.
    site.assert_decides().await;
    let interrupted = fs::read_to_string(site.copy.path("agent-n1/moved"));
    assert_eq!(interrupted.expect("the effect"), "executed\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_files_of_each_release_and_rules_version_open_whole() {
    for (name, rules) in [
        ("released-2", Version::V2),
        ("version-3", Version::V3),
        ("released-3", Version::V3),
        ("version-4", Version::V4),
        ("released-4", Version::V4),
        ("version-5", Version::V5),
    ] {
        assert_opens_whole(name, rules).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_second_releases_deployment_finishes_its_action_and_is_upgraded() {
    assert_carries_on("released-2").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_deployment_of_rules_version_3_finishes_its_action() {
    assert_carries_on("version-3").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_third_releases_deployment_finishes_its_action_and_is_upgraded() {
    assert_carries_on("released-3").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_deployment_of_rules_version_4_finishes_its_action() {
    assert_carries_on("version-4").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_fourth_releases_deployment_finishes_its_action_and_is_upgraded() {
    assert_carries_on("released-4").await;
}

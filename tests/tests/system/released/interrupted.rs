//! The deployments that `fixtures/freeze` killed in the middle of an action open whole and carry on.
//!
//! Their guarded system is a fake: an action creates a file in its agent's folder, and its undo removes it.

use std::fs;
use std::time::Duration;

use borsh::BorshDeserialize as _;
use quorate_attest::charter::{Charter, Version};
use quorate_attest::history::History;
use quorate_node::gate::GateState;
use quorate_node::journal::{Journal, Owner, Phase};
use quorate_node::log::trust::{Anchor, Trust};
use quorate_tests::process::Process;
use quorate_tests::working_copy::{WorkingCopy, fixture, ledger_hash};
use quorate_tests::{binary, manual, settings, wait};

use super::files::{assert_agent_files_open, open_store};
use super::upgrade::{amend, replays_equal, signed_upgrade};

const WITHIN: Duration = Duration::from_secs(120);
/// The survivor of the recovery, and the two that joined it.
const COORDINATORS: [u64; 3] = [1, 4, 5];
const MEMBERS: [&str; 3] = ["n1", "n2", "n3"];

fn copy_of(name: &str) -> WorkingCopy {
    WorkingCopy::with_tls(&fixture("..").join(name), COORDINATORS)
}

/// Returns the newest charter, which the host that joined has pinned.
fn newest_charter(copy: &WorkingCopy) -> Charter {
    settings::read_charter(&copy.path("agent-n3/charter.leaf")).statement
}

async fn assert_opens_whole(name: &str, rules: Version) {
    let copy = copy_of(name);
    let (charter, hash) = (newest_charter(&copy), ledger_hash(&copy.path("replay.json")));
    assert_eq!((charter.version(), charter.origin.incarnation.get()), (rules, 2));
    for id in COORDINATORS {
        let (machine, _) = open_store(&copy, id, charter.origin.clone()).await;
        assert_eq!(machine.ledger_hash().map(|hash| hash.to_string()).as_ref(), Some(&hash));
        assert_eq!(u32::from(machine.snapshot()[0]), rules.number(), "the snapshot's format");
    }
    let (export, first) = (copy.file("log.export"), copy.file("charter.leaf"));
    copy.stdout("ana", &["log", "verify", &export, "--charter", &first]);
    copy.stdout("ana", &["log", "replay", &export, "--charter", &first, "--against", &hash]);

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

fn status(copy: &WorkingCopy) -> serde_json::Value {
    serde_json::from_slice(&copy.run("ana", &["status", "-o", "json"]).stdout).unwrap_or_default()
}

fn start_all(copy: &WorkingCopy) -> Vec<Process> {
    let start = |role, id: &str| copy.start(binary::quorate(), role, id);
    let coordinators = COORDINATORS.map(|id| start("coordinator", &id.to_string()));
    coordinators.into_iter().chain(MEMBERS.map(|member| start("agent", member))).collect()
}

async fn until(what: &str, running: &[Process], mut holds: impl FnMut() -> bool) {
    if wait::until_or(WITHIN, async || holds().then_some(())).await.is_none() {
        let logs: Vec<String> = running.iter().map(Process::log_tail).collect();
        panic!("timed out: {what}\n{}", logs.join("\n\n"));
    }
}

async fn until_effective(copy: &WorkingCopy, running: &[Process], decision: &str) {
    until(&format!("decision {decision} is effective"), running, || {
        let shown = copy.run("ana", &["decision", "show", decision, "-o", "json"]);
        String::from_utf8_lossy(&shown.stdout).contains("DECISION_STATE_EFFECTIVE")
    })
    .await;
}

async fn assert_only_n2_is_isolated(copy: &WorkingCopy, running: &[Process]) {
    let gate = |member: &str| {
        let config = copy.file(&format!("agent-{member}/agent.toml"));
        copy.run("ana", &["gate", "--config", &config, "--", "true"])
    };
    for member in ["n1", "n3"] {
        until(&format!("the gate of {member} opens"), running, || gate(member).status.success())
            .await;
    }
    let closed = gate("n2");
    let said = manual::transcript(&closed);
    assert!(!closed.status.success() && said.contains("isolated"), "{said}");
}

async fn upgrade(copy: &WorkingCopy, running: &[Process]) {
    let note = signed_upgrade(copy);
    until("the upgrade", running, || amend(copy, &note).is_ok()).await;
    let header = format!("quorate-gate-state/v{}\n", Version::LATEST);
    for member in MEMBERS {
        let state = copy.path(&format!("agent-{member}/data/gate.state"));
        let is_new = || fs::read(&state).is_ok_and(|it| it.starts_with(header.as_bytes()));
        until(&format!("{member} follows the upgrade"), running, is_new).await;
    }
}

async fn assert_carries_on(name: &str) {
    let copy = copy_of(name);
    let undone = ["agent-n1/quiesced", "agent-n1/banned", "agent-n2/banned", "agent-n3/banned"];
    assert!(undone.iter().all(|file| copy.path(file).exists()));
    let mut running = start_all(&copy);
    until_effective(&copy, &running, "4").await;
    for file in undone {
        until(&format!("the undo removes {file}"), &running, || !copy.path(file).exists()).await;
    }
    assert_only_n2_is_isolated(&copy, &running).await;

    if newest_charter(&copy).version() < Version::LATEST {
        upgrade(&copy, &running).await;
        running.clear();
        running = start_all(&copy);
        assert_only_n2_is_isolated(&copy, &running).await;
    }

    until("the isolation is listed", &running, || {
        let listed = &status(&copy)["restrictions"][0];
        listed["target"] == "member:n2" && listed["state"] == "isolated"
    })
    .await;

    // The host that joined executes a new decision.
    let create = "proposal create redistribute member:n3 --reason test --confirm \
        --approve --timeout 1m -o json";
    let opened = copy.stdout("ana", &create.split(' ').collect::<Vec<_>>());
    let opened: serde_json::Value = serde_json::from_str(&opened).expect("JSON");
    let id = opened["proposal"]["id"].as_str().expect("the proposal's id");
    for operator in ["ben", "chen"] {
        // Observers vote too, so it may be decided already.
        drop(copy.run(operator, &["vote", "approve", id, "--confirm", "--timeout", "1m"]));
    }
    until_effective(&copy, &running, "5").await;
    for file in ["agent-n1/moved", "agent-n3/moved"] {
        assert_eq!(
            fs::read_to_string(copy.path(file)).expect("the effect"),
            "executed\n",
            "{file}"
        );
    }
    replays_equal(&copy).await;

    let lines = fs::read_to_string(copy.path("replay.json")).expect("the report");
    let frozen: serde_json::Value = serde_json::from_str(&lines).expect("JSON");
    let frozen: u64 = frozen["size"].as_str().and_then(|it| it.parse().ok()).expect("the size");
    let size = status(&copy)["logSize"].as_str().and_then(|it| it.parse::<u64>().ok());
    assert!(size.expect("a status") >= frozen + 3, "two outcomes and a decision were appended");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_second_releases_files_open_whole() {
    assert_opens_whole("released-2", Version::V2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_second_releases_deployment_finishes_its_action_and_is_upgraded() {
    assert_carries_on("released-2").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_files_of_rules_version_3_open_whole() {
    assert_opens_whole("version-3", Version::V3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_deployment_of_rules_version_3_finishes_its_action() {
    assert_carries_on("version-3").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_third_releases_files_open_whole() {
    assert_opens_whole("released-3", Version::V3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_third_releases_deployment_finishes_its_action_and_is_upgraded() {
    assert_carries_on("released-3").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_files_of_rules_version_4_open_whole() {
    assert_opens_whole("version-4", Version::V4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_deployment_of_rules_version_4_finishes_its_action() {
    assert_carries_on("version-4").await;
}

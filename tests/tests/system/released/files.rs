//! Each kind of file that the released version stored opens with its content.

use borsh::BorshDeserialize as _;
use quorate_attest::charter::{AgentLine, Version};
use quorate_attest::history::History;
use quorate_attest::id::Origin;
use quorate_attest::key::{CosignSigner, NoteSigner};
use quorate_attest::remediation::{Class, Kind};
use quorate_attest::vote::{Vote, VoteChoice};
use quorate_core::{Body, Command, Machine};
use quorate_node::gate::GateState;
use quorate_node::journal::{Journal, Owner, Phase};
use quorate_node::voter::vote::{Guard, GuardError};
use quorate_platform::key_file;
use quorate_rig::solo::Solo;
use quorate_store::{Disk, OpenOptions, Store, WriterMode};

use quorate_tests::working_copy::{WorkingCopy, fixture, ledger_hash, released_hash};

/// Opens a coordinator's store and returns its state machine after the snapshot and the log.
pub(crate) async fn machine_of(copy: &WorkingCopy, id: u64, last_index: u64) -> Machine {
    let (machine, found) = open_store(copy, id, copy.charter.origin.clone(), true).await;
    assert_eq!(found, last_index);
    machine
}

/// The same for the log of any incarnation. Also returns the last Raft index.
pub(crate) async fn open_store(
    copy: &WorkingCopy,
    id: u64,
    origin: Origin,
    has_snapshot: bool,
) -> (Machine, u64) {
    let name = format!("{}/coordinator/{id}", origin.network).parse().expect("a key name");
    let secret =
        key_file::load(&copy.path(&format!("coordinator-{id}/cosign.pem"))).expect("a key");
    let options = OpenOptions {
        origin,
        node_id: id,
        signer: CosignSigner::new(name, secret),
        quota_bytes: None,
        mode: WriterMode::Thread,
        observer: None,
    };
    let disk = Disk::Directory(copy.path(&format!("coordinator-{id}/data")));
    let store = Store::open(&disk, options).expect("the store opens");
    let restored = store.machine.restored();
    let solo = Solo::resume(store.log, store.state_machine, id).await.expect("the log applies");
    assert_eq!(*restored.borrow() > 0, has_snapshot, "the snapshot of coordinator {id}");
    let machine = store.machine.read(Machine::clone).expect("the machine");
    store.guard.close().await;
    (machine, solo.last_index())
}

fn operator(copy: &WorkingCopy, id: &str) -> NoteSigner {
    let name =
        format!("{}/operator/{id}", copy.charter.origin.network).parse().expect("a key name");
    NoteSigner::new(
        name,
        key_file::load(&copy.path(&format!("operators/{id}/key.pem"))).expect("a key"),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn stores_open_to_the_same_hash_and_decide_the_open_proposal() {
    let copy = WorkingCopy::new();
    let mut machine = machine_of(&copy, 1, 135).await;
    assert_eq!(machine.ledger_hash().map(|hash| hash.to_string()), Some(released_hash()));
    assert_eq!(machine.snapshot()[0], 1, "a log of version 1 keeps snapshot format 1");
    for id in [2, 3] {
        assert_eq!(machine_of(&copy, id, 135).await.state_hash(), machine.state_hash());
    }

    let cluster = "kv".parse().expect("a cluster");
    let tombstoned = |machine: &Machine| -> Vec<String> {
        let history = machine.state().ledger().expect("a ledger").history();
        history.tombstoned(&cluster).iter().map(ToString::to_string).collect()
    };
    assert_eq!(tombstoned(&machine), ["n2", "n3"]);
    let open = machine.state().open().values().next().expect("the open readmit").proposal().clone();

    // Ana's guard holds the approval that the released program signed.
    let (guard, ana) = (Guard::beside(&copy.path("operators/ana/key.pem")), operator(&copy, "ana"));
    let rejection = guard.sign_vote(&ana, Vote::on(&open, VoteChoice::Reject));
    assert!(matches!(rejection, Err(GuardError::SignedOtherwise { .. })), "{rejection:?}");
    guard.sign_vote(&ana, Vote::on(&open, VoteChoice::Approve)).expect("the same vote again");

    for id in ["ben", "chen"] {
        let vote = Body::Vote(operator(&copy, id).signed(Vote::on(&open, VoteChoice::Approve)));
        let (mut at, time) = (machine.state().applied(), machine.state().time());
        at.index += 1;
        machine.apply(at, Command::internal(time, vote)).outcome.expect("the vote counts");
    }
    assert_eq!(tombstoned(&machine), ["n3"], "the readmit of n2 is decided");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_raft_log_that_spans_three_upgrades_gives_the_same_leaves() {
    let copy = WorkingCopy::of(&fixture("../upgrades-1"));
    let (machine, _) = open_store(&copy, 1, copy.charter.origin.clone(), false).await;
    let history = machine.state().ledger().expect("a ledger").history();
    assert_eq!((copy.charter.version(), history.charter().version()), (Version::V1, Version::V4));
    // The hash covers the root of the leaves.
    let hash = ledger_hash(&copy.path("replay.json"));
    assert_eq!(machine.ledger_hash().map(|hash| hash.to_string()).as_ref(), Some(&hash));
    let (export, charter) = (copy.file("log.export"), copy.file("charter.leaf"));
    let replay = ["log", "verify", &export, "--replay", "--charter", &charter, "--against", &hash];
    drop(quorate_tests::binary::stdout_of(&replay, None));
}

/// Checks that an agent's journal has `done` finished actions, and that its pinned histories keep their bytes.
pub(crate) fn assert_agent_files_open(copy: &WorkingCopy, line: &AgentLine, done: usize) {
    let data = copy.path(&format!("agent-{}/data", line.member));
    let owner = Owner::new(line.key.name().clone(), line.cluster.clone());
    let journal = Journal::open(&data.join("journal.redb"), &owner).expect("the journal opens");
    assert_eq!(journal.entries().filter(|entry| entry.phase == Phase::Done).count(), done);
    let state = GateState::read(&GateState::path(&data), &line.cluster, &line.member)
        .expect("the gate state");
    for pinned in [journal.pinned().expect("a head"), &state.pinned] {
        // Bans and isolations follow it, each under a header.
        let mut rest = pinned.history.as_slice();
        let history = History::deserialize(&mut rest).expect("the history");
        assert!(rest.is_empty() || rest.starts_with(b"quorate-"));
        assert_eq!([&borsh::to_vec(&history).expect("bytes"), rest].concat(), pinned.history);
    }
}

#[test]
fn journals_and_gate_files_open() {
    let copy = WorkingCopy::new();
    let cluster = "kv".parse().expect("a cluster");
    for (line, done) in copy.charter.agents(&cluster).zip([1, 0, 0]) {
        assert_agent_files_open(&copy, line, done);
    }
    let gate = copy.run("ana", &["gate", "--config", &copy.file("agent-n3/agent.toml")]);
    let stderr = String::from_utf8_lossy(&gate.stderr);
    assert!(!gate.status.success() && stderr.contains("dead"), "{stderr}");
}

#[test]
fn the_export_replays_to_the_same_hash() {
    let copy = WorkingCopy::new();
    let (export, charter) = (copy.file("log.export"), copy.file("charter.leaf"));
    copy.stdout(
        "ana",
        &[
            "log",
            "verify",
            &export,
            "--replay",
            "--charter",
            &charter,
            "--against",
            &released_hash(),
        ],
    );
}

#[test]
fn the_certificate_verifies_only_unchanged() {
    let copy = WorkingCopy::new();
    let (proof, charter) = (copy.file("decision-1.tlog-proof"), copy.file("charter.leaf"));
    let verify = ["log", "verify", &proof, "--charter", &charter];
    let shown = copy.stdout("ana", &verify);
    assert!(shown.contains("declare-dead"), "{shown}");
    let text = std::fs::read_to_string(&proof).expect("the certificate");
    std::fs::write(&proof, text.replacen("\nindex 1\n", "\nindex 2\n", 1)).expect("the copy");
    assert!(!copy.run("ana", &verify).status.success());
}

/// Borsh stores a variant as its position, so these lists may only grow at the end.
#[test]
fn stored_kinds_and_classes_keep_their_numbers() {
    let kinds = "restart restart-dependency reset-peers clean-disk set-limits repair-network replay \
        drill isolate-member unisolate-member advance-epoch redistribute remove-member add-member \
        transfer-leader recover-vault ban-peer unban-peer throttle force-view-change quiesce failover \
        repair-data halt resume declare-dead readmit restore-backup wipe-member resync \
        rollback-to-height revoke-key activate-region promote-replay abandon";
    for (number, word) in (0..).zip(kinds.split(' ')) {
        assert_eq!(borsh::from_slice::<Kind>(&[number]).expect("a kind").to_string(), word);
    }
    for (number, word) in (0..).zip(["charter", "cluster", "irreversible", "local", "abandon"]) {
        assert_eq!(borsh::from_slice::<Class>(&[number]).expect("a class").to_string(), word);
    }
}

//! The charter lines that `init` writes, and the frozen formats.

use std::fs;

use quorate_attest::host_order::{HostAction, HostOrder};
use quorate_attest::host_permit::HostPermit;
use quorate_attest::id::{Nonce, Origin};
use quorate_attest::signed::Signed;
use quorate_proto::boot_wait::{HostFile, HostState, Wait, WaitStatus};
use quorate_tests::sim::genesis::Genesis;
use quorate_tests::{binary, settings};

const RETIRED: &str = include_str!("../../../fixtures/shared-hosts/host.state");
const ORDER: &str = include_str!("../../../fixtures/mailbox-1/recovery.order");
const PERMIT: &str = include_str!("../../../fixtures/shared-hosts/host.permit");

/// Returns the host lines of the charter that `init` writes with these options.
fn host_lines(options: &str) -> Vec<String> {
    let directory = tempfile::tempdir().expect("a directory");
    let root = directory.path().join("d");
    let mut words = vec![
        "init",
        root.to_str().expect("UTF-8"),
        "--network",
        "example.org/a",
        "--cluster",
        "kv",
    ];
    words.extend(options.split(' '));
    drop(binary::stdout_of(&words, None));
    let charter = settings::read_charter(&root.join("charter.leaf")).statement;
    let lines = charter.rule.iter().map(ToString::to_string);
    lines.filter(|line| line.contains(" host-")).collect()
}

#[test]
fn init_records_shared_hosts_where_addresses_agree_or_when_asked() {
    let shuffled = "--hosts a,b,c --members n1=c:80,n2=a:80,n3=d:80";
    assert_eq!(host_lines(shuffled), ["kv host-1 n2", "kv host-3 n1"]);
    assert_eq!(
        host_lines("--members n1,n2,n3 --shared-hosts"),
        ["kv host-1 n1", "kv host-2 n2", "kv host-3 n3"]
    );
    for options in [
        &format!("{shuffled} --no-shared-hosts"),
        "--members n1=127.0.0.1:81,n2=127.0.0.1:82,n3=127.0.0.1:83",
        "--hosts 127.0.0.1,127.0.0.2,127.0.0.3 --members n1=127.0.0.1:80,n2=127.0.0.2:80,n3=127.0.0.3:80",
        "--hosts a --members n1=a:80,n2=b:80,n3=c:80",
    ] {
        assert_eq!(host_lines(options), [""; 0], "{options}");
    }
}

#[test]
fn the_frozen_record_retires_its_origin_for_good() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = HostFile::new(directory.path());
    fs::write(file.path(), RETIRED).expect("a file");
    let record = file.read().expect("a valid file").expect("a record");
    assert_eq!(record.state, HostState::Retired);
    let (old, note) = (&record.origin, record.successor_of(&record.origin).expect("a successor"));
    assert!(file.resume(old).is_err() && file.suspend(old, Nonce::from_bytes([1; 16])).is_err());
    file.retire(old, &note.to_bytes()).expect("a repetition");
    assert_eq!(fs::read_to_string(file.path()).expect("a file"), RETIRED);

    // A recovery of the new incarnation that is aborted does not bring the old one back.
    let new: &Origin = &note.statement.origin;
    file.suspend(new, Nonce::from_bytes([2; 16])).expect("a suspension");
    file.resume(new).expect("an abort");
    let after = file.read().expect("a valid file").expect("a record");
    assert!(after.successor_of(old).is_some() && !after.suspends(new));
}

#[test]
fn a_damaged_host_state_file_blocks_the_host() {
    let (genesis, directory) =
        (Genesis::new(3, 0, None), tempfile::tempdir().expect("a directory"));
    let charter = &genesis.charter.statement;
    let wait = Wait::new(charter.coordinator[0].name().clone(), charter, directory.path());
    assert_eq!(wait.status(), WaitStatus::NotShared);
    let header = RETIRED.split_inclusive('\n').take(4).collect::<String>();
    for damaged in
        ["", &header, &RETIRED[..RETIRED.len() - 9], &RETIRED.replace("state/v1", "state/v2")]
    {
        fs::write(HostFile::new(directory.path()).path(), damaged).expect("a file");
        let status = wait.status();
        assert!(matches!(status, WaitStatus::Unreadable { .. }), "{damaged:?}: {status:?}");
        assert!(!status.is_open() && status.to_string().contains("host.state"));
    }
}

#[test]
fn the_frozen_order_parses_and_suspends_no_agent_of_another_charter() {
    let order = Signed::<HostOrder>::parse(ORDER.as_bytes()).expect("an order");
    assert_eq!((order.statement.coordinator, order.statement.action), (1, HostAction::Suspend));
    assert_eq!(order.to_bytes(), ORDER.as_bytes());

    let (genesis, directory) = (Genesis::new(3, 0, None), tempfile::tempdir().expect("one"));
    let (charter, file) = (&genesis.charter.statement, HostFile::new(directory.path()));
    let own = HostOrder { origin: charter.origin.clone(), ..order.statement.clone() };
    let take = |signer: &str, order: &HostOrder, host| {
        file.take_order(&genesis.signers[signer].signed(order.clone()).to_bytes(), charter, host)
    };
    let abort = HostOrder { action: HostAction::Abort, ..own.clone() };
    for (signer, order, host) in
        [("ana", &order.statement, 1), ("ana", &own, 2), ("ana", &abort, 1), ("n1", &own, 1)]
    {
        take(signer, order, host).expect_err("a refusal");
    }
    assert!(!file.path().exists());
    take("ana", &own, 1).expect("a suspension");
    assert!(file.read().expect("a file").is_some_and(|it| it.suspends(&charter.origin)));
}

#[test]
fn the_frozen_permit_parses_and_every_permit_needs_a_signer_of_any_incarnation() {
    let permit = Signed::<HostPermit>::parse(PERMIT.as_bytes()).expect("a permit");
    assert!(permit.statement.survivor_destroyed);
    assert_eq!(permit.to_bytes(), PERMIT.as_bytes());

    let mut charter = Genesis::new(3, 0, None).charter.statement.clone();
    assert_eq!(HostPermit::operators_needed(&charter), 2);
    // Three of five sign an incarnation, so the other two must not suffice.
    let others = charter.agent[..2].iter().map(|agent| agent.key.clone()).collect::<Vec<_>>();
    charter.operator.extend(
        others.into_iter().map(|key| quorate_attest::charter::OperatorLine { domain: None, key }),
    );
    assert_eq!(HostPermit::operators_needed(&charter), 3);
}

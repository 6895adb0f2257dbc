//! The verifier on a signed log in memory, with the answers that a faulty coordinator could give.

use quorate_attest::agent_statement::Effect;
use quorate_attest::head::CosignedHead;
use quorate_attest::leaf::{CancelCause, Leaf, Void, VoidCause};
use quorate_attest::number::LeafIndex;
use quorate_attest::remediation::Kind;
use quorate_client::verifier::VerifiedLog;
use quorate_client::{Error, ErrorKind};
use quorate_world::{World, note_signer};

/// Returns an empty log that trusts the world's current charter.
fn pinned(world: &World) -> VerifiedLog {
    VerifiedLog::new(world.history.charter().clone())
}

/// Offers `entries` under the world's head, which `cosigners` coordinators sign.
fn offer(
    log: &mut VerifiedLog,
    world: &World,
    entries: &[Vec<u8>],
    cosigners: usize,
) -> Result<(), Error> {
    let head = CosignedHead::parse(&world.head(cosigners, world.now)).expect("a head");
    let Some(mut extension) = log.extension(head) else { return Ok(()) };
    let first = usize::try_from(extension.missing().start).expect("a small log");
    entries[first..].iter().try_for_each(|entry| extension.push(entry))?;
    log.commit(extension, world.now)
}

fn follow(log: &mut VerifiedLog, world: &World) -> Result<(), Error> {
    offer(log, world, &world.leaves, 2)
}

fn restart(world: &mut World, member: &str) -> LeafIndex {
    let proposal = world.proposal(Kind::Restart, &format!("member:{member}"), &[member], &[]);
    world.decide(&proposal, None)
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: Result<T, Error>, cause: &str) {
    let error = result.expect_err(cause);
    assert!(error.kind() == ErrorKind::Unverified && error.to_string().contains(cause), "{error}");
}

#[test]
fn certificates_from_before_and_after_the_pinned_charter_verify() {
    let mut world = World::new();
    let mut early_pin = pinned(&world);
    let first = restart(&mut world, "n1");
    let old_certificate = world.certificate(first);
    follow(&mut early_pin, &world).unwrap();
    world.finish("n1", Effect::Effective);
    world.amend();
    let mut late_pin = pinned(&world);
    world.amend();
    let second = restart(&mut world, "n2");
    for log in [&mut early_pin, &mut late_pin] {
        follow(log, &world).unwrap();
        let certificates =
            [&old_certificate, &world.certificate(first), &world.certificate(second)];
        let tokens = certificates.map(|it| log.verify(it, world.now).unwrap().token.to_string());
        assert_eq!(tokens, ["1.1", "1.1", "1.2"]);
    }
}

#[test]
fn false_entries_and_heads_are_refused_and_leave_nothing_behind() {
    let (mut world, mut fork) = (World::new(), World::new());
    let mut log = pinned(&world);
    let index = restart(&mut world, "n1");
    restart(&mut fork, "n2");
    assert_refused(offer(&mut log, &world, &fork.leaves, 2), "do not match the root");
    assert_refused(offer(&mut log, &world, &world.leaves, 1), "1 coordinators cosigned");
    let mut unapproved = world.leaves.clone();
    let Ok(Leaf::Decision(mut decision)) = Leaf::parse(&unapproved[1]) else {
        panic!("a decision")
    };
    decision.votes.lines.truncate(1);
    unapproved[1] = Leaf::Decision(decision).to_bytes();
    assert_refused(offer(&mut log, &world, &unapproved, 2), "entry 1 of the log is invalid");

    follow(&mut log, &world).unwrap();
    log.verify(&world.certificate(index), world.now).unwrap();
    assert_refused(log.verify(&fork.certificate(index), world.now), "does not contain this");
    assert_refused(log.verify(&world.certificate(LeafIndex::MIN), world.now), "no decision");
    let changed = String::from_utf8(world.certificate(index)).unwrap().replace("\n2\n", "\n3\n");
    assert_refused(log.verify(changed.as_bytes(), world.now), "certificate is invalid");
}

#[test]
fn a_log_without_the_pinned_charter_is_refused() {
    let mut log = pinned(&World::tolerating_one_fault());
    assert_refused(follow(&mut log, &World::new()), "does not contain the trusted charter");
}

#[test]
fn a_cancelled_decision_is_reported_as_void() {
    let mut world = World::new();
    let mut log = pinned(&world);
    let proposal = world.proposal(Kind::Restart, "member:n1", &["n1"], &[]);
    let index = world.decide(&proposal, None);
    let certificate = world.certificate(index);
    follow(&mut log, &world).unwrap();
    let number = log.verify(&certificate, world.now).unwrap().token.number;
    world.append(&Leaf::Void(Void {
        origin: world.origin(),
        epoch: proposal.epoch,
        time: world.now,
        cluster: proposal.cluster.clone(),
        cause: VoidCause::Superseded,
        detail: Void::cancelled_detail(number, CancelCause::ExecutorSilent),
        proposal,
        approve: None,
        reject: None,
        veto: None,
    }));
    follow(&mut log, &world).unwrap();
    assert_eq!(log.verify(&certificate, world.now).unwrap_err().kind(), ErrorKind::Voided);
}

#[test]
fn a_restored_log_replaces_the_lost_one_and_an_old_head_does_not_bring_that_back() {
    let (mut lost, mut restored) = (World::new(), World::new());
    lost.amend();
    let mut log = pinned(&lost);
    let index = restart(&mut lost, "n1");
    follow(&mut log, &lost).unwrap();

    restored.restore(2);
    let new = restart(&mut restored, "n2");
    follow(&mut log, &restored).unwrap();
    follow(&mut log, &lost).unwrap();
    let verified = log.verify(&restored.certificate(new), restored.now).unwrap();
    assert_eq!(verified.token.to_string(), "2.1");
    assert_refused(log.verify(&lost.certificate(index), lost.now), "certificate is invalid");
}

#[test]
fn removed_operators_cannot_restore_a_log_from_before_their_removal() {
    let (mut world, mut restored) = (World::new(), World::new());
    let mut log = pinned(&world);
    let mut charter = world.next_charter();
    let ben = note_signer("operator", "ben");
    let successor = note_signer("operator", "bob");
    let line = charter.operator.iter_mut().find(|line| line.key == *ben.vkey()).unwrap();
    line.key = successor.vkey().clone();
    world.enact(charter, &[note_signer("operator", "ana"), ben, successor]);
    follow(&mut log, &world).unwrap();

    restored.restore(2);
    assert_refused(follow(&mut log, &restored), "does not contain the trusted charter");
}

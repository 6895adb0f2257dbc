//! A snapshot has leaves and a state, and the state may contradict the leaves.

use std::time::Duration;

use borsh::to_vec;
use quorate_attest::id::{ClusterId, JournalInstance, KeyName};
use quorate_core::{Body, Machine};
use quorate_tests::byzantine::branch::Branch;
use quorate_tests::robustness::disk::FailingSync;
use quorate_tests::wait;

use crate::byzantine_leader::stage::{HONEST, Stage, WITHIN};
use crate::byzantine_leader::withheld::restart_of_n3;

/// The state in which the journal of `agent` is enrolled as `instance`, though no operator signed so:
/// a copy of its disk could claim. The ledger stores the enrolments, of which there are none, after the
/// time of the newest decision.
fn with_false_enrolment(branch: &Branch, agent: &KeyName, instance: JournalInstance) -> Vec<u8> {
    let (machine, (_, decision)) = (branch.machine(), branch.decision());
    let ledger = machine.state().ledger().expect("it has begun");
    let (honest, state) = (to_vec(ledger).expect("bytes"), machine.snapshot());
    let nobody = to_vec(&(vec![(decision.cluster, decision.time)], 0_u32)).expect("bytes");
    let end = find(&state, &honest) + find(&honest, &nobody) + nobody.len();
    let enrolled = to_vec(&vec![(agent.clone(), instance)]).expect("bytes");
    let forged = [&state[..end - 4], &enrolled, &state[end..]].concat();
    let machine = Machine::restore(&forged).expect("a state that can be restored");
    assert!(machine.state().ledger().is_some_and(|it| it.enrolled(agent).is_some()));
    assert_eq!(
        machine.state().ledger().map(|it| it.history().head()),
        Some(ledger.history().head())
    );
    forged
}

/// The state without what its one decision rested on.
fn without_inputs(machine: &Machine, cluster: &ClusterId) -> Vec<u8> {
    let inputs = machine.state().decided_on(cluster).expect("it runs").clone();
    let (said, state) = (to_vec(&vec![(cluster, inputs)]).expect("bytes"), machine.snapshot());
    let at = find(&state, &said);
    let forged = [&state[..at], &[0; 4], &state[at + said.len()..]].concat();
    assert!(Machine::restore(&forged).is_ok(), "a state that can be restored");
    forged
}

/// Returns where `part` last occurs in `bytes`.
fn find(bytes: &[u8], part: &[u8]) -> usize {
    bytes.windows(part.len()).rposition(|window| window == part).expect("a part of the state")
}

/// The same way, no lie: the snapshot is taken, and what it ends in is cosigned.
#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_that_fits_its_leaves_is_taken_and_cosigned() {
    let stage = Stage::begin().await;
    let mut branch = stage.base.clone();
    let proposal = stage.halt("service:a");
    drop(branch.take(Body::Open(proposal.clone())));
    drop(branch.take(Body::Veto(stage.veto(&stage.operators[2], &proposal))));
    assert_eq!(branch.size(), 2, "charter and void");
    let state = branch.machine().snapshot();
    stage.faulty.sends_snapshot(2, &branch, &state).await.expect("it is taken");
    stage.applied(branch.size(), &[2]).await;
    stage.cosigned(&branch.checkpoint(branch.size()), &[2]).await;
}

/// A leader counts the answer as a durable copy (*acknowledged-never-lost*), so it must wait for the disk even if the
/// follower has applied these entries already.
#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_of_known_entries_is_acknowledged_only_after_their_fsync() {
    let mut stage = Stage::begin().await;
    let process = &mut stage.deployment.coordinators.get_mut(&2).expect("it").process;
    process.kill();
    let disk = FailingSync::of(process).expect("a C compiler");
    process.start();
    stage.faulty.feed_of(2).beats(3).await;
    let mut branch = stage.base.clone();
    let state = branch.machine().snapshot();
    stage.faulty.sends_snapshot(2, &branch, &state).await.expect("it is taken on a working disk");

    // This entry adds no leaf, so that only the Raft log waits for the disk.
    drop(branch.take(Body::Open(stage.halt("service:a"))));
    disk.hold();
    stage.faulty.give(&[2], &branch);
    let last = branch.entries().len() as u64 - 1;
    wait::until("it applies the entry before its fsync", WITHIN, async || {
        stage.status(2).await.read.filter(|read| read.applied_index >= last)
    })
    .await;
    let state = branch.machine().snapshot();
    let mut answer = Box::pin(stage.faulty.sends_snapshot(2, &branch, &state));
    let early = tokio::time::timeout(Duration::from_secs(3), &mut answer).await;
    assert!(early.is_err(), "answered before the fsync: {early:?}");
    disk.release();
    answer.await.expect("it is taken after the fsync");
}

/// A decision's inputs are in no leaf, so a snapshot can omit or alter them. Regression: a snapshot without them got a
/// contradicted decision certified.
#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_hides_no_fact_that_contradicts_a_decision() {
    let mut stage = Stage::begin().await;
    for honest_state in [false, true] {
        let mut branch = stage.base.clone();
        restart_of_n3(&stage, &mut branch);
        let state = if honest_state {
            branch.machine().snapshot()
        } else {
            without_inputs(branch.machine(), &stage.deployment.cluster)
        };
        let to = if honest_state { 3 } else { 2 };
        stage.faulty.sends_snapshot(to, &branch, &state).await.expect("it is taken");
        stage.applied(branch.size(), &[to]).await;
        let head = stage.leader_cosigns(&branch).await;
        stage.stays_only(&head, &[1]).await;
    }
}

/// Leaves and root are true, and the ledger says more than they do.
#[tokio::test(flavor = "multi_thread")]
async fn a_ledger_that_contradicts_its_leaves_stops_cosigning() {
    let mut stage = Stage::begin().await;
    let mut branch = stage.base.clone();
    let index = stage.decide(&mut branch, &stage.halt("service:a"), stage.majority());
    let instance = JournalInstance::from_bytes([7; 16]);
    let forged = with_false_enrolment(&branch, &stage.agent("n1").name, instance);
    for id in HONEST {
        stage.faulty.sends_snapshot(id, &branch, &forged).await.expect("it is taken");
    }
    stage.applied(branch.size(), &HONEST).await;
    let head = stage.leader_cosigns(&branch).await;
    stage.diverged(&format!("state-{}", branch.size()), &HONEST).await;
    stage.only(&head, &[1]).await;
    stage.is_not_certified(&branch, index).await;
    // Nor after a restart, with that snapshot on its disk.
    let coordinator = stage.deployment.coordinators.get_mut(&2).expect("it");
    coordinator.process.kill();
    coordinator.process.start();
    stage.diverged(&format!("state-{}", branch.size()), &[2]).await;
    stage.only(&head, &[1]).await;
}

//! A void of a decision needs n − k + 1 + f distinct, genuine refusals (R14): here 3 of 4.

use quorate_attest::number::LeafIndex;
use quorate_attest::refusal::{Cause, Refusal};
use quorate_attest::signed::Signed;
use quorate_core::{Body, Command, Outcome};
use quorate_tests::byzantine::branch::Branch;
use quorate_tests::client::{now, random};

use crate::byzantine_leader::stage::{HONEST, Stage};
use crate::byzantine_leader::withheld::{restart_of_n3, vetoed};

fn refusal(stage: &Stage, branch: &Branch) -> Refusal {
    let (index, decision) = branch.decision();
    Refusal {
        origin: decision.origin.clone(),
        epoch: decision.epoch,
        cluster: stage.deployment.cluster.clone(),
        number: decision.number,
        leaf: LeafIndex::new(index).expect("a small log"),
        cause: Cause::Clock,
    }
}

/// Returns a refusal with a forged signature of an honest coordinator.
fn forged(stage: &Stage, statement: &Refusal, by: u64) -> Signed<Refusal> {
    let mut signed = stage.faulty.refuses(statement.clone());
    let name = stage.name(by);
    let charter = &stage.deployment.charter.statement;
    let key = charter.coordinator.iter().find(|key| *key.name() == name).expect("its key");
    signed.lines[0].name = name.to_string();
    signed.lines[0].key_id = key.id();
    signed.lines[0].payload[8..].copy_from_slice(&random::<64>());
    signed
}

/// n − k + 1 = 2 would let a decision be certified *and* void.
#[tokio::test(flavor = "multi_thread")]
async fn two_refusals_of_four_do_not_void_a_decision() {
    let stage = Stage::begin().await;
    let mut branch = stage.base.clone();
    stage.decide(&mut branch, &stage.halt("service:a"), stage.majority());
    let statement = refusal(&stage, &branch);
    let two = vec![stage.faulty.refuses(statement.clone()), forged(&stage, &statement, 2)];
    let one_short = |outcome: &Outcome| {
        matches!(outcome, Outcome::Refused { have: 2, need: 3, index: None, .. })
    };
    let first = branch.take(Body::Refuse(two));
    assert!(one_short(&first), "{first:?}");
    let twice = vec![forged(&stage, &statement, 2), stage.faulty.refuses(statement)];
    let again = branch.take(Body::Refuse(twice));
    assert!(one_short(&again), "the same two again: {again:?}");
    stage.faulty.feed(&HONEST, &branch).await;
    stage.cosigned(&branch.checkpoint(2), &HONEST).await;
    assert_eq!(stage.status(2).await.log_size, 2, "charter and decision, no void");
}

/// The state machine counts names, and cosigners count signatures. It has dropped the decision by then, so all
/// cosigners refuse it, which makes the void valid.
#[tokio::test(flavor = "multi_thread")]
async fn a_decision_before_a_void_on_forged_refusals_is_never_cosigned() {
    let mut stage = Stage::begin().await;
    let mut branch = stage.base.clone();
    let index = stage.decide(&mut branch, &stage.halt("service:a"), stage.majority());
    void(&stage, &mut branch);
    assert_eq!(branch.size(), 3, "charter, decision, void");
    stage.faulty.feed(&HONEST, &branch).await;
    let alone = branch.checkpoint(2);
    stage.faulty.cosigns(&alone).await;
    stage.refused(index, Cause::Contradicted, &HONEST).await;
    stage.cosigned(&branch.checkpoint(3), &HONEST).await;
    stage.only(&alone, &[1]).await;
}

/// A coordinator that holds a veto refuses. Regression: a void on forged refusals in the same batch got a vetoed
/// decision certified.
#[tokio::test(flavor = "multi_thread")]
async fn a_void_on_forged_refusals_hides_no_veto() {
    let mut stage = Stage::begin().await;
    let mut branch = stage.base.clone();
    let index = vetoed(&stage, &mut branch).await;
    void(&stage, &mut branch);
    stage.faulty.feed(&HONEST, &branch).await;
    let alone = branch.checkpoint(index + 1);
    stage.faulty.cosigns(&alone).await;
    stage.refused(index, Cause::Vetoed, &HONEST).await;
    stage.cosigned(&branch.checkpoint(branch.size()), &HONEST).await;
    stage.only(&alone, &[1]).await;
}

/// Voids the newest decision in the names of all honest coordinators.
fn void(stage: &Stage, branch: &mut Branch) {
    let statement = refusal(stage, branch);
    let three = [2, 3, 4].map(|id| forged(stage, &statement, id)).to_vec();
    let applied = branch.push(Command::internal(now(), Body::Refuse(three)));
    assert!(applied.outcome.is_ok(), "{:?}", applied.outcome);
}

/// A certified decision may have been started: no void takes it back.
#[tokio::test(flavor = "multi_thread")]
async fn a_certified_decision_is_never_void() {
    let mut stage = Stage::begin().await;
    let mut branch = stage.base.clone();
    stage.decide(&mut branch, &stage.halt("service:a"), stage.majority());
    stage.faulty.feed(&HONEST, &branch).await;
    let alone = branch.checkpoint(2);
    stage.cosigned(&alone, &HONEST).await;
    void(&stage, &mut branch);
    stage.faulty.feed(&HONEST, &branch).await;
    stage.applied(3, &HONEST).await;
    let both = branch.checkpoint(3);
    stage.faulty.cosigns(&both).await;
    stage.diverged("leaf-2", &HONEST).await;
    stage.only(&both, &[1]).await;
}

/// Three genuine refusals free the slot. The one coordinator that had cosigned the decision accepts the void too, also
/// after a restart, when it does not verify its cosigned leaves again.
#[tokio::test(flavor = "multi_thread")]
async fn a_void_on_genuine_refusals_is_accepted_by_every_coordinator() {
    let mut stage = Stage::begin().await;
    let mut branch = stage.base.clone();
    let index = restart_of_n3(&stage, &mut branch);
    drop(stage.tells(&[2, 3], "n3", 2, &[("n3", "up")]).await);
    stage.faulty.feed(&HONEST, &branch).await;
    stage.refused(index, Cause::Contradicted, &[2, 3]).await;
    let alone = branch.checkpoint(branch.size());
    stage.cosigned(&alone, &[4]).await;
    stage.only(&alone, &[4]).await;

    let coordinator = stage.deployment.coordinators.get_mut(&4).expect("it");
    coordinator.process.kill();
    coordinator.process.start();
    let own = stage.faulty.refuses(refusal(&stage, &branch));
    let mut three = stage.refusals_of(index);
    assert_eq!(three.len(), 2, "of 2 and 3");
    three.push(own.clone());
    let voided = branch.take(Body::Refuse(three));
    let is_void = matches!(voided, Outcome::Refused { have: 3, need: 3, index: Some(_), .. });
    assert!(is_void, "{voided:?}");
    stage.faulty.tells_refusal(&own).await;
    stage.faulty.feed(&HONEST, &branch).await;
    let both = branch.checkpoint(branch.size());
    stage.cosigned(&both, &HONEST).await;
    // That head has both the decision and its end, so no agent starts it.
    stage.certified(branch.size(), &HONEST).await;
}

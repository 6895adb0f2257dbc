//! A declaration relies on a stop, which the leader forges or whose end it withholds.

use quorate_attest::agent_statement::Observe;
use quorate_attest::id::Digest;
use quorate_attest::proposal::Proposal;
use quorate_attest::refusal::Cause;
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement as _;
use quorate_core::Body;
use quorate_tests::byzantine::branch::Branch;
use quorate_tests::client::Party;

use crate::byzantine_leader::stage::{HONEST, Stage};

/// Returns the observation of n2's agent while it holds n2.
fn stop(stage: &Stage) -> Signed<Observe> {
    let mut observe = stage.observation("n2", 1, &[("n2", "down")]).statement;
    observe.fact.push(format!("stopped n2 {}", Digest::of(b"a hold")).parse().expect("a fact"));
    stage.agent("n2").signer().signed(observe)
}

/// Appends an approved declaration: n1 survives, n2 is fenced by that stop, and n3 by attestation.
fn declared(stage: &Stage, branch: &mut Branch, stop: Signed<Observe>) -> u64 {
    drop(branch.take(Body::Observe(stage.observation("n1", 2, &[("n1", "up")]))));
    drop(branch.take(Body::Observe(stop)));
    drop(branch.take(Body::Observe(stage.observation("n3", 1, &[("n3", "down")]))));
    let target = format!("cluster:{}", stage.deployment.cluster);
    let mut proposal = stage.draft(&stage.operators[0], Kind::DeclareDead, &target);
    let params = [
        format!("fenced n2 stop:{}", Digest::of(b"a hold")),
        "fenced n3 attest:powered-off".to_owned(),
        "identity n2 -".to_owned(),
        "identity n3 -".to_owned(),
        "survivor n1".to_owned(),
    ];
    proposal.param = params.iter().map(|param| param.parse().expect("a parameter")).collect();
    let proposal = Proposal::parse(&proposal.text()).expect("a canonical proposal");
    let mut voters: Vec<Party> = ["n1", "n2"].map(|member| stage.agent(member)).into();
    voters.extend(stage.operators.iter().cloned());
    stage.decide(branch, &proposal, &voters)
}

/// The control: a stop that its agent signed is certified.
#[tokio::test(flavor = "multi_thread")]
async fn a_declaration_on_a_stop_that_its_agent_signed_is_certified() {
    let stage = Stage::begin().await;
    let mut branch = stage.base.clone();
    let index = declared(&stage, &mut branch, stop(&stage));
    stage.faulty.feed(&HONEST, &branch).await;
    stage.cosigned(&branch.checkpoint(branch.size()), &HONEST).await;
    stage.faulty.shows(&branch, index).await.expect("a good certificate");
}

/// Every state machine accepts the forged stop, since `apply` verifies nothing, but no coordinator cosigns it.
#[tokio::test(flavor = "multi_thread")]
async fn a_declaration_on_a_forged_stop_is_not_certified() {
    let mut stage = Stage::begin().await;
    let mut branch = stage.base.clone();
    let mut forged = stop(&stage);
    forged.lines[0].payload = vec![7; 64];
    let index = declared(&stage, &mut branch, forged);
    is_refused(&mut stage, &branch, index).await;
}

/// The agent has withdrawn its stop, and every honest coordinator holds that.
#[tokio::test(flavor = "multi_thread")]
async fn a_declaration_is_not_certified_if_the_leader_hides_that_its_stop_was_withdrawn() {
    let mut stage = Stage::begin().await;
    let mut branch = stage.base.clone();
    let index = declared(&stage, &mut branch, stop(&stage));
    stage.tells(&HONEST, "n2", 2, &[("n2", "down")]).await;
    is_refused(&mut stage, &branch, index).await;
}

async fn is_refused(stage: &mut Stage, branch: &Branch, index: u64) {
    stage.faulty.feed(&HONEST, branch).await;
    stage.applied(branch.size(), &HONEST).await;
    stage.is_refused(branch, index, Cause::Contradicted).await;
}

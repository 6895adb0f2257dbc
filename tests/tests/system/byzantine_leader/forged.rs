//! The Byzantine leader forges votes, times and a charter.

use quorate_attest::certificate::CertificateRefused;
use quorate_attest::history::LeafRefused;
use quorate_attest::leaf::Leaf;
use quorate_attest::log_time::Span;
use quorate_attest::vote::VoteChoice;
use quorate_core::Body;
use quorate_tests::byzantine::branch::Branch;
use quorate_tests::client::vote_note;

use crate::byzantine_leader::stage::{HONEST, Stage};

/// (b) A decision with M − 1 votes; the last one is made up.
#[tokio::test(flavor = "multi_thread")]
async fn a_forged_vote_is_applied_by_all_and_cosigned_by_none() {
    let mut stage = Stage::begin().await;
    let mut branch = stage.base.clone();
    let proposal = stage.halt("service:a");
    drop(branch.take(Body::Open(proposal.clone())));
    drop(branch.take(Body::Vote(vote_note(&stage.operators[0], &proposal, VoteChoice::Approve))));
    drop(branch.take(Body::Vote(stage.forged_vote(&stage.operators[2], &proposal))));
    let (index, decision) = branch.decision();
    assert_eq!(decision.votes.lines.len(), 2, "M = 2, one of them forged");
    stage.faulty.feed(&HONEST, &branch).await;
    stage.applied(branch.size(), &HONEST).await;
    let head = stage.leader_cosigns(&branch).await;
    stage.diverged(&format!("leaf-{index}"), &HONEST).await;
    stage.only(&head, &[1]).await;
    stage.is_not_certified(&branch, index).await;

    // Equal entries give equal states, so the forged vote causes no divergence.
    let mut hashes = Vec::new();
    for id in HONEST {
        hashes.push(stage.status(id).await.state_hash);
    }
    assert!(hashes.iter().all(|hash| *hash == hashes[0] && !hash.is_empty()), "{hashes:?}");
    // However many coordinators lie: with M − 1 real votes there is no authority.
    match stage.faulty.shows_with(&branch, index, &stage.deployment.stolen_keys()) {
        Err(refused @ CertificateRefused::Judged(LeafRefused::Lines { .. })) => {
            assert_eq!(refused.step(), 6);
        }
        other => panic!("{other:?}"),
    }
}

/// The same without the forged line: no honest state machine makes that leaf.
#[tokio::test(flavor = "multi_thread")]
async fn a_decision_with_one_vote_too_few_gets_no_honest_cosignature() {
    let mut stage = Stage::begin().await;
    let mut branch = stage.base.clone();
    let proposal = stage.halt("service:a");
    let index = stage.decide(&mut branch, &proposal, stage.majority());
    let (_, mut decision) = branch.decision();
    decision.votes.lines.pop();
    let honest = branch.checkpoint(branch.size());
    branch.replace_last(&Leaf::Decision(decision));
    stage.faulty.feed(&HONEST, &branch).await;
    let head = stage.leader_cosigns(&branch).await;
    // The honest state machines made another head of that size from the same entries.
    stage.cosigned(&honest, &HONEST).await;
    stage.only(&head, &[1]).await;
    stage.is_not_certified(&branch, index).await;
    match stage.faulty.shows_with(&branch, index, &stage.deployment.stolen_keys()) {
        Err(refused @ CertificateRefused::Judged(LeafRefused::TooFewApprovals { .. })) => {
            assert_eq!(refused.step(), 6);
        }
        other => panic!("{other:?}"),
    }
}

/// (c) A re-dated not-before: what the machine computes is not the leader's to choose.
#[tokio::test(flavor = "multi_thread")]
async fn a_redated_leaf_gets_no_honest_cosignature() {
    let mut stage = Stage::begin().await;
    let mut branch = stage.base.clone();
    let index = stage.decide(&mut branch, &stage.halt("service:a"), stage.majority());
    stage.faulty.feed(&HONEST, &branch).await;
    let (_, honest) = branch.decision();
    stage.cosigned(&branch.checkpoint(branch.size()), &HONEST).await;
    for minutes in [-1_i64, 1] {
        let mut redated = honest.clone();
        let span = Span::from_secs(60);
        redated.not_before = match minutes {
            -1 => honest.not_before.saturating_sub(span),
            _ => honest.not_before.saturating_add(span),
        };
        let mut branch = branch.clone();
        branch.replace_last(&Leaf::Decision(redated));
        let head = stage.leader_cosigns(&branch).await;
        stage.only(&head, &[1]).await;
        stage.is_not_certified(&branch, index).await;
    }
}

/// A first leader could begin the log with a charter of its own making.
#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_begins_with_another_charter_is_never_cosigned() {
    let mut stage = Stage::unfounded(3).await;
    // A charter that was not pinned: here it has other budgets, signed by the same operators.
    let pinned = &stage.deployment.charter.statement;
    let mut other = pinned.clone();
    other.max_age = Span::from_millis(pinned.max_age.get() + 1);
    let lines = stage.operators.iter().map(|party| party.signer().sign(&other)).collect();
    let other = quorate_attest::signed::Signed::new(other, lines);
    let branch = Branch::founded(1, &other);
    stage.faulty.feed(&HONEST, &branch).await;
    stage.applied(1, &HONEST).await;
    let head = branch.checkpoint(1);
    stage.faulty.cosigns(&head).await;
    stage.diverged("leaf-0", &HONEST).await;
    stage.only(&head, &[1]).await;
}

//! Two decisions for one number: shown to different followers, or to an agent alone.

use quorate_attest::leaf::Leaf;
use quorate_core::Body;

use crate::byzantine_leader::stage::{HONEST, Stage};

/// (a) Two different decisions to two followers.
#[tokio::test(flavor = "multi_thread")]
async fn at_most_one_of_two_forked_decisions_is_certified() {
    let mut stage = Stage::begin().await;
    let (mut first, mut second) = (stage.base.clone(), stage.base.clone());
    let index = stage.decide(&mut first, &stage.halt("service:a"), stage.majority());
    assert_eq!(index, stage.decide(&mut second, &stage.halt("service:b"), stage.majority()));
    let size = first.size();
    let heads = [first.checkpoint(size), second.checkpoint(size)];
    assert_ne!(heads[0].root, heads[1].root);

    stage.faulty.feed(&[2], &first).await;
    stage.faulty.feed(&[3], &second).await;
    stage.applied(size, &[2, 3]).await;
    for head in &heads {
        stage.faulty.cosigns(head).await;
    }
    // Each of the two signs what it has; neither signs for the other.
    stage.cosigned(&heads[0], &[1, 2]).await;
    stage.cosigned(&heads[1], &[1, 3]).await;
    stage.only(&heads[0], &[1, 2]).await;
    stage.only(&heads[1], &[1, 3]).await;
    stage.is_not_certified(&first, index).await;
    stage.is_not_certified(&second, index).await;
    // Each coordinator that receives both heads keeps the two signatures as evidence.
    for id in HONEST {
        stage.keeps_evidence(id, &format!("head-{size}-")).await;
    }

    // The last follower makes k for one of them, and then never for the other.
    stage.faulty.feed(&[4], &first).await;
    stage.cosigned(&heads[0], &[1, 2, 4]).await;
    stage.only(&heads[1], &[1, 3]).await;
    let certificate = stage.faulty.shows(&first, index).await.expect("the first is certified");
    assert_eq!(certificate.decision, first.decision().1);
    stage.is_not_certified(&second, index).await;
    // Three good signatures contradict the tree of coordinator 3: it says so and signs no more.
    stage.diverged(&format!("head-{size}-"), &[3]).await;
}

/// (e) A re-used number.
#[tokio::test(flavor = "multi_thread")]
async fn a_number_is_never_used_twice() {
    let mut stage = Stage::begin().await;
    let mut branch = stage.base.clone();
    let index = stage.decide(&mut branch, &stage.halt("service:a"), stage.majority());
    stage.faulty.feed(&HONEST, &branch).await;
    let head = stage.leader_cosigns(&branch).await;
    stage.cosigned(&head, &[1, 2, 3, 4]).await;
    let accepted = stage.faulty.shows(&branch, index).await.expect("the first is certified");

    // The state machine never reuses a number, so the leader writes the leaf itself, with valid approvals.
    let mut other = stage.base.clone();
    stage.decide(&mut other, &stage.halt("service:b"), stage.majority());
    let (_, mut decision) = other.decision();
    assert_eq!(decision.number, accepted.decision.number, "the same token");
    decision.time = accepted.decision.time;
    decision.approved = decision.time;
    decision.not_before = decision.time;
    decision.expires = accepted.decision.expires;
    let mut honest = branch.clone();
    branch.graft(&Leaf::Decision(decision));
    let head = stage.leader_cosigns(&branch).await;
    // The others go on and sign their own head of that size.
    let proposal = stage.halt("service:c");
    drop(honest.take(Body::Open(proposal.clone())));
    drop(honest.take(Body::Veto(stage.veto(&stage.operators[1], &proposal))));
    stage.faulty.feed(&HONEST, &honest).await;
    assert_eq!(honest.size(), branch.size());
    stage.cosigned(&honest.checkpoint(honest.size()), &HONEST).await;
    stage.only(&head, &[1]).await;
    stage.is_not_certified(&branch, index + 1).await;

    // And if all coordinators lied: an agent that has accepted the first one's token sees the fork
    // by the other leaf under it.
    let forged = stage.faulty.shows_with(&branch, index + 1, &stage.deployment.stolen_keys());
    let forged = forged.expect("its own signatures are all good");
    assert_eq!(forged.token, accepted.token);
    assert_ne!(forged.leaf, accepted.leaf);
}

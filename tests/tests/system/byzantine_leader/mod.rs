//! With n = 4, f = 1 and k = 3, a Byzantine Raft leader gets no certificate that an agent accepts (*authority*,
//! *veto-final*, *log-append-only*).
//!
//! The three honest coordinators are real processes. Each test first shows that the attack arrived: it was applied, or
//! explicitly refused.

mod cancels;
mod claims;
mod clock;
mod follower;
mod forged;
mod forks;
mod refusals;
mod removal;
mod snapshot;
mod stage;
mod stops;
mod withheld;

use stage::{HONEST, Stage};

/// The same rig, no lie: without this the other tests would prove nothing.
#[tokio::test(flavor = "multi_thread")]
async fn an_honest_leaders_decision_is_certified() {
    let mut stage = Stage::begin().await;
    let mut branch = stage.base.clone();
    let proposal = stage.halt("service:a");
    let index = stage.decide(&mut branch, &proposal, stage.majority());
    stage.faulty.feed(&HONEST, &branch).await;
    let head = stage.leader_cosigns(&branch).await;
    stage.cosigned(&head, &stage.everybody()).await;
    let certificate = stage.faulty.shows(&branch, index).await.expect("a good certificate");
    assert_eq!(certificate.decision.proposal.id(), proposal.id());
    assert_eq!(certificate.token.number.get(), 1);
}

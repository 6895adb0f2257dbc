//! The leader stamps log time. These tests bound the effect of its wrong clock.

use std::time::Duration;

use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::preflight;
use quorate_attest::proposal::Proposal;
use quorate_attest::refusal::Cause;
use quorate_attest::remediation::Kind;
use quorate_attest::vote::VoteChoice;
use quorate_core::Body;
use quorate_tests::byzantine::branch::Branch;
use quorate_tests::client::{now, vote_note};

use crate::byzantine_leader::stage::{HONEST, Stage};

/// Opens a proposal and has a majority approve it, in entries that are dated `time`.
fn approve_at(stage: &Stage, branch: &mut Branch, time: LogTime, proposal: &Proposal) {
    drop(branch.take_at(time, stage.executor_reports(2, time)));
    drop(branch.take_at(time, Body::Open(proposal.clone())));
    if preflight::is_required(&stage.deployment.charter.statement, proposal) {
        drop(branch.take_at(time, stage.executor_is_ready(proposal, time)));
    }
    for voter in stage.majority() {
        drop(branch.take_at(time, Body::Vote(vote_note(voter, proposal, VoteChoice::Approve))));
    }
}

/// (d) A clock an hour ahead.
#[tokio::test(flavor = "multi_thread")]
async fn followers_refuse_entries_dated_an_hour_ahead() {
    let mut stage = Stage::begin().await;
    let mut branch = stage.base.clone();
    let hour = Span::from_secs(3_600);
    let proposal = stage.halt("service:a");
    approve_at(&stage, &mut branch, now().saturating_add(hour), &proposal);
    let (index, _) = branch.decision();
    stage.faulty.give(&HONEST, &branch);
    for id in HONEST {
        let (code, why) = stage.faulty.feed_of(id).refused().await;
        assert_eq!(code, tonic::Code::Aborted, "{why}");
        assert!(why.contains("ahead of this coordinator's clock"), "{why}");
    }
    let head = stage.leader_cosigns(&branch).await;
    stage.only(&head, &[1]).await;
    stage.is_not_certified(&branch, index).await;
    for id in HONEST {
        assert_eq!(stage.status(id).await.log_size, 1, "nothing of it was applied");
    }

    // Log time has not moved, so the honest coordinators continue without the leader.
    stage.faulty.falls_silent();
    stage.honest_leader().await;
    let proposal = stage.halt("service:b");
    let opened = stage.operators[0].open_proposal(&proposal).await;
    opened.unwrap_or_else(|error| panic!("{error}\n{}", stage.deployment.logs()));
    for voter in stage.majority() {
        voter.vote(&proposal, VoteChoice::Approve).await.expect("a vote");
    }
    let number = stage.operators[0].decided(&proposal.id(), Duration::from_secs(30)).await;
    let cluster = &stage.deployment.cluster;
    let decision = stage.operators[0].decision(cluster, number).await.expect("a decision");
    let time = decision.time.expect("a time").seconds;
    let clock = i64::try_from(now().get() / 1_000).expect("seconds");
    assert!((clock - time).abs() < 60, "log time {time}, clock {clock}");
    // That is another head of the same size, so the forged one is never cosigned.
    stage.certified(decision.leaf_index + 1, &HONEST).await;
    assert_eq!(decision.leaf_index, index);
    stage.only(&head, &[1]).await;
}

/// (d) A clock an hour behind. Log time never falls, so the log begins an hour ago too.
#[tokio::test(flavor = "multi_thread")]
async fn cosigners_refuse_a_decision_backdated_by_an_hour_after_an_idle_period() {
    let mut stage = Stage::unfounded(3).await;
    let before = now().saturating_sub(Span::from_secs(3_600));
    let mut branch = stage.base.clone();
    drop(branch.take_at(before, Body::Found(stage.deployment.charter.clone())));
    stage.faulty.feed(&HONEST, &branch).await;
    // Late delivery is not a fault: an hour-old leaf is cosigned.
    stage.cosigned(&branch.checkpoint(1), &HONEST).await;
    // Some seconds of an idle leader: each has noted several times that nothing was on its way.
    for id in HONEST {
        stage.faulty.feed_of(id).beats(50).await;
    }
    let proposal = stage.halt("service:a");
    approve_at(&stage, &mut branch, before, &proposal);
    let (index, decision) = branch.decision();
    assert_eq!(decision.time, before, "dated back");
    stage.faulty.feed(&HONEST, &branch).await;
    stage.is_refused(&branch, index, Cause::Clock).await;
}

/// (c) Approvals dated back, so that the veto window seems to be over.
#[tokio::test(flavor = "multi_thread")]
async fn cosigners_measure_the_veto_window_by_their_own_clocks() {
    let mut stage = Stage::unfounded(5).await;
    let charter = stage.deployment.charter.clone();
    let veto = charter.statement.policy(&stage.deployment.cluster, Kind::ActivateRegion.class());
    let window = veto.expect("a policy").veto;
    assert!(window >= Span::from_secs(60), "the window is longer than this test");
    let before = now().saturating_sub(window).saturating_sub(Span::from_secs(1));

    let mut branch = stage.base.clone();
    drop(branch.take_at(before, Body::Found(charter.clone())));
    let proposal = stage.draft(&stage.operators[0], Kind::ActivateRegion, "region:east");
    approve_at(&stage, &mut branch, before, &proposal);
    drop(branch.take(Body::Tick));
    let (index, decision) = branch.decision();
    assert!(decision.approved < now().saturating_sub(window), "dated back");
    stage.faulty.feed(&HONEST, &branch).await;
    stage.applied(branch.size(), &HONEST).await;

    // The fifth operator learns of it only now, and is in time.
    stage.sends_veto(&stage.operators[4], &proposal).await;
    stage.refused(index, Cause::Vetoed, &HONEST).await;
    let head = stage.leader_cosigns(&branch).await;
    stage.only(&head, &[1]).await;
    stage.is_not_certified(&branch, index).await;
}

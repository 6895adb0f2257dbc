//! A coordinator never cosigns against a veto, on a rolled-back disk or with a wrong clock.

use std::{collections::BTreeMap, path::Path, sync::atomic::Ordering, time::Duration};

use crate::support::{
    CLUSTER, Deployment,
    steps::{
        facts_known, leader, observe_down, observe_down_at, open_request, stop_all,
        until_first_decision_is,
    },
    until, within,
};
use quorate_attest::{
    log_time::Span,
    proposal::Proposal,
    refusal::{Cause, Refusal},
    remediation::Kind,
    signed::Signed,
    vote::VoteChoice,
};
use quorate_coordinator::{Config, Coordinator, Running, StartError, notify};
use quorate_platform::identity::Role;
use quorate_proto::{
    client::Client,
    pb::v1::{self as pb, DecisionState, GetStatusRequest, SubmitVoteRequest, VetoProposalRequest},
};

async fn open_and_approve(deployment: &Deployment, client: &Client, nonce: u8, voters: &[&str]) {
    let proposal = deployment.proposal("ana", "n1", nonce);
    approve(deployment, client, &proposal, voters).await;
}

async fn approve(deployment: &Deployment, client: &Client, proposal: &Proposal, voters: &[&str]) {
    client.open_proposal(open_request(proposal)).await.unwrap();
    for voter in voters {
        let note = deployment.vote(proposal, VoteChoice::Approve, voter);
        client.submit_vote(SubmitVoteRequest { note, ..Default::default() }).await.unwrap();
    }
}

async fn tell_down(deployment: &Deployment, sequence: u64) {
    observe_down(deployment, sequence).await;
    let client = deployment.client(Role::Reader, "eve");
    until("facts are replicated", || async {
        let request = pb::ListFactsRequest { cluster: CLUSTER.to_owned(), ..Default::default() };
        let facts = client.list_facts(request).await.ok()?.facts;
        (facts.iter().filter(|fact| fact.fresh).count() == 9).then_some(())
    })
    .await;
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).unwrap();
        }
    }
}

async fn certified(client: &Client) -> u64 {
    let status = client.get_status(GetStatusRequest::default()).await.unwrap();
    status.head.map_or(0, |head| head.size)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_restored_from_a_copy_exits_before_it_signs_or_votes() {
    let deployment = Deployment::new(3, 0);
    let mut running = deployment.start_all().await;
    let ana = deployment.client(Role::Operator, "ana");
    let data = deployment.folder(3).join("data");
    let kept = deployment.directory.path().join("copy-of-3");

    // A copy of a stopped coordinator's disk.
    running.remove(&3).unwrap().shutdown().await;
    copy(&data, &kept);
    let third = deployment.start(3).await;
    within("ready again", third.ready()).await;
    running.insert(3, third);

    // It signs larger heads.
    tell_down(&deployment, 1).await;
    open_and_approve(&deployment, &ana, 1, &["n2", "n3"]).await;
    let target = until("certified", || async {
        let size = certified(&ana).await;
        (size >= 2).then_some(size)
    })
    .await;
    until("it has cosigned that head too", || async {
        let signed = running[&3].signer().state().borrow().signed;
        (signed >= target).then_some(())
    })
    .await;
    let before = running[&1].handle().applied_index();

    // Its disk goes back in time.
    running.remove(&3).unwrap().shutdown().await;
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(&kept, &data).unwrap();
    let refused = within("an answer of its peers", Box::pin(deployment.try_start(3))).await;
    let Err(StartError::RolledBack(found)) = refused else { panic!("it takes part again") };
    assert!(found.theirs > found.own, "{found}");
    assert!(running[&1].handle().applied_index() >= before);
    stop_all(running).await;

    // The refusal outlasts its witnesses.
    let again = within("the refusal", Box::pin(deployment.try_start(3))).await;
    let Err(again) = again else { panic!("the rollback is forgotten") };
    assert!(again.to_string().contains(&found.to_string()), "{again}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_disk_stops_when_its_only_witness_returns() {
    let deployment = Deployment::new(3, 0);
    stop_all(deployment.start_all().await).await;
    let data = deployment.folder(3).join("data");
    let kept = deployment.directory.path().join("copy-of-3");
    copy(&data, &kept);

    // Only coordinator 1 sees it sign a larger head.
    let running = deployment.start_some([1, 3]).await;
    observe_down_at(&deployment, &[1, 3], 1).await;
    let ana = deployment.client_of(Role::Operator, "ana", [1, 3]);
    facts_known(&ana, 9).await;
    open_and_approve(&deployment, &ana, 1, &["n2", "n3"]).await;
    let witness = deployment.client_of(Role::Operator, "ana", [1]);
    until("certified", || async { (certified(&witness).await >= 2).then_some(()) }).await;
    stop_all(running).await;
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(&kept, &data).unwrap();

    let running = deployment.start_some([2, 3]).await;
    let config = Config::load(&deployment.configs[&1]).unwrap();
    let _answering = Coordinator::open(config, notify::Settings::default(), |_| Default::default())
        .await
        .unwrap();
    let fault = within("the late answer", running[&3].faulted()).await;
    assert!(fault.to_string().contains("the disk was rolled back"), "{fault}");
    assert!(data.join("rolled-back").exists());
    stop_all(running).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_veto_that_only_cosigners_hold_keeps_a_decision_from_being_certified() {
    let deployment = Deployment::new(3, 0);
    let running = deployment.start_all().await;
    let ana = deployment.client(Role::Operator, "ana");
    tell_down(&deployment, 1).await;
    let proposal = deployment.proposal("ana", "n1", 1);
    let veto = deployment.veto(&proposal, "cyd");
    // Held by everybody before the machine knows the proposal: the log refuses it, they keep it.
    let told = deployment
        .client(Role::Operator, "cyd")
        .veto_everywhere(VetoProposalRequest { note: veto, ..Default::default() })
        .await;
    assert!(told.iter().all(|(_, answer)| answer.is_err()), "there is nothing to veto yet");
    approve(&deployment, &ana, &proposal, &["n2", "n3"]).await;
    // All three refuse; n - k + 1 + f = 2 refusals void it, and the log goes on.
    let decision = until_first_decision_is(&ana, DecisionState::Voided).await;
    let size = until("a head with the void is certified", || async {
        let size = certified(&ana).await;
        (size > decision.leaf_index + 1).then_some(size)
    })
    .await;
    assert!(size >= 3);
    stop_all(running).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_an_hour_ahead_is_replaced_without_advancing_log_time() {
    let deployment = Deployment::new(3, 0);
    let running = deployment.start_all().await;
    let ana = deployment.client(Role::Operator, "ana");
    let status = ana.get_status(GetStatusRequest::default()).await.unwrap();
    let old = status.leader_id;
    deployment.shifts[&old].store(3_600_000, Ordering::Relaxed);
    // Its writes are refused at the followers' doors, until somebody else leads.
    let answer = ana
        .clone()
        .with_deadline(Duration::from_secs(25))
        .open_proposal(open_request(&deployment.proposal("ana", "n1", 1)))
        .await;
    assert!(answer.is_ok(), "{answer:?}");
    let status = ana.get_status(GetStatusRequest::default()).await.unwrap();
    assert_ne!(status.leader_id, old);
    let log_time = status.read.unwrap().log_time.unwrap().seconds;
    let now = i64::try_from(crate::support::now().get() / 1_000).unwrap();
    assert!(log_time < now + 5, "log time was moved by {} s", log_time - now);
    stop_all(running).await;
}

/// Regression: with one of three coordinators down, a brief jump of the leader's clock blocked
/// writes for an hour (simulation seed 1976941947).
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_an_hour_ahead_does_not_block_writes_while_its_vote_is_needed() {
    let deployment = Deployment::new(3, 0);
    let mut running = deployment.start_all().await;
    let old = until("somebody leads", || async { leader(&running) }).await;
    let stopped = running.keys().copied().find(|id| *id != old).unwrap();
    running.remove(&stopped).unwrap().abort().await;
    let ana = deployment.client_of(Role::Operator, "ana", running.keys().copied());
    let open = async |nonce: u8| {
        ana.open_proposal(open_request(&deployment.proposal("ana", "n1", nonce))).await.ok()
    };
    until("two of three write", || open(1)).await;
    // An entry that only this leader has would make its log the longest, and nobody would take it.
    deployment.shifts[&old].store(3_600_000, Ordering::Relaxed);
    until("the other one leads", || open(2)).await;
    assert!(!running[&old].handle().leads());
    stop_all(running).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_an_hour_behind_gets_no_decision_certified() {
    const HOUR_MS: i64 = 3_600_000;
    let deployment = Deployment::new(4, 1);
    let set = |id: u64, shift_ms: i64| deployment.shifts[&id].store(shift_ms, Ordering::Relaxed);
    // Everybody is an hour behind, so the log begins an hour ago.
    (1..=4).for_each(|id| set(id, -HOUR_MS));
    let running = deployment.start_all().await;
    let ana = deployment.client(Role::Operator, "ana");
    until("the charter is certified", || async { (certified(&ana).await >= 1).then_some(()) })
        .await;
    // Whoever follows has its clock set right.
    let slow = ana.get_status(GetStatusRequest::default()).await.unwrap().leader_id;
    let followers: Vec<&Running> =
        running.values().filter(|one| one.handle().own() != slow).collect();
    followers.iter().for_each(|one| set(one.handle().own(), 0));
    let soon = crate::support::now();
    for one in &followers {
        until("it has found the leader calm", || async {
            one.signer().state().borrow().calm.filter(|at| *at >= soon)
        })
        .await;
    }
    assert!(running[&slow].handle().leads(), "it leads all the while");

    // The executor has reported, by the leader's clock.
    let observed = crate::support::now().saturating_sub(Span::from_millis(HOUR_MS.unsigned_abs()));
    let note = deployment.observe_at(observed, "n1", 1, &[("n1", "up")]);
    deployment.client(Role::Agent, "n1").observe_everywhere(pb::ObserveRequest { note }).await;
    facts_known(&ana, 1).await;

    // Operators approve what rests on no facts: only its date is wrong.
    let mut proposal = deployment.proposal_of("ana", Kind::Halt, "n1", 1);
    proposal.target = "service:a".parse().unwrap();
    approve(&deployment, &ana, &proposal, &["ana", "ben"]).await;
    for one in &followers {
        let refusal = until("it refuses", || async {
            let own = |refusal: &Signed<Refusal>| {
                refusal.lines[0].name.ends_with(&format!("/{}", one.handle().own()))
            };
            one.signer().refusals().iter().find(|refusal| own(refusal)).cloned()
        })
        .await;
        assert_eq!(refusal.statement.cause, Cause::Clock);
    }
    until_first_decision_is(&ana, DecisionState::Voided).await;
    stop_all(running).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_peer_is_not_dialed_in_a_hot_loop() {
    let deployment = Deployment::new(3, 0);
    let mut running = deployment.start_all().await;
    let leader = running.values().find(|one| one.handle().leads()).unwrap().handle().own();
    let dead = (1..=3).find(|id| *id != leader).unwrap();
    running.remove(&dead).unwrap().abort().await;
    let peers = running[&leader].handle().peers().clone();
    tokio::time::sleep(Duration::from_secs(1)).await;
    let before = peers.dials(dead);
    tokio::time::sleep(Duration::from_secs(3)).await;
    let dials = peers.dials(dead) - before;
    // Heartbeats every 100 ms, the log lane and the exchange backing off: tens, not thousands.
    assert!(dials < 100, "{dials} dials in 3 s");
    assert!(dials > 0, "the test measures nothing");
    stop_all(running).await;
}

/// One more leaf, which the others certify and the third judges. Returns how many there are then.
async fn another_leaf(deployment: &Deployment, running: &BTreeMap<u64, Running>, nonce: u8) -> u64 {
    let ana = deployment.client(Role::Operator, "ana");
    let proposal = deployment.proposal("ana", "n1", nonce);
    approve(deployment, &ana, &proposal, &[]).await;
    let note = deployment.veto(&proposal, "cyd");
    ana.veto_proposal(VetoProposalRequest { note, ..Default::default() }).await.unwrap();
    let size = u64::from(nonce) + 1;
    until("it is certified", || async { (certified(&ana).await >= size).then_some(()) }).await;
    until("the third has judged it", || async {
        (running[&3].signer().state().borrow().judged >= size).then_some(())
    })
    .await;
    size
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_coordinator_cosigns_again_once_its_fast_clock_is_corrected() {
    let deployment = Deployment::new(3, 0);
    let running = deployment.start_all().await;
    let signed = || running[&3].signer().state().borrow().signed;
    until("it cosigns the charter", || async { (signed() >= 1).then_some(()) }).await;
    deployment.shifts[&3].store(3_600_000, Ordering::Relaxed);
    for nonce in 1..=3 {
        another_leaf(&deployment, &running, nonce).await;
    }
    deployment.shifts[&3].store(0, Ordering::Relaxed);
    // What it signed meanwhile would say nothing: it has to sign what comes now.
    let size = another_leaf(&deployment, &running, 4).await;
    until("it cosigns what comes next", || async { (signed() >= size).then_some(()) }).await;
    stop_all(running).await;
}

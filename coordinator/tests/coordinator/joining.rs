//! A coordinator that was away too long and a new one both get a snapshot, catch up and cosign.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use crate::support::{
    Deployment,
    steps::{
        certificate, decide, facts_known, first_decision, leader, observe_down_at, open_request,
        stop_all, until_equal,
    },
    until, within,
};
use quorate_attest::{
    certificate::{Trusted, verify_certificate},
    charter::Charter,
    log_time::Span,
    signed::Signed,
};
use quorate_coordinator::{Config, Running, replica::handle::Submission};
use quorate_core::Body;
use quorate_platform::identity::Role;
use quorate_proto::{
    client::{ChannelOptions, Client, Endpoint, Transport, channel, tcp},
    pb::{
        raft::v1::{Envelope, PresentRequest, amendments_client::AmendmentsClient},
        v1::{self as pb, VetoProposalRequest},
    },
};

/// Opens a proposal and has it vetoed: one leaf that holds no slot.
async fn open_and_veto(deployment: &Deployment, client: &Client, nonce: u8) {
    let proposal = deployment.proposal("ana", "n2", nonce);
    client.open_proposal(open_request(&proposal)).await.unwrap();
    let note = deployment.veto(&proposal, "cyd");
    client.veto_proposal(VetoProposalRequest { note, ..Default::default() }).await.unwrap();
}

/// Waits until a coordinator has cosigned a head with everything in it that it has now.
async fn cosigns(coordinator: &Running) -> u64 {
    let size = coordinator.handle().leaves().size().get();
    until("it cosigns", || async {
        let signed = coordinator.signer().state().borrow().signed;
        (signed >= size).then_some(())
    })
    .await;
    size
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_coordinator_that_missed_purged_entries_catches_up_by_snapshot_and_cosigns() {
    let deployment = Deployment::new(3, 0);
    for path in deployment.configs.values() {
        let text = std::fs::read_to_string(path).unwrap();
        let text = text.replace("snapshot_entries = 1000", "snapshot_entries = 100");
        std::fs::write(path, text).unwrap();
    }
    let mut running = deployment.start_all().await;
    let ana = deployment.client(Role::Operator, "ana");
    first_decision(&deployment, &ana).await;
    let (away, size_before) = {
        let away = running.remove(&3).unwrap();
        let known = (away.handle().raft_view().last_index, away.handle().leaves().size().get());
        away.shutdown().await;
        known
    };

    // More entries and leaves than the leader keeps for it.
    for nonce in 10..20 {
        open_and_veto(&deployment, &ana, nonce).await;
    }
    let here = until("a leader", || async { leader(&running) }).await;
    within("the log is purged", async {
        while running[&here].handle().raft_view().purged_index <= away {
            let ticked = running[&here].handle().propose(Submission::internally(Body::Tick)).await;
            ticked.unwrap().outcome.unwrap();
        }
    })
    .await;

    let third = deployment.start(3).await;
    within("ready again", third.ready()).await;
    running.insert(3, third);
    let reader = || deployment.client(Role::Reader, "eve");
    let (size, _) = until_equal(reader(), 3).await;
    assert!(size >= size_before + 10, "{size} leaves, {size_before} before");
    let head = |id: u64| running[&id].handle().leaves().view().unwrap().head().unwrap();
    let heads = [head(1), head(2), head(3)];
    assert!(heads.iter().all(|head| *head == heads[0]), "{heads:?}");
    open_and_veto(&deployment, &ana, 30).await;
    until_equal(reader(), 3).await;
    assert!(cosigns(&running[&3]).await > size);
    assert_eq!(running[&3].signer().state().borrow().stopped, None);
    stop_all(running).await;
}

/// Signed by every operator.
fn signed(deployment: &Deployment, charter: Charter) -> Signed<Charter> {
    let lines = deployment.operators.values().map(|operator| operator.sign(&charter));
    let lines = lines.collect();
    Signed::new(charter, lines)
}

/// The first charter of a deployment of four: only three of them are in it yet.
fn three(deployment: &Deployment) -> Signed<Charter> {
    let all = deployment.charter.statement.clone();
    let mut three = Charter { faults: 0, threshold: 2, ..all };
    three.coordinator.truncate(3);
    signed(deployment, three)
}

/// The same coordinators and numbers as `like`, as the successor of `before`.
fn next(deployment: &Deployment, before: &Charter, like: &Charter) -> Signed<Charter> {
    let epoch = before.epoch.next().unwrap();
    signed(deployment, Charter { epoch, previous: Some(before.id()), ..like.clone() })
}

fn hand_out(
    deployment: &Deployment,
    ids: impl IntoIterator<Item = u64>,
    charter: &Signed<Charter>,
) {
    for id in ids {
        std::fs::write(deployment.folder(id).join("charter.leaf"), charter.to_bytes()).unwrap();
    }
}

async fn amend(deployment: &Deployment, charter: &Signed<Charter>) {
    let ana = deployment.client_of(Role::Operator, "ana", 1..=3);
    let request = pb::AmendCharterRequest { note: charter.to_bytes(), ..Default::default() };
    until("the charter is amended", || async { ana.amend_charter(request.clone()).await.ok() })
        .await;
}

/// Waits until Raft knows exactly `nodes`, of whom exactly `voters` vote.
async fn until_members(
    running: &BTreeMap<u64, Running>,
    nodes: impl IntoIterator<Item = u64>,
    voters: impl IntoIterator<Item = u64>,
) {
    let nodes: Vec<u64> = nodes.into_iter().collect();
    let voters: BTreeSet<u64> = voters.into_iter().collect();
    until("Raft follows the charter", || async {
        let view = running[&leader(running)?].handle().raft_view();
        let sets: Vec<BTreeSet<u64>> =
            view.voters.iter().map(|set| set.iter().copied().collect()).collect();
        let is_same = sets == [voters.clone()] && view.nodes.keys().copied().eq(nodes.clone());
        is_same.then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fourth_coordinator_that_never_starts_can_be_removed_and_join_later() {
    let deployment = Deployment::new(4, 1);
    let (with_three, all) = (three(&deployment), deployment.charter.statement.clone());
    hand_out(&deployment, 1..=3, &with_three);
    let mut running = deployment.start_some(1..=3).await;
    let four = next(&deployment, &with_three.statement, &all);
    amend(&deployment, &four).await;
    until_members(&running, 1..=4, 1..=3).await;

    let three_again = next(&deployment, &four.statement, &with_three.statement);
    amend(&deployment, &three_again).await;
    until_members(&running, 1..=3, 1..=3).await;

    let four_again = next(&deployment, &three_again.statement, &all);
    amend(&deployment, &four_again).await;
    until_members(&running, 1..=4, 1..=3).await;
    hand_out(&deployment, [4], &four_again);
    running.extend(deployment.start_some([4]).await);
    until_members(&running, 1..=4, 1..=4).await;
    stop_all(running).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_startup_check_uses_the_threshold_of_the_newest_charter() {
    let deployment = Deployment::new(4, 1);
    let (with_three, all) = (three(&deployment), deployment.charter.statement.clone());
    hand_out(&deployment, 1..=3, &with_three);
    let mut running = deployment.start_some(1..=3).await;
    let four = next(&deployment, &with_three.statement, &all);
    amend(&deployment, &four).await;
    hand_out(&deployment, [4], &four);
    running.extend(deployment.start_some([4]).await);
    until_members(&running, 1..=4, 1..=4).await;
    until_equal(deployment.client(Role::Reader, "eve"), 4).await;
    stop_all(running).await;

    // Two of four give each other one answer: enough by the files, which are of the first charter.
    let pair = deployment.start_some([1, 2]);
    tokio::pin!(pair);
    let alone = tokio::time::timeout(Duration::from_secs(3), &mut pair).await;
    assert!(alone.is_err(), "one answer is n - k + 1 of three with f = 0, not of four with f = 1");
    let (pair, third) = tokio::join!(pair, deployment.start_some([3]));
    stop_all(pair.into_iter().chain(third).collect()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fourth_coordinator_joins_by_the_charter_and_its_cosignature_counts() {
    let mut deployment = Deployment::new(4, 1);
    let three = three(&deployment);
    let four = next(&deployment, &three.statement, &deployment.charter.statement);
    hand_out(&deployment, 1..=3, &three);
    hand_out(&deployment, [4], &four);
    let mut running = deployment.start_some(1..=3).await;
    amend(&deployment, &four).await;
    deployment.charter = four;
    running.extend(deployment.start_some([4]).await);
    until_members(&running, 1..=4, 1..=4).await;

    // Three of four certify, and one of the first three is gone.
    let gone = (1..=3).find(|id| leader(&running) != Some(*id)).unwrap();
    running.remove(&gone).unwrap().abort().await;
    let rest: Vec<u64> = running.keys().copied().collect();
    let ana = deployment.client_of(Role::Operator, "ana", rest.clone());
    observe_down_at(&deployment, &rest, 1).await;
    facts_known(&ana, 9).await;
    let decision = decide(&deployment, &ana, 1).await;
    let proof = certificate(&ana, decision.leaf_index).await;
    let trusted = Trusted::pin(deployment.charter.statement.clone());
    verify_certificate(&proof, &trusted, crate::support::now()).unwrap();
    assert!(String::from_utf8_lossy(&proof).contains("/coordinator/4 "), "its line is among them");
    let reader = deployment.client_of(Role::Reader, "eve", running.keys().copied());
    until_equal(reader, 4).await;
    stop_all(running).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_leader_transfers_leadership_and_redirects_its_clients() {
    let mut deployment = Deployment::new(4, 1);
    let mut running = deployment.start_all().await;
    let removed = until("a leader", || async { leader(&running) }).await;
    let first = deployment.charter.statement.clone();
    let mut rest = Charter { faults: 0, threshold: 2, ..first.clone() };
    rest.coordinator.retain(|key| first.node_id(key.name()) != Some(removed));
    deployment.charter = next(&deployment, &first, &rest);
    amend(&deployment, &deployment.charter).await;
    let still_running = running.remove(&removed).unwrap();
    until_members(&running, rest.node_ids(), rest.node_ids()).await;
    let removed_first = [removed].into_iter().chain(rest.node_ids());
    open_and_veto(&deployment, &deployment.client_of(Role::Operator, "ana", removed_first), 1)
        .await;
    still_running.abort().await;
    stop_all(running).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_coordinator_that_missed_two_amendments_catches_up_from_those_they_added() {
    let deployment = Deployment::new(5, 0);
    let first = three(&deployment);
    let mut last_three = first.statement.clone();
    last_three.coordinator = deployment.charter.statement.coordinator[2..].to_vec();
    let second = next(&deployment, &first.statement, &first.statement);
    let third = next(&deployment, &second.statement, &last_three);
    hand_out(&deployment, 1..=3, &first);
    hand_out(&deployment, 4..=5, &third);
    let mut running = deployment.start_some(1..=3).await;
    running.remove(&3).unwrap().shutdown().await;
    amend(&deployment, &second).await;
    amend(&deployment, &third).await;

    // Both voters that run are removed, so one of them has to complete the change.
    let (fourth, fifth) = tokio::join!(deployment.start(4), deployment.start(5));
    running.extend([(4, fourth), (5, fifth)]);
    for id in [4, 5] {
        until("it has the log", || async { running[&id].handle().in_force().map(drop) }).await;
    }
    until_members(&running, 3..=5, 3..=5).await;
    for id in [1, 2] {
        running.remove(&id).unwrap().abort().await;
    }

    running.extend(deployment.start_some([3]).await);
    until_equal(deployment.client_of(Role::Reader, "eve", 3..=5), 3).await;
    assert_eq!(running[&3].handle().in_force().unwrap().charter, third.statement);
    stop_all(running).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_presented_amendment_counts_only_with_the_signatures_of_the_known_operators() {
    let deployment = Deployment::new(4, 1);
    let first = three(&deployment);
    let genuine = next(&deployment, &first.statement, &deployment.charter.statement);
    hand_out(&deployment, [1], &first);
    let address = Config::load(&deployment.configs[&1]).unwrap().peers[&1].clone();
    let transport = Transport::tls(&deployment.material(Role::Coordinator, "4")).unwrap();
    let link = channel(&Endpoint { id: 1, address }, &transport, ChannelOptions::default(), &tcp());
    let client = AmendmentsClient::new(link.unwrap());
    let present = |charter: Vec<u8>| {
        let envelope = Envelope { origin: first.statement.origin.to_string(), from: 4, to: 1 };
        let request = PresentRequest { envelope: Some(envelope), charter: charter.into() };
        let mut client = client.clone();
        async move { client.present(request).await.map(|it| it.into_inner().wants_charters) }
    };
    let presenting = async {
        assert!(until("it listens", || async { present(Vec::new()).await.ok() }).await);
        let (mut too_few, mut forged) = (genuine.clone(), genuine.clone());
        too_few.lines.truncate(1);
        forged.statement.max_age = Span::from_secs(601);
        for charter in [too_few, forged] {
            let refused = present(charter.to_bytes()).await.unwrap_err();
            assert!(refused.message().contains("does not amend"), "{refused}");
        }
        let after_a_gap = next(&deployment, &genuine.statement, &genuine.statement);
        assert!(present(after_a_gap.to_bytes()).await.unwrap(), "it is still not accepted");
        assert!(!present(genuine.to_bytes()).await.unwrap(), "it is accepted");
    };
    tokio::select! {
        _ = deployment.start(1) => panic!("it started without an answer from a peer"),
        () = presenting => {}
    }
}

//! `inferadb-ledger` against the fake ledger: in each test a naive adapter would say success.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::id::Digest;
use quorate_attest::reading;
use quorate_attest::remediation::Kind;
use quorate_harness::process::write_executable;
use quorate_harness::wait;
use quorate_member::primitive::PrepareRefused;
use quorate_member::primitive::witness::Measure;
use quorate_member::probe::{Probe, Reading};
use quorate_node::action::{Adapter, Prepared};
use quorate_proto::foreign::ledger::admin_service_client::AdminServiceClient;
use quorate_proto::foreign::ledger::health_service_client::HealthServiceClient;
use quorate_proto::foreign::ledger::{HealthCheckRequest, LeaveClusterRequest};
use tokio::sync::Mutex;
use tokio::task::JoinHandle;

use super::ledger::{Version, World, serve};
use crate::common::adapter::{SOON, action_with, configured, order, paused_once, try_prepare};
use crate::common::eventually;

const VAULTS: [(u64, u64); 2] = [(1, 10), (1, 11)];
/// The checks right before an effect get a third of it.
const EXECUTE: Duration = Duration::from_secs(12);

struct Site {
    world: Arc<Mutex<World>>,
    urls: Vec<String>,
    nodes: Vec<JoinHandle<()>>,
    adapter: Arc<dyn Adapter>,
    directory: tempfile::TempDir,
}

impl Site {
    async fn kill(&mut self, id: usize) {
        self.nodes[id - 1].abort();
        let _aborted = (&mut self.nodes[id - 1]).await;
    }

    /// A channel to n1, for a naive caller.
    async fn naive(&self) -> tonic::transport::Channel {
        let endpoint = tonic::transport::Endpoint::from_shared(self.urls[0].clone());
        endpoint.expect("a URL").connect().await.expect("connected")
    }

    async fn prepare(&self, kind: Kind, target: &str, params: &[&str]) -> Prepared {
        try_prepare(&*self.adapter, &action_with(kind, target, params)).await.expect("prepared")
    }
}

fn unmet(prepared: &Prepared) -> &str {
    prepared.unmet().map_or("", |unmet| unmet.name.as_str())
}

/// Three members and a fourth node that waits; n1 leads.
async fn site(change: impl FnOnce(&mut World)) -> Site {
    let members: BTreeMap<u64, bool> = (1..=3).map(|id| (id, true)).collect();
    let tips: BTreeMap<_, _> = VAULTS.into_iter().map(|key| (key, (5, 9))).collect();
    let mut world = World {
        members: (1..=3).map(|id| (id, members.clone())).collect(),
        leader: 1,
        tips: (1..=3).map(|id| (id, tips.clone())).collect(),
        ..World::default()
    };
    change(&mut world);
    let world = Arc::new(Mutex::new(world));
    let (mut urls, mut nodes) = (Vec::new(), Vec::new());
    for id in 1..=4 {
        let (url, node) = serve(id, &world).await;
        urls.push(url);
        nodes.push(node);
    }
    let directory = tempfile::tempdir().expect("directory");
    let copy = directory.path().join("copy");
    std::fs::write(&copy, "the data").expect("write");
    let copied = serde_json::json!({ "digest": Digest::of(b"the data").to_string(), "path": copy });
    let copier = directory.path().join("copier");
    write_executable(&copier, &format!("#!/bin/sh\ncat > /dev/null; echo '{copied}'\n"));
    let table = |count: usize| {
        let node =
            |(at, url): (usize, &String)| format!("{{ member = \"n{}\", url = {url:?} }}", at + 1);
        let nodes: Vec<String> = urls.iter().take(count).enumerate().map(node).collect();
        format!(
            "[adapter.inferadb-ledger]\ncaller = 7\nverify_ms = 1500\n\
             forensic_copy = [{copier:?}]\nnodes = [{}]",
            nodes.join(", ")
        )
    };
    let adapter = configured(Kind::RemoveMember, &table(4));
    Site { world, urls, nodes, adapter, directory }
}

#[tokio::test]
async fn a_dead_member_is_removed_at_the_leader_and_gone_on_every_node() {
    let mut site = site(|world| world.leader = 2).await;
    site.kill(3).await;
    let prepared = site.prepare(Kind::RemoveMember, "member:n3", &["node-id 3"]).await;
    assert_eq!(prepared.unmet(), None, "{prepared:?}");
    let executed = site.adapter.execute(&prepared, &order(EXECUTE)).await;
    assert_eq!(executed.answer, Answer::Applied, "{executed:?}");
    let verdict = site.adapter.verify(&prepared, SOON).await;
    assert_eq!(verdict.effect, Effect::Effective, "{verdict:?}");
    assert_eq!(verdict.after.get("members:n1"), &Measure::Value("1 2".into()));
    let again = site.adapter.execute(&prepared, &order(EXECUTE)).await;
    assert_eq!(again.answer, Answer::AlreadyApplied, "{again:?}");
    assert_eq!(site.world.lock().await.calls, 1);
}

#[tokio::test]
async fn a_starved_agent_does_not_take_a_member_for_dead() {
    let site = site(|_| {}).await;
    let prepared = paused_once(site.prepare(Kind::RemoveMember, "member:n3", &["node-id 3"])).await;
    assert!(prepared.unmet().is_some(), "{prepared:?}");
    assert_eq!(prepared.witness.get("members:n3"), &Measure::Value("1 2 3".into()));
}

/// `LeaveCluster` reports success for an unknown id.
#[tokio::test]
async fn removing_an_unknown_id_is_refused_although_the_call_reports_success() {
    let site = site(|_| {}).await;
    let mut naive = AdminServiceClient::new(site.naive().await);
    let said = naive.leave_cluster(LeaveClusterRequest { node_id: 99 }).await.expect("an answer");
    assert!(said.into_inner().success, "the naive answer");
    let params = ["node-id 99", "alive yes"];
    let prepared = site.prepare(Kind::RemoveMember, "member:n4", &params).await;
    assert_eq!(unmet(&prepared), "is-member");
    let executed = site.adapter.execute(&prepared, &order(EXECUTE)).await;
    assert_eq!(executed.answer, Answer::RefusedPrecondition, "{executed:?}");
    assert_eq!(site.world.lock().await.calls, 1, "the naive one only");
}

/// A follower refuses with an OK gRPC status. Three members without a leader are no effect.
#[tokio::test]
async fn a_removal_that_reports_success_and_removes_no_member_is_ineffective() {
    let mut site = site(|world| world.only_says = true).await;
    site.kill(3).await;
    let prepared = site.prepare(Kind::RemoveMember, "member:n3", &["node-id 3"]).await;
    assert_eq!(site.adapter.execute(&prepared, &order(EXECUTE)).await.answer, Answer::Applied);
    let verdict = site.adapter.verify(&prepared, SOON).await;
    assert_eq!(verdict.effect, Effect::Ineffective, "{verdict:?}");
    site.world.lock().await.leader = 0;
    let verdict = site.adapter.verify(&prepared, SOON).await;
    assert_eq!(verdict.effect, Effect::Ineffective, "{verdict:?}");
    let again = site.adapter.execute(&prepared, &order(EXECUTE)).await;
    assert_eq!(again.answer, Answer::RefusedPrecondition, "no leader: {again:?}");
}

#[tokio::test]
async fn a_node_that_waits_to_join_shows_no_removal() {
    let mut site = site(|_| {}).await;
    site.kill(3).await;
    let prepared = site.prepare(Kind::RemoveMember, "member:n3", &["node-id 3"]).await;
    site.kill(1).await;
    site.kill(2).await;
    let executed = site.adapter.execute(&prepared, &order(EXECUTE)).await;
    assert_eq!(executed.answer, Answer::RefusedPrecondition, "{executed:?}");
}

/// The ledger itself would let three become one.
#[tokio::test]
async fn a_removal_that_leaves_no_live_majority_is_refused() {
    let mut site = site(|_| {}).await;
    site.kill(2).await;
    let params = ["node-id 3", "alive yes"];
    let prepared = site.prepare(Kind::RemoveMember, "member:n3", &params).await;
    assert_eq!(unmet(&prepared), "quorum-floor");
    let answering = site.prepare(Kind::RemoveMember, "member:n3", &["node-id 3"]).await;
    assert!(answering.preconditions.iter().any(|c| c.name == "target-silent"), "{answering:?}");
    assert_eq!(site.world.lock().await.calls, 0);
}

/// The health page says HEALTHY with nothing left.
#[tokio::test]
async fn a_lost_vault_is_harmful_despite_a_healthy_status() {
    let mut site = site(|_| {}).await;
    site.kill(3).await;
    let prepared = site.prepare(Kind::RemoveMember, "member:n3", &["node-id 3"]).await;
    assert_eq!(site.adapter.execute(&prepared, &order(EXECUTE)).await.answer, Answer::Applied);
    site.world.lock().await.tips.clear();
    let mut naive = HealthServiceClient::new(site.naive().await);
    let health = naive.check(HealthCheckRequest::default()).await.expect("an answer");
    assert_eq!(health.into_inner().status, 1, "the naive answer: HEALTHY");
    let verdict = site.adapter.verify(&prepared, SOON).await;
    assert_eq!(verdict.effect, Effect::Harmful, "{verdict:?}");
    assert!(verdict.difference.contains("1/10"), "{verdict:?}");
}

async fn diverged(only_says: bool) -> Site {
    site(|world| {
        world.only_says = only_says;
        world.diverged.insert((1, 10));
        world.tips.get_mut(&2).expect("n2").insert((1, 10), (5, 8));
        world.tips.insert(4, world.tips[&1].clone());
    })
    .await
}

/// An agent of n1 sees that n2 diverged, and leaves it to n2's own agent.
#[tokio::test]
async fn a_vault_is_recovered_by_the_nodes_own_agent_only() {
    let site = diverged(false).await;
    let params = ["organization 1", "vault 10"];
    let prepared = site.prepare(Kind::RecoverVault, "member:n2", &params).await;
    assert_eq!(prepared.unmet(), None, "an observer sees it: {prepared:?}");
    let executed = site.adapter.execute(&prepared, &order(EXECUTE)).await;
    assert_eq!(executed.answer, Answer::RefusedPrecondition, "{executed:?}");
    let good = site.prepare(Kind::RecoverVault, "member:n1", &params).await;
    assert_eq!(unmet(&good), "replica-differs", "diverged is said cluster-wide: {good:?}");
    let other = ["organization 1", "vault 11"];
    let good = site.prepare(Kind::RecoverVault, "member:n1", &other).await;
    assert_eq!(unmet(&good), "replica-differs", "nothing to recover");
}

/// Its own replica is the one that differs.
async fn diverged_here() -> Site {
    let site = diverged(false).await;
    let mut world = site.world.lock().await;
    world.leader = 2;
    let good = world.tips[&3].clone();
    world.tips.insert(2, good);
    world.tips.get_mut(&1).expect("n1").insert((1, 10), (5, 8));
    drop(world);
    site
}

/// The call clears what it recovers: a replica that is whole or only lags is never cleared.
#[tokio::test]
async fn a_replica_is_recovered_only_if_its_own_tip_shows_that_it_diverged() {
    for (own, says_so, wanted) in [
        ((5, 8), false, ""),
        ((5, 9), true, "replica-differs"),
        ((4, 7), false, "replica-differs"),
        ((4, 7), true, ""),
        ((6, 7), true, "replica-differs"),
    ] {
        let site = diverged_here().await;
        let mut world = site.world.lock().await;
        world.tips.get_mut(&1).expect("n1").insert((1, 10), own);
        if !says_so {
            world.diverged.clear();
        }
        drop(world);
        let params = ["organization 1", "vault 10"];
        let prepared = site.prepare(Kind::RecoverVault, "member:n1", &params).await;
        assert_eq!(unmet(&prepared), wanted, "{own:?} {says_so}: {prepared:?}");
    }
}

#[tokio::test]
async fn a_vault_is_not_cleared_without_an_existing_copy() {
    let path = |name: &str, site: &Site| site.directory.path().join(name);
    for answer in [
        "",
        "{}",
        r#"{"digest":"surely","path":"/tmp"}"#,
        &format!(r#"{{"digest":"{}","path":"/nonexistent/copy"}}"#, Digest::of(b"x")),
    ] {
        let site = diverged_here().await;
        let body = format!("#!/bin/sh\ncat > /dev/null; echo '{answer}'\n");
        write_executable(&path("copier", &site), &body);
        let params = ["organization 1", "vault 10"];
        let prepared = site.prepare(Kind::RecoverVault, "member:n1", &params).await;
        let executed = site.adapter.execute(&prepared, &order(EXECUTE)).await;
        assert_eq!(executed.answer, Answer::RefusedPrecondition, "{answer}: {executed:?}");
        assert_eq!(site.world.lock().await.calls, 0);
    }
    // It catches up while it is copied.
    let site = diverged_here().await;
    let (copier, gate) = (path("copier", &site), path("gate", &site));
    let answer = std::fs::read_to_string(&copier).expect("the copier");
    let waits = format!("touch {0}; while [ -e {0} ]; do sleep 0.05; done; cat >", gate.display());
    write_executable(&copier, &answer.replacen("cat >", &waits, 1));
    let params = ["organization 1", "vault 10"];
    let prepared = site.prepare(Kind::RecoverVault, "member:n1", &params).await;
    let order = order(Duration::from_secs(20));
    let heals = async {
        eventually("it copies", || gate.exists()).await;
        site.world.lock().await.tips.get_mut(&1).expect("n1").insert((1, 10), (5, 9));
        std::fs::remove_file(&gate).expect("remove");
    };
    let (executed, ()) = tokio::join!(site.adapter.execute(&prepared, &order), heals);
    assert_eq!(executed.answer, Answer::RefusedPrecondition, "{executed:?}");
    assert!(executed.detail.contains("after the copy"), "{executed:?}");
    assert_eq!(site.world.lock().await.calls, 0);
}

/// `RecoverVault` says success and health is healthy for all; the root decides.
#[tokio::test]
async fn a_recovery_is_judged_by_the_root_of_every_node() {
    for (only_says, wanted) in [(true, Effect::Ineffective), (false, Effect::Effective)] {
        let site = diverged(only_says).await;
        // n1's own replica is the one that differs.
        {
            let mut world = site.world.lock().await;
            world.leader = 2;
            let good = world.tips[&3].clone();
            world.tips.insert(2, good);
            world.tips.get_mut(&1).expect("n1").insert((1, 10), (5, 8));
        }
        let params = ["organization 1", "vault 10"];
        let prepared = site.prepare(Kind::RecoverVault, "member:n1", &params).await;
        assert_eq!(prepared.unmet(), None, "{prepared:?}");
        let executed = site.adapter.execute(&prepared, &order(EXECUTE)).await;
        assert_eq!(executed.answer, Answer::Applied, "it says success: {executed:?}");
        assert!(site.world.lock().await.diverged.is_empty(), "the naive answer: healthy");
        let verdict = site.adapter.verify(&prepared, SOON).await;
        assert_eq!(verdict.effect, wanted, "{verdict:?}");
    }
}

/// Version B: vaults by another service, in pages, for a caller.
#[tokio::test]
async fn a_fresh_node_is_a_member_once_it_votes_on_every_node() {
    for (only_learns, wanted) in [(false, Effect::Effective), (true, Effect::Ineffective)] {
        let site = site(|world| {
            world.version = Version::B;
            world.only_says = only_learns;
        })
        .await;
        let params = ["node-id 4", "address 10.0.0.4:50051"];
        let prepared = site.prepare(Kind::AddMember, "member:n4", &params).await;
        assert_eq!(prepared.unmet(), None, "{prepared:?}");
        assert_eq!(prepared.witness.get("version:n1"), &Measure::Value("B".into()));
        assert_eq!(prepared.witness.get("vaults:n1"), &Measure::Value("2".into()), "both pages");
        let executed = site.adapter.execute(&prepared, &order(EXECUTE)).await;
        assert_eq!(executed.answer, Answer::Applied, "{executed:?}");
        let verdict = site.adapter.verify(&prepared, SOON).await;
        assert_eq!(verdict.effect, wanted, "{verdict:?}");
    }
}

#[tokio::test]
async fn each_version_is_told_from_the_others_and_lists_its_vaults() {
    for version in [Version::A, Version::A2, Version::A3, Version::B] {
        let site = site(|world| world.version = version).await;
        let params = ["node-id 4", "address 10.0.0.4:50051"];
        let before = site.prepare(Kind::AddMember, "member:n4", &params).await;
        assert_eq!(before.witness.get("version:n1"), &Measure::Value(format!("{version:?}")));
        assert_eq!(before.witness.get("position:n2"), &Measure::Value("10".into()), "{version:?}");
        assert_eq!(unmet(&before), if version == Version::A3 { "catch-up" } else { "" });
        assert!(site.world.lock().await.voted_early.is_empty(), "it could found no cluster");
    }
}

#[tokio::test]
async fn a_node_that_may_be_sent_a_snapshot_is_added_only_on_a_copy() {
    let site = site(|world| {
        world.version = Version::A2;
        world.logs = (1..=3).map(|id| (id, 5_000)).collect();
    })
    .await;
    let params = ["node-id 4", "address 10.0.0.4:50051"];
    let empty = site.prepare(Kind::AddMember, "member:n4", &params).await;
    let refusal = empty.unmet().expect("it would get no keys");
    assert!(refusal.fact.contains("hold no keys") && refusal.fact.contains("on a copy"));
    let mut world = site.world.lock().await;
    let members = world.members[&1].clone();
    world.members.insert(4, members);
    world.logs.insert(4, 4_990);
    drop(world);
    assert_eq!(unmet(&site.prepare(Kind::AddMember, "member:n4", &params).await), "");
}

/// A node that waits names no leader, and has a stale root once it has caught up.
#[tokio::test]
async fn a_new_node_with_a_stale_root_is_judged_by_its_data() {
    let site = site(|world| {
        let held = BTreeMap::from([
            (((1, 10), "a".to_owned()), vec![1]),
            (((1, 10), "b".to_owned()), vec![2]),
        ]);
        world.entities = (1..=3).map(|id| (id, held.clone())).collect();
    })
    .await;
    let prepared = site.prepare(Kind::AddMember, "member:n4", &["node-id 4", "address n4:1"]).await;
    assert_eq!(prepared.witness.get("leader:n4"), &Measure::Value("0".into()));
    assert_eq!(site.adapter.execute(&prepared, &order(EXECUTE)).await.answer, Answer::Applied);
    let verdict = site.adapter.verify(&prepared, SOON).await;
    assert_eq!(verdict.effect, Effect::Effective, "{verdict:?}");
    assert_ne!(verdict.after.get("tip:1/10:n1"), verdict.after.get("tip:1/10:n4"));
    site.world.lock().await.entities.entry(4).or_default().insert(((1, 10), "b".into()), vec![3]);
    let verdict = site.adapter.verify(&prepared, SOON).await;
    assert_eq!(verdict.effect, Effect::Harmful, "the second page differs: {verdict:?}");
}

/// Ids are read back from the nodes; one that the waiting node does not say is not joined.
#[tokio::test]
async fn a_node_that_answers_with_another_id_is_not_joined() {
    let site = site(|_| {}).await;
    let params = ["node-id 44", "address 10.0.0.4:50051"];
    let prepared = site.prepare(Kind::AddMember, "member:n4", &params).await;
    assert_eq!(unmet(&prepared), "node-waits");
    // By its bare name no rule would know that it is a member: neither does the adapter.
    let bare = try_prepare(&*site.adapter, &action_with(Kind::AddMember, "n4", &params)).await;
    assert!(matches!(bare, Err(PrepareRefused::TargetRefused { .. })), "{bare:?}");
    let wrong = action_with(Kind::AddMember, "member:n4", &["node-id four", "address x"]);
    let refused = try_prepare(&*site.adapter, &wrong).await;
    assert!(matches!(refused, Err(PrepareRefused::ParamRefused { .. })), "{refused:?}");
}

#[tokio::test]
async fn a_call_that_hangs_is_unknown_and_made_once() {
    let mut site = site(|world| world.hangs = true).await;
    site.kill(3).await;
    let prepared = site.prepare(Kind::RemoveMember, "member:n3", &["node-id 3"]).await;
    let executed = site.adapter.execute(&prepared, &order(EXECUTE)).await;
    assert_eq!(executed.answer, Answer::Unknown, "{executed:?}");
    assert_eq!(site.world.lock().await.calls, 1);
}

/// The generic probes, against a real gRPC health service and a JSON-RPC server.
#[tokio::test]
async fn a_grpc_service_is_up_only_while_it_says_serving() {
    let (reporter, service) = tonic_health::server::health_reporter();
    let listener =
        tokio::net::TcpListener::bind(quorate_harness::ports::address()).await.expect("bind");
    let closer = quorate_harness::ports::Closer::new(&listener);
    let address = listener.local_addr().expect("address");
    let router = tonic::transport::Server::builder().add_service(service);
    let incoming = tokio_stream::wrappers::TcpListenerStream::new(listener);
    let server = tokio::spawn(router.serve_with_incoming(incoming));
    let probe: Probe = format!("grpc://{address}/a").parse().expect("a probe");
    assert_eq!(probe.read(SOON).await, Reading::Down, "no such service");
    for (status, wanted) in [
        (tonic_health::ServingStatus::Serving, Reading::Up),
        (tonic_health::ServingStatus::NotServing, Reading::Down),
    ] {
        reporter.set_service_status("a", status).await;
        assert_eq!(probe.read(SOON).await, wanted);
    }
    server.abort();
    let _aborted = server.await;
    drop(closer);
    assert_eq!(probe.read(SOON).await, Reading::Down, "refused");
}

#[tokio::test]
async fn a_json_rpc_server_is_up_only_with_a_result() {
    use super::web::{WebReply, serve};
    for (body, wanted) in [
        (r#"{"jsonrpc":"2.0","id":1,"result":7}"#, Reading::Up),
        (r#"{"jsonrpc":"2.0","id":1,"error":{"code":-1}}"#, Reading::Down),
        ("OK", Reading::Down),
    ] {
        let address = serve(move |_| async move { WebReply::Answer(200, body.into()) }).await;
        let probe: Probe = format!("jsonrpc://{address}/#getblockcount").parse().expect("a probe");
        assert_eq!(probe.read(SOON).await, wanted, "{body}");
    }
    let address = serve(|_| async { WebReply::Hangs }).await;
    let probe: Probe = format!("jsonrpc://{address}/#x").parse().expect("a probe");
    assert_eq!(probe.read(Duration::from_millis(200)).await, Reading::Unreachable);
}

/// Reads n1 until `holds` is true of its reading.
async fn reading_when(
    site: &Site,
    what: &str,
    holds: impl Fn(&reading::Reading) -> bool,
) -> reading::Reading {
    let reader = site.adapter.roles().reader.expect("a reader");
    let look = async || reader.read_running(SOON).await.ok().filter(&holds);
    wait::until(what, EXECUTE, look).await
}

#[tokio::test]
async fn a_follower_that_a_snapshot_has_left_without_blocks_does_not_participate() {
    let site = site(|world| {
        (world.version, world.leader) = (Version::A2, 2);
        world.skipped.extend([(1, (1, 11), 2), (1, (1, 11), 3), (1, (1, 11), 4)]);
        world.forwards.insert(1);
    })
    .await;
    // The leader's blocks must not pass for its own.
    reading_when(&site, "it is read", |it| it.position == Some(10)).await;
    site.world.lock().await.forwards.clear();
    let found = reading_when(&site, "the gap is found", |it| it.position == Some(7)).await;
    assert_eq!(found.participating, Some(false));
    let trouble = found.trouble.expect("a trouble");
    assert!(trouble.detail.contains("lacks up to 3 blocks") && trouble.detail.contains("1/11"));

    // A declaration makes it the only voter, and gives them up.
    let mut world = site.world.lock().await;
    world.leader = 1;
    world.members.insert(1, [(1, true)].into());
    world.tips.retain(|id, _| *id == 1);
    drop(world);
    let sound = reading_when(&site, "they are given up", |it| it.position == Some(10)).await;
    assert_eq!((sound.participating, sound.trouble), (Some(true), None));
}

#[tokio::test]
async fn heights_at_which_no_node_has_a_block_are_no_gap() {
    let batched = (1..=3).flat_map(|id| (1..=4).map(move |height| (id, (1, 11), height)));
    let site = site(|world| {
        world.version = Version::A2;
        world.skipped.extend(batched);
    })
    .await;
    assert_stays_sound(&site).await;
}

async fn assert_stays_sound(site: &Site) {
    for _ in 0..5 {
        let reading = reading_when(site, "it is read", |it| it.position.is_some()).await;
        assert_eq!((reading.position, reading.trouble), (Some(10), None));
        tokio::time::sleep(Duration::from_millis(150)).await;
    }
}

#[tokio::test]
async fn a_sound_follower_is_not_blamed_for_the_gap_of_the_leader_that_answers_for_it() {
    let site = site(|world| {
        (world.version, world.leader) = (Version::A2, 2);
        world.skipped.extend((1..=5).map(|height| (2, (1, 11), height)));
        world.forwards.insert(1);
    })
    .await;
    assert_stays_sound(&site).await;
}

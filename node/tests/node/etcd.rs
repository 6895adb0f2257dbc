//! The etcd adapter against a fake: a gRPC server that says yes, hangs or has lost its keys, as real
//! systems do. What real etcd does is tested where it is installed.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::id::{Digest, ProposalId};
use quorate_attest::number::{DecisionNumber, FencingToken, Incarnation};
use quorate_attest::remediation::Kind;
use quorate_member::host::{GateConfig, ProcessConfig, Supervisor};
use quorate_member::primitive::{Action, ConditionResult, Precondition, PrepareRefused};
use quorate_node::action::plan::plan_of;
use quorate_node::action::{Adapter, Carried, Order, Permits, Prepared};
use quorate_node::adapters::{ReadmitAdapter, standalone};
use quorate_proto::foreign::etcd as pb;
use quorate_proto::foreign::etcd::cluster_server::{Cluster, ClusterServer};
use quorate_proto::foreign::etcd::kv_server::{Kv, KvServer};
use quorate_proto::foreign::etcd::maintenance_server::{Maintenance, MaintenanceServer};
use quorate_systems::etcd::EtcdConfig;
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

use crate::common::adapter::action_with;

type RpcResult<T> = Result<Response<T>, Status>;

const SOON: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum ClusterView {
    /// Three members, which it leads.
    #[default]
    Leads,
    /// Three members and no leader.
    NoLeader,
    /// A cluster of its own.
    Alone,
}

/// A fake of etcd: whatever is asked of it succeeds.
#[derive(Clone, Default)]
struct StandIn {
    believes: ClusterView,
    /// How many keys it lost since it was first asked.
    lost: Arc<AtomicI64>,
    /// Whether a status waits for ever, as it does behind a locked store.
    is_blocked: bool,
    /// Whether a status needs a login, as it does from etcd 3.5.28 on.
    needs_login: bool,
}

fn header() -> Option<pb::ResponseHeader> {
    Some(pb::ResponseHeader { cluster_id: 7, member_id: 1, revision: 50, raft_term: 2 })
}

#[tonic::async_trait]
impl Kv for StandIn {
    async fn range(&self, _: Request<pb::RangeRequest>) -> RpcResult<pb::RangeResponse> {
        let count = 40 - self.lost.load(Ordering::SeqCst);
        Ok(Response::new(pb::RangeResponse { header: header(), kvs: Vec::new(), count }))
    }

    async fn put(&self, _: Request<pb::PutRequest>) -> RpcResult<pb::PutResponse> {
        Ok(Response::new(pb::PutResponse { header: header() }))
    }

    async fn delete_range(
        &self,
        _: Request<pb::DeleteRangeRequest>,
    ) -> RpcResult<pb::DeleteRangeResponse> {
        Ok(Response::new(pb::DeleteRangeResponse { header: header(), deleted: 1 }))
    }
}

#[tonic::async_trait]
impl Cluster for StandIn {
    async fn member_add(
        &self,
        _: Request<pb::MemberAddRequest>,
    ) -> RpcResult<pb::MemberAddResponse> {
        let member = Some(pb::Member { id: 9, ..pb::Member::default() });
        Ok(Response::new(pb::MemberAddResponse { header: header(), member, members: Vec::new() }))
    }

    async fn member_remove(
        &self,
        _: Request<pb::MemberRemoveRequest>,
    ) -> RpcResult<pb::MemberRemoveResponse> {
        Ok(Response::new(pb::MemberRemoveResponse { header: header(), members: Vec::new() }))
    }

    async fn member_list(
        &self,
        _: Request<pb::MemberListRequest>,
    ) -> RpcResult<pb::MemberListResponse> {
        let member = |id: u64| pb::Member {
            id,
            name: format!("n{id}"),
            peer_urls: vec![format!("http://10.0.0.{id}:2380")],
            ..pb::Member::default()
        };
        let count = if self.believes == ClusterView::Alone { 1 } else { 3 };
        let members = (1..=count).map(member).collect();
        Ok(Response::new(pb::MemberListResponse { header: header(), members }))
    }

    async fn member_promote(
        &self,
        _: Request<pb::MemberPromoteRequest>,
    ) -> RpcResult<pb::MemberPromoteResponse> {
        Ok(Response::new(pb::MemberPromoteResponse { header: header(), members: Vec::new() }))
    }
}

#[tonic::async_trait]
impl Maintenance for StandIn {
    async fn alarm(&self, _: Request<pb::AlarmRequest>) -> RpcResult<pb::AlarmResponse> {
        Ok(Response::new(pb::AlarmResponse { header: header(), alarms: Vec::new() }))
    }

    async fn status(&self, request: Request<pb::StatusRequest>) -> RpcResult<pb::StatusResponse> {
        if self.is_blocked || self.needs_login {
            if self.believes == ClusterView::NoLeader
                && request.metadata().contains_key("hasleader")
            {
                return Err(Status::unavailable("etcdserver: no leader"));
            }
            if self.needs_login {
                return Err(Status::unauthenticated("etcdserver: invalid auth token"));
            }
            std::future::pending::<()>().await;
        }
        let status = pb::StatusResponse {
            header: header(),
            leader: u64::from(self.believes != ClusterView::NoLeader),
            raft_term: 2,
            ..pb::StatusResponse::default()
        };
        Ok(Response::new(status))
    }

    async fn hash_kv(&self, _: Request<pb::HashKvRequest>) -> RpcResult<pb::HashKvResponse> {
        Ok(Response::new(pb::HashKvResponse { header: header(), hash: 5, compact_revision: 1 }))
    }

    async fn move_leader(
        &self,
        _: Request<pb::MoveLeaderRequest>,
    ) -> RpcResult<pb::MoveLeaderResponse> {
        Ok(Response::new(pb::MoveLeaderResponse { header: header() }))
    }
}

/// Serves a fake on a free port.
async fn serve(stand_in: StandIn) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    drop(tokio::spawn(serve_on(listener, stand_in)));
    address
}

async fn serve_on(listener: TcpListener, stand_in: StandIn) {
    tonic::transport::Server::builder()
        .add_service(KvServer::new(stand_in.clone()))
        .add_service(ClusterServer::new(stand_in.clone()))
        .add_service(MaintenanceServer::new(stand_in))
        .serve_with_incoming(TcpListenerStream::new(listener))
        .await
        .expect("it serves");
}

/// Serves a fake that has lost its quorum, or that leads alone.
pub(crate) async fn serve_survivor(listener: TcpListener, is_alone: bool) {
    let believes = if is_alone { ClusterView::Alone } else { ClusterView::NoLeader };
    serve_on(listener, StandIn { believes, ..StandIn::default() }).await;
}

/// An address at which nobody listens. It is not on 127.0.0.1, where another test could take its port.
pub(crate) async fn nowhere() -> SocketAddr {
    let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, 254], 0).into()).expect("a port");
    socket.local_addr().expect("an address")
}

fn adapter(address: SocketAddr) -> Arc<dyn Adapter> {
    let url = format!("http://{address}");
    let config = EtcdConfig {
        url: url.clone(),
        data_dir: "/nonexistent/data".into(),
        forensic_dir: "/nonexistent/forensic".into(),
        peers: BTreeMap::from([("n2".to_owned(), url.clone()), ("n3".to_owned(), url)]),
    };
    config.system("n1", None).map(|it| standalone(it, &Permits::default())).expect("an adapter")
}

fn order(deadline: Duration) -> Order {
    Order {
        proposal: ProposalId::of_text("a proposal"),
        token: FencingToken { incarnation: Incarnation::MIN, number: DecisionNumber::MIN },
        deadline,
        copy: deadline,
        stop: CancellationToken::new(),
    }
}

async fn prepare(adapter: &Arc<dyn Adapter>, action: &Action) -> Result<Prepared, PrepareRefused> {
    let plan = plan_of(&"etcd".parse().expect("a name"), action);
    adapter.prepare(action, &plan, SOON).await
}

#[tokio::test]
async fn a_removal_that_changes_nothing_is_ineffective_and_lost_keys_are_harmful() {
    let stand_in = StandIn::default();
    let adapter = adapter(serve(stand_in.clone()).await);
    let remove = action_with(Kind::RemoveMember, "member:n3", &[]);
    let prepared = prepare(&adapter, &remove).await.expect("it is prepared");
    assert_eq!(prepared.unmet(), None);
    let done = adapter.execute(&prepared, &order(SOON)).await;
    assert_eq!(done.answer, Answer::Applied, "etcd says yes: {done:?}");
    let verdict = adapter.verify(&prepared, Duration::ZERO).await;
    assert_eq!(verdict.effect, Effect::Ineffective, "n3 is still there: {verdict:?}");
    stand_in.lost.store(1, Ordering::SeqCst);
    let verdict = adapter.verify(&prepared, Duration::ZERO).await;
    assert_eq!(verdict.effect, Effect::Harmful, "{verdict:?}");
}

/// The member's process is a fake too: a `sleep` that locks a real store.
#[tokio::test]
async fn a_blocked_store_is_fatal_only_with_peers_and_an_idle_disk() {
    let dir = tempfile::tempdir().expect("a directory");
    let snap = dir.path().join("member/snap");
    std::fs::create_dir_all(&snap).expect("a folder");
    std::fs::write(snap.join("db"), include_bytes!("../fixtures/etcd/killed.db")).expect("a store");
    let blocked = async |believes: ClusterView| {
        let address = serve(StandIn { believes, is_blocked: true, ..StandIn::default() }).await;
        let config = EtcdConfig {
            url: format!("http://{address}"),
            data_dir: dir.path().to_owned(),
            forensic_dir: "/nonexistent/forensic".into(),
            peers: BTreeMap::new(),
        };
        config.system("n1", None).map(|it| standalone(it, &Permits::default())).expect("an adapter")
    };
    let cause = async |adapter: &Arc<dyn Adapter>| {
        let reading = adapter.roles().reader.expect("a reader").read_running(SOON / 2).await;
        let trouble = reading.expect("a reading").trouble.expect("a trouble");
        assert_eq!(trouble.is_fatal, trouble.cause.as_str() == "deadlocked");
        trouble.cause.to_string()
    };
    let mut flock = tokio::process::Command::new("flock");
    flock.arg("--no-fork").arg(snap.join("db")).args(["sleep", "300"]).kill_on_drop(true);
    flock.stdout(std::process::Stdio::null()).stderr(std::process::Stdio::null());
    let _member = flock.spawn().expect("flock runs");

    let without_peers = blocked(ClusterView::NoLeader).await;
    for _ in 0..3 {
        assert_eq!(cause(&without_peers).await, "busy");
    }
    let adapter = blocked(ClusterView::Leads).await;
    assert_eq!(cause(&adapter).await, "busy", "one sample proves nothing");
    assert_eq!(cause(&adapter).await, "deadlocked");
    std::fs::write(snap.join("1.snap"), [0_u8]).expect("a file");
    assert_eq!(cause(&adapter).await, "busy");
    std::fs::write(snap.join("db.tmp.1"), [0_u8]).expect("a file");
    for _ in 0..2 {
        assert_eq!(cause(&adapter).await, "defragmenting");
    }
}

#[tokio::test]
async fn a_member_that_denies_its_status_without_a_quorum_is_read_from_its_store() {
    let dir = tempfile::tempdir().expect("a directory");
    let snap = dir.path().join("member/snap");
    std::fs::create_dir_all(&snap).expect("a folder");
    std::fs::write(snap.join("db"), include_bytes!("../fixtures/etcd/killed.db")).expect("a store");
    for (believes, expected) in
        [(ClusterView::NoLeader, Some((Some(4), Some(false)))), (ClusterView::Leads, None)]
    {
        let address = serve(StandIn { believes, needs_login: true, ..StandIn::default() }).await;
        let config = EtcdConfig {
            url: format!("http://{address}"),
            data_dir: dir.path().to_owned(),
            forensic_dir: "/nonexistent/forensic".into(),
            peers: BTreeMap::new(),
        };
        let adapter = config
            .system("n1", None)
            .map(|it| standalone(it, &Permits::default()))
            .expect("an adapter");
        let reading = adapter.roles().reader.expect("a reader").read_running(SOON).await;
        assert_eq!(reading.ok().map(|it| (it.position, it.serving)), expected);
    }
}

#[tokio::test]
async fn a_cluster_with_a_leader_is_not_declared_dead() {
    let adapter = adapter(serve(StandIn::default()).await);
    let params =
        ["method force-new-cluster", "survivor n1", "dead n2 attest:x", "dead n3 attest:x"];
    let declare = action_with(Kind::DeclareDead, "cluster:c", &params);
    let prepared = prepare(&adapter, &declare).await.expect("it is prepared");
    let held: Vec<&str> = prepared
        .preconditions
        .iter()
        .filter(|one| one.held == ConditionResult::Yes)
        .map(|one| one.name.as_str())
        .collect();
    assert_eq!(held, ["longest"], "{:?}", prepared.preconditions);
    let other = action_with(Kind::DeclareDead, "cluster:c", &["method single", "survivor n1"]);
    let refused = prepare(&adapter, &other).await.expect_err("no such method");
    assert!(refused.to_string().contains("force-new-cluster"), "{refused}");
}

#[tokio::test]
async fn a_member_that_accepts_but_never_responds_gives_no_witness_within_the_deadline() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let adapter = adapter(listener.local_addr().expect("an address"));
    let begin = Instant::now();
    let remove = action_with(Kind::RemoveMember, "member:n3", &[]);
    let refused = prepare(&adapter, &remove).await.expect_err("nobody answers");
    assert!(matches!(refused, PrepareRefused::NoWitness { .. }), "{refused}");
    assert!(begin.elapsed() < SOON, "{:?}", begin.elapsed());
}

/// A survivor whose process is a shell, beside two members at these addresses.
struct Survivor {
    base: tempfile::TempDir,
    adapter: Arc<dyn Adapter>,
    supervisor: Supervisor,
    permits: Permits,
}

impl Survivor {
    async fn start(own: StandIn, n2: SocketAddr, n3: SocketAddr) -> Self {
        let base = tempfile::tempdir().expect("directory");
        let path = |name: &str| base.path().join(name);
        std::fs::create_dir(path("data")).expect("data");
        std::fs::write(path("data/wal"), "keys").expect("data");
        // Each start is a line, and when it is stopped it leaves a file and waits for its removal.
        let script = "trap 'touch stopped; while [ -e stopped ]; do sleep 0.05; done; exit' TERM; \
                      echo started >> starts; while :; do sleep 0.05; done";
        let process = ProcessConfig {
            command: ["/bin/sh", "-c", script].map(str::to_owned).to_vec(),
            pid_file: path("pid"),
            directory: Some(base.path().to_owned()),
            log_file: None,
            environment: BTreeMap::new(),
            stop_grace_ms: 10_000,
            stable_ms: 1,
            start_ms: 1,
        };
        let supervisor = Supervisor::new(process, "c/n1");
        supervisor.start().await.expect("it starts");
        let config = EtcdConfig {
            url: format!("http://{}", serve(own).await),
            data_dir: path("data"),
            forensic_dir: path("forensic"),
            peers: [("n2", n2), ("n3", n3)]
                .map(|(name, address)| (name.to_owned(), format!("http://{address}")))
                .into(),
        };
        let permits = Permits::default();
        let adapter =
            config.system("n1", Some(supervisor.clone())).map(|it| standalone(it, &permits));
        let survivor = Self { adapter: adapter.expect("an adapter"), base, supervisor, permits };
        survivor.started(1).await;
        survivor
    }

    /// Waits for so many starts: a process runs before its shell has written the line.
    async fn started(&self, times: usize) {
        let end = Instant::now() + Duration::from_secs(10);
        while self.starts() < times {
            assert!(Instant::now() < end, "started {} times, not {times}", self.starts());
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    fn starts(&self) -> usize {
        let text = std::fs::read_to_string(self.base.path().join("starts")).unwrap_or_default();
        text.lines().count()
    }
}

impl Drop for Survivor {
    fn drop(&mut self) {
        let pid = self.supervisor.find().and_then(|it| rustix::process::Pid::from_raw(it.pid));
        if let Some(pid) = pid {
            let _sent = rustix::process::kill_process_group(pid, rustix::process::Signal::KILL);
        }
    }
}

pub(crate) fn declaration() -> Action {
    let params =
        ["method force-new-cluster", "survivor n1", "dead n2 attest:x", "dead n3 attest:x"];
    action_with(Kind::DeclareDead, "cluster:c", &params)
}

/// Stop and copy take time: who is back by then ends the declaration, and the survivor runs again as it did.
#[tokio::test]
async fn a_member_that_comes_back_during_the_copy_keeps_the_survivor_from_starting_alone() {
    let own = StandIn { believes: ClusterView::NoLeader, ..StandIn::default() };
    // It listens from the moment on at which the survivor is stopped.
    let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("a port");
    let n2 = socket.local_addr().expect("an address");
    let survivor = Survivor::start(own, n2, nowhere().await).await;
    let stopped = survivor.base.path().join("stopped");
    drop(tokio::spawn(async move {
        while !stopped.exists() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let listener = socket.listen(16).expect("it listens");
        std::fs::remove_file(stopped).expect("the survivor may end");
        serve_on(listener, StandIn::default()).await;
    }));
    let prepared = prepare(&survivor.adapter, &declaration()).await.expect("it is prepared");
    assert_eq!(prepared.unmet(), None, "everybody else is silent");
    let order = order(Duration::from_secs(30));
    let _armed = survivor.permits.arm(Carried {
        cluster: "c".parse().expect("a cluster"),
        token: order.token,
        certificate: Vec::new(),
    });
    let done = survivor.adapter.execute(&prepared, &order).await;
    assert_eq!(done.answer, Answer::Failed, "it was touched: {done:?}");
    assert!(done.detail.contains("silent:n2"), "{done:?}");
    assert!(survivor.supervisor.find().is_some(), "it runs again");
    survivor.started(2).await;
    let late = survivor.permits.offer(order.token, SOON);
    assert!(late.is_err(), "nobody starts alone under it any more");
    let verdict = survivor.adapter.verify(&prepared, Duration::ZERO).await;
    assert_eq!(verdict.effect, Effect::Ineffective, "{verdict:?}");
}

/// A survivor that leads alone already was started by somebody else: this declaration did not do it, and
/// who leads beside it has split the cluster.
#[tokio::test]
async fn a_declaration_refuses_a_survivor_that_already_leads_alone() {
    let before = StandIn { believes: ClusterView::NoLeader, ..StandIn::default() };
    let before = Survivor::start(before, nowhere().await, nowhere().await).await;
    let prepared = prepare(&before.adapter, &declaration()).await.expect("it is prepared");
    let alone = || StandIn { believes: ClusterView::Alone, ..StandIn::default() };
    let survivor = Survivor::start(alone(), nowhere().await, nowhere().await).await;
    let done = survivor.adapter.execute(&prepared, &order(SOON)).await;
    assert_eq!(done.answer, Answer::RefusedPrecondition, "{done:?}");
    assert_eq!(survivor.starts(), 1, "it was not even stopped");
    let verdict = survivor.adapter.verify(&prepared, Duration::ZERO).await;
    // No other member answers, so it gets as far as the write, which the fake drops.
    assert!(verdict.difference.contains("what was written"), "{verdict:?}");
    for (other, effect) in
        [(ClusterView::Leads, Effect::Harmful), (ClusterView::NoLeader, Effect::Inconclusive)]
    {
        let n2 = serve(StandIn { believes: other, ..StandIn::default() }).await;
        let survivor = Survivor::start(alone(), n2, nowhere().await).await;
        let verdict = survivor.adapter.verify(&prepared, Duration::ZERO).await;
        assert_eq!(verdict.effect, effect, "{verdict:?}");
    }
}

/// What is refused after the member was stopped was touched: `Failed`, and it runs again.
#[tokio::test]
async fn a_refused_permit_fails_the_declaration_and_restarts_the_stopped_member() {
    let own = StandIn { believes: ClusterView::NoLeader, ..StandIn::default() };
    let survivor = Survivor::start(own, nowhere().await, nowhere().await).await;
    let prepared = prepare(&survivor.adapter, &declaration()).await.expect("it is prepared");
    let member = survivor.base.path().join("data/member");
    std::fs::create_dir(&member).expect("a directory");
    // Nobody has armed it: no executor carries this out.
    let done = survivor.adapter.execute(&prepared, &order(Duration::from_secs(30))).await;
    assert_eq!(done.answer, Answer::Failed, "{done:?}");
    assert!(done.detail.contains("not a declaration that this agent executes"), "{done:?}");
    assert!(!member.join(".quorate-raise").exists(), "its prepared data is taken back");
    assert!(survivor.supervisor.find().is_some(), "it runs again");
}

/// The members that the charter lists were replaced by hand, and their successors may have a quorum.
#[tokio::test]
async fn a_survivor_is_not_stopped_if_voters_outside_the_declaration_can_form_a_quorum() {
    let own = StandIn { believes: ClusterView::NoLeader, ..StandIn::default() };
    let survivor = Survivor::start(own, nowhere().await, nowhere().await).await;
    for (dead, held) in
        [("dead n2 attest:x", ConditionResult::Yes), ("dead n8 attest:x", ConditionResult::No)]
    {
        let params = ["method force-new-cluster", "survivor n1", dead, "dead n9 attest:x"];
        let declare = action_with(Kind::DeclareDead, "cluster:c", &params);
        let prepared = prepare(&survivor.adapter, &declare).await.expect("it is prepared");
        let roster = prepared.preconditions.iter().find(|it| it.name == "roster").expect("a check");
        assert_eq!(roster.held, held, "{roster:?}");
        assert_eq!(
            roster.fact.contains("cluster: n2, n3;"),
            held == ConditionResult::No,
            "{roster:?}"
        );
    }
}

/// A paused member, one that waits for its quorum, and a TLS port that is sent plain text.
#[tokio::test]
async fn a_member_that_accepts_a_connection_is_not_silent() {
    let mute = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let rude = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let (n2, n3) = (mute.local_addr().expect("one"), rude.local_addr().expect("one"));
    drop(tokio::spawn(async move { while rude.accept().await.is_ok() {} }));
    let own = StandIn { believes: ClusterView::NoLeader, ..StandIn::default() };
    let survivor = Survivor::start(own, n2, n3).await;
    let prepared = prepare(&survivor.adapter, &declaration()).await.expect("it is prepared");
    let unmet = prepared.preconditions.iter().filter(|it| it.held != ConditionResult::Yes);
    assert_eq!(unmet.map(|it| it.name.as_str()).collect::<Vec<_>>(), ["silent:n2", "silent:n3"]);
    let done = survivor.adapter.execute(&prepared, &order(SOON)).await;
    assert_eq!(done.answer, Answer::RefusedPrecondition, "{done:?}");
    assert!(!survivor.base.path().join("stopped").exists());
}

#[tokio::test]
async fn a_survivor_is_not_stopped_without_time_for_its_copy_or_without_a_witness() {
    let own = StandIn { believes: ClusterView::NoLeader, ..StandIn::default() };
    let survivor = Survivor::start(own, nowhere().await, nowhere().await).await;
    let prepared = prepare(&survivor.adapter, &declaration()).await.expect("it is prepared");
    let late = Order { copy: Duration::ZERO, ..order(SOON) };
    let done = survivor.adapter.execute(&prepared, &late).await;
    assert_eq!(done.answer, Answer::RefusedPrecondition, "{done:?}");
    assert!(done.detail.contains("--param work-ms"), "{done:?}");
    let blind = Prepared { witness: Default::default(), ..prepared };
    let done = survivor.adapter.execute(&blind, &order(SOON)).await;
    assert_eq!(done.answer, Answer::RefusedPrecondition, "{done:?}");
    assert!(!survivor.base.path().join("stopped").exists());
}

/// A directory with `lost+found` is a volume of its own, which cannot be renamed.
#[tokio::test]
async fn a_volumes_copy_is_restored_without_moving_the_directory() {
    use std::os::unix::fs::MetadataExt as _;
    let own = StandIn { believes: ClusterView::NoLeader, ..StandIn::default() };
    let survivor = Survivor::start(own, nowhere().await, nowhere().await).await;
    let data = survivor.base.path().join("data");
    std::fs::create_dir(data.join("lost+found")).expect("a directory");
    let inodes =
        || [data.clone(), data.join("lost+found")].map(|it| it.metadata().expect("it").ino());
    let (before, order) = (inodes(), order(Duration::from_secs(30)));
    let prepared = prepare(&survivor.adapter, &declaration()).await.expect("it is prepared");
    // Without a permission it is copied and started normally.
    assert_eq!(survivor.adapter.execute(&prepared, &order).await.answer, Answer::Failed);
    survivor.supervisor.kill(survivor.supervisor.find().expect("it runs")).await.expect("killed");
    for round in ["harm", "more harm"] {
        std::fs::write(data.join("wal"), round).expect("a write");
        let back = survivor.adapter.rollback(&prepared, &order).await;
        assert_eq!(back.answer, Answer::Applied, "{back:?}");
        let verdict = survivor.adapter.verify_rollback(&prepared, &order.proposal, SOON).await;
        assert_eq!(verdict.effect, Effect::Effective, "{verdict:?}");
        assert_eq!(std::fs::read_to_string(data.join("wal")).expect("the file"), "keys");
        let entries = std::fs::read_dir(&data).expect("its entries").flatten();
        let mut kept = entries.filter_map(|it| std::fs::read_to_string(it.path().join("wal")).ok());
        assert!(kept.any(|text| text == round), "the replaced data is kept");
    }
    assert_eq!(inodes(), before);
}

#[tokio::test]
async fn a_running_member_is_restarted_only_if_it_can_find_a_quorum() {
    let restart = action_with(Kind::Restart, "member:n1", &[]);
    let judge = |adapter: Arc<dyn Adapter>| {
        quorate_node::adapters::RestartJudge::among([&adapter]).expect("a judge")
    };
    let own = || StandIn { believes: ClusterView::NoLeader, ..StandIn::default() };
    for (n2, held) in
        [(nowhere().await, ConditionResult::No), (serve(own()).await, ConditionResult::Yes)]
    {
        let member = Survivor::start(own(), n2, nowhere().await).await;
        let (_, conditions) =
            judge(member.adapter.clone()).before(&restart, None, SOON).await.expect("examined");
        assert_eq!(conditions[0].held, held, "{conditions:?}");
    }
    let stopped = judge(adapter(nowhere().await));
    let (before, conditions) = stopped.before(&restart, None, SOON).await.expect("examined");
    assert_eq!(conditions[0].held, ConditionResult::Yes, "{conditions:?}");
    let verdict = stopped.after(&restart, &before, SOON).await;
    assert_eq!(verdict.effect, Effect::Ineffective, "it has no quorum: {verdict:?}");
}

#[tokio::test]
async fn a_judged_restart_keeps_the_warnings_and_the_estimate_of_its_program() {
    let answer = r#"{"witness":{"run":"1"},"changes":["run"],"estimate_ms":7000,
        "preconditions":[{"name":"own","held":true}],"warnings":["clients reconnect"]}"#;
    let directory = tempfile::tempdir().expect("directory");
    let body = format!("cat >/dev/null; echo '{answer}'");
    let program = crate::common::program::script(directory.path(), "program", &body);
    let command = vec![program.to_string_lossy().into_owned()];
    let exec = quorate_node::adapters::ExecAdapter::new(command, &["restart".into()]);
    let etcd: Arc<dyn Adapter> = adapter(nowhere().await);
    let judge = quorate_node::adapters::RestartJudge::among([&etcd]).expect("a judge");
    let judged = judge.around(Arc::new(exec.expect("an adapter")));

    let restart = action_with(Kind::Restart, "member:n1", &[]);
    let plan = plan_of(&"etcd".parse().expect("an adapter"), &restart);
    let found = judged.preflight(&restart, &plan, SOON).await.expect("measured");
    assert_eq!(found.warnings, ["clients reconnect"]);
    assert_eq!(found.estimate, Some(Duration::from_secs(7)));
    // The program's two preconditions come first, and then the judge's.
    assert_eq!(found.preconditions[0].name, "own");
    assert!(found.preconditions.len() > 2, "{found:?}");
}

/// It would call a re-admission effective on whichever host: that is the gate's to execute, which looks.
#[tokio::test]
async fn the_adapter_leaves_readmission_to_the_gate() {
    let adapter = adapter(nowhere().await);
    assert!(!adapter.describe().kinds.contains(&Kind::Readmit));
    let params = ["member n1", "host host-b", "directory /nonexistent/data"];
    let refused = prepare(&adapter, &action_with(Kind::Readmit, "member:n1", &params)).await;
    assert!(matches!(refused, Err(PrepareRefused::KindUnknown { .. })), "{refused:?}");
}

/// Cleans up after a join at `peer_url` whose agent crashed while the learner was catching up, and
/// returns which of the member's log, the join file and a rollback's replaced data are left.
async fn left_after_interrupted_join(peer_url: &str) -> [bool; 3] {
    let base = tempfile::tempdir().expect("a directory");
    let data = base.path().join("data");
    let marker = format!("quorate-identity/v1\nmarker m\nreadmission {}\n", Digest::of(b"r"));
    let files = [
        ("member/wal/0-0.wal", "entries"),
        (".quorate-join", "quorate-join/v1\ninitial-cluster n1=http://a:2380\n"),
        (".quorate-refuted-1/wal", "writes"),
    ];
    for (name, text) in files.into_iter().chain([(".quorate-identity", marker.as_str())]) {
        let path = data.join(name);
        std::fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
        std::fs::write(path, text).expect("a file");
    }
    let (directory, peer) = (
        format!("--data-dir={}", data.display()),
        format!("--initial-advertise-peer-urls={peer_url}"),
    );
    let command = ["/bin/true", "gate", "--", "etcd", "--name=n1", &directory, &peer];
    let process = ProcessConfig {
        command: command.map(str::to_owned).to_vec(),
        pid_file: base.path().join("pid"),
        directory: Some(base.path().to_owned()),
        log_file: None,
        environment: BTreeMap::new(),
        stop_grace_ms: 1,
        stable_ms: 1,
        start_ms: 1,
    };
    let config = EtcdConfig {
        url: format!("http://{}", nowhere().await),
        data_dir: data.clone(),
        forensic_dir: base.path().join("forensic"),
        peers: [("n2".to_owned(), format!("http://{}", serve(StandIn::default()).await))].into(),
    };
    let supervisor = Some(Supervisor::new(process, "c/n1"));
    let adapter = config.system("n1", supervisor).map(|it| standalone(it, &Permits::default()));
    let gate = GateConfig { directory: Some(data.clone()), ..GateConfig::default() };
    let joiner = adapter.expect("an adapter").roles().joins.expect("it joins");
    let rejoin = ReadmitAdapter::new("n1", gate).joining("etcd".parse().expect("a name"), joiner);
    let action = action_with(Kind::Readmit, "member:n1", &["method join"]);
    let held =
        Precondition { name: "contents".into(), held: ConditionResult::Yes, fact: "empty".into() };
    let prepared = Prepared {
        plan: plan_of(&"etcd".parse().expect("a name"), &action),
        action,
        witness: quorate_member::primitive::witness::Witness::default(),
        preconditions: vec![held],
    };
    rejoin.clean_up(&prepared).await;
    files.map(|(name, _)| data.join(name).exists())
}

#[tokio::test]
async fn an_interrupted_join_keeps_a_learner_that_was_promoted_by_hand() {
    assert_eq!(left_after_interrupted_join("http://10.0.0.1:2380").await, [true, false, true]);
}

#[tokio::test]
async fn a_join_that_is_undone_keeps_the_data_that_a_rollback_replaced() {
    assert_eq!(left_after_interrupted_join("http://10.0.0.9:2380").await, [false, false, true]);
}

//! Fake ledger: nodes that answer as InferaDB Ledger was measured to answer, versions A, A2 and B,
//! with what its answers hide. Version A3 follows its source.
//!
//! Version A also empties its state at every start, reports a stale root after catching up, and
//! crashes when it catches up on 30 blocks. A node of A2 with entries that it has not applied refuses
//! `GetTip` without a leader. At version B only the leader answers `GetTip`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_node::action::Permits;
use quorate_proto::foreign::ledger::admin_service_server::{AdminService, AdminServiceServer};
use quorate_proto::foreign::ledger::health_service_server::{HealthService, HealthServiceServer};
use quorate_proto::foreign::ledger::raft_service_server::{RaftService, RaftServiceServer};
use quorate_proto::foreign::ledger::read_service_server::{ReadService, ReadServiceServer};
use quorate_proto::foreign::ledger::vault_service_server::{VaultService, VaultServiceServer};
use quorate_proto::foreign::ledger::write_service_server::{WriteService, WriteServiceServer};
use quorate_proto::foreign::ledger::*;
use tokio::net::TcpListener;
use tokio::sync::Mutex;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status};

/// Organisation and vault.
pub(crate) type Key = (u64, u64);

/// The root of a vault whose blocks are gone.
pub(crate) const NO_ROOT: u8 = 0;
/// The number of blocks at once that crashes version A.
const CRASH_AT: u64 = 30;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Version {
    #[default]
    A,
    A2,
    /// From 1d6ccd5 on, where `ListVaults` has moved.
    A3,
    B,
}

/// What the nodes know.
#[derive(Debug, Default)]
pub(crate) struct World {
    pub(crate) version: Version,
    /// The permission that a start takes, as its gate would.
    pub(crate) permits: Permits,
    /// The index of each node's last log entry, if that is not 1.
    pub(crate) logs: BTreeMap<u64, u64>,
    /// The blocks of vault 1/10 that are in the logs, and are applied once there is a leader.
    pub(crate) unapplied: u64,
    /// The nodes that were asked for a vote before they had a log.
    pub(crate) voted_early: BTreeSet<u64>,
    /// Each node's own members: id, and whether it votes.
    pub(crate) members: BTreeMap<u64, BTreeMap<u64, bool>>,
    pub(crate) leader: u64,
    /// Of each node: vault, height and root.
    pub(crate) tips: BTreeMap<u64, BTreeMap<Key, (u64, u8)>>,
    /// The address of each node that has served.
    pub(crate) addresses: BTreeMap<u64, String>,
    /// The nodes that have been started before.
    pub(crate) started: BTreeSet<u64>,
    /// The replicas that report an old root until their next block.
    pub(crate) stale: BTreeSet<(u64, Key)>,
    /// The replicas that have lost their earlier blocks in a start.
    pub(crate) emptied: BTreeSet<(u64, Key)>,
    /// The heights without a block, as after a snapshot or inside a batch, by node, vault and height.
    pub(crate) skipped: BTreeSet<(u64, Key, u64)>,
    /// The nodes that pass `GetBlockRange` to their leader.
    pub(crate) forwards: BTreeSet<u64>,
    /// The nodes that still answer reads, and apply nothing more.
    pub(crate) crashed: BTreeSet<u64>,
    pub(crate) diverged: BTreeSet<Key>,
    /// Of each node: entities by vault and key.
    pub(crate) entities: BTreeMap<u64, BTreeMap<(Key, String), Vec<u8>>>,
    /// The nodes whose process runs, where that matters.
    pub(crate) up: BTreeSet<u64>,
    /// Vaults of which `CheckIntegrity` reports more than it reports of every healthy one.
    pub(crate) damaged: BTreeSet<Key>,
    /// Idempotency keys of the writes that were made.
    pub(crate) written: BTreeSet<Vec<u8>>,
    /// `LeaveCluster` and `RecoverVault` say success and do nothing.
    pub(crate) only_says: bool,
    /// Administrators' calls never return.
    pub(crate) hangs: bool,
    pub(crate) calls: u32,
}

#[derive(Clone)]
pub(crate) struct Node {
    id: u64,
    world: Arc<Mutex<World>>,
}

/// Serves node `id` until the task is aborted.
pub(crate) async fn serve(
    id: u64,
    world: &Arc<Mutex<World>>,
) -> (String, tokio::task::JoinHandle<()>) {
    let listener = TcpListener::bind(quorate_harness::ports::address()).await.expect("bind");
    let url = format!("http://{}", listener.local_addr().expect("address"));
    world.lock().await.addresses.insert(id, url.replace("http://", ""));
    (url, serve_on(listener, id, world))
}

/// The same on a listener.
pub(crate) fn serve_on(
    listener: TcpListener,
    id: u64,
    world: &Arc<Mutex<World>>,
) -> tokio::task::JoinHandle<()> {
    let node = Node { id, world: Arc::clone(world) };
    let router = tonic::transport::Server::builder()
        .add_service(AdminServiceServer::new(node.clone()))
        .add_service(VaultServiceServer::new(node.clone()))
        .add_service(RaftServiceServer::new(node.clone()))
        .add_service(ReadServiceServer::new(node.clone()))
        .add_service(WriteServiceServer::new(node.clone()))
        .add_service(HealthServiceServer::new(node));
    let closer = quorate_harness::ports::Closer::new(&listener);
    let serving = router.serve_with_incoming(TcpIncoming::from(listener).with_nodelay(Some(true)));
    tokio::spawn(async move {
        let _closer = closer;
        serving.await.expect("served")
    })
}

impl World {
    /// Whoever reaches most of the voters it knows leads: the one that has seen most. An empty voter
    /// has forgotten its votes and gives them to anybody.
    pub(crate) fn elect(&mut self) {
        let reaches = |id: &u64| {
            let voters = self.members.get(id).filter(|voters| voters.contains_key(id))?;
            let live = voters.keys().filter(|voter| self.up.contains(voter)).count();
            let seen: u64 = self.tips.get(id)?.values().map(|(height, _)| height).sum();
            (live * 2 > voters.len()).then_some((seen, *id))
        };
        self.leader = self.up.iter().filter_map(reaches).max().map_or(0, |(_, id)| id);
        if let Some(tip) = self.tips.get_mut(&self.leader).and_then(|it| it.get_mut(&(1, 10))) {
            tip.0 += std::mem::take(&mut self.unapplied);
        }
        let up = self.up.clone();
        self.replicate();
        // Nothing reaches a node that does not run.
        self.members.retain(|id, _| up.contains(id));
        self.tips.retain(|id, _| up.contains(id));
    }

    /// Sends the leader's members to every node that it counts as one, and its data to those that lag.
    pub(crate) fn replicate(&mut self) {
        let leader = self.leader;
        let Some(members) = self.members.get(&leader).cloned() else { return };
        let tips = self.tips.get(&leader).cloned().unwrap_or_default();
        for id in members.keys().filter(|id| **id != leader) {
            let is_down = !self.up.is_empty() && !self.up.contains(id);
            if is_down || self.crashed.contains(id) {
                continue;
            }
            self.members.insert(*id, members.clone());
            let mut received = 0;
            for (key, tip) in &tips {
                received += self.catch_up(*id, *key, *tip);
            }
            if self.version == Version::A && received >= CRASH_AT {
                self.crashed.insert(*id);
            }
        }
    }

    /// Brings one replica to `tip`, and returns how many blocks that took.
    fn catch_up(&mut self, id: u64, key: Key, tip: (u64, u8)) -> u64 {
        let own = self.tips.entry(id).or_default().entry(key).or_default();
        let blocks = tip.0.saturating_sub(own.0);
        if blocks == 0 {
            return 0;
        }
        *own = tip;
        let held = self.entities.get(&self.leader).cloned().unwrap_or_default();
        let held = held.into_iter().filter(|((vault, _), _)| *vault == key);
        self.entities.entry(id).or_default().extend(held);
        if blocks > 1 && self.version != Version::B {
            self.stale.insert((id, key));
        } else {
            self.stale.remove(&(id, key));
        }
        blocks
    }

    /// Empties a node as a start of version A does: only its heights remain.
    pub(crate) fn empty(&mut self, id: u64) {
        self.entities.remove(&id);
        for (key, tip) in self.tips.entry(id).or_default() {
            tip.1 = NO_ROOT;
            self.emptied.extend((tip.0 > 0).then_some((id, *key)));
        }
    }

    /// Checks whether crashed nodes keep the leader from committing.
    fn is_stuck(&self) -> bool {
        let voters = self.members.get(&self.leader).cloned().unwrap_or_default();
        let works = |id: &&u64| self.up.contains(id) && !self.crashed.contains(id);
        !self.crashed.is_empty() && voters.keys().filter(works).count() * 2 <= voters.len()
    }
}

impl Node {
    fn info(&self, key: Key) -> GetVaultResponse {
        GetVaultResponse {
            organization: Some(OrganizationSlug { slug: key.0 }),
            vault: Some(VaultSlug { slug: key.1 }),
            height: 0,
        }
    }

    async fn keys(&self) -> Vec<Key> {
        let world = self.world.lock().await;
        world.tips.get(&self.id).into_iter().flat_map(|tips| tips.keys().copied()).collect()
    }

    /// Counts a call that changes something; hangs if it has to.
    async fn counted(&self) {
        let hangs = {
            let mut world = self.world.lock().await;
            world.calls += 1;
            world.hangs || world.is_stuck()
        };
        if hangs {
            std::future::pending::<()>().await;
        }
    }
}

fn key(organization: Option<OrganizationSlug>, vault: Option<VaultSlug>) -> Key {
    (organization.unwrap_or_default().slug, vault.unwrap_or_default().slug)
}

type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl AdminService for Node {
    async fn get_cluster_info(
        &self,
        _: Request<GetClusterInfoRequest>,
    ) -> Answer<GetClusterInfoResponse> {
        let world = self.world.lock().await;
        let members = world.members.get(&self.id).cloned().unwrap_or_default();
        let member = |(node_id, votes): (u64, bool)| ClusterMember {
            node_id,
            address: world.addresses.get(&node_id).cloned().unwrap_or_default(),
            role: if votes { 1 } else { 2 },
            is_leader: node_id == world.leader,
        };
        Ok(Response::new(GetClusterInfoResponse {
            // A node that waits to join knows no leader.
            leader_id: if members.is_empty() { 0 } else { world.leader },
            term: 1,
            members: members.into_iter().map(member).collect(),
        }))
    }

    async fn get_node_info(&self, _: Request<GetNodeInfoRequest>) -> Answer<GetNodeInfoResponse> {
        let world = self.world.lock().await;
        let state = if world.version == Version::B { "running" } else { "" };
        Ok(Response::new(GetNodeInfoResponse {
            node_id: self.id,
            address: "0.0.0.0:50051".into(),
            is_cluster_member: world
                .members
                .get(&self.id)
                .is_some_and(|m| m.contains_key(&self.id)),
            term: 1,
            state: state.into(),
        }))
    }

    async fn join_cluster(
        &self,
        request: Request<JoinClusterRequest>,
    ) -> Answer<JoinClusterResponse> {
        self.counted().await;
        let id = request.into_inner().node_id;
        let mut world = self.world.lock().await;
        let leader_id = world.leader;
        if leader_id != self.id {
            let message = "not the leader".into();
            return Ok(Response::new(JoinClusterResponse {
                leader_id,
                message,
                ..Default::default()
            }));
        }
        let votes = !world.only_says;
        world.members.entry(leader_id).or_default().insert(id, votes);
        world.replicate();
        Ok(Response::new(JoinClusterResponse { success: true, leader_id, ..Default::default() }))
    }

    /// An unknown id is a success; a follower says no with a good gRPC status.
    async fn leave_cluster(
        &self,
        request: Request<LeaveClusterRequest>,
    ) -> Answer<LeaveClusterResponse> {
        self.counted().await;
        let id = request.into_inner().node_id;
        let mut world = self.world.lock().await;
        if world.leader != self.id {
            let message = "not the leader".into();
            return Ok(Response::new(LeaveClusterResponse { success: false, message }));
        }
        if !world.only_says {
            for members in world.members.values_mut() {
                members.remove(&id);
            }
        }
        Ok(Response::new(LeaveClusterResponse { success: true, message: String::new() }))
    }

    /// Success, and healthy for the whole cluster, though only this node was rebuilt, if at all.
    async fn recover_vault(
        &self,
        request: Request<RecoverVaultRequest>,
    ) -> Answer<RecoverVaultResponse> {
        self.counted().await;
        let asked = request.into_inner();
        let key = key(asked.organization, asked.vault);
        let mut world = self.world.lock().await;
        world.diverged.remove(&key);
        if !world.only_says {
            let tip = world.tips[&world.leader][&key];
            world.tips.entry(self.id).or_default().insert(key, tip);
        }
        Ok(Response::new(RecoverVaultResponse { success: true, message: "recovered".into() }))
    }

    async fn get_blinding_key_rehash_status(
        &self,
        _: Request<GetBlindingKeyRehashStatusRequest>,
    ) -> Answer<GetBlindingKeyRehashStatusResponse> {
        if self.world.lock().await.version == Version::A {
            return Err(Status::unimplemented("version A"));
        }
        Ok(Response::new(GetBlindingKeyRehashStatusResponse {}))
    }

    async fn get_vault(&self, request: Request<GetVaultRequest>) -> Answer<GetVaultResponse> {
        let asked = request.into_inner();
        let key = key(asked.organization, asked.vault);
        let world = self.world.lock().await;
        let tip = world.tips.get(&self.id).and_then(|tips| tips.get(&key));
        let height = tip.ok_or_else(|| Status::not_found("no such vault"))?.0;
        Ok(Response::new(GetVaultResponse { height, ..self.info(key) }))
    }

    async fn list_organizations(
        &self,
        _: Request<ListOrganizationsRequest>,
    ) -> Answer<ListOrganizationsResponse> {
        let slugs: BTreeSet<u64> = self.keys().await.into_iter().map(|(slug, _)| slug).collect();
        let one = |slug| GetOrganizationResponse { slug: Some(OrganizationSlug { slug }) };
        let organizations = slugs.into_iter().map(one).collect();
        Ok(Response::new(ListOrganizationsResponse { organizations, next_page_token: None }))
    }

    /// A full check reports `chain_break` of every block after the first; a quick one of nothing
    /// is healthy.
    async fn check_integrity(
        &self,
        request: Request<CheckIntegrityRequest>,
    ) -> Answer<CheckIntegrityResponse> {
        let asked = request.into_inner();
        let key = key(asked.organization, asked.vault);
        let world = self.world.lock().await;
        let issue =
            |block_height, word: &str| IntegrityIssue { block_height, issue_type: word.into() };
        let height =
            world.tips.get(&self.id).and_then(|tips| tips.get(&key)).map_or(0, |tip| tip.0);
        let breaks = (2..=height).filter(|_| asked.full_check).map(|at| issue(at, "chain_break"));
        let damage = world.damaged.contains(&key).then(|| issue(1, "state_divergence"));
        let issues: Vec<_> = breaks.chain(damage).collect();
        Ok(Response::new(CheckIntegrityResponse { healthy: issues.is_empty(), issues }))
    }

    async fn list_vaults(&self, _: Request<ListVaultsRequest>) -> Answer<ListVaultsResponse> {
        if matches!(self.world.lock().await.version, Version::A3 | Version::B) {
            return Err(Status::unimplemented("version B"));
        }
        let vaults = self.keys().await.into_iter().map(|key| self.info(key)).collect();
        Ok(Response::new(ListVaultsResponse { vaults, next_page_token: None }))
    }
}

#[tonic::async_trait]
impl RaftService for Node {
    async fn vote(&self, request: Request<RaftVoteRequest>) -> Answer<RaftVoteResponse> {
        let mut world = self.world.lock().await;
        if world.version == Version::A3 && request.into_inner().region.is_some() {
            return Err(Status::invalid_argument("unknown region value"));
        }
        if world.members.get(&self.id).is_none_or(BTreeMap::is_empty) {
            world.voted_early.insert(self.id);
        }
        let last = RaftLogId { term: 1, index: world.logs.get(&self.id).copied().unwrap_or(1) };
        let vote = RaftVote { term: 9, node_id: self.id, committed: false };
        Ok(Response::new(RaftVoteResponse { vote: Some(vote), last_log_id: Some(last) }))
    }

    /// An entry that it cannot decode is dropped, with success.
    async fn append_entries(
        &self,
        request: Request<RaftAppendEntriesRequest>,
    ) -> Answer<RaftAppendEntriesResponse> {
        self.counted().await;
        let (asked, mut world) = (request.into_inner(), self.world.lock().await);
        let (vote, last) = (asked.vote.unwrap_or_default(), world.logs.get(&self.id).copied());
        let last = RaftLogId { term: 1, index: last.unwrap_or(1) };
        assert_eq!(asked.prev_log_id, Some(last), "any other entry would cut its log");
        assert!(vote.committed && vote.term > 9 && vote.node_id != self.id, "{vote:?}");
        let (address, mut entry) = (&world.addresses[&self.id], Vec::new());
        for number in
            [vote.term, last.index + 1, 2, 1, 1, self.id, 1, self.id, address.len() as u64]
        {
            prost::encoding::encode_varint(number, &mut entry);
        }
        entry.extend(address.as_bytes());
        if asked.entries == [entry] && !world.only_says {
            world.members.insert(self.id, BTreeMap::from([(self.id, true)]));
            world.elect();
        }
        Ok(Response::new(RaftAppendEntriesResponse { success: true }))
    }
}

#[tonic::async_trait]
impl VaultService for Node {
    /// One vault on each page.
    async fn list_vaults(&self, request: Request<ListVaultsRequest>) -> Answer<ListVaultsResponse> {
        let asked = request.into_inner();
        if matches!(self.world.lock().await.version, Version::A | Version::A2) {
            return Err(Status::unimplemented("version A"));
        }
        if asked.caller != Some(UserSlug { slug: 7 }) {
            return Err(Status::permission_denied("who asks?"));
        }
        let at = asked.page_token.and_then(|token| token.first().copied()).unwrap_or(0);
        let keys = self.keys().await;
        let vaults: Vec<_> =
            keys.get(usize::from(at)).map(|key| self.info(*key)).into_iter().collect();
        let more = usize::from(at) + 1 < keys.len();
        let next_page_token = more.then(|| vec![at + 1]);
        Ok(Response::new(ListVaultsResponse { vaults, next_page_token }))
    }
}

#[tonic::async_trait]
impl WriteService for Node {
    async fn write(&self, request: Request<WriteRequest>) -> Answer<WriteResponse> {
        let asked = request.into_inner();
        let key = key(asked.organization, asked.vault);
        let mut world = self.world.lock().await;
        if world.leader != self.id {
            return Err(Status::unavailable("no leader here"));
        }
        if world.is_stuck() {
            return Err(Status::deadline_exceeded("nothing is committed"));
        }
        let success = |block_height| WriteSuccess { block_height };
        let answer = |height| {
            let result = Some(write_response::Result::Success(success(height)));
            Ok(Response::new(WriteResponse { result }))
        };
        if world.only_says || !world.written.insert(asked.idempotency_key) {
            return answer(0);
        }
        let own = self.id;
        let tips = world.tips.entry(own).or_default();
        let (height, root) = tips.get(&key).copied().unwrap_or_default();
        tips.insert(key, (height + 1, root.wrapping_add(1)));
        for operation in asked.operations {
            let Some(operation::Op::SetEntity(set)) = operation.op else { continue };
            world.entities.entry(own).or_default().insert((key, set.key), set.value);
        }
        world.replicate();
        answer(height + 1)
    }
}

#[tonic::async_trait]
impl ReadService for Node {
    /// Of its own data: one without a leader answers too.
    async fn read(&self, request: Request<ReadRequest>) -> Answer<ReadResponse> {
        let asked = request.into_inner();
        let key = (key(asked.organization, asked.vault), asked.key);
        let world = self.world.lock().await;
        let value = world.entities.get(&self.id).and_then(|held| held.get(&key)).cloned();
        Ok(Response::new(ReadResponse { value, block_height: 0 }))
    }

    /// One entity on each page.
    async fn list_entities(
        &self,
        request: Request<ListEntitiesRequest>,
    ) -> Answer<ListEntitiesResponse> {
        let asked = request.into_inner();
        let key = key(asked.organization, asked.vault);
        let world = self.world.lock().await;
        let mut held = world.entities.get(&self.id).into_iter().flatten();
        let next = held.find(|((vault, name), _)| *vault == key && *name > asked.page_token);
        let next =
            next.map(|((_, name), value)| Entity { key: name.clone(), value: value.clone() });
        Ok(Response::new(ListEntitiesResponse {
            next_page_token: next.as_ref().map(|entity| entity.key.clone()).unwrap_or_default(),
            entities: next.into_iter().collect(),
            block_height: world.tips[&self.id][&key].0,
        }))
    }

    async fn list_relationships(
        &self,
        request: Request<ListRelationshipsRequest>,
    ) -> Answer<ListRelationshipsResponse> {
        let asked = request.into_inner();
        let block_height =
            self.world.lock().await.tips[&self.id][&key(asked.organization, asked.vault)].0;
        Ok(Response::new(ListRelationshipsResponse { block_height, ..Default::default() }))
    }

    /// Only the first block is ever asked for.
    async fn get_block(&self, request: Request<GetBlockRequest>) -> Answer<GetBlockResponse> {
        let asked = request.into_inner();
        let replica = (self.id, key(asked.organization, asked.vault));
        let is_gone = self.world.lock().await.emptied.contains(&replica);
        Ok(Response::new(GetBlockResponse { block: (!is_gone).then_some(Block::default()) }))
    }

    async fn get_block_range(
        &self,
        request: Request<GetBlockRangeRequest>,
    ) -> Answer<GetBlockRangeResponse> {
        let asked = request.into_inner();
        let (key, world) = (key(asked.organization, asked.vault), self.world.lock().await);
        if world.unapplied > 0 {
            return Err(Status::unavailable("No leader available for forwarding"));
        }
        let id = if world.forwards.contains(&self.id) { world.leader } else { self.id };
        let tip = world.tips.get(&id).and_then(|tips| tips.get(&key)).map_or(0, |tip| tip.0);
        let blocks = (asked.start_height..=asked.end_height.min(tip))
            .filter(|height| !world.skipped.contains(&(id, key, *height)))
            .map(|height| BlockHeader { height, leader_id: Some(NodeId { id: id.to_string() }) })
            .map(|header| Block { header: Some(header) });
        Ok(Response::new(GetBlockRangeResponse { blocks: blocks.collect() }))
    }

    /// The block hash differs between healthy replicas.
    async fn get_tip(&self, request: Request<GetTipRequest>) -> Answer<GetTipResponse> {
        let asked = request.into_inner();
        let key = key(asked.organization, asked.vault);
        let world = self.world.lock().await;
        if world.version == Version::B && world.leader != self.id {
            return Err(Status::unavailable("Not the leader for this region"));
        }
        if world.unapplied > 0 {
            return Err(Status::unavailable("No leader available for forwarding"));
        }
        let tip = world.tips.get(&self.id).and_then(|tips| tips.get(&key));
        let (height, root) = tip.copied().ok_or_else(|| Status::not_found("no such vault"))?;
        let hash = |byte: u8| Some(Hash { value: vec![byte; 32] });
        let state_root = match root {
            NO_ROOT => None,
            _ if world.crashed.contains(&self.id) => None,
            _ if world.stale.contains(&(self.id, key)) => hash(u8::MAX),
            _ => hash(root),
        };
        let block_hash = hash(self.id.to_le_bytes()[0]);
        Ok(Response::new(GetTipResponse { height, block_hash, state_root }))
    }
}

#[tonic::async_trait]
impl HealthService for Node {
    /// HEALTHY with nothing in it.
    async fn check(&self, request: Request<HealthCheckRequest>) -> Answer<HealthCheckResponse> {
        let asked = request.into_inner();
        let key = key(asked.organization, asked.vault);
        let diverged = self.world.lock().await.diverged.contains(&key);
        let word = if diverged { "diverged" } else { "healthy" };
        Ok(Response::new(HealthCheckResponse {
            status: if diverged { 3 } else { 1 },
            message: String::new(),
            details: [("health_status".to_owned(), word.to_owned())].into(),
        }))
    }
}

//! Calls to one ledger node: a fresh connection and a deadline for each.

use std::time::Duration;

use quorate_member::peers::Peers;
use quorate_member::transport::{AuthorizedChannel, Failure, Server};
use quorate_proto::foreign::ledger::admin_service_client::AdminServiceClient;
use quorate_proto::foreign::ledger::health_service_client::HealthServiceClient;
use quorate_proto::foreign::ledger::organization_service_client::OrganizationServiceClient;
use quorate_proto::foreign::ledger::raft_service_client::RaftServiceClient;
use quorate_proto::foreign::ledger::read_service_client::ReadServiceClient;
use quorate_proto::foreign::ledger::vault_service_client::VaultServiceClient;
use quorate_proto::foreign::ledger::write_service_client::WriteServiceClient;
use quorate_proto::foreign::ledger::{
    BlockHeader, CheckIntegrityRequest, CheckIntegrityResponse, GetBlindingKeyRehashStatusRequest,
    GetBlockRangeRequest, GetBlockRequest, GetClusterInfoRequest, GetClusterInfoResponse,
    GetNodeInfoRequest, GetNodeInfoResponse, GetTipRequest, GetTipResponse, GetVaultRequest,
    HealthCheckRequest, HealthCheckResponse, JoinClusterRequest, JoinClusterResponse,
    LeaveClusterRequest, LeaveClusterResponse, ListEntitiesRequest, ListEntitiesResponse,
    ListOrganizationsRequest, ListOrganizationsResponse, ListRelationshipsRequest,
    ListRelationshipsResponse, ListVaultsRequest, ListVaultsResponse, OrganizationSlug,
    RaftAppendEntriesRequest, RaftAppendEntriesResponse, RaftVote, RaftVoteRequest,
    RaftVoteResponse, ReadRequest, ReadResponse, RecoverVaultRequest, RecoverVaultResponse,
    UserSlug, VaultSlug, WriteRequest, WriteResponse,
};
use tonic::{Code, Response, Status};

use super::cluster::Vault;

/// The largest page of a listing.
const PAGE_BYTES_MAX: usize = 64 << 20;
/// A number that stands for no region.
const NO_REGION: i32 = i32::MAX;

#[derive(Debug, Clone)]
pub(super) struct Client {
    pub(super) member: String,
    pub(super) configured: Server,
    pub(super) peers: Peers,
}

impl Client {
    pub(super) fn server(&self) -> Server {
        self.peers.server(&self.member, &self.configured)
    }

    async fn call<T, F, Fut>(&self, deadline: Duration, call: F) -> Result<T, String>
    where
        F: FnOnce(AuthorizedChannel) -> Fut + Send,
        Fut: Future<Output = Result<Response<T>, Status>> + Send,
    {
        let server = self.server();
        server.grpc_authorized(deadline, call).await.map_err(|failure| failure.to_string())
    }

    pub(super) async fn node(&self, deadline: Duration) -> Result<GetNodeInfoResponse, String> {
        let ask = |channel| async move {
            AdminServiceClient::new(channel).get_node_info(GetNodeInfoRequest {}).await
        };
        self.call(deadline, ask).await
    }

    /// `GetClusterInfo`: this node's own belief.
    pub(super) async fn cluster(
        &self,
        deadline: Duration,
    ) -> Result<GetClusterInfoResponse, String> {
        let ask = |channel| async move {
            AdminServiceClient::new(channel).get_cluster_info(GetClusterInfoRequest {}).await
        };
        self.call(deadline, ask).await
    }

    /// Succeeds if the node has a call that came with version A2.
    pub(super) async fn rehash_status(&self, deadline: Duration) -> Result<(), Failure> {
        let ask = |channel| async move {
            let request = GetBlindingKeyRehashStatusRequest {};
            AdminServiceClient::new(channel).get_blinding_key_rehash_status(request).await
        };
        self.server().grpc_authorized(deadline, ask).await.map(drop)
    }

    /// Asks for a vote that no node with a log grants. The refusal has its term and its last entry.
    pub(super) async fn losing_vote(
        &self,
        deadline: Duration,
    ) -> Result<RaftVoteResponse, Failure> {
        let request = RaftVoteRequest { vote: Some(RaftVote::default()), region: Some(NO_REGION) };
        let ask = |channel| async move { RaftServiceClient::new(channel).vote(request).await };
        self.server().grpc_authorized(deadline, ask).await
    }

    pub(super) async fn append(
        &self,
        request: RaftAppendEntriesRequest,
        deadline: Duration,
    ) -> Result<RaftAppendEntriesResponse, String> {
        let ask =
            |channel| async move { RaftServiceClient::new(channel).append_entries(request).await };
        self.call(deadline, ask).await
    }

    /// One page of vaults.
    pub(super) async fn vaults(
        &self,
        caller: u64,
        page_token: Option<Vec<u8>>,
        deadline: Duration,
    ) -> Result<ListVaultsResponse, String> {
        let ask = |channel: AuthorizedChannel| async move {
            let mut admin = AdminServiceClient::new(channel.clone());
            let answer = admin.list_vaults(ListVaultsRequest::default()).await;
            if !is_missing(&answer) {
                return answer;
            }
            let caller = Some(UserSlug { slug: caller });
            let request = ListVaultsRequest { page_token, page_size: 100, caller };
            VaultServiceClient::new(channel).list_vaults(request).await
        };
        self.call(deadline, ask).await
    }

    /// One page of organisations.
    pub(super) async fn organizations(
        &self,
        caller: u64,
        page_token: Option<Vec<u8>>,
        deadline: Duration,
    ) -> Result<ListOrganizationsResponse, String> {
        let mut request = ListOrganizationsRequest { page_token, page_size: 100, caller: None };
        let ask = |channel: AuthorizedChannel| async move {
            let mut admin = AdminServiceClient::new(channel.clone());
            let answer = admin.list_organizations(request.clone()).await;
            if !is_missing(&answer) {
                return answer;
            }
            request.caller = Some(UserSlug { slug: caller });
            OrganizationServiceClient::new(channel).list_organizations(request).await
        };
        self.call(deadline, ask).await
    }

    /// Reads the height that this node has applied. Unlike `GetTip`, the call is never passed to the leader.
    pub(super) async fn own_height(&self, vault: Vault, deadline: Duration) -> Result<u64, String> {
        let request =
            GetVaultRequest { organization: organization(vault), vault: vault_slug(vault) };
        let ask =
            |channel| async move { AdminServiceClient::new(channel).get_vault(request).await };
        Ok(self.call(deadline, ask).await?.height)
    }

    /// Whether anything accepts a connection there. A process that is stopped, and may go on, does.
    pub(super) async fn accepts(&self, deadline: Duration) -> bool {
        self.server().accepts(deadline).await
    }

    /// `Read` of one key, from this node's own data.
    pub(super) async fn read(
        &self,
        request: ReadRequest,
        deadline: Duration,
    ) -> Result<ReadResponse, String> {
        let ask = |channel| async move { ReadServiceClient::new(channel).read(request).await };
        self.call(deadline, ask).await
    }

    /// Lists one page of this node's entities.
    pub(super) async fn entities(
        &self,
        request: ListEntitiesRequest,
        deadline: Duration,
    ) -> Result<ListEntitiesResponse, String> {
        let ask = |channel| async move {
            ReadServiceClient::new(channel)
                .max_decoding_message_size(PAGE_BYTES_MAX)
                .list_entities(request)
                .await
        };
        self.call(deadline, ask).await
    }

    /// Lists one page of this node's relationships.
    pub(super) async fn relationships(
        &self,
        request: ListRelationshipsRequest,
        deadline: Duration,
    ) -> Result<ListRelationshipsResponse, String> {
        let ask = |channel| async move {
            ReadServiceClient::new(channel).list_relationships(request).await
        };
        self.call(deadline, ask).await
    }

    /// Reads this node's height of a vault from a listing of one relationship.
    pub(super) async fn height(
        &self,
        vault: Vault,
        caller: u64,
        deadline: Duration,
    ) -> Result<u64, String> {
        let request = ListRelationshipsRequest {
            organization: organization(vault),
            vault: vault_slug(vault),
            caller: Some(UserSlug { slug: caller }),
            limit: 1,
            page_token: String::new(),
        };
        Ok(self.relationships(request, deadline).await?.block_height)
    }

    pub(super) async fn write(
        &self,
        request: WriteRequest,
        deadline: Duration,
    ) -> Result<WriteResponse, String> {
        let ask = |channel| async move { WriteServiceClient::new(channel).write(request).await };
        self.call(deadline, ask).await
    }

    /// `CheckIntegrity`. Healthy with nothing to check, and never without `chain_break` if it is full.
    pub(super) async fn integrity(
        &self,
        vault: Vault,
        full_check: bool,
        deadline: Duration,
    ) -> Result<CheckIntegrityResponse, String> {
        let (organization, vault) = (organization(vault), vault_slug(vault));
        let request = CheckIntegrityRequest { organization, vault, full_check };
        let ask = |channel| async move {
            AdminServiceClient::new(channel).check_integrity(request).await
        };
        self.call(deadline, ask).await
    }

    pub(super) async fn tip(
        &self,
        vault: Vault,
        deadline: Duration,
    ) -> Result<GetTipResponse, String> {
        let request = GetTipRequest { organization: organization(vault), vault: vault_slug(vault) };
        let ask = |channel| async move { ReadServiceClient::new(channel).get_tip(request).await };
        self.call(deadline, ask).await
    }

    /// Checks whether this node holds the first block of a vault.
    pub(super) async fn has_first_block(
        &self,
        vault: Vault,
        deadline: Duration,
    ) -> Result<bool, String> {
        let (organization, vault) = (organization(vault), vault_slug(vault));
        let request = GetBlockRequest { organization, vault, height: 1 };
        let ask = |channel| async move { ReadServiceClient::new(channel).get_block(request).await };
        Ok(self.call(deadline, ask).await?.block.is_some())
    }

    /// Returns the headers of those of a vault's blocks that the node has. One that lags asks its leader.
    pub(super) async fn headers(
        &self,
        vault: Vault,
        (start_height, end_height): (u64, u64),
        deadline: Duration,
    ) -> Result<Vec<BlockHeader>, String> {
        let (organization, vault) = (organization(vault), vault_slug(vault));
        let request = GetBlockRangeRequest { organization, vault, start_height, end_height };
        let ask = |channel| async move {
            let mut read =
                ReadServiceClient::new(channel).max_decoding_message_size(PAGE_BYTES_MAX);
            read.get_block_range(request).await
        };
        Ok(self.call(deadline, ask).await?.blocks.into_iter().filter_map(|it| it.header).collect())
    }

    /// `HealthService.Check` of a vault. A word of the server; used against it only.
    pub(super) async fn health(
        &self,
        vault: Vault,
        deadline: Duration,
    ) -> Result<HealthCheckResponse, String> {
        let request =
            HealthCheckRequest { organization: organization(vault), vault: vault_slug(vault) };
        let ask = |channel| async move { HealthServiceClient::new(channel).check(request).await };
        self.call(deadline, ask).await
    }

    /// `LeaveCluster`. Success is said for ids that were never members.
    pub(super) async fn leave(
        &self,
        node_id: u64,
        deadline: Duration,
    ) -> Result<LeaveClusterResponse, String> {
        let request = LeaveClusterRequest { node_id };
        let ask =
            |channel| async move { AdminServiceClient::new(channel).leave_cluster(request).await };
        self.call(deadline, ask).await
    }

    pub(super) async fn join(
        &self,
        node_id: u64,
        address: &str,
        deadline: Duration,
    ) -> Result<JoinClusterResponse, String> {
        let request = JoinClusterRequest { node_id, address: address.to_owned() };
        let ask =
            |channel| async move { AdminServiceClient::new(channel).join_cluster(request).await };
        self.call(deadline, ask).await
    }

    /// `RecoverVault`, never forced: it clears this node's vault state and replays its archive.
    pub(super) async fn recover(
        &self,
        vault: Vault,
        deadline: Duration,
    ) -> Result<RecoverVaultResponse, String> {
        let (organization, slug) = (organization(vault), vault_slug(vault));
        let request = RecoverVaultRequest { organization, vault: slug, force: false };
        let ask =
            |channel| async move { AdminServiceClient::new(channel).recover_vault(request).await };
        self.call(deadline, ask).await
    }
}

/// Checks whether a node lacks a call. The listings left `AdminService` at commit 1d6ccd5.
fn is_missing<T>(answer: &Result<T, Status>) -> bool {
    answer.as_ref().is_err_and(|status| status.code() == Code::Unimplemented)
}

fn organization(vault: Vault) -> Option<OrganizationSlug> {
    Some(OrganizationSlug { slug: vault.organization })
}

fn vault_slug(vault: Vault) -> Option<VaultSlug> {
    Some(VaultSlug { slug: vault.slug })
}

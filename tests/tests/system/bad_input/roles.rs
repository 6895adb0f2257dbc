//! Every method of both ports for every caller: current, removed from the charter, of another
//! cluster, and without a role.
//!
//! The table is written down here a second time, by hand: a method without a row fails the test, and
//! so does a row that the server does not keep.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures::StreamExt as _;
use prost::Message as _;
use quorate_attest::charter::Charter;
use quorate_attest::proposal::Proposal;
use quorate_platform::identity::Role;
use quorate_proto::client::Transport;
use quorate_proto::pb::FILE_DESCRIPTOR_SET;
use quorate_proto::pb::v1::agents_client::AgentsClient;
use quorate_proto::pb::v1::{Consistency, ListFactsRequest, TransferLeaderRequest};
use quorate_tests::deployment::Options;
use quorate_tests::wait;
use rustls::client::WantsClientCert;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ConfigBuilder};
use tonic::transport::Channel;
use tonic::{Code, Status};

use self::Access::{
    Agents, AnyCoordinator, AnyOf, Anyone, Listed, Operators, Peers, Read, Validators,
};
use crate::bad_input::messages::{self, RequestInputs};
use crate::bad_input::peers::peers;
use crate::bad_input::site::{Delta, Site, WITHIN, refusal};
use crate::bad_input::wire::call;

/// Builds an agent's request about the first cluster.
type Request = fn(&RequestInputs<'_>) -> Vec<u8>;

/// The callers that a method accepts.
#[derive(Clone, Copy)]
enum Access {
    /// Every role but `alertmanager`, in the charter or not.
    Read,
    /// Coordinators of the charter.
    Peers,
    /// Every coordinator certificate: the method accepts signed charters only.
    AnyCoordinator,
    /// These roles, in the charter or not: the method takes nothing from a caller that is not.
    AnyOf(&'static [Role]),
    /// Every caller, even without a certificate.
    Anyone,
    /// These roles, if the charter lists the caller.
    Listed(&'static [Role]),
    /// Operators of the charter.
    Operators,
    /// Agents of the charter, for their own cluster.
    Agents(Request),
    /// Operators and agents, as above.
    Validators(Request),
}

/// One row for each method.
const TABLE: &[(&str, Access)] = &[
    ("grpc.reflection.v1.ServerReflection/ServerReflectionInfo", Read),
    ("grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo", Read),
    ("quorate.raft.v1.Amendments/Present", AnyCoordinator),
    ("quorate.raft.v1.EvidenceCopies/GetCopy", Peers),
    ("quorate.raft.v1.EvidenceCopies/PutCopy", Peers),
    ("quorate.raft.v1.Exchange/Fetch", Peers),
    ("quorate.raft.v1.Exchange/Offer", Peers),
    ("quorate.raft.v1.Exchange/OwnHead", Peers),
    ("quorate.raft.v1.Raft/PreVote", Peers),
    ("quorate.raft.v1.Raft/Propose", Peers),
    ("quorate.raft.v1.Raft/ReadIndex", Peers),
    ("quorate.raft.v1.Raft/Snapshot", Peers),
    ("quorate.raft.v1.Raft/StreamAppend", Peers),
    ("quorate.raft.v1.Raft/TransferLeader", Peers),
    ("quorate.raft.v1.Raft/Vote", Peers),
    ("quorate.raft.v1.Reachability/Check", Peers),
    ("quorate.v1.Agents/Claim", Agents(messages::claim)),
    ("quorate.v1.Agents/GetRecord", Read),
    ("quorate.v1.Agents/ListAgents", Read),
    ("quorate.v1.Agents/ListFacts", Read),
    ("quorate.v1.Agents/Observe", Agents(messages::observe)),
    ("quorate.v1.Agents/PutRecord", Agents(messages::record)),
    ("quorate.v1.Agents/Report", Agents(messages::report)),
    ("quorate.v1.Automation/ListActions", Read),
    ("quorate.v1.Automation/ListBudgets", Read),
    ("quorate.v1.Automation/ListIncidents", Read),
    ("quorate.v1.Automation/ListOverrides", Read),
    ("quorate.v1.Automation/ListPauses", Read),
    ("quorate.v1.Automation/ReissueAction", Operators),
    ("quorate.v1.Automation/SubmitAct", Operators),
    ("quorate.v1.Automation/SubmitOverride", Validators(messages::permit)),
    ("quorate.v1.Automation/SubmitPause", Operators),
    ("quorate.v1.Charters/AmendCharter", Operators),
    ("quorate.v1.Charters/GetCharter", Read),
    ("quorate.v1.Charters/ListCharters", Read),
    ("quorate.v1.Evidence/GetEvidence", Read),
    ("quorate.v1.Evidence/SubmitEvidence", Validators(messages::evidence)),
    ("quorate.v1.Executors/Inspect", Read),
    ("quorate.v1.Executors/RunPreflight", Operators),
    ("quorate.v1.Executors/SubmitInspection", Agents(messages::inspection)),
    ("quorate.v1.Executors/SubmitPreflight", Agents(messages::preflight)),
    ("quorate.v1.Grants/FetchGrant", Anyone),
    ("quorate.v1.Hosts/ExchangeConfirmations", AnyOf(&[Role::Coordinator, Role::Agent])),
    ("quorate.v1.Hosts/InspectHost", Read),
    ("quorate.v1.Hosts/SubmitHostPermit", AnyOf(&[Role::Operator])),
    ("quorate.v1.Log/GetCertificate", Read),
    ("quorate.v1.Log/GetCheckpoint", Read),
    ("quorate.v1.Log/GetConsistencyProof", Read),
    ("quorate.v1.Log/GetDecision", Read),
    ("quorate.v1.Log/GetInclusionProof", Read),
    ("quorate.v1.Log/GetLeaf", Read),
    ("quorate.v1.Log/ListDecisions", Read),
    ("quorate.v1.Log/ListLeaves", Read),
    ("quorate.v1.Log/WatchDecisions", Read),
    ("quorate.v1.Log/WatchLog", Read),
    ("quorate.v1.Mailbox/ApplyPlan", Operators),
    ("quorate.v1.Mailbox/FollowSuspension", Listed(&[Role::Agent])),
    ("quorate.v1.Mailbox/InspectRecovery", Operators),
    ("quorate.v1.Mailbox/PostLetter", Listed(&[Role::Coordinator, Role::Agent, Role::Operator])),
    ("quorate.v1.Mailbox/ReadCollection", Listed(&[Role::Coordinator, Role::Operator])),
    ("quorate.v1.Mailbox/ReadLetters", Listed(&[Role::Agent, Role::Operator])),
    ("quorate.v1.Mailbox/SubmitHostOrder", Operators),
    ("quorate.v1.Marks/ExchangeMarks", Read),
    ("quorate.v1.Notifications/DismissDraft", Operators),
    ("quorate.v1.Notifications/InspectSinks", Read),
    ("quorate.v1.Notifications/ListDrafts", Read),
    ("quorate.v1.Notifications/ListNotifications", Read),
    ("quorate.v1.Notifications/TestSink", Operators),
    ("quorate.v1.Proposals/BuildProposal", Listed(&[Role::Agent, Role::Operator])),
    ("quorate.v1.Proposals/GetProposal", Read),
    ("quorate.v1.Proposals/ListProposals", Read),
    ("quorate.v1.Proposals/OpenProposal", Validators(messages::proposal)),
    ("quorate.v1.Proposals/VetoProposal", Validators(messages::veto)),
    ("quorate.v1.Proposals/WatchProposals", Read),
    ("quorate.v1.Quorum/ListCoordinators", Read),
    ("quorate.v1.Quorum/TransferLeader", Operators),
    ("quorate.v1.Readings/ListClusterReadings", Read),
    ("quorate.v1.Readings/ListReadings", Read),
    ("quorate.v1.Readings/StreamCheckIns", Agents(messages::check_in)),
    ("quorate.v1.Snapshots/ReceiveSnapshot", Listed(&[Role::Agent])),
    ("quorate.v1.Snapshots/SendSnapshot", Operators),
    ("quorate.v1.Status/GetStatus", Read),
    ("quorate.v1.Votes/SubmitVote", Validators(messages::vote)),
];

/// Every method of ours, from the compiled descriptors, and the reflection service.
fn methods() -> Vec<String> {
    let files = prost_types::FileDescriptorSet::decode(FILE_DESCRIPTOR_SET).expect("descriptors");
    let mut methods = Vec::new();
    for file in files.file {
        for service in &file.service {
            for method in &service.method {
                let (package, service, method) = (file.package(), service.name(), method.name());
                methods.push(format!("{package}.{service}/{method}"));
            }
        }
    }
    for version in ["v1", "v1alpha"] {
        methods.push(format!("grpc.reflection.{version}.ServerReflection/ServerReflectionInfo"));
    }
    methods
}

/// A caller's place in the charter in force.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CharterStatus {
    Current,
    Removed,
    /// An agent of the second cluster.
    OtherCluster,
}

/// One identity with its connections to the leader's two ports.
struct Caller {
    role: Role,
    id: String,
    listed: CharterStatus,
    public: Channel,
    peer: Channel,
}

impl Caller {
    /// Connects to both ports.
    async fn connect(site: &Site, (role, id, listed): (Role, &str, CharterStatus)) -> Self {
        let material = site.issue(role, id);
        let (public, peer) = (site.connect(&material, site.leader), peers(site, &material));
        for channel in [&public, &peer] {
            let status = call(channel.clone(), "/no.Such/Method", Vec::new(), None).await;
            assert_eq!(status.expect_err("no such method").code(), Code::Unimplemented);
        }
        Self { role, id: id.to_owned(), listed, public, peer }
    }

    /// Returns the reason for which a method must refuse this caller; `None` if it must not.
    fn refusal(&self, method: &str, access: Access) -> Option<&'static str> {
        let has_role = match access {
            Read => self.role != Role::Alertmanager,
            Peers | AnyCoordinator => self.role == Role::Coordinator,
            Anyone => true,
            AnyOf(roles) | Listed(roles) => roles.contains(&self.role),
            Operators => self.role == Role::Operator,
            Agents(_) => self.role == Role::Agent,
            Validators(_) => matches!(self.role, Role::Agent | Role::Operator),
        };
        match (access, self.listed) {
            _ if !has_role => Some("ROLE_NOT_ALLOWED"),
            (Read | Anyone | AnyCoordinator | AnyOf(_), _) | (_, CharterStatus::Current) => None,
            (Peers, _) => Some("ROLE_NOT_ALLOWED"),
            (_, CharterStatus::Removed) if method.ends_with("/ReissueAction") => {
                Some("ROLE_NOT_ALLOWED")
            }
            // An agent whose key is revoked needs a permit for every start.
            _ if method.ends_with("/ReadLetters") && self.role == Role::Agent => None,
            (_, CharterStatus::Removed) => Some("UNKNOWN_VALIDATOR"),
            // These name no cluster.
            (Listed(_), _) => None,
            _ if method.ends_with("/SubmitInspection") => None,
            _ if method.ends_with("/OpenProposal") => Some("ROLE_NOT_ALLOWED"),
            (_, CharterStatus::OtherCluster) => Some("NOT_YOURS"),
        }
    }

    /// Calls a method at its port. An agent sends a well-formed request, the others an empty one.
    async fn call(
        &self,
        site: &Site,
        open: &Proposal,
        (method, access): (&str, Access),
    ) -> Result<(), Status> {
        let message = match access {
            Agents(request) | Validators(request) if self.role == Role::Agent => {
                request(&RequestInputs { site, agent: site.deployment.agent_party(&self.id), open })
            }
            // An empty request would move the leadership; this one names no voter.
            _ if method.ends_with("Quorum/TransferLeader") => {
                TransferLeaderRequest { to: 99, ..Default::default() }.encode_to_vec()
            }
            Read | Anyone | Listed(_) | Peers | AnyCoordinator | AnyOf(_) | Operators
            | Agents(_) | Validators(_) => Vec::new(),
        };
        let is_peers = matches!(access, Peers | AnyCoordinator);
        let channel = if is_peers { &self.peer } else { &self.public };
        call(channel.clone(), &format!("/{method}"), message, None).await
    }
}

/// Removes operator o4 and agent n7, and moves n4 to n6 into a second cluster.
fn rearrange(charter: &mut Charter) {
    charter.operator.pop();
    charter.member.pop();
    charter.agent.pop();
    let mut web = charter.cluster[0].clone();
    web.name = "web".parse().expect("a cluster");
    charter.member[3..].iter_mut().for_each(|line| line.cluster = web.name.clone());
    charter.agent[3..].iter_mut().for_each(|line| line.cluster = web.name.clone());
    charter.cluster.push(web);
}

#[test]
fn the_access_table_lists_every_method_once() {
    let mut methods = methods();
    methods.sort();
    assert_eq!(TABLE.iter().map(|(method, _)| *method).collect::<Vec<_>>(), methods);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_method_admits_its_roles_and_no_other() {
    let mut site = Site::of(Options { members: 7, ..Options::of(4) }).await;
    let (removed, leader) = (site.follower(), site.leader.to_string());
    // All connections are older than the amendment.
    let mut callers = Vec::new();
    for identity in [
        (Role::Coordinator, leader.as_str(), CharterStatus::Current),
        (Role::Coordinator, removed.to_string().as_str(), CharterStatus::Removed),
        (Role::Operator, "o1", CharterStatus::Current),
        (Role::Operator, "o4", CharterStatus::Removed),
        (Role::Agent, "n1", CharterStatus::Current),
        (Role::Agent, "n7", CharterStatus::Removed),
        (Role::Agent, "n4", CharterStatus::OtherCluster),
        (Role::Reader, "eve", CharterStatus::Current),
        (Role::Alertmanager, "alerts", CharterStatus::Current),
    ] {
        callers.push(Caller::connect(&site, identity).await);
    }
    site.remove_coordinator(removed, rearrange).await;
    let open = site.halt("service:a");
    site.open(&open).await;
    let cases = callers.iter().flat_map(|caller| TABLE.iter().map(move |row| (caller, *row)));
    let (refused, accepted): (Vec<_>, Vec<_>) =
        cases.partition(|(caller, (method, access))| caller.refusal(method, *access).is_some());
    let what =
        |Caller { listed, role, .. }: &Caller, method| format!("{listed:?} {role}: {method}");

    let before = site.status().await;
    for (caller, row @ (method, access)) in refused {
        let what = what(caller, method);
        // The peer port closes the connections of other roles after a few seconds.
        let status = wait::until(&what, WITHIN, async || {
            let status = caller.call(&site, &open, row).await.expect_err(&what);
            let is_lost = [Code::Unavailable, Code::Unknown, Code::Cancelled];
            Some(status).filter(|status| !is_lost.contains(&status.code()))
        })
        .await;
        let reason = caller.refusal(method, access).expect("a refused case");
        refusal(reason, Code::PermissionDenied, 8, &[]).check(&what, &status);
    }
    site.left("the refused calls", Delta::Untouched, &before).await;
    let stale = ListFactsRequest { consistency: Consistency::Stale.into(), ..Default::default() };
    let held = AgentsClient::new(site.operator(0)).list_facts(stale).await.expect("facts");
    assert_eq!(held.into_inner().facts, [], "the cosigner holds no refused observation");

    // Many requests are empty and fail, but none because of its caller. Idle watches take seconds.
    let (current, open) = (&site, &open);
    let calls =
        futures::stream::iter(accepted).for_each_concurrent(16, |(caller, row)| async move {
            if let Err(status) = caller.call(current, open, row).await {
                let refused = [Code::PermissionDenied, Code::Unauthenticated, Code::Unimplemented];
                assert!(!refused.contains(&status.code()), "{}: {status:?}", what(caller, row.0));
            }
        });
    calls.await;
    site.is_well().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_without_a_role_reaches_only_the_public_methods() {
    let mut site = Site::begin().await;
    let before = site.status().await;
    let anonymous = without_certificate(&site);
    let not_accepted = refusal("CERTIFICATE_NOT_ACCEPTED", Code::Unauthenticated, 8, &["why"]);
    let none = refusal("NO_CLIENT_CERTIFICATE", Code::Unauthenticated, 8, &[]);
    let callers: Vec<(&str, Channel, crate::bad_input::site::Refusal)> = vec![
        ("nobody", anonymous.clone(), none),
        ("a common name only", named(&site, &[]), not_accepted),
        ("two names", named(&site, &[uri(&site, "", "o1"), uri(&site, "", "o2")]), not_accepted),
        ("another network", named(&site, &[uri(&site, "other.example/net", "o1")]), not_accepted),
    ];
    for (who, channel, expected) in callers {
        for (method, _) in TABLE.iter().filter(|(_, access)| !matches!(access, Anyone)) {
            let what = format!("{who} calls {method}");
            let status = call(channel.clone(), &format!("/{method}"), Vec::new(), None).await;
            expected.check(&what, &status.expect_err(&what));
        }
    }
    let health = call(anonymous, "/grpc.health.v1.Health/Check", Vec::new(), None).await;
    health.expect("health asks nobody who they are");

    // A certificate that is expired or from an unknown authority fails the handshake.
    let strange =
        quorate_platform::authority::Authority::new(&site.deployment.network).expect("one");
    let identity = quorate_platform::identity::Identity::new(
        site.deployment.network.clone(),
        Role::Operator,
        "o1",
    );
    let identity = identity.expect("an identity");
    let issued = strange.issue(&identity, Duration::from_secs(3_600)).expect("one");
    let own = issued.material(site.authority().certificate()).expect("it");
    let own = site.connect(&own, site.leader);
    let over = certified(&site, &[identity.uri()], SystemTime::now() - Duration::from_secs(60));
    for (who, channel) in [("a self-made authority", own), ("an expired certificate", over)] {
        let status = call(channel, "/quorate.v1.Status/GetStatus", Vec::new(), None).await;
        let status = status.expect_err(who);
        let at_the_door = [Code::Cancelled, Code::Unavailable, Code::Unknown, Code::Internal];
        assert!(at_the_door.contains(&status.code()), "{who}: {status:?}");
    }
    site.left("callers without a role", Delta::Untouched, &before).await;
    site.is_well().await;
}

/// TLS with the deployment's authority, and no certificate of our own.
fn without_certificate(site: &Site) -> Channel {
    over(site, trusting(site).with_no_client_auth())
}

fn trusting(site: &Site) -> ConfigBuilder<ClientConfig, WantsClientCert> {
    let pem = std::fs::read(site.deployment.root.join("ca.pem")).expect("the authority");
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(&pem).expect("PEM")).expect("an authority");
    let provider = quorate_platform::tls::provider();
    let config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13]);
    config.expect("TLS 1.3").with_root_certificates(roots)
}

fn over(site: &Site, mut config: ClientConfig) -> Channel {
    config.alpn_protocols = vec![b"h2".to_vec()];
    let network = site.deployment.network.clone();
    site.over(&Transport::Tls { config: Arc::new(config), network }, site.leader)
}

/// A certificate of the deployment's authority with these URI names, whatever they are.
fn named(site: &Site, uris: &[String]) -> Channel {
    certified(site, uris, SystemTime::now() + Duration::from_secs(3_600))
}

fn certified(site: &Site, uris: &[String], until: SystemTime) -> Channel {
    let authority = site.authority();
    let names = uris.iter().map(|uri| rcgen::SanType::URI(uri.as_str().try_into().expect("a URI")));
    let usages = vec![rcgen::ExtendedKeyUsagePurpose::ClientAuth];
    let issued = authority.issue_names("operator/o1", names.collect(), usages, until);
    let issued = issued.expect("a certificate");
    let chain = CertificateDer::from_pem_slice(issued.certificate_pem().as_bytes()).expect("PEM");
    let key = PrivateKeyDer::from_pem_slice(issued.key_pem().as_bytes()).expect("PEM");
    let config = trusting(site).with_client_auth_cert(vec![chain], key).expect("a certificate");
    over(site, config)
}

fn uri(site: &Site, network: &str, id: &str) -> String {
    let network = if network.is_empty() { site.deployment.network.as_str() } else { network };
    format!("spiffe://{network}/quorate/operator/{id}")
}

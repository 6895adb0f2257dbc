//! Access control: maps a caller's identity to a role, and the role to methods. Denies by default.
//!
//! A certificate only admits a caller; authority comes from signed statements. A test fails for any
//! method without a row here. `replica::authority` and `replica::raft::roster` then check that the
//! charter still lists the caller.

use quorate_attest::id::NetworkName;
use quorate_platform::identity::{
    Identity,
    Role::{self, Agent, Coordinator, Operator, Reader},
};
use quorate_proto::{error_code::ErrorCode, problem::Problem};
use rustls::pki_types::CertificateDer;

use crate::admission::{Lane, permits::Priority};

/// The caller on a connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Caller {
    /// No certificate was shown.
    Anonymous,
    /// The certificate, signed by our authority, names this identity.
    Known(Identity),
    /// The certificate is signed by our authority but names no identity of ours.
    Refused {
        /// The cause: no URI name, several, or a foreign form.
        why: String,
    },
}

impl Caller {
    /// Identifies the caller from a certificate chain that rustls has verified.
    pub fn of(chain: Option<&[CertificateDer<'_>]>) -> Self {
        match chain.and_then(<[_]>::first) {
            None => Self::Anonymous,
            Some(leaf) => match Identity::of_certificate(leaf) {
                Ok(identity) => Self::Known(identity),
                Err(refused) => Self::Refused { why: refused.to_string() },
            },
        }
    }

    /// Returns whether the certificate is a coordinator's, of whatever network.
    pub(crate) fn is_coordinator(&self) -> bool {
        matches!(self, Self::Known(identity) if identity.role() == Coordinator)
    }

    /// Returns the Raft node id of a coordinator of `network`.
    pub fn coordinator(&self, network: &NetworkName) -> Option<u64> {
        match self {
            Self::Known(identity) if identity.network() == network => identity.node_id(),
            Self::Known(_) | Self::Anonymous | Self::Refused { .. } => None,
        }
    }
}

/// The callers that a path admits.
#[derive(Debug, Clone, Copy)]
pub enum Admits {
    /// Any caller, without a certificate.
    Anyone,
    /// These roles.
    Roles(&'static [Role]),
}

/// Every role except the webhook's.
const READERS: &[Role] = &[Coordinator, Agent, Operator, Reader];
const OPERATORS: &[Role] = &[Operator];
const AGENTS: &[Role] = &[Agent];
const PROPOSERS: &[Role] = &[Agent, Operator];
const COORDINATORS: &[Role] = &[Coordinator];

/// Every path of the two ports with its roles and its lane, alphabetical by service.
#[rustfmt::skip]
pub const PATHS: &[(&str, Admits, Lane)] = &[
    // Its handler checks a token or a certificate, and limits itself.
    ("/api/v1/alertmanager", Admits::Anyone, Lane::Free),
    ("/grpc.health.v1.Health/Check", Admits::Anyone, Lane::Free),
    ("/grpc.health.v1.Health/Watch", Admits::Anyone, Lane::Free),
    ("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", Admits::Roles(READERS), Lane::Free),
    ("/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo", Admits::Roles(READERS), Lane::Free),
    ("/quorate.raft.v1.Amendments/Present", Admits::Roles(COORDINATORS), Lane::Free),
    ("/quorate.raft.v1.EvidenceCopies/GetCopy", Admits::Roles(COORDINATORS), Lane::Free),
    ("/quorate.raft.v1.EvidenceCopies/PutCopy", Admits::Roles(COORDINATORS), Lane::Free),
    ("/quorate.raft.v1.Exchange/Fetch", Admits::Roles(COORDINATORS), Lane::Free),
    ("/quorate.raft.v1.Exchange/Offer", Admits::Roles(COORDINATORS), Lane::Free),
    ("/quorate.raft.v1.Exchange/OwnHead", Admits::Roles(COORDINATORS), Lane::Free),
    ("/quorate.raft.v1.Raft/PreVote", Admits::Roles(COORDINATORS), Lane::Free),
    ("/quorate.raft.v1.Raft/Propose", Admits::Roles(COORDINATORS), Lane::Free),
    ("/quorate.raft.v1.Raft/ReadIndex", Admits::Roles(COORDINATORS), Lane::Free),
    ("/quorate.raft.v1.Raft/Snapshot", Admits::Roles(COORDINATORS), Lane::Free),
    ("/quorate.raft.v1.Raft/StreamAppend", Admits::Roles(COORDINATORS), Lane::Free),
    ("/quorate.raft.v1.Raft/TransferLeader", Admits::Roles(COORDINATORS), Lane::Free),
    ("/quorate.raft.v1.Raft/Vote", Admits::Roles(COORDINATORS), Lane::Free),
    ("/quorate.raft.v1.Reachability/Check", Admits::Roles(COORDINATORS), Lane::Free),
    ("/quorate.v1.Agents/Claim", Admits::Roles(AGENTS), Lane::Agents),
    ("/quorate.v1.Agents/GetRecord", Admits::Roles(READERS), Lane::Questions),
    ("/quorate.v1.Agents/ListAgents", Admits::Roles(READERS), Lane::Questions),
    ("/quorate.v1.Agents/ListFacts", Admits::Roles(READERS), Lane::Questions),
    ("/quorate.v1.Agents/Observe", Admits::Roles(AGENTS), Lane::Agents),
    ("/quorate.v1.Agents/PutRecord", Admits::Roles(AGENTS), Lane::Agents),
    ("/quorate.v1.Agents/Report", Admits::Roles(AGENTS), Lane::Agents),
    ("/quorate.v1.Automation/ListActions", Admits::Roles(READERS), Lane::Questions),
    ("/quorate.v1.Automation/ListBudgets", Admits::Roles(READERS), Lane::Questions),
    ("/quorate.v1.Automation/ListIncidents", Admits::Roles(READERS), Lane::Questions),
    ("/quorate.v1.Automation/ListOverrides", Admits::Roles(READERS), Lane::Questions),
    ("/quorate.v1.Automation/ListPauses", Admits::Roles(READERS), Lane::Questions),
    ("/quorate.v1.Automation/ReissueAction", Admits::Roles(OPERATORS), Lane::Texts),
    ("/quorate.v1.Automation/SubmitAct", Admits::Roles(OPERATORS), Lane::Texts),
    ("/quorate.v1.Automation/SubmitOverride", Admits::Roles(PROPOSERS), Lane::Texts),
    ("/quorate.v1.Automation/SubmitPause", Admits::Roles(OPERATORS), Lane::Texts),
    ("/quorate.v1.Charters/AmendCharter", Admits::Roles(OPERATORS), Lane::Texts),
    ("/quorate.v1.Charters/GetCharter", Admits::Roles(READERS), Lane::Questions),
    ("/quorate.v1.Charters/ListCharters", Admits::Roles(READERS), Lane::Questions),
    ("/quorate.v1.Evidence/GetEvidence", Admits::Roles(READERS), Lane::Questions),
    ("/quorate.v1.Evidence/SubmitEvidence", Admits::Roles(PROPOSERS), Lane::Questions),
    ("/quorate.v1.Executors/Inspect", Admits::Roles(READERS), Lane::Questions),
    ("/quorate.v1.Executors/RunPreflight", Admits::Roles(OPERATORS), Lane::Questions),
    ("/quorate.v1.Executors/SubmitInspection", Admits::Roles(AGENTS), Lane::Agents),
    ("/quorate.v1.Executors/SubmitPreflight", Admits::Roles(AGENTS), Lane::Agents),
    // It reads only memory. A caller without a certificate must not take the operators' permits.
    ("/quorate.v1.Grants/FetchGrant", Admits::Anyone, Lane::Free),
    ("/quorate.v1.Hosts/ExchangeConfirmations", Admits::Roles(&[Coordinator, Agent]), Lane::Free),
    ("/quorate.v1.Hosts/InspectHost", Admits::Roles(READERS), Lane::Questions),
    ("/quorate.v1.Hosts/SubmitHostPermit", Admits::Roles(OPERATORS), Lane::Questions),
    ("/quorate.v1.Log/GetCertificate", Admits::Roles(READERS), Lane::Questions),
    ("/quorate.v1.Log/GetCheckpoint", Admits::Roles(READERS), Lane::Questions),
    ("/quorate.v1.Log/GetConsistencyProof", Admits::Roles(READERS), Lane::Questions),
    ("/quorate.v1.Log/GetDecision", Admits::Roles(READERS), Lane::Questions),
    ("/quorate.v1.Log/GetInclusionProof", Admits::Roles(READERS), Lane::Questions),
    ("/quorate.v1.Log/GetLeaf", Admits::Roles(READERS), Lane::Questions),
    ("/quorate.v1.Log/ListDecisions", Admits::Roles(READERS), Lane::Questions),
    ("/quorate.v1.Log/ListLeaves", Admits::Roles(READERS), Lane::Questions),
    ("/quorate.v1.Log/WatchDecisions", Admits::Roles(READERS), Lane::Free),
    ("/quorate.v1.Log/WatchLog", Admits::Roles(READERS), Lane::Free),
    ("/quorate.v1.Mailbox/ApplyPlan", Admits::Roles(OPERATORS), Lane::Questions),
    ("/quorate.v1.Mailbox/FollowSuspension", Admits::Roles(AGENTS), Lane::Questions),
    ("/quorate.v1.Mailbox/InspectRecovery", Admits::Roles(OPERATORS), Lane::Questions),
    ("/quorate.v1.Mailbox/PostLetter", Admits::Roles(&[Coordinator, Agent, Operator]), Lane::Questions),
    ("/quorate.v1.Mailbox/ReadCollection", Admits::Roles(&[Coordinator, Operator]), Lane::Questions),
    ("/quorate.v1.Mailbox/ReadLetters", Admits::Roles(PROPOSERS), Lane::Questions),
    ("/quorate.v1.Mailbox/SubmitHostOrder", Admits::Roles(OPERATORS), Lane::Questions),
    ("/quorate.v1.Marks/ExchangeMarks", Admits::Roles(READERS), Lane::Questions),
    ("/quorate.v1.Notifications/DismissDraft", Admits::Roles(OPERATORS), Lane::Texts),
    ("/quorate.v1.Notifications/InspectSinks", Admits::Roles(READERS), Lane::Questions),
    ("/quorate.v1.Notifications/ListDrafts", Admits::Roles(READERS), Lane::Questions),
    ("/quorate.v1.Notifications/ListNotifications", Admits::Roles(READERS), Lane::Questions),
    ("/quorate.v1.Notifications/TestSink", Admits::Roles(OPERATORS), Lane::Questions),
    ("/quorate.v1.Proposals/BuildProposal", Admits::Roles(PROPOSERS), Lane::Questions),
    ("/quorate.v1.Proposals/GetProposal", Admits::Roles(READERS), Lane::Questions),
    ("/quorate.v1.Proposals/ListProposals", Admits::Roles(READERS), Lane::Questions),
    ("/quorate.v1.Proposals/OpenProposal", Admits::Roles(PROPOSERS), Lane::Texts),
    ("/quorate.v1.Proposals/VetoProposal", Admits::Roles(PROPOSERS), Lane::Texts),
    ("/quorate.v1.Proposals/WatchProposals", Admits::Roles(READERS), Lane::Free),
    ("/quorate.v1.Quorum/ListCoordinators", Admits::Roles(READERS), Lane::Questions),
    ("/quorate.v1.Quorum/TransferLeader", Admits::Roles(OPERATORS), Lane::Free),
    ("/quorate.v1.Readings/ListClusterReadings", Admits::Roles(READERS), Lane::Questions),
    ("/quorate.v1.Readings/ListReadings", Admits::Roles(READERS), Lane::Questions),
    ("/quorate.v1.Readings/StreamCheckIns", Admits::Roles(AGENTS), Lane::Agents),
    // Both wait for the other side, and touch only memory.
    ("/quorate.v1.Snapshots/ReceiveSnapshot", Admits::Roles(AGENTS), Lane::Free),
    ("/quorate.v1.Snapshots/SendSnapshot", Admits::Roles(OPERATORS), Lane::Free),
    ("/quorate.v1.Status/GetStatus", Admits::Roles(READERS), Lane::Questions),
    ("/quorate.v1.Votes/SubmitVote", Admits::Roles(PROPOSERS), Lane::Texts),
    ("/leaderz", Admits::Anyone, Lane::Free),
    ("/livez", Admits::Anyone, Lane::Free),
    ("/metrics", Admits::Roles(READERS), Lane::Free),
    ("/readyz", Admits::Anyone, Lane::Free),
    ("/tlog/checkpoint", Admits::Roles(READERS), Lane::Questions),
    ("/tlog/tile/", Admits::Roles(READERS), Lane::Questions),
    // The board.
    ("/", Admits::Roles(READERS), Lane::Questions),
    ("/assets/", Admits::Roles(READERS), Lane::Free),
    ("/clusters/", Admits::Roles(READERS), Lane::Questions),
    ("/drills", Admits::Roles(READERS), Lane::Questions),
    ("/events", Admits::Roles(READERS), Lane::Free),
    ("/help", Admits::Roles(READERS), Lane::Questions),
    ("/incidents", Admits::Roles(READERS), Lane::Questions),
    ("/incidents/", Admits::Roles(READERS), Lane::Questions),
    ("/log", Admits::Roles(READERS), Lane::Questions),
    ("/log/", Admits::Roles(READERS), Lane::Questions),
    ("/members", Admits::Roles(READERS), Lane::Questions),
    ("/proposals/", Admits::Roles(READERS), Lane::Questions),
];

/// Returns the row of a path. A row that ends in `/` covers everything below it, except the root.
fn row(path: &str) -> Option<&'static (&'static str, Admits, Lane)> {
    let covers = |known: &str| known != "/" && known.ends_with('/') && path.starts_with(known);
    let exact = PATHS.iter().find(|(known, _, _)| *known == path);
    exact.or_else(|| PATHS.iter().find(|(known, _, _)| covers(known)))
}

/// Returns the table's path for use as a metric label, so that callers cannot create label values.
pub(crate) fn known_path(path: &str) -> Option<&'static str> {
    row(path).map(|(known, _, _)| *known)
}

/// Returns the lane whose permits a call of this path takes.
pub fn lane(path: &str) -> Lane {
    row(path).map_or(Lane::Free, |(_, _, lane)| *lane)
}

pub(crate) fn priority(path: &str) -> Priority {
    match path {
        "/quorate.v1.Agents/Claim" | "/quorate.v1.Proposals/VetoProposal" => Priority::Urgent,
        "/quorate.v1.Proposals/OpenProposal" | "/quorate.v1.Votes/SubmitVote" => Priority::Decision,
        _ => Priority::Routine,
    }
}

/// Returns whether a `reader` may use this path, which then changes nothing.
pub(crate) fn is_read(path: &str) -> bool {
    row(path).is_some_and(|(_, admits, _)| match admits {
        Admits::Anyone => true,
        Admits::Roles(roles) => roles.contains(&Reader),
    })
}

/// A caller that [`admit`] accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Admitted {
    /// Any caller: the path is public.
    Anonymous,
    /// This identity.
    Identity(Identity),
    /// The path is unknown and left to the router.
    Unrouted,
}

/// Decides whether `caller` may use `path` in `network`.
///
/// # Errors
/// `NO_CLIENT_CERTIFICATE`, `CERTIFICATE_NOT_ACCEPTED` or `ROLE_NOT_ALLOWED`.
pub fn admit(caller: &Caller, path: &str, network: &NetworkName) -> Result<Admitted, Box<Problem>> {
    let Some((method, admits, _)) = row(path) else {
        return Ok(Admitted::Unrouted);
    };
    let roles = match admits {
        Admits::Anyone => return Ok(Admitted::Anonymous),
        Admits::Roles(roles) => *roles,
    };
    let identity = match caller {
        Caller::Anonymous => {
            let what = format!("{method} needs a client certificate and none was shown");
            return Err(Box::new(Problem::new(ErrorCode::NoClientCertificate, what)));
        }
        Caller::Refused { why } => return Err(Box::new(not_accepted(why))),
        Caller::Known(identity) => identity,
    };
    if identity.network() != network {
        return Err(Box::new(not_accepted(&format!(
            "it belongs to the network {}, this is {network}",
            identity.network()
        ))));
    }
    if !roles.contains(&identity.role()) {
        let admits = roles.iter().map(|role| role.as_str()).collect::<Vec<_>>().join(" ");
        let role = identity.role().as_str();
        let what = format!("the role {role} may not use {method}; it admits {admits}");
        return Err(Box::new(
            Problem::new(ErrorCode::RoleNotAllowed, what)
                .with("role", role)
                .with("method", method)
                .with("admits", admits),
        ));
    }
    Ok(Admitted::Identity(identity.clone()))
}

fn not_accepted(why: &str) -> Problem {
    let what = format!("the client certificate is not accepted: {why}");
    Problem::new(ErrorCode::CertificateNotAccepted, what).with("why", why)
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use prost_types::FileDescriptorSet;

    use super::*;

    fn network() -> NetworkName {
        NetworkName::new("quorate.test/net").unwrap()
    }

    fn known(role: Role, id: &str) -> Caller {
        Caller::Known(Identity::new(network(), role, id).unwrap())
    }

    /// `/package.Service/Method` of every method in a descriptor set.
    fn methods(descriptors: &[u8]) -> Vec<String> {
        let files = FileDescriptorSet::decode(descriptors).unwrap().file;
        let mut methods = Vec::new();
        for file in files {
            let package = file.package().to_owned();
            for service in file.service {
                for method in &service.method {
                    methods.push(format!("/{package}.{}/{}", service.name(), method.name()));
                }
            }
        }
        methods
    }

    #[test]
    fn the_access_table_lists_exactly_the_served_methods() {
        let mut served = methods(quorate_proto::pb::FILE_DESCRIPTOR_SET);
        served.extend(methods(tonic_health::pb::FILE_DESCRIPTOR_SET));
        assert!(served.len() > 40, "only {} methods: is the walk broken?", served.len());
        for method in &served {
            // tonic-health serves Check and Watch, and answers List with UNIMPLEMENTED.
            assert!(
                row(method).is_some() || method.ends_with("Health/List"),
                "{method} has no row"
            );
        }
        for (path, _, _) in PATHS.iter().filter(|(path, _, _)| path.contains(".v1.")) {
            let reflected = path.starts_with("/grpc.reflection");
            assert!(reflected || served.iter().any(|method| method == path), "{path} is no method");
        }
    }

    #[test]
    fn write_methods_admit_only_the_roles_that_may_sign_them() {
        let admits = |caller: &Caller, path: &str| admit(caller, path, &network()).is_ok();
        let vote = "/quorate.v1.Votes/SubmitVote";
        for (role, may) in
            [(Agent, true), (Operator, true), (Reader, false), (Role::Alertmanager, false)]
        {
            assert_eq!(admits(&known(role, "n1"), vote), may, "{role}");
        }
        assert!(!admits(&known(Coordinator, "1"), vote), "a coordinator does not vote");
        let append = "/quorate.raft.v1.Raft/StreamAppend";
        for role in [Agent, Operator, Reader, Role::Alertmanager] {
            assert!(!admits(&known(role, "1"), append), "{role}");
        }
    }

    #[test]
    fn each_admission_refusal_has_its_specific_error_code() {
        let code =
            |caller: &Caller, path: &str| admit(caller, path, &network()).unwrap_err().code();
        let path = "/quorate.v1.Status/GetStatus";
        assert_eq!(code(&Caller::Anonymous, path), ErrorCode::NoClientCertificate);
        let refused = Caller::Refused { why: "it has no URI name".to_owned() };
        assert_eq!(code(&refused, path), ErrorCode::CertificateNotAccepted);
        let elsewhere = NetworkName::new("other.test").unwrap();
        let foreign = Caller::Known(Identity::new(elsewhere, Reader, "eve").unwrap());
        assert_eq!(code(&foreign, path), ErrorCode::CertificateNotAccepted);
        let problem = admit(&known(Reader, "eve"), "/quorate.v1.Agents/Claim", &network());
        let problem = problem.unwrap_err();
        assert_eq!(problem.code(), ErrorCode::RoleNotAllowed);
        assert_eq!(problem.fact("admits"), Some("agent"));
        let health = admit(&Caller::Anonymous, "/livez", &network());
        assert_eq!(health.unwrap(), Admitted::Anonymous);
    }

    #[test]
    fn four_methods_have_priority() {
        let first = PATHS.iter().filter(|(path, _, _)| priority(path) != Priority::Routine);
        assert_eq!(first.count(), 4);
    }

    #[test]
    fn only_paths_in_the_access_table_become_metric_labels() {
        assert_eq!(known_path("/tlog/tile/0/000"), Some("/tlog/tile/"));
        assert_eq!(known_path("/tlog/tilt"), None);
        assert_eq!(known_path("/metricsX"), None);
    }
}

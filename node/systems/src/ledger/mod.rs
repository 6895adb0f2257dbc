//! `inferadb-ledger`: the primitives of InferaDB Ledger.
//!
//! | kind | target, parameters | primitives |
//! |--|--|--|
//! | `remove-member` | `member:<id>`, `node-id`, `alive yes` for one that answers | [`change`] |
//! | `add-member` | `member:<id>`, `node-id`, `address` | [`change`] |
//! | `recover-vault` | `member:<own>`, `organization`, `vault` | [`change`], [`recover`] |
//! | `declare-dead` | `method sole-voter` or `exec` | [`declare`] |
//! | `readmit` | `method join` | [`declare::join`] |
//! | `restart` | | [`restart`] |
//!
//! What is safe depends on the node's [`version`]. No node is relied on alone, so every measurement asks the
//! whole [`cluster`].

mod blocks;
mod catch_up;
mod change;
mod client;
mod cluster;
mod config;
mod declare;
pub(super) mod init;
mod judge;
pub(super) mod profile;
mod raft;
mod reading;
mod recover;
mod replica;
mod restart;
mod version;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::remediation::Kind;
use quorate_member::agent::AgentLink;
use quorate_member::footprint::Footprint;
use quorate_member::own_ids::OwnIds;
use quorate_member::primitive::cluster::ClusterView;
use quorate_member::primitive::{
    Action, Observation, Parameter, Parameters, Precondition, Preflight,
};
use quorate_member::service::Service;

use self::blocks::Blocks;
use self::cluster::{Cluster, Node, ask};
pub(crate) use self::config::build;
use self::declare::Declare;
use self::recover::Copier;

const NODE_ID: &str = "the node's id, as reported by GetNodeInfo";
const EACH_ID: &str =
    "each dead or fenced member and its node's number; by default found by address";

/// A parameter of the former method `reseat`. Playbooks that name it must load while a charter pins them.
const fn former(name: &'static str) -> Parameter {
    Parameter::optional(Kind::DeclareDead, name, "no longer used").only_with("method", "reseat")
}

pub(crate) const PARAMETERS: Parameters = Parameters {
    kinds: &[Kind::AddMember, Kind::DeclareDead, Kind::RemoveMember, Kind::RecoverVault],
    known: &[
        Parameter::required(Kind::AddMember, "node-id", NODE_ID),
        Parameter::required(Kind::AddMember, "address", "where the new node listens, host:port"),
        Parameter::required(
            Kind::DeclareDead,
            "method",
            "sole-voter, or exec with your own procedure",
        ),
        Parameter::optional(Kind::DeclareDead, "node-id", EACH_ID),
        Parameter::optional(
            Kind::DeclareDead,
            "allow-restart",
            "yes: stop a survivor of version A, which loses its state",
        )
        .only_with("method", "exec"),
        former("member"),
        former("host"),
        former("directory"),
        Parameter::required(Kind::RemoveMember, "node-id", NODE_ID),
        Parameter::optional(Kind::RemoveMember, "alive", "yes: it may still answer"),
        Parameter::required(Kind::RecoverVault, "organization", "the vault's organization"),
        Parameter::required(Kind::RecoverVault, "vault", "the vault's number in it"),
    ],
    hands_on: false,
};

/// The pause between two looks at a state that is waited for.
const POLL: Duration = Duration::from_millis(250);
/// The most time that a node gets for its answers.
const ASK: Duration = Duration::from_secs(4);
/// A start, an election, a membership change and the verification.
const ESTIMATE: Duration = Duration::from_secs(30);

#[derive(Debug, Clone)]
struct Ledger {
    member: String,
    nodes: Vec<Node>,
    caller: u64,
    forensic: Option<Copier>,
    declare: Option<Arc<Declare>>,
    /// The own member's data directory, if the configuration names it.
    directory: Option<PathBuf>,
    blocks: Blocks,
    ids: OwnIds,
    footprint: Footprint,
    agent: AgentLink,
    /// The agent's own data directory.
    state: PathBuf,
    service: Option<Service>,
    verify: Duration,
}

fn preflight(preconditions: Vec<Precondition>) -> Preflight {
    Preflight { estimate: Some(ESTIMATE), ..Preflight::new(preconditions) }
}

impl Ledger {
    async fn ask(&self, deadline: Duration) -> Cluster<'_> {
        ask(&self.nodes, self.caller, deadline.min(ASK)).await
    }

    fn node(&self, member: &str) -> Option<&Node> {
        self.nodes.iter().find(|node| node.member == member)
    }
}

#[quorate_macros::async_impl]
impl ClusterView for Ledger {
    async fn signals(&self, _action: &Action, deadline: Duration) -> Option<Observation> {
        Some(Observation::of(&self.ask(deadline).await.witness()))
    }
}

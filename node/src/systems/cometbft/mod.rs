//! `cometbft`: a CometBFT node and its chain, by JSON-RPC.
//!
//! The adapter only reads, and executes no kind. The process supervisor or systemd restarts the node,
//! and the firewall bans a peer; this adapter tells what the chain makes of it. It forces no view
//! change, because the protocol leaves a round by itself as soon as a quorum votes.

mod chain;
mod conflicts;
pub(crate) mod evidence;
mod init;
mod pace;
pub(super) mod profile;
mod reading;
mod restart;
mod round;
mod rpc;
mod settings;
mod signing;
mod snapshot;
mod stall;
#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::id::MemberId;
use serde::Deserialize;
use tokio::sync::{Mutex, OnceCell};

use self::conflicts::Search;
pub(crate) use self::evidence::CometBft;
use self::rpc::{Node, Status, within};
use self::settings::Timeouts;
use self::signing::SigningState;
use self::snapshot::Seen;
use crate::action::role::{ClusterView, Roles};
use crate::action::{
    Action, Adapter, Description, Execution, Measure, Observation, Order, Parameters, Plan,
    PrepareRefused, Prepared, RestartJudge, Verdict, Witness,
};
use crate::host::join::join_all;
use crate::profile::HostPort;
use crate::remediations::ban::evidence::chain::Protocol as _;
use crate::toolkit::peers::Peers;
use crate::toolkit::table::{AdapterConfigError, Site, Table};
use crate::transport::HttpAddress;

const PARAMETERS: Parameters = Parameters::none(&[]);

const CHAIN: &str = "chain-id";
const HEIGHT: &str = "height";
const OWN_HEIGHT: &str = "own-height";
const PEERS: &str = "peers";
const NO_ACTION: &str = "[adapter.cometbft] executes no action";
/// The time that another member's node gets to answer. A lost host would use up any deadline.
const OTHERS: Duration = Duration::from_secs(1);

/// The table `[adapter.cometbft]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct CometConfig {
    /// The node's home folder, whose `config/config.toml` has the timeouts.
    home: Option<PathBuf>,
    nodes: Vec<NodeConfig>,
    /// Milliseconds for which a block may be due; by default they follow from the timeouts.
    stall_ms: Option<u64>,
}

/// One member's node: an entry of `nodes`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct NodeConfig {
    member: String,
    rpc: String,
    p2p: String,
    /// Its validator's public key. A full node has none.
    key: Option<String>,
}

fn build(site: &Site<'_>, table: Table) -> Result<Arc<dyn Adapter>, AdapterConfigError> {
    Ok(Arc::new(CometAdapter::new(site, table)?))
}

/// Cheap to clone; the clones share what they have seen.
#[derive(Debug, Clone)]
struct CometAdapter {
    own: Arc<Node>,
    /// The nodes of all members, the own one too.
    nodes: Arc<[Node]>,
    home: Option<PathBuf>,
    stall: Option<Duration>,
    timeouts: Arc<OnceCell<Timeouts>>,
    seen: Arc<Mutex<Seen>>,
    search: Arc<Mutex<Search>>,
    signing: Arc<SigningState>,
}

impl CometAdapter {
    fn new(site: &Site<'_>, mut table: Table) -> Result<Self, AdapterConfigError> {
        let access = table.take_access(site)?;
        let config: CometConfig = table.clone().read()?;
        let (peers, mut nodes) = (Peers::of(site, &table), Vec::<Node>::new());
        for NodeConfig { member: name, rpc, p2p, key } in config.nodes {
            let refuse = |why: String| table.refuse("nodes", &name, why);
            let member = name.parse::<MemberId>().map_err(|why| refuse(why.to_string()))?;
            let url = HttpAddress::parse(&rpc, "http");
            let url = url.map_err(|why| table.refuse("nodes.rpc", &rpc, why))?;
            p2p.parse::<HostPort>().map_err(|why| table.refuse("nodes.p2p", &p2p, why))?;
            // The key is not quoted, in case it is a secret one.
            let key = key.map(|key| CometBft::key(key.trim())).transpose();
            let key = key.map_err(|form| refuse(format!("its key is not {form}")))?;
            if nodes.iter().any(|it| it.member == member) {
                return Err(refuse("it is listed twice".to_owned()));
            }
            if let Some(other) = nodes.iter().find(|it| key.is_some() && it.key == key) {
                let other = &other.member;
                return Err(refuse(format!("{other} has the same key; a key names one member")));
            }
            let (rpc, address) = (url.with(&access), key.as_ref().map(evidence::address));
            nodes.push(Node { member, rpc, p2p, key, address, peers: peers.clone() });
        }
        let uses_tls = nodes.iter().any(|node| node.rpc.server().is_secure());
        access.check_tls_used(uses_tls).map_err(|bad| table.refuse_access(bad))?;
        let Some(own) = nodes.iter().find(|node| node.member == *site.member).cloned() else {
            let why = "this agent's own member is not among them; add it";
            return Err(table.refuse("nodes", site.member.as_str(), why));
        };
        if config.stall_ms == Some(0) {
            return Err(table.refuse("stall_ms", "0", "give a time, or remove the key"));
        }
        let home = config.home.map(|home| site.path(&home));
        let signing = Arc::new(SigningState::new(home.clone(), table.guarded().agent));
        Ok(Self {
            own: Arc::new(own),
            nodes: nodes.into(),
            home,
            stall: config.stall_ms.map(Duration::from_millis),
            timeouts: Arc::default(),
            seen: Arc::default(),
            search: Arc::default(),
            signing,
        })
    }

    /// Returns the node whose configured key has this address. What nodes say of themselves names nobody.
    fn validator_node(&self, address: &str) -> Option<&Node> {
        self.nodes.iter().find(|node| node.address.as_deref() == Some(address))
    }

    /// Asks the other members' nodes at once; `None` for one that does not answer.
    async fn others(&self, deadline: Duration) -> Vec<(&Node, Option<Status>)> {
        let others: Vec<&Node> =
            self.nodes.iter().filter(|node| node.member != self.own.member).collect();
        let limit = OTHERS.min(deadline);
        let asked: Vec<_> = others.iter().map(|node| within(limit, node.status())).collect();
        others.into_iter().zip(join_all(asked).await.into_iter().map(Result::ok)).collect()
    }

    /// Measures the own node, and the heights of those on its chain.
    async fn witness(&self, deadline: Duration) -> Witness {
        let (own, peers, others) = tokio::join!(
            within(deadline, self.own.status()),
            within(deadline, self.own.links()),
            self.others(deadline)
        );
        let all: Vec<_> = [(&*self.own, own.ok())].into_iter().chain(others).collect();
        let chain = all.iter().find_map(|(_, status)| Some(status.as_ref()?.chain.clone()));
        let (mut witness, mut highest) = (Witness::default(), None);
        for (node, status) in all {
            let height = status.filter(|it| Some(&it.chain) == chain.as_ref()).map(|it| it.height);
            highest = highest.max(height);
            witness = witness.with(&format!("{HEIGHT}:{}", node.member), measure(height));
            if node.member == self.own.member {
                witness = witness.with(OWN_HEIGHT, measure(height));
            }
        }
        witness
            .with(CHAIN, measure(chain))
            .with(HEIGHT, measure(highest))
            .with(PEERS, measure(peers.ok().map(|it| it.len())))
    }
}

fn measure(value: Option<impl ToString>) -> Measure {
    value.map_or(Measure::Unreachable, |value| Measure::Value(value.to_string()))
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl Adapter for CometAdapter {
    fn describe(&self) -> Description {
        let (kinds, judges, gaps) = Default::default();
        Description { system: profile::NAME.into(), kinds, judges, gaps }
    }

    fn parameters(&self) -> Parameters {
        PARAMETERS
    }

    fn roles(&self) -> Roles<'_> {
        Roles { cluster: Some(self), reader: Some(self), chain: Some(self), ..Roles::default() }
    }

    async fn probe(&self, _action: &Action, deadline: Duration) -> Observation {
        Observation::of(&self.witness(deadline).await)
    }

    async fn prepare(
        &self,
        action: &Action,
        _plan: &Plan,
        _deadline: Duration,
    ) -> Result<Prepared, PrepareRefused> {
        Err(PrepareRefused::KindUnknown { kind: action.kind })
    }

    async fn execute(&self, _prepared: &Prepared, _order: &Order) -> Execution {
        Execution::refused(NO_ACTION)
    }

    async fn verify(&self, _prepared: &Prepared, _deadline: Duration) -> Verdict {
        Verdict::unmeasured(NO_ACTION)
    }

    async fn rollback(&self, _prepared: &Prepared, _order: &Order) -> Execution {
        Execution::refused(NO_ACTION)
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl ClusterView for CometAdapter {
    async fn position(&self, deadline: Duration) -> Option<u64> {
        within(deadline, self.own.status()).await.ok().map(|status| status.height)
    }

    fn restart_judge(&self) -> Option<Arc<dyn RestartJudge>> {
        Some(Arc::new(self.clone()))
    }
}

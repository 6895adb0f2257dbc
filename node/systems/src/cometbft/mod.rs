//! `cometbft`: a CometBFT node and its chain, by JSON-RPC.
//!
//! The adapter only reads, and executes no kind. The process supervisor or systemd restarts the node,
//! and the firewall bans a peer; this adapter tells what the chain makes of it. It forces no view
//! change, because the protocol leaves a round by itself as soon as a quorum votes.

mod chain;
mod conflicts;
pub mod evidence;
mod halt;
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

use quorate_attest::id::MemberId;
use quorate_member::agent::AgentLink;
use quorate_member::peers::Peers;
use quorate_member::primitive::chain::{OtherState, Others};
use quorate_member::primitive::cluster::ClusterView;
use quorate_member::primitive::system::System;
use quorate_member::primitive::{Action, Measure, Observation, Parameters, Witness};
use quorate_member::profile::HostPort;
use quorate_member::site::Site;
use quorate_member::table::{AdapterConfigError, Table};
use quorate_member::transport::HttpAddress;
use serde::Deserialize;
use tokio::sync::{Mutex, OnceCell, watch};

use self::conflicts::Search;
use self::halt::HaltWatch;
use self::rpc::{Node, Rpc, within};
use self::settings::Timeouts;
use self::signing::SigningState;
use self::snapshot::Seen;

const PARAMETERS: Parameters = Parameters::none(&[]);

const CHAIN: &str = "chain-id";
const HEIGHT: &str = "height";
const OWN_HEIGHT: &str = "own-height";
const PEERS: &str = "peers";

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
    /// Only the own member's is needed.
    rpc: Option<String>,
    p2p: String,
    /// Its validator's public key. A full node has none.
    key: Option<String>,
}

fn build(site: &Site<'_>, table: Table) -> Result<System, AdapterConfigError> {
    let node = Arc::new(CometAdapter::new(site, table)?);
    Ok(System {
        name: profile::NAME,
        reader: Some(node.clone()),
        cluster: Some(node.clone()),
        chain: Some(node.clone()),
        others: Some(node.others.clone()),
        restarts: Some(node),
        ..System::default()
    })
}

/// Cheap to clone; the clones share what they have seen.
#[derive(Debug, Clone)]
struct CometAdapter {
    own: Arc<Node>,
    rpc: Arc<Rpc>,
    /// The nodes of all members, the own one too.
    nodes: Arc<[Node]>,
    home: Option<PathBuf>,
    stall: Option<Duration>,
    timeouts: Arc<OnceCell<Timeouts>>,
    seen: Arc<Mutex<Seen>>,
    search: Arc<Mutex<Search>>,
    signing: Arc<SigningState>,
    halts: Arc<HaltWatch>,
    agent: AgentLink,
    /// The other members' newest readings.
    others: watch::Sender<Arc<Others>>,
}

impl CometAdapter {
    fn new(site: &Site<'_>, mut table: Table) -> Result<Self, AdapterConfigError> {
        let access = table.take_access(site)?;
        let config: CometConfig = table.clone().read()?;
        let (peers, mut nodes) = (Peers::of(site, &table), Vec::<Node>::new());
        let (mut own_rpc, mut uses_tls) = (None, false);
        for NodeConfig { member: name, rpc, p2p, key } in config.nodes {
            let refuse = |why: String| table.refuse("nodes", &name, why);
            let member = name.parse::<MemberId>().map_err(|why| refuse(why.to_string()))?;
            if let Some(rpc) = rpc {
                let url = HttpAddress::parse(&rpc, "http");
                let url = url.map_err(|why| table.refuse("nodes.rpc", &rpc, why))?;
                uses_tls |= url.server().is_secure();
                own_rpc = own_rpc.or((member == *site.member).then(|| url.with(&access)));
            }
            p2p.parse::<HostPort>().map_err(|why| table.refuse("nodes.p2p", &p2p, why))?;
            // The key is not quoted, in case it is a secret one.
            let key = key.map(|key| evidence::key(key.trim())).transpose();
            let key = key.map_err(|form| refuse(format!("its key is not {form}")))?;
            if nodes.iter().any(|it| it.member == member) {
                return Err(refuse("it is listed twice".to_owned()));
            }
            if let Some(other) = nodes.iter().find(|it| key.is_some() && it.key == key) {
                let other = &other.member;
                return Err(refuse(format!("{other} has the same key; a key names one member")));
            }
            let address = key.as_ref().map(evidence::address);
            nodes.push(Node { member, p2p, key, address, peers: peers.clone() });
        }
        access.check_tls_used(uses_tls).map_err(|bad| table.refuse_access(bad))?;
        let Some(own) = nodes.iter().find(|node| node.member == *site.member).cloned() else {
            let why = "this agent's own member is not among them; add it";
            return Err(table.refuse("nodes", site.member.as_str(), why));
        };
        let why = "this agent's own member has no `rpc`; add it";
        let rpc = own_rpc.ok_or_else(|| table.refuse("nodes", site.member.as_str(), why))?;
        if config.stall_ms == Some(0) {
            return Err(table.refuse("stall_ms", "0", "give a time, or remove the key"));
        }
        let home = config.home.map(|home| site.path(&home));
        let signing = Arc::new(SigningState::new(home.clone(), table.agent()));
        let command = site.process.map(|it| it.command.clone()).unwrap_or_default();
        Ok(Self {
            halts: Arc::new(HaltWatch::new(home.clone(), command)),
            agent: table.agent(),
            others: watch::Sender::default(),
            rpc: Arc::new(Rpc(rpc)),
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

    /// Measures the own node, and adds the heights in the other members' readings.
    async fn witness(&self, deadline: Duration) -> Witness {
        let (own, peers) =
            tokio::join!(within(deadline, self.rpc.status()), within(deadline, self.rpc.links()));
        let (own_height, chain) = own.ok().map(|it| (it.height, it.chain)).unzip();
        let (others, mut witness) = (self.others.borrow().clone(), Witness::default());
        for Node { member, .. } in self.nodes.iter() {
            let other = others.members.get(member);
            let running =
                other.filter(|it| matches!(it.state, OtherState::Runs | OtherState::Idle));
            let height = if *member == self.own.member {
                own_height
            } else {
                running.and_then(|it| it.height)
            };
            witness = witness.with(&format!("{HEIGHT}:{member}"), measure(height));
        }
        witness
            .with(OWN_HEIGHT, measure(own_height))
            .with(CHAIN, measure(chain.or_else(|| self.last_chain())))
            .with(HEIGHT, measure(own_height.max(others.height)))
            .with(PEERS, measure(peers.ok().map(|it| it.len())))
    }

    /// Returns the chain in the agent's last reading of the node.
    fn last_chain(&self) -> Option<String> {
        Some(self.agent.remembered()?.own?.reading.history?.to_string())
    }
}

fn measure(value: Option<impl ToString>) -> Measure {
    value.map_or(Measure::Unreachable, |value| Measure::Value(value.to_string()))
}

#[quorate_macros::async_impl]
impl ClusterView for CometAdapter {
    async fn signals(&self, _action: &Action, deadline: Duration) -> Option<Observation> {
        Some(Observation::of(&self.witness(deadline).await))
    }
}

//! Reads heights, hashes, primaries and peers from several Neo nodes.
//!
//! Health pages are not used: `/readyz` is green on a node without peers.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use quorate_proto::resolve;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::probe::json_rpc;
use crate::toolkit::peers::Peers;
use crate::transport::HttpAddress;

/// The time that the remaining nodes get once a quorum has answered. A lost host answers nothing, and
/// would otherwise add a whole timeout to each step of a view change.
const STRAGGLERS: Duration = Duration::from_millis(750);

/// One node of the network: an entry of `nodes`.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NodeConfig {
    pub(super) member: String,
    /// `http(s)://host:port` of its JSON-RPC.
    pub(super) rpc: String,
    /// `host:port` of its P2P listener; by default the RPC host with the port in `getversion`.
    #[serde(default)]
    pub(super) p2p: Option<String>,
    #[serde(default = "yes")]
    pub(super) validator: bool,
}

fn yes() -> bool {
    true
}

#[derive(Debug, Clone)]
pub(super) struct Node {
    pub(super) member: String,
    pub(super) rpc: HttpAddress,
    pub(super) p2p: Option<String>,
    pub(super) validator: bool,
    /// Replaces `rpc` and `p2p` once the node has moved.
    pub(super) peers: Peers,
}

#[derive(Debug, Clone)]
pub(super) struct NodeStatus {
    /// The height of its newest block.
    pub(super) height: u64,
    pub(super) hash: String,
    /// Milliseconds since 1970 at which that block was made.
    pub(super) made_ms: u64,
    /// Index of the validator that proposed it.
    pub(super) primary: u64,
    /// The address and port of each peer that it is connected to.
    pub(super) connected: BTreeSet<(String, u64)>,
    /// The addresses under which its peers may list it.
    listens: Vec<SocketAddr>,
    pub(super) validators: u64,
    /// Milliseconds between two blocks.
    pub(super) block_ms: u64,
}

/// A node's newest block, and the chain that it belongs to.
#[derive(Debug)]
pub(super) struct Tip {
    pub(super) height: u64,
    pub(super) age: Duration,
    pub(super) block_time: Duration,
    /// The network's magic.
    pub(super) network: Option<u64>,
}

/// The status of all nodes, in the order of the configuration; `None` for one that does not respond.
#[derive(Debug, Clone)]
pub(super) struct Chain<'a> {
    pub(super) nodes: Vec<(&'a Node, Option<NodeStatus>)>,
}

impl Node {
    fn current_rpc(&self) -> HttpAddress {
        self.rpc.on(self.peers.server(&self.member, self.rpc.server()))
    }

    async fn ask(&self, method: &str, params: Value) -> Option<Value> {
        json_rpc(&self.current_rpc(), method, &params).await.ok()
    }

    /// Resolves the node's P2P address, because peers report IP addresses and announced ports.
    async fn listens(&self, version: &Value) -> Vec<SocketAddr> {
        let address = match &self.p2p {
            Some(configured) => self.peers.endpoint(&self.member, configured),
            None => self.current_rpc().server().authority().to_owned(),
        };
        let announced = version["tcpport"].as_u64().and_then(|port| u16::try_from(port).ok());
        let with_ports = |found: SocketAddr| {
            let ports = [self.p2p.as_ref().map(|_| found.port()), announced].into_iter().flatten();
            ports.map(move |port| SocketAddr::new(found.ip().to_canonical(), port))
        };
        resolve::lookup(&address).await.into_iter().flatten().flat_map(with_ports).collect()
    }

    pub(super) async fn height(&self) -> Option<u64> {
        self.ask("getblockcount", json!([])).await?.as_u64()?.checked_sub(1)
    }

    pub(super) async fn tip(&self) -> Option<Tip> {
        let version = self.ask("getversion", json!([])).await?;
        let height = self.height().await?;
        let header = self.ask("getblockheader", json!([height, true])).await?;
        Some(Tip {
            height,
            age: age(header["time"].as_u64()?),
            block_time: Duration::from_millis(version["protocol"]["msperblock"].as_u64()?),
            network: version["protocol"]["network"].as_u64(),
        })
    }

    pub(super) async fn says(&self) -> Option<NodeStatus> {
        let height = self.height().await?;
        let header = self.ask("getblockheader", json!([height, true])).await?;
        let peers = self.ask("getpeers", json!([])).await?;
        let version = self.ask("getversion", json!([])).await?;
        let protocol = &version["protocol"];
        let listens = self.listens(&version).await;
        let connected = peers["connected"].as_array()?.iter().map(|peer| {
            (peer["address"].as_str().unwrap_or("").to_owned(), peer["port"].as_u64().unwrap_or(0))
        });
        Some(NodeStatus {
            height,
            hash: header["hash"].as_str()?.to_owned(),
            made_ms: header["time"].as_u64()?,
            primary: header["primary"].as_u64()?,
            connected: connected.collect(),
            listens,
            validators: protocol["validatorscount"].as_u64()?,
            block_ms: protocol["msperblock"].as_u64()?,
        })
    }

    /// The hash of the block at `height`, if the node has it.
    pub(super) async fn hash_at(&self, height: u64) -> Option<String> {
        self.ask("getblockhash", json!([height])).await?.as_str().map(str::to_owned)
    }
}

fn age(made_ms: u64) -> Duration {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    now.saturating_sub(Duration::from_millis(made_ms))
}

impl NodeStatus {
    pub(super) fn age(&self) -> Duration {
        age(self.made_ms)
    }

    fn is_connected_to(&self, other: &Self) -> bool {
        let mut peers = self.connected.iter().filter_map(|(address, port)| {
            let ip: IpAddr = address.trim_matches(['[', ']']).parse().ok()?;
            Some(SocketAddr::new(ip.to_canonical(), u16::try_from(*port).ok()?))
        });
        peers.any(|peer| other.listens.contains(&peer))
    }
}

/// Asks every node at once. The node of `own` gets the whole `deadline`; the others get it only until a
/// quorum of validators has answered.
pub(super) async fn ask<'a>(nodes: &'a [Node], own: &str, deadline: Duration) -> Chain<'a> {
    let mut chain = Chain { nodes: nodes.iter().map(|node| (node, None)).collect() };
    let mut pending = FuturesUnordered::new();
    for (at, node) in nodes.iter().enumerate() {
        pending.push(async move { (at, resolve::timeout(deadline, node.says()).await) });
    }
    let (mut has_own, mut end) = (false, None);
    loop {
        let next = match end {
            None => pending.next().await,
            Some(end) => tokio::time::timeout_at(end, pending.next()).await.ok().flatten(),
        };
        let Some((at, answer)) = next else { return chain };
        if let Some((node, says)) = chain.nodes.get_mut(at) {
            has_own |= node.member == own;
            *says = answer.ok().flatten();
        }
        if has_own && chain.live().count() >= chain.needed() {
            end.get_or_insert_with(|| tokio::time::Instant::now() + STRAGGLERS);
        }
    }
}

impl Chain<'_> {
    /// The validators that answer.
    pub(super) fn live(&self) -> impl Iterator<Item = (&Node, &NodeStatus)> {
        let validators = self.nodes.iter().filter(|(node, _)| node.validator);
        validators.filter_map(|(node, says)| Some((*node, says.as_ref()?)))
    }

    /// The validators that do not.
    pub(super) fn silent(&self) -> Vec<&str> {
        let silent = self.nodes.iter().filter(|(node, says)| node.validator && says.is_none());
        silent.map(|(node, _)| node.member.as_str()).collect()
    }

    pub(super) fn validators(&self) -> usize {
        self.nodes.iter().filter(|(node, _)| node.validator).count()
    }

    /// M = N − ⌊(N−1)/3⌋: as many as consensus needs.
    pub(super) fn needed(&self) -> usize {
        let n = self.validators();
        n - n.saturating_sub(1) / 3
    }

    pub(super) fn height(&self) -> Option<u64> {
        self.nodes.iter().filter_map(|(_, says)| Some(says.as_ref()?.height)).max()
    }

    /// Returns the status of the node of `member`.
    pub(super) fn of(&self, member: &str) -> Option<&NodeStatus> {
        self.nodes.iter().find(|(node, _)| node.member == member)?.1.as_ref()
    }

    /// The live validators that are connected with at least M − 1 others, in one direction or the other.
    pub(super) fn connected(&self) -> usize {
        let neighbours = |node: &Node, says: &NodeStatus| {
            let others = self.live().filter(|(other, _)| other.member != node.member);
            others
                .filter(|(_, said)| says.is_connected_to(said) || said.is_connected_to(says))
                .count()
        };
        let needed = self.needed().saturating_sub(1);
        self.live().filter(|(node, says)| neighbours(node, says) >= needed).count()
    }

    /// How many live validators stand at `height` with a block that is older than `stall`.
    pub(super) fn stalled(&self, height: u64, stall: Duration) -> usize {
        self.live().filter(|(_, says)| says.height == height && says.age() >= stall).count()
    }

    /// Returns the chain's block time, as the first live validator reports it.
    pub(super) fn block_time(&self) -> Duration {
        Duration::from_millis(self.live().next().map_or(0, |(_, says)| says.block_ms))
    }

    /// Returns the live validators in the order in which they are primary for the block after `height`.
    ///
    /// The primary of view v is validator (block − v) mod N; `nodes` is taken to be in the chain's order.
    pub(super) fn primaries(&self, height: u64) -> Vec<&Node> {
        let mut all: Vec<_> = self.nodes.iter().filter(|(node, _)| node.validator).collect();
        let first = height.wrapping_add(1).checked_rem(all.len() as u64);
        let Some(first) = first.and_then(|first| usize::try_from(first).ok()) else {
            return Vec::new();
        };
        all.rotate_left(first + 1);
        all.into_iter().rev().filter(|(_, says)| says.is_some()).map(|(node, _)| *node).collect()
    }
}

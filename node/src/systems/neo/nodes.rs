//! Reads heights, hashes, primaries and peers from several Neo nodes.
//!
//! Health pages are not used: `/readyz` is green on a node without peers.

use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use data_encoding::HEXLOWER_PERMISSIVE;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use quorate_proto::resolve;
use serde::Deserialize;
use serde_json::{Value, json};

use super::link::USER_AGENT;
use super::message::Key;
use crate::host::join::join_all;
use crate::host::patience;
use crate::probe::json_rpc;
use crate::toolkit::peers::Peers;
use crate::transport::HttpAddress;

/// The time that the remaining nodes get once a quorum has answered. A lost host answers nothing, and
/// would otherwise add a whole timeout to each step of a view change.
const STRAGGLERS: Duration = Duration::from_millis(750);
/// The blocks by which a node may trail, because nodes are not asked at one instant.
pub(super) const LAG_MAX: u32 = 2;
/// A message names its validator in one byte.
const VALIDATORS_MAX: usize = 256;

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
    /// One entry for each connection, without those of agents.
    pub(super) peers: Vec<SocketAddr>,
    /// The P2P port that it announces.
    pub(super) port: Option<u16>,
    pub(super) magic: Option<u32>,
    pub(super) validators: u64,
    /// Milliseconds between two blocks.
    block_ms: u64,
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
pub(super) struct Survey<'a> {
    pub(super) nodes: Vec<(&'a Node, Option<NodeStatus>)>,
}

impl Node {
    fn current_rpc(&self) -> HttpAddress {
        self.rpc.on(self.peers.server(&self.member, self.rpc.server()))
    }

    pub(super) async fn ask(&self, method: &str, params: Value) -> Option<Value> {
        json_rpc(&self.current_rpc(), method, &params).await.ok()
    }

    /// Resolves the node's P2P address. Unless one is configured, it is the RPC host with `port`.
    pub(super) async fn addresses(&self, port: Option<u16>) -> Vec<SocketAddr> {
        let (address, port) = match &self.p2p {
            Some(configured) => (self.peers.endpoint(&self.member, configured), None),
            None => (self.current_rpc().server().authority().to_owned(), port),
        };
        let found = resolve::lookup(&address).await.unwrap_or_default();
        let at =
            |it: SocketAddr| SocketAddr::new(it.ip().to_canonical(), port.unwrap_or(it.port()));
        found.into_iter().map(at).collect()
    }

    /// Returns the keys of the next block's validators, in dBFT's order.
    pub(super) async fn validator_keys(&self) -> Option<Vec<Key>> {
        let listed = self.ask("getnextblockvalidators", json!([])).await?;
        let listed = listed.as_array().filter(|all| all.len() <= VALIDATORS_MAX)?;
        listed.iter().map(|one| parse_key(one["publickey"].as_str()?)).collect()
    }

    /// Returns the index of a block's primary, and the block's time.
    pub(super) async fn header(&self, height: u64) -> Option<(usize, u64)> {
        let header = self.ask("getblockheader", json!([height, true])).await?;
        usize::try_from(header["primary"].as_u64()?).ok().zip(header["time"].as_u64())
    }

    /// Returns the node's connections, without those of agents.
    pub(super) async fn connections(&self) -> Option<Vec<SocketAddr>> {
        let answer = self.ask("getpeers", json!([])).await?;
        let all = answer["connected"].as_array()?;
        // Where peers are listed with their programs, one without has not finished its handshake.
        let has_names = all.iter().any(|peer| peer["useragent"].is_string());
        let address = |peer: &Value| {
            let host = peer["address"].as_str()?.trim_matches(['[', ']']).split('%').next()?;
            let port = u16::try_from(peer["port"].as_u64()?).ok()?;
            let is_real = peer["useragent"].as_str().map_or(!has_names, |it| it != USER_AGENT);
            let ip = host.parse::<IpAddr>().ok().filter(|_| is_real)?;
            Some(SocketAddr::new(ip.to_canonical(), port))
        };
        Some(all.iter().filter_map(address).collect())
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
        let peers = self.connections().await?;
        let version = self.ask("getversion", json!([])).await?;
        let protocol = &version["protocol"];
        Some(NodeStatus {
            height,
            hash: header["hash"].as_str()?.to_owned(),
            made_ms: header["time"].as_u64()?,
            primary: header["primary"].as_u64()?,
            peers,
            port: version["tcpport"].as_u64().and_then(|port| u16::try_from(port).ok()),
            magic: protocol["network"].as_u64().and_then(|magic| u32::try_from(magic).ok()),
            validators: protocol["validatorscount"].as_u64()?,
            block_ms: protocol["msperblock"].as_u64()?,
        })
    }

    /// The hash of the block at `height`, if the node has it.
    pub(super) async fn hash_at(&self, height: u64) -> Option<String> {
        self.ask("getblockhash", json!([height])).await?.as_str().map(str::to_owned)
    }
}

pub(super) fn parse_key(text: &str) -> Option<Key> {
    HEXLOWER_PERMISSIVE.decode(text.trim().as_bytes()).ok()?.try_into().ok()
}

/// Returns M = N − ⌊(N−1)/3⌋, the number of validators that a block needs.
pub(super) const fn quorum(validators: usize) -> usize {
    validators - validators.saturating_sub(1) / 3
}

/// Returns the blocks by which the node with `tip` trails the others, unless none of them answers.
pub(super) async fn lag(nodes: &[Node], own: &Node, tip: &Tip, within: Duration) -> Option<u64> {
    let others: Vec<&Node> = nodes.iter().filter(|node| node.member != own.member).collect();
    // Only an old block leaves it open whether the node is behind, or the chain idle or stalled.
    if others.is_empty() || tip.age <= tip.block_time.saturating_mul(LAG_MAX) {
        return Some(0);
    }
    let answers =
        join_all(others.iter().map(|node| patience::timeout(within, node.height()))).await;
    let heights = answers.into_iter().filter_map(|it| it.ok().flatten()).collect();
    let validators = nodes.iter().filter(|node| node.validator).count();
    Some(best_known(heights, validators - quorum(validators))?.saturating_sub(tip.height))
}

/// Returns the greatest height that `faulty` lying nodes cannot raise, or else the lowest one.
fn best_known(mut heights: Vec<u64>, faulty: usize) -> Option<u64> {
    heights.sort_unstable();
    heights.get(heights.len().saturating_sub(faulty + 1)).copied()
}

fn age(made_ms: u64) -> Duration {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    now.saturating_sub(Duration::from_millis(made_ms))
}

impl NodeStatus {
    pub(super) fn age(&self) -> Duration {
        age(self.made_ms)
    }

    pub(super) const fn block_time(&self) -> Duration {
        Duration::from_millis(self.block_ms)
    }
}

/// Asks every node at once. The node of `own` gets the whole `deadline`; the others get it only until a
/// quorum of validators has answered.
pub(super) async fn ask<'a>(nodes: &'a [Node], own: &str, deadline: Duration) -> Survey<'a> {
    let mut chain = Survey { nodes: nodes.iter().map(|node| (node, None)).collect() };
    let mut pending = FuturesUnordered::new();
    for (at, node) in nodes.iter().enumerate() {
        pending.push(async move { (at, patience::timeout(deadline, Box::pin(node.says())).await) });
    }
    let mut has_own = false;
    while !(has_own && chain.live().count() >= chain.needed())
        && let Some((at, answer)) = pending.next().await
    {
        has_own |= nodes.get(at).is_some_and(|node| node.member == own);
        chain.note(at, answer.ok().flatten());
    }
    let stragglers = async {
        while let Some((at, answer)) = pending.next().await {
            chain.note(at, answer.ok().flatten());
        }
    };
    let _lost = patience::timeout(STRAGGLERS, stragglers).await;
    chain
}

impl Survey<'_> {
    fn note(&mut self, at: usize, status: Option<NodeStatus>) {
        if let Some((_, says)) = self.nodes.get_mut(at) {
            *says = status;
        }
    }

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

    pub(super) fn needed(&self) -> usize {
        quorum(self.validators())
    }

    pub(super) fn height(&self) -> Option<u64> {
        self.nodes.iter().filter_map(|(_, says)| Some(says.as_ref()?.height)).max()
    }

    /// Returns the status of the node of `member`.
    pub(super) fn of(&self, member: &str) -> Option<&NodeStatus> {
        self.nodes.iter().find(|(node, _)| node.member == member)?.1.as_ref()
    }

    /// How many live validators stand at `height` with a block that is older than `stall`.
    pub(super) fn stalled(&self, height: u64, stall: Duration) -> usize {
        self.live().filter(|(_, says)| says.height == height && says.age() >= stall).count()
    }

    /// Returns the chain's block time, as the first live validator reports it.
    pub(super) fn block_time(&self) -> Duration {
        self.live().next().map_or(Duration::ZERO, |(_, says)| says.block_time())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_faulty_node_cannot_raise_the_best_height() {
        assert_eq!(best_known(vec![9_999, 100, 90], 1), Some(100));
        assert_eq!(best_known(vec![100], 1), Some(100));
        assert_eq!(best_known(Vec::new(), 1), None);
    }
}

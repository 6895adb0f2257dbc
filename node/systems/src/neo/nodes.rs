//! The configured nodes, and the calls to the own one. No other node is asked.
//!
//! Health pages are not used: `/readyz` is green on a node without peers.

use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use data_encoding::HEXLOWER_PERMISSIVE;
use quorate_member::peers::Peers;
use quorate_member::probe::json_rpc;
use quorate_member::transport::HttpAddress;
use quorate_platform::resolve;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::Instant;

use super::arrival::Arrival;
use super::link::USER_AGENT;
use super::message::Key;

/// A message names its validator in one byte.
const VALIDATORS_MAX: usize = 256;

/// One node of the network: an entry of `nodes`.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NodeConfig {
    pub(super) member: String,
    /// `http(s)://host:port` of its JSON-RPC. Another member needs it only for the default of `p2p`.
    pub(super) rpc: Option<String>,
    /// `host:port` of its P2P listener; by default the RPC host with the port in `getversion`.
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
    /// `host:port` of its P2P listener, or else of its RPC.
    pub(super) address: String,
    pub(super) is_p2p_known: bool,
    pub(super) validator: bool,
    /// Replaces `address` once the node has moved.
    pub(super) peers: Peers,
}

/// The JSON-RPC of the node beside this agent.
#[derive(Debug)]
pub(super) struct Rpc {
    address: HttpAddress,
    arrival: watch::Sender<Arrival>,
    /// The height and the hash of the newest block that the node has shown. They outlast its process.
    last_block: watch::Sender<Option<(u64, String)>>,
}

#[derive(Debug, Clone)]
pub(super) struct NodeStatus {
    /// The height of its newest block.
    pub(super) height: u64,
    pub(super) hash: String,
    /// The time since that block arrived.
    pub(super) age: Duration,
    /// The time since its date, by the wall clocks.
    dated: Duration,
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
    /// The time since its date. Unlike `age`, it is high on a node that catches up.
    pub(super) dated: Duration,
    pub(super) block_time: Duration,
    /// The network's magic.
    pub(super) network: Option<u64>,
}

impl Node {
    /// Resolves the node's P2P address. Unless one is configured, it is the RPC host with `port`.
    pub(super) async fn addresses(&self, port: Option<u16>) -> Vec<SocketAddr> {
        let address = self.peers.endpoint(&self.member, &self.address);
        let port = port.filter(|_| !self.is_p2p_known);
        let found = resolve::lookup(&address).await.unwrap_or_default();
        let at =
            |it: SocketAddr| SocketAddr::new(it.ip().to_canonical(), port.unwrap_or(it.port()));
        found.into_iter().map(at).collect()
    }
}

impl Rpc {
    pub(super) fn new(address: HttpAddress) -> Self {
        Self { address, arrival: watch::Sender::default(), last_block: watch::Sender::default() }
    }

    pub(super) fn last_block(&self) -> Option<(u64, String)> {
        self.last_block.borrow().clone()
    }

    pub(super) async fn ask(&self, method: &str, params: Value) -> Option<Value> {
        json_rpc(&self.address, method, &params).await.ok()
    }

    /// Returns the age of the newest block, and the time since its date.
    fn ages(&self, height: u64, header: &Value) -> Option<(Duration, Duration)> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let dated = now.saturating_sub(Duration::from_millis(header["time"].as_u64()?));
        let mut age = Duration::ZERO;
        self.arrival.send_modify(|arrival| age = arrival.note(height, dated, Instant::now()));
        Some((age, dated))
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
        let (age, dated) = self.ages(height, &header)?;
        Some(Tip {
            height,
            age,
            dated,
            block_time: Duration::from_millis(version["protocol"]["msperblock"].as_u64()?),
            network: version["protocol"]["network"].as_u64(),
        })
    }

    pub(super) async fn says(&self) -> Option<NodeStatus> {
        let height = self.height().await?;
        let header = self.ask("getblockheader", json!([height, true])).await?;
        let (age, dated) = self.ages(height, &header)?;
        let hash = header["hash"].as_str()?.to_owned();
        self.last_block.send_replace(Some((height, hash.clone())));
        let peers = self.connections().await?;
        let version = self.ask("getversion", json!([])).await?;
        let protocol = &version["protocol"];
        Some(NodeStatus {
            height,
            hash,
            age,
            dated,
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

    /// Returns the root of the state that the node has computed from the block at `height`.
    pub(super) async fn state_root(&self, height: u64) -> Option<String> {
        let answer = self.ask("getstateroot", json!([height])).await?;
        Some(answer["roothash"].as_str()?.trim_start_matches("0x").to_ascii_lowercase())
    }
}

pub(super) fn parse_key(text: &str) -> Option<Key> {
    HEXLOWER_PERMISSIVE.decode(text.trim().as_bytes()).ok()?.try_into().ok()
}

/// Returns M = N − ⌊(N−1)/3⌋, the number of validators that a block needs.
pub(super) const fn quorum(validators: usize) -> usize {
    validators - validators.saturating_sub(1) / 3
}

impl NodeStatus {
    pub(super) const fn block_time(&self) -> Duration {
        Duration::from_millis(self.block_ms)
    }

    pub(super) fn tip(&self) -> Tip {
        let Self { height, age, dated, magic, .. } = *self;
        Tip { height, age, dated, block_time: self.block_time(), network: magic.map(u64::from) }
    }
}

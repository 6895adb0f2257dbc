//! The chain's nodes and their processes.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use super::proxies::Proxies;
use super::validator::{Validator, Wallet};
use super::{TIMEOUT, VALIDATORS};
use crate::namespaces::Namespaces;
use crate::process::Daemon;
use crate::{ports, wait_until};

/// The ports of a node on loopback: RPC, P2P and its proxy's.
const PORTS: u16 = 3;

/// The settings of a [`Network`].
#[derive(Debug, Clone)]
pub struct Options {
    /// Gives each node a network namespace and an address of its own; needs root.
    pub namespaces: bool,
    /// The number of validators.
    pub validators: usize,
    /// The number of nodes that do not sign. They are numbered after the validators.
    pub full_nodes: usize,
    /// Makes the full nodes sentries, the validators' only peers; needs `namespaces` and `nft`.
    pub sentries: bool,
    /// Gives the full nodes agents, which enforce bans.
    pub enforcers: bool,
    /// Gives each validator its own party and coordinator, and closes its RPC port to the others; needs
    /// `namespaces` and `nft`.
    pub parties: bool,
    /// Leads the validators' connections through proxies, for [`Network::split`]; on loopback only.
    pub proxies: bool,
    /// neo-go's `MinPeers`.
    pub min_peers: usize,
    /// neo-go's `TimePerBlock`.
    pub time_per_block: Duration,
    /// neo-go's `MaxTimePerBlock`: how long a chain without transactions waits between blocks.
    pub max_time_per_block: Option<Duration>,
    /// The height of a hard fork that the last validator misses, so that its state differs from there.
    pub missed_fork: Option<u64>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            namespaces: false,
            validators: VALIDATORS,
            full_nodes: 0,
            sentries: false,
            enforcers: false,
            parties: false,
            proxies: false,
            min_peers: 2,
            time_per_block: Duration::from_secs(1),
            max_time_per_block: None,
            missed_fork: None,
        }
    }
}

/// Running validators and full nodes. Dropping the network kills them.
#[derive(Debug)]
pub struct Network {
    nodes: Vec<Validator>,
    processes: Vec<Option<Daemon>>,
    pub(super) options: Options,
    pub(super) protocol: Value,
    pub(super) proxies: Option<Arc<Proxies>>,
    magic: u32,
    hosts: Option<Namespaces>,
}

impl Network {
    /// Starts the nodes with their files in `dir`, and waits for the first block.
    #[must_use]
    pub fn start(dir: &Path, options: Options) -> Self {
        let dir = dir.canonicalize().expect("an existing directory");
        let (validators, count) = (options.validators, options.validators + options.full_nodes);
        let small = u8::try_from(count).expect("a few nodes");
        let hosts = options.namespaces.then(|| Namespaces::new(small).expect("network namespaces"));
        let first_port = ports::block(PORTS * u16::from(small));
        let create = |at| Wallet::create(dir.join(format!("wallet{at}.json")));
        let mut wallets: Vec<Wallet> = (0..count).map(create).collect();
        // dBFT orders validators by their keys' X coordinates.
        wallets.sort_by(|one, other| one.public_key[2..].cmp(&other.public_key[2..]));
        let node = |(wallet, at): (Wallet, u8)| {
            let name = format!("n{}", at + 1);
            let (host, port) = match &hosts {
                Some(hosts) => (hosts.address(at), first_port),
                None => ("127.0.0.1".to_owned(), first_port + PORTS * u16::from(at)),
            };
            Validator {
                public_key: wallet.public_key,
                rpc: format!("{host}:{port}"),
                p2p: format!("{host}:{}", port + 1),
                config: dir.join(format!("{name}.yml")),
                log: dir.join(format!("{name}.log")),
                wallet: wallet.path,
                proxy: options.proxies.then_some(port + 2),
                min_peers: options.min_peers,
                name,
                host,
            }
        };
        let nodes: Vec<Validator> = wallets.into_iter().zip(0..).map(node).collect();
        let magic = 770_000 + u32::from(first_port);
        let committee: Vec<_> = nodes[..validators].iter().map(|one| &one.public_key).collect();
        let mut protocol = json!({
            "Magic": magic,
            "TimePerBlock": format!("{}ms", options.time_per_block.as_millis()),
            "ValidatorsCount": validators,
            "StandbyCommittee": committee,
            "SeedList": nodes.iter().map(Validator::announced).collect::<Vec<_>>(),
        });
        if let Some(max) = options.max_time_per_block {
            protocol["MaxTimePerBlock"] = format!("{}ms", max.as_millis()).into();
        }
        if let Some(height) = options.missed_fork {
            protocol["Hardforks"] =
                json!({"Aspidochelone": 0, "Basilisk": 0, "Cockatrice": height});
        }
        let routes = nodes.iter().filter_map(|one| Some((one.proxy?, one.p2p.clone()))).collect();
        let proxies = options.proxies.then(|| Proxies::start(routes));
        let processes = (0..count).map(|_| None).collect();
        let mut network = Self { nodes, processes, options, protocol, proxies, magic, hosts };
        let mut peers = count - 1;
        if network.options.sentries {
            let sentries: Vec<usize> = (validators..count).collect();
            (0..validators).for_each(|at| network.allow_only(at, &sentries));
            peers = sentries.len();
        }
        for at in 0..count {
            let mut protocol = network.protocol.clone();
            if network.options.missed_fork.is_some() && at + 1 == validators {
                protocol["Hardforks"]["Cockatrice"] = 1_000_000.into();
            }
            network.nodes[at].configure(&protocol, at < validators);
            network.restart(at);
        }
        let is_meshed = || (0..validators).all(|at| network.peers(at) >= peers);
        wait_until("the nodes connect to each other", TIMEOUT, is_meshed);
        wait_until("the first block", TIMEOUT, || network.height() >= 1);
        network
    }

    /// Kills a node if it runs, starts it, and waits until it answers.
    pub fn restart(&mut self, at: usize) {
        self.kill(at);
        self.processes[at] = Some(self.nodes[at].spawn(&self.on(at)));
        wait_until("a node answers", TIMEOUT, || self.height_of(at).is_some());
    }

    /// Writes the files of a second node with a validator's key, on loopback. It is not started.
    #[must_use]
    pub fn twin_of(&self, at: usize) -> Validator {
        let (original, port) = (self.nodes[at].clone(), ports::block(2));
        let twin = Validator {
            name: "twin".to_owned(),
            rpc: format!("127.0.0.1:{port}"),
            p2p: format!("127.0.0.1:{}", port + 1),
            config: original.config.with_file_name("twin.yml"),
            log: original.log.with_file_name("twin.log"),
            ..original
        };
        twin.configure(&self.protocol, true);
        twin
    }

    fn peers(&self, at: usize) -> usize {
        let peers = self.call(at, "getpeers", json!([])).unwrap_or_default();
        let connected = peers["connected"].as_array().into_iter().flatten();
        let address = |peer: &Value| format!("{}:{}", peer["address"], peer["port"]);
        connected.map(address).collect::<BTreeSet<_>>().len()
    }

    /// Returns the network magic, which every consensus signature covers.
    #[must_use]
    pub fn magic(&self) -> u32 {
        self.magic
    }

    /// Returns the number of validators.
    #[must_use]
    pub fn validators(&self) -> usize {
        self.options.validators
    }

    /// Returns a node's key, addresses and files.
    #[must_use]
    pub fn validator(&self, at: usize) -> &Validator {
        &self.nodes[at]
    }

    /// Returns the prefix of a command that runs on a node's host; empty on loopback.
    #[must_use]
    pub fn on(&self, at: usize) -> Vec<String> {
        let host = self.hosts.as_ref().zip(u8::try_from(at).ok());
        host.map_or_else(Vec::new, |(hosts, at)| hosts.on(at))
    }

    /// Returns the address at which the nodes' hosts reach this process.
    pub(super) fn own_address(&self) -> String {
        self.hosts.as_ref().map_or_else(|| "127.0.0.1".to_owned(), Namespaces::own_address)
    }

    /// Returns the id of the process that the network has started for a node.
    #[must_use]
    pub fn pid(&self, at: usize) -> u32 {
        self.processes[at].as_ref().expect("a running node").pid()
    }

    /// Calls a node's JSON-RPC; `None` if there is no result.
    #[must_use]
    pub fn call(&self, at: usize, method: &str, params: Value) -> Option<Value> {
        self.nodes[at].call(method, &params)
    }

    /// Returns the height of a node's newest block, if it answers.
    #[must_use]
    pub fn height_of(&self, at: usize) -> Option<u64> {
        self.call(at, "getblockcount", json!([]))?.as_u64()?.checked_sub(1)
    }

    /// Returns the greatest height of all validators.
    #[must_use]
    pub fn height(&self) -> u64 {
        (0..self.validators()).filter_map(|at| self.height_of(at)).max().unwrap_or(0)
    }

    /// Waits until the chain has made `count` more blocks.
    #[track_caller]
    pub fn wait_for_blocks(&self, count: u64) {
        let wanted = self.height() + count;
        wait_until("the chain goes on", TIMEOUT, || self.height() >= wanted);
    }

    /// Returns just after a block, when validator `at` is the next primary and none has committed.
    pub fn wait_for_turn_of(&self, at: usize) {
        let mut last = self.height();
        wait_until("the validator's turn as primary", TIMEOUT, || {
            let height = self.height();
            let is_new = std::mem::replace(&mut last, height) < height;
            is_new && (height + 1) % self.validators() as u64 == at as u64
        });
    }

    /// Kills the process that the network has started for a node.
    pub fn kill(&mut self, at: usize) {
        self.processes[at] = None;
    }

    /// Counts the restarts of each validator's process.
    #[must_use]
    pub fn restarts(&self) -> Vec<usize> {
        self.nodes[..self.validators()].iter().map(|one| one.logged("node started") - 1).collect()
    }
}

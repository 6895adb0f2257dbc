//! A chain on the hosts: its nodes, what their RPC shows, and its faults.

use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::Stdio;
use std::thread;
use std::time::Duration;

use quorate_member::profile::{ChainRecipe, PeerFault, TestNode};
use quorate_proto::shell;
use serde_json::Value;

use super::deploy::MEMBER_LOG;
use super::hosts::PATIENCE;
use super::threads::on_each;
use super::{Host, Result, SHARED, Site, failed};

/// The validators' names, in the chain's order.
pub(crate) static VALIDATORS: [&str; 7] = ["n1", "n2", "n3", "n4", "n5", "n6", "n7"];
pub(super) const SENTRIES: [&str; 2] = ["s1", "s2"];
/// The further programs that a chain's lab runs.
pub(super) const TOOLS: [&str; 4] = ["nft", "setpriv", "curl", "bash"];

/// The nodes through which alone the validators reach each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sentries {
    Absent,
    /// Two nodes that Quorate does not know. They relay for a banned validator.
    Unguarded,
    /// Two nodes whose agents enforce bans.
    Enforcers,
}

/// The nodes of a chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Topology {
    pub validators: usize,
    pub sentries: Sentries,
    /// Whether each validator belongs to a party of its own, which closes its RPC port to the others.
    pub has_parties: bool,
}

impl Topology {
    /// Four validators of one owner.
    pub(crate) const FOUR: Self =
        Self { validators: 4, sentries: Sentries::Absent, has_parties: false };

    /// Returns the names of its validators.
    pub(crate) fn names(self) -> &'static [&'static str] {
        &VALIDATORS[..self.validators]
    }
}

/// A fault that the workstation causes as a peer of the validators. See [`PeerFault`].
#[derive(Debug, Clone, Copy)]
pub(crate) enum WireFault {
    Loss(Duration),
    Split,
    DoubleVote(&'static str),
}

fn index_of(validator: &str) -> Option<usize> {
    VALIDATORS.iter().position(|name| *name == validator)
}

impl Site {
    fn recipe(&self) -> Result<&'static ChainRecipe> {
        self.subject.chain().ok_or_else(|| failed("run a chain", "the system is none"))
    }

    /// Returns the hosts of those `members` that exist.
    pub(crate) fn hosts_of(&self, members: &[&str]) -> Vec<Host> {
        members.iter().filter_map(|name| self.host_of(name)).collect()
    }

    /// Creates the hosts, installs the deployment, and starts the chain.
    pub(super) fn install_chain(&self, topology: Topology) -> Result<()> {
        self.add_bridge(0)?;
        self.add_machine(None)?;
        let has_sentries = topology.sentries != Sentries::Absent;
        for name in
            topology.names().iter().copied().chain(SENTRIES.into_iter().filter(|_| has_sentries))
        {
            self.add_machine(Some(name))?;
        }
        let (all, validators) = (self.hosts(), self.hosts_of(topology.names()));
        let sentries = self.hosts_of(&SENTRIES);
        on_each(&all, |host| {
            self.prepare(host)?;
            self.create_node(host, self.member(host).and_then(index_of), topology)
        })?;
        if has_sentries {
            let peers = [sentries.clone(), vec![Host::WORKSTATION]].concat();
            self.firewall(&validators, "site", Some((&peers[..], "reject with tcp reset")))?;
        }
        let coordinators = &validators[..3];
        if topology.has_parties {
            on_each(&validators, |host| self.close_rpc(host))?;
            self.found_with_parties(&validators)?;
        } else if topology.sentries == Sentries::Enforcers {
            self.guard(
                &all,
                coordinators,
                &[format!("--full-nodes={}", SENTRIES.join(","))],
                false,
            )?;
        } else {
            on_each(&sentries, |host| self.run_node(host))?;
            self.guard(&validators, coordinators, &[], false)?;
        }
        self.wait_until("start the chain", || {
            let heights = self.heights(&validators).map_err(|it| it.message.clone())?;
            let has_blocks = heights.iter().all(|height| *height > Some(1));
            if has_blocks { Ok(()) } else { Err("a validator has no blocks".to_owned()) }
        })
    }

    fn node_name(&self, host: Host) -> String {
        self.member(host).map_or_else(|| host.to_string(), str::to_owned)
    }

    /// Writes the files of the node on `host`, with the key of `validator`.
    fn create_node(&self, host: Host, validator: Option<usize>, topology: Topology) -> Result<()> {
        let mut seeds = self.hosts_of(&SENTRIES);
        if seeds.is_empty() || validator.is_none() {
            seeds.extend(self.hosts_of(topology.names()));
        }
        let seeds: Vec<Ipv4Addr> = seeds.into_iter().map(|seed| self.address(seed)).collect();
        let (name, rpc) = (self.node_name(host), self.rpc(host));
        let validators = topology.validators;
        let node = TestNode { name: &name, rpc, validator, validators, seeds: &seeds };
        self.must(host, &(self.recipe()?.create)(&node)).map(drop)
    }

    /// Starts a node that has no agent, and starts it again whenever it ends.
    fn run_node(&self, host: Host) -> Result<()> {
        let unit =
            format!("while :; do ({}); sleep 1; done", (self.recipe()?.run)(&self.node_name(host)));
        let start = shell::command(["setsid", "-f", "sh", "-c", unit.as_str()]);
        self.must(host, &format!("{start} >>/var/log/quorate/node.log 2>&1")).map(drop)
    }

    /// Starts a node with the key of `validator` on a new host.
    pub(crate) fn add_twin(&self, validator: &str, topology: Topology) -> Result<Host> {
        let host = self.add_host(None)?;
        self.create_node(host, index_of(validator), topology)?;
        self.run_node(host).map(|()| host)
    }

    fn rpc(&self, host: Host) -> SocketAddrV4 {
        SocketAddrV4::new(self.address(host), self.subject.port())
    }

    /// Sends one JSON-RPC request to each of `hosts`, and returns the results. No answer gives null.
    fn ask(&self, hosts: &[Host], request: &Value) -> Vec<Value> {
        let urls = Vec::from_iter(hosts.iter().map(|host| format!("http://{}", self.rpc(*host))));
        let (data, urls) = (shell::command([request.to_string()]), urls.join(" "));
        let curl = format!("curl --silent --max-time 2 --write-out '|' --data {data} {urls}");
        let output = self.execute(Host::WORKSTATION, &curl, &[], PATIENCE);
        let result =
            |answer: &str| serde_json::from_str::<Value>(answer).ok()?.get("result").cloned();
        let answers = output.stdout.split('|').chain(std::iter::repeat(""));
        answers.take(hosts.len()).map(|answer| result(answer).unwrap_or_default()).collect()
    }

    /// Returns the height of each of `hosts` whose node answers.
    pub(crate) fn heights(&self, hosts: &[Host]) -> Result<Vec<Option<u64>>> {
        let recipe = self.recipe()?;
        Ok(self.ask(hosts, &(recipe.height_request)()).iter().map(recipe.height).collect())
    }

    /// Returns the hash of the block at `height` for each of `hosts` whose node has one.
    pub(crate) fn blocks(&self, hosts: &[Host], height: u64) -> Result<Vec<Option<String>>> {
        let hashes = self.ask(hosts, &(self.recipe()?.block_request)(height));
        Ok(hashes.iter().map(|hash| hash.as_str().map(str::to_owned)).collect())
    }

    /// Replaces the nftables `table` of `hosts`. With a rule, they speak P2P only with its hosts, and
    /// its verdict meets all others.
    fn firewall(&self, hosts: &[Host], table: &str, rule: Option<(&[Host], &str)>) -> Result<()> {
        let port = self.recipe()?.p2p_port;
        let mut rules = format!("table ip {table}\ndelete table ip {table}\n");
        rules.extend(rule.map(|(peers, verdict)| {
            let peers =
                Vec::from_iter(peers.iter().map(|it| self.address(*it).to_string())).join(", ");
            format!(
                "table ip {table} {{\n\
                 chain p2p {{ tcp dport {port} {verdict}; tcp sport {port} drop; }}\n\
                 chain in {{ type filter hook input priority 0; \
                 iifname eth0 ip saddr != {{ {peers} }} jump p2p; }}\n\
                 chain out {{ type filter hook output priority 0; \
                 oifname eth0 ip daddr != {{ {peers} }} jump p2p; }}\n}}\n"
            )
        }));
        let script = format!("printf %s '{rules}' | nft -f -");
        on_each(hosts, |host| self.must(host, &script).map(drop))
    }

    /// Closes the RPC port of `host` to the other validators. Every second host rejects them, and the
    /// rest drop their packets.
    fn close_rpc(&self, host: Host) -> Result<()> {
        let rejects = self.member(host).and_then(index_of).is_some_and(|index| index % 2 == 0);
        let verdict = if rejects { "reject with tcp reset" } else { "drop" };
        let (workstation, port) = (self.address(Host::WORKSTATION), self.subject.port());
        let rules = format!(
            "table ip rpc {{ chain in {{ type filter hook input priority 0; \
             iifname eth0 ip saddr != {workstation} tcp dport {port} {verdict}; }}; }}"
        );
        self.must(host, &shell::command(["nft", rules.as_str()])).map(drop)
    }

    /// Drops the P2P traffic of `hosts`, except with the workstation. Their RPC and their agents go on.
    pub(crate) fn cut_peers(&self, hosts: &[Host]) -> Result<()> {
        self.firewall(hosts, "cut", Some((&[Host::WORKSTATION][..], "drop")))
    }

    /// Ends [`Self::cut_peers`].
    pub(crate) fn reconnect_peers(&self, hosts: &[Host]) -> Result<()> {
        self.firewall(hosts, "cut", None)
    }

    /// Stops the consensus of the validator whose process on `host` is `pid`.
    pub(crate) fn stop_consensus(&self, host: Host, pid: u32) -> Result<()> {
        let script = (self.recipe()?.stop_consensus)(&self.node_name(host), pid, MEMBER_LOG);
        self.must(host, &script).map(drop)
    }

    /// Ends [`Self::stop_consensus`].
    pub(crate) fn resume_consensus(&self, host: Host, pid: u32) -> Result<()> {
        self.must(host, &(self.recipe()?.resume_consensus)(pid)).map(drop)
    }

    /// Causes `fault` as a peer of `hosts`, the lowest of which has `height`.
    pub(crate) fn disturb(&self, hosts: &[Host], height: u64, fault: WireFault) -> Result<()> {
        let recipe = self.recipe()?;
        let links = hosts.iter().map(|host| self.connect(*host, recipe.p2p_port));
        let fault = match fault {
            WireFault::Loss(span) => PeerFault::Loss(span),
            WireFault::Split => PeerFault::Split,
            WireFault::DoubleVote(name) => PeerFault::DoubleVote(
                index_of(name).ok_or_else(|| failed("cause the fault", "it is no validator"))?,
            ),
        };
        let links = links.collect::<io::Result<Vec<UnixStream>>>();
        let done = links.and_then(|links| (recipe.disturb)(links, height, fault));
        done.map_err(|why| failed("cause the fault", why))
    }

    /// Opens a TCP connection from the workstation. This process has no route into the lab, so a shell
    /// there carries the bytes, until the stream is shut down or for at most [`PATIENCE`].
    fn connect(&self, host: Host, port: u16) -> io::Result<UnixStream> {
        let here = Host::WORKSTATION;
        let pid = self.first_process(here).ok_or_else(|| io::Error::other("the lab is closed"))?;
        let address = self.address(host);
        let script =
            format!("exec 3<>/dev/tcp/{address}/{port} || exit; cat <&3 & cat >&3; kill $!");
        let (near, far) = UnixStream::pair()?;
        let mut command = self.sandbox.on(&here.to_string(), pid, SHARED);
        command.args(["timeout", "--signal=KILL"]).arg(PATIENCE.as_secs().to_string());
        command.args(["bash", "--norc", "-c"]).arg(script).stderr(Stdio::null());
        command.stdin(OwnedFd::from(far.try_clone()?)).stdout(OwnedFd::from(far));
        let mut carrier = command.spawn()?;
        thread::Builder::new().spawn(move || carrier.wait())?;
        Ok(near)
    }
}

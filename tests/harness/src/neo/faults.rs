//! The faults of a [`Network`].

use std::process::Command;

use rustix::process::{Pid, Signal, kill_process};

use super::validator::{Wallet, neo_go};
use super::{Network, TIMEOUT, wire};
use crate::{poll, process, wait_until};

/// A round that dBFT never leaves by itself.
#[derive(Debug, Clone)]
pub struct Split {
    /// The block that is not made.
    pub block: u64,
    /// The validators that have committed in view 0. The others are in view 1.
    pub committed: Vec<usize>,
}

impl Network {
    /// Stops the consensus service of these validators. RPC and P2P go on, and the next SIGUSR2 or a
    /// restart brings the service back.
    pub fn stick(&self, validators: &[usize]) {
        const STOPPED: &str = "stopping consensus service";
        let mut before = Vec::new();
        for at in validators {
            let validator = self.validator(*at);
            before.push((validator, validator.logged(STOPPED)));
            validator.configure(&self.protocol, false);
            let pid = i32::try_from(self.pid(*at)).ok().and_then(Pid::from_raw).expect("a pid");
            kill_process(pid, Signal::USR2).expect("a running validator");
        }
        for (validator, count) in before {
            wait_until("consensus stops", TIMEOUT, || validator.logged(STOPPED) > count);
            validator.configure(&self.protocol, true);
        }
    }

    /// Ends a node's RPC server, also for its next processes. Consensus and P2P go on.
    pub fn stop_rpc(&self, at: usize) {
        let path = &self.validator(at).config;
        let config = std::fs::read(path).expect("a configuration");
        let mut config: serde_json::Value = serde_json::from_slice(&config).expect("JSON");
        config["ApplicationConfiguration"]["RPC"]["Enabled"] = false.into();
        std::fs::write(path, config.to_string()).expect("written");
        let pid = i32::try_from(self.pid(at)).ok().and_then(Pid::from_raw).expect("a pid");
        kill_process(pid, Signal::HUP).expect("a running node");
        wait_until("its RPC ends", TIMEOUT, || self.height_of(at).is_none());
    }

    /// Turns consensus off in a validator's file, so that no signal or restart brings it back.
    pub fn disable_consensus(&self, at: usize) {
        self.validator(at).configure(&self.protocol, false);
    }

    /// Turns it on again there, which takes effect at the next restart.
    pub fn enable_consensus(&self, at: usize) {
        self.validator(at).configure(&self.protocol, true);
    }

    /// Loses messages of one round until f + 1 validators have committed in view 0 and the others are
    /// in view 1. It needs [`Options::proxies`](super::Options::proxies), and works once.
    #[must_use]
    pub fn split(&self, with_transaction: bool) -> Split {
        let proxies = self.proxies.as_ref().expect("a network with proxies");
        let transaction = with_transaction.then(|| self.sign_transaction());
        // The next block's proposal may be on its way already.
        let first = self.height() + 2;
        proxies.arm(first, with_transaction);
        if let Some(file) = transaction {
            wait_until("the next block", TIMEOUT, || self.height() + 1 >= first);
            neo_go(&["util", "sendtx", "-r", &self.url(), &file]);
        }
        let block = poll(TIMEOUT, || proxies.block()).expect("a proposal");
        let (committed, others): (Vec<usize>, Vec<usize>) =
            (0..self.validators()).partition(|at| proxies.stays(block, *at));
        let all_log = |group: &[usize], message: &str| {
            group.iter().all(|at| self.validator(*at).logged_at(message, block))
        };
        wait_until("the others are in view 1", TIMEOUT, || all_log(&others, "changing dbft view"));
        proxies.pass_proposal();
        wait_until("the first group commits", TIMEOUT, || all_log(&committed, "sending Commit"));
        proxies.heal();
        Split { block, committed }
    }

    fn url(&self) -> String {
        format!("http://{}", self.validator(0).rpc)
    }

    /// Returns the file of a transfer that a quorum of validators has signed for their genesis account.
    fn sign_transaction(&self) -> String {
        let (count, url) = (self.validators(), self.url());
        let needed = count - (count - 1) / 3;
        let keys: Vec<&str> = (0..count).map(|at| self.validator(at).public_key.as_str()).collect();
        let genesis = self.call(0, "getblockheader", serde_json::json!([0, true]));
        let genesis = genesis.expect("the genesis block");
        let account = genesis["nextconsensus"].as_str().expect("an address");
        let file = self.validator(0).config.with_file_name("transaction.json");
        let (file, minimum) = (file.to_string_lossy().into_owned(), needed.to_string());
        for at in 0..needed {
            let original = &self.validator(at).wallet;
            let copy = original.with_extension("multi");
            std::fs::copy(original, &copy).expect("a wallet");
            let import = ["--name", "genesis", "--min", minimum.as_str()];
            Wallet::run(
                &copy,
                &["import-multisig"],
                &[import.as_slice(), keys.as_slice()].concat(),
            );
            if at == 0 {
                let what = ["--token", "GAS", "--amount", "1", "--force", "--out", &file];
                let whom = ["-r", url.as_str(), "--from", account, "--to", account];
                Wallet::run(&copy, &["nep17", "transfer"], &[what.as_slice(), &whom].concat());
            } else {
                Wallet::run(
                    &copy,
                    &["sign"],
                    &["--address", account, "--in", &file, "--out", &file],
                );
            }
        }
        file
    }

    /// Returns a line with a Commit that a validator's key signs for a random block. No round reaches
    /// its view: neo-go would put a Commit of the current view into the block, and stall on that.
    #[must_use]
    pub fn sign_commit(&self, at: usize, height: u64) -> String {
        let mut command = Command::new("bash");
        command.args(["-c", include_str!("../../../../docs/neo-commit.sh"), "neo-commit.sh"]);
        command.arg(&self.validator(at).wallet);
        command.args([self.magic().to_string(), at.to_string(), height.to_string()]).arg("5");
        let output = command.output().expect("bash runs");
        assert!(output.status.success(), "neo-commit.sh: {output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Sends lines of [`Self::sign_commit`] to a node over P2P.
    pub fn send_payloads(&self, at: usize, lines: &[String]) {
        let decode = |line: &String| {
            let digits = line.trim();
            let byte =
                |at: usize| u8::from_str_radix(&digits[at..at + 2], 16).expect("hexadecimal");
            (0..digits.len()).step_by(2).map(byte).collect::<Vec<u8>>()
        };
        let payloads = lines.iter().map(decode).collect();
        wire::send(&self.validator(at).p2p, self.magic(), payloads).expect("the node takes them");
    }

    /// Lets a node speak P2P only with `peers`, and not with its own host either. It needs namespaces.
    pub fn allow_only(&self, at: usize, peers: &[usize]) {
        let (_, port) = self.validator(at).p2p.rsplit_once(':').expect("a port");
        let mut rules = vec![
            "add table inet site".to_owned(),
            "add chain inet site out { type filter hook output priority 0; }".to_owned(),
        ];
        let hosts = peers.iter().map(|peer| &self.validator(*peer).host);
        rules.extend(hosts.map(|host| format!("add rule inet site out ip daddr {host} accept")));
        rules.push(format!("add rule inet site out tcp dport {port} reject with tcp reset"));
        rules.push(format!("add rule inet site out tcp sport {port} drop"));
        assert!(self.nft(at, &rules.join("; ")).is_some(), "nft refuses {rules:?}");
    }

    /// Closes each validator's RPC port to the other hosts, except this process's. Half of them reject
    /// the connections, and the others drop them. It needs namespaces.
    pub fn close_rpc(&self) {
        for at in 0..self.validators() {
            let (host, port) = self.validator(at).rpc.rsplit_once(':').expect("a port");
            let verdict = if at % 2 == 0 { "reject with tcp reset" } else { "drop" };
            let rules = format!(
                "add table inet rpc; add chain inet rpc in {{ type filter hook input priority 0; }}; \
                 add rule inet rpc in ip saddr != {{ {host}, {} }} tcp dport {port} {verdict}",
                self.own_address()
            );
            assert!(self.nft(at, &rules).is_some(), "nft refuses {rules:?}");
        }
    }

    /// Takes [`Self::allow_only`] back.
    pub fn allow_all(&self, at: usize) {
        assert!(self.nft(at, "delete table inet site").is_some(), "the node has no such rules");
    }

    /// Returns whether Quorate's table on the host of node `at` blocks the node `other`.
    #[must_use]
    pub fn blocks(&self, at: usize, other: usize) -> bool {
        let listed = self.nft(at, "list set inet quorate banned4").unwrap_or_default();
        let mut words = listed.split(|it: char| !it.is_ascii_digit() && it != '.');
        words.any(|word| word == self.validator(other).host)
    }

    fn nft(&self, at: usize, command: &str) -> Option<String> {
        let host = self.on(at);
        assert!(!host.is_empty(), "a firewall needs Options::namespaces");
        let output = process::command(&host, &["nft", command]).output().expect("nft runs");
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

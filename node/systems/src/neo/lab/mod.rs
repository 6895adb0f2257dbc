//! Throw-away neo-go nodes for `quorate system test`.
//!
//! This module shares no code with the adapter, which it tests.

mod accounts;
mod faults;
mod hub;

use std::io;
use std::os::unix::net::UnixStream;

use data_encoding::HEXLOWER;
use quorate_member::profile::{ChainRecipe, PeerFault, TestNode};
use serde_json::{Value, json};

use self::accounts::{ACCOUNTS, Account};
use self::hub::Hub;

/// The network's magic, which keeps these nodes and their signatures apart from any public chain.
const MAGIC: u32 = 770_077;
const P2P_PORT: u16 = 10_333;
/// A wallet without accounts, whose encryption costs no time.
const WALLET: &str = r#"{"version": "1.0", "accounts": [], "scrypt": {"n": 2, "r": 1, "p": 1}}"#;

pub(super) const RECIPE: ChainRecipe = ChainRecipe {
    program: "neo-go",
    p2p_port: P2P_PORT,
    flags: &["--neo-config=chain/{member}.yml"],
    create,
    run: |name| format!("cd chain && exec neo-go node --config-file {name}.yml"),
    stop_consensus,
    resume_consensus: |pid| format!("kill -s USR2 {pid}"),
    height_request: || request("getblockcount", &[]),
    height: |result| result.as_u64()?.checked_sub(1),
    block_request: |height| request("getblockhash", &[height]),
    disturb,
};

/// Returns a node's configuration, in which a shell expands `$PWD`.
/// `MinPeers` leaves room for one ban among four validators.
/// Without `BroadcastFactor`, sentries skip peers at random, a fault that the checker cannot see.
fn config(node: &TestNode<'_>, signs: bool) -> String {
    let TestNode { name, rpc, validators: count, seeds, .. } = *node;
    let keys = ACCOUNTS.iter().take(count).map(|it| HEXLOWER.encode(&it.public_key()));
    let seeds = seeds.iter().map(|seed| format!("{seed}:{P2P_PORT}"));
    let (keys, seeds, host) = (Value::from_iter(keys), Value::from_iter(seeds), rpc.ip());
    let mut text = format!(
        r#"ProtocolConfiguration:
  Magic: {MAGIC}
  TimePerBlock: 1s
  ValidatorsCount: {count}
  StandbyCommittee: {keys}
  SeedList: {seeds}
ApplicationConfiguration:
  DBConfiguration: {{Type: leveldb, LevelDBOptions: {{DataDirectoryPath: {name}.db}}}}
  P2P: {{Addresses: ["{host}:{P2P_PORT}"], MinPeers: 2, DialTimeout: 1s, ProtoTickInterval: 1s, BroadcastFactor: 100}}
  Relay: true
  RPC: {{Enabled: true, Addresses: ["{rpc}"]}}
"#
    );
    text.extend(signs.then(|| {
        format!(
            "  Consensus: {{Enabled: true, UnlockWallet: {{Path: $PWD/{name}.wallet, Password: test}}}}\n"
        )
    }));
    text
}

fn request(method: &str, params: &[u64]) -> Value {
    json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params })
}

fn create(node: &TestNode<'_>) -> String {
    let wif = node.validator.and_then(|index| ACCOUNTS.get(index)).map(Account::wif);
    let (name, config) = (node.name, config(node, wif.is_some()));
    let wallet = wif.map(|wif| {
        format!(
            "echo '{WALLET}' >{name}.wallet\n\
             echo '{{Path: {name}.wallet, Password: test}}' >{name}.unlock\n\
             neo-go wallet import --wallet-config {name}.unlock --name validator --wif {wif}"
        )
    });
    let wallet = wallet.unwrap_or_default();
    format!("set -e; mkdir -p chain; cd chain\ncat >{name}.yml <<END\n{config}END\n{wallet}")
}

fn stop_consensus(name: &str, pid: u32, log: &str) -> String {
    // On SIGUSR2 the node reads its file again, and recreates the service only if that enables it.
    format!(
        r#"stops() {{ grep -c 'stopping consensus service' {log}; }}; before=$(stops)
sed -i '/Consensus:/s/true/false/' chain/{name}.yml; kill -s USR2 {pid}
for _ in $(seq 100); do [ "$(stops)" = "$before" ] || break; sleep 0.1; done
sed -i '/Consensus:/s/false/true/' chain/{name}.yml; [ "$(stops)" != "$before" ]"#
    )
}

fn disturb(links: Vec<UnixStream>, height: u64, fault: PeerFault) -> io::Result<()> {
    let hub = &mut Hub::open(links, height)?;
    match fault {
        PeerFault::Loss(span) => faults::lose_messages(hub, span),
        PeerFault::Split => faults::split(hub),
        PeerFault::DoubleVote(validator) => faults::commit_twice(hub, validator),
    }
}

//! One node's key, addresses and configuration file.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::{Value, json};

use crate::process::{self, Daemon};

const PASSWORD: &str = "test";
const RPC_TIMEOUT: Duration = Duration::from_secs(3);

/// A wallet file with one fresh key.
pub(super) struct Wallet {
    pub(super) path: PathBuf,
    pub(super) public_key: String,
}

impl Wallet {
    pub(super) fn create(path: PathBuf) -> Self {
        // The cheapest scrypt parameters: the defaults take seconds for each key.
        let empty = json!({"version": "1.0", "accounts": [], "scrypt": {"n": 2, "r": 1, "p": 1}});
        write(&path, &empty);
        Self::run(&path, &["create"], &[]);
        let listed = Self::run(&path, &["dump-keys"], &[]);
        let public_key = listed.split_whitespace().last().expect("a public key").to_owned();
        Self { path, public_key }
    }

    /// Runs a `command` of `neo-go wallet` on the wallet at `path`, and returns its output.
    pub(super) fn run(path: &Path, command: &[&str], arguments: &[&str]) -> String {
        let unlock = path.with_extension("yml");
        write(&unlock, &json!({"Path": path, "Password": PASSWORD}));
        let config = ["--wallet-config", unlock.to_str().expect("a UTF-8 path")];
        neo_go(&[["wallet"].as_slice(), command, config.as_slice(), arguments].concat())
    }
}

/// Runs neo-go's command line, and returns its output.
pub(super) fn neo_go(arguments: &[&str]) -> String {
    let output = Command::new("neo-go").args(arguments).stdin(Stdio::null()).output();
    let output = output.expect("neo-go on the PATH");
    assert!(output.status.success(), "neo-go {arguments:?}: {output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// One validator or full node of a [`Network`](super::Network).
#[derive(Debug, Clone)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub struct Validator {
    /// Its member name, from `n1` on.
    pub name: String,
    /// Its compressed public key, in hexadecimal.
    pub public_key: String,
    pub host: String,
    /// Its P2P address, `host:port`.
    pub p2p: String,
    /// Its JSON-RPC address, `host:port`.
    pub rpc: String,
    pub config: PathBuf,
    pub log: PathBuf,
    pub(super) wallet: PathBuf,
    /// The port that it announces instead of its own.
    pub(super) proxy: Option<u16>,
    pub(super) min_peers: usize,
}

impl Validator {
    /// Starts its node behind the command `prefix`.
    #[must_use]
    pub fn spawn(&self, prefix: &[String]) -> Daemon {
        let config = self.config.to_string_lossy();
        let mut node = process::command(prefix, &["neo-go", "node", "--config-file", &config]);
        Daemon::spawn(&mut node, &self.log).expect("neo-go starts")
    }

    /// Returns the address that other nodes dial.
    pub(super) fn announced(&self) -> String {
        self.proxy.map_or_else(|| self.p2p.clone(), |port| format!("{}:{port}", self.host))
    }

    /// Writes the configuration file, as JSON, which is also YAML. n4 uses BoltDB, and the others LevelDB.
    pub(super) fn configure(&self, protocol: &Value, runs_consensus: bool) {
        let path = self.config.with_extension("db");
        let database = match self.name.as_str() {
            "n4" => json!({"Type": "boltdb", "BoltDBOptions": {"FilePath": path}}),
            _ => json!({"Type": "leveldb", "LevelDBOptions": {"DataDirectoryPath": path}}),
        };
        let announced = self.proxy.map(|port| format!(":{port}")).unwrap_or_default();
        let address = format!("{}{announced}", self.p2p);
        let application = json!({
            "LogPath": self.log,
            "DBConfiguration": database,
            "P2P": {
                "Addresses": [address], "MinPeers": self.min_peers, "DialTimeout": "1s",
                "AttemptConnPeers": protocol["SeedList"].as_array().map(Vec::len),
                "ProtoTickInterval": "1s", "PingInterval": "3s", "PingTimeout": "9s",
            },
            "Relay": true,
            "RPC": {"Enabled": true, "Addresses": [self.rpc], "MaxGasInvoke": 20},
            "Consensus": {
                "Enabled": runs_consensus,
                "UnlockWallet": {"Path": self.wallet, "Password": PASSWORD},
            },
        });
        let all =
            json!({"ProtocolConfiguration": protocol, "ApplicationConfiguration": application});
        write(&self.config, &all);
    }

    pub(super) fn call(&self, method: &str, params: &Value) -> Option<Value> {
        let body = json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params});
        let body = body.to_string();
        let mut stream = TcpStream::connect_timeout(&self.rpc.parse().ok()?, RPC_TIMEOUT).ok()?;
        stream.set_read_timeout(Some(RPC_TIMEOUT)).ok()?;
        // An HTTP/1.0 answer is not chunked and ends with the connection.
        let request = format!("POST / HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        stream.write_all(request.as_bytes()).ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).ok()?;
        let answer: Value = serde_json::from_str(answer.split_once("\r\n\r\n")?.1).ok()?;
        answer.get("result").cloned()
    }

    /// Returns whether it has logged the consensus `message` for `block`.
    #[must_use]
    pub fn logged_at(&self, message: &str, block: u64) -> bool {
        self.logged(&format!("{message}\t{{\"height\": {block},")) > 0
    }

    /// Counts the lines of its log that contain `text`.
    pub(super) fn logged(&self, text: &str) -> usize {
        std::fs::read_to_string(&self.log).map_or(0, |log| log.matches(text).count())
    }
}

/// Replaces a file atomically, because an agent may be reading it.
fn write(path: &Path, value: &Value) {
    let temporary = path.with_extension("new");
    let written = std::fs::write(&temporary, format!("{value:#}"));
    written.and_then(|()| std::fs::rename(temporary, path)).expect("a writable directory");
}

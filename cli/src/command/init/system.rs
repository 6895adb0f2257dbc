//! The flags of `init` that describe the guarded system. Its profile validates them.

use std::path::Path;

use clap::{ArgGroup, Args};
use quorate_attest::id::MemberId;
use quorate_ops::deployment::HostPort;
use quorate_ops::failure::Failure;
use serde::{Deserialize, Serialize};

const HEADING: &str = "Guarded CometBFT, etcd, InferaDB Ledger, neo-go, PostgreSQL, QFS, relays or --system (paths are on the members' hosts)";

/// Facts about the guarded system that `init` cannot know. `{member}` in a path stands for the
/// member's name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[command(next_help_heading = HEADING, group = ArgGroup::new("data").multiple(true))]
#[command(group = ArgGroup::new("chain").multiple(true))]
pub(super) struct SystemArgs {
    /// Data directory of a member; may contain {member} [default: member/ in the agent's folder].
    /// For neo-go, its working directory [default: the folder of --neo-config]
    #[arg(long, value_name = "DIR", group = "data")]
    data_dir: Option<String>,
    /// Directory for the copy taken before a recovery [default: data/copies/ in the agent's folder]
    #[arg(long, value_name = "DIR")]
    forensic_dir: Option<String>,
    /// Back up each member of etcd or of a --system every hour to this folder or s3://BUCKET/PREFIX
    #[arg(long, value_name = "STORE")]
    backup_store: Option<String>,
    /// AWS credentials file for an S3 --backup-store, with mode 0600
    #[arg(long, value_name = "FILE", requires = "backup_store")]
    s3_credentials: Option<String>,
    /// URL of the S3 service [default: Amazon's, in --s3-region]
    #[arg(long, value_name = "URL", requires = "s3_credentials")]
    s3_endpoint: Option<String>,
    /// Region of the bucket [default: us-east-1]
    #[arg(long, value_name = "NAME", requires = "s3_credentials")]
    s3_region: Option<String>,
    /// Control CometBFT, etcd, PostgreSQL or a --system through this systemd unit instead of running it under the agent
    #[arg(long, value_name = "UNIT", requires = "data", conflicts_with = "command")]
    unit: Option<String>,
    /// Control an etcd that runs in a container: kubeadm's static pod, with its paths and
    /// certificates, or a Docker container. The default --data-dir is then /var/lib/etcd
    #[arg(long, value_name = "kubeadm|docker",
        conflicts_with_all = ["command", "unit", "server_cert"])]
    service: Option<String>,
    /// Name of etcd's container for --service docker; may contain {member} [default: etcd]
    #[arg(long, value_name = "NAME", requires = "service")]
    container: Option<String>,
    /// Peer URL of each etcd member [default: the first unused port above its client port]
    #[arg(long, value_delimiter = ',', value_name = "NAME=URL,…")]
    peer_urls: Vec<String>,
    /// CA certificate that signed the members' certificates; turns on TLS
    #[arg(long, value_name = "FILE")]
    member_ca: Option<String>,
    /// Make an authority and certificates for the generated etcd, which then asks every client for one
    /// [default: if --members gives no address, or a public one]
    #[arg(long, conflicts_with_all = ["command", "unit", "service", "member_ca"])]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) make_certificates: bool,
    /// Name in the members' certificates, if it is not the host in --members
    #[arg(long, value_name = "NAME", requires = "member_ca")]
    member_server_name: Option<String>,
    /// Client certificate that an agent presents to the members
    #[arg(long, value_name = "FILE", requires_all = ["member_ca", "client_key"])]
    client_cert: Option<String>,
    /// Private key of --client-cert
    #[arg(long, value_name = "FILE", requires = "client_cert")]
    client_key: Option<String>,
    /// Certificate that etcd presents to clients and peers, in the generated start command
    #[arg(long, value_name = "FILE", requires_all = ["member_ca", "server_key"],
        conflicts_with_all = ["command", "unit"])]
    server_cert: Option<String>,
    /// Private key of --server-cert
    #[arg(long, value_name = "FILE", requires = "server_cert")]
    server_key: Option<String>,
    /// User that an agent logs in as; for etcd it needs the root role, for PostgreSQL a superuser
    #[arg(long, value_name = "NAME", requires = "password_file")]
    user: Option<String>,
    /// File with the password of --user
    #[arg(long, value_name = "FILE", requires = "user")]
    password_file: Option<String>,
    /// File with a bearer token, instead of --user
    #[arg(long, value_name = "FILE", conflicts_with = "user")]
    token_file: Option<String>,
    /// Existing Ledger vault that takes the test write after a recovery
    #[arg(long, value_name = "ORGANIZATION/VAULT", value_parser = parse_vault)]
    scratch_vault: Option<(u64, u64)>,
    /// Path of `quorate` on the members' hosts [default: this program's path]
    #[arg(long, value_name = "FILE")]
    gate_program: Option<String>,
    /// Folder of PostgreSQL's programs [default: the newest /usr/lib/postgresql/*/bin here, else the PATH]
    #[arg(long, value_name = "DIR")]
    pg_bin: Option<String>,
    /// Command by which an agent runs `bridge.py SOCKET` on the QFS engine's host, split at spaces
    #[arg(long, value_name = "COMMAND", conflicts_with = "command")]
    qfs_bridge: Option<String>,
    /// File with a relay's banned keys, for --adapter nostr-file; may contain {member}
    #[arg(long, value_name = "FILE", group = "data")]
    deny_list: Option<String>,
    /// Place of the list in that file [default: limits.event.pubkey.blacklist in .yaml, .yml and .json, else one key a line]
    #[arg(long, value_name = "NAME.NAME", requires = "deny_list")]
    deny_list_key: Option<String>,
    /// Command that makes the relay read that file again, split at spaces; may contain {member} [default: the relay watches it]
    #[arg(long, value_name = "COMMAND", requires = "deny_list")]
    reload_command: Option<String>,
    /// File with nostream's admin password, or the secret key of a NIP-86 administrator; may contain {member}
    #[arg(long, value_name = "FILE", group = "data")]
    admin_secret: Option<String>,
    #[command(flatten)]
    #[serde(skip_serializing_if = "FenceArgs::is_empty")]
    fence: FenceArgs,
    // Records of released versions call this table `neo`.
    #[command(flatten)]
    #[serde(rename = "neo")]
    chain: ChainArgs,
}

/// Facts about a chain's nodes. What is not given is read from their files, where those exist on
/// this host.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct ChainArgs {
    /// neo-go's file or neo-rs's .toml; may contain {member}. Needed for view changes and bans
    #[arg(long, value_name = "FILE", group = "chain")]
    neo_config: Option<String>,
    /// CometBFT's home folder; may contain {member}. Needed for readings and bans
    #[arg(long, value_name = "DIR", groups = ["chain", "data"])]
    cometbft_home: Option<String>,
    /// P2P address of each node of a chain [default: from its configuration, else beside its RPC port]
    #[arg(long, value_delimiter = ',', value_name = "NAME=HOST:PORT,…", requires = "chain")]
    p2p: Vec<String>,
    /// Public key of each validator, for bans on evidence [default: from its wallet or key file]
    #[arg(long, value_delimiter = ',', value_name = "NAME=KEY,…", requires = "chain")]
    validator_keys: Vec<String>,
    /// Members that are a chain's full nodes or sentries; their agents enforce bans and do not vote
    #[arg(long, value_delimiter = ',', value_name = "NAME,…", requires = "chain")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    full_nodes: Vec<String>,
}

impl SystemArgs {
    /// Makes the paths absolute, so that they mean the same in another working directory.
    pub(super) fn anchor(&mut self) -> Result<(), Failure> {
        let paths = [
            &mut self.data_dir,
            &mut self.forensic_dir,
            &mut self.s3_credentials,
            &mut self.member_ca,
            &mut self.client_cert,
            &mut self.client_key,
            &mut self.server_cert,
            &mut self.server_key,
            &mut self.password_file,
            &mut self.token_file,
            &mut self.gate_program,
            &mut self.pg_bin,
            &mut self.deny_list,
            &mut self.admin_secret,
            &mut self.chain.neo_config,
            &mut self.chain.cometbft_home,
        ];
        let folder = self.backup_store.as_mut().filter(|store| !store.contains("://"));
        for path in paths.into_iter().flatten().chain(folder) {
            let absolute = std::path::absolute(&*path);
            let absolute = absolute.map_err(|error| Failure::file(Path::new(&*path), error))?;
            *path = absolute.to_string_lossy().into_owned();
        }
        Ok(())
    }

    /// Uses `program` as the gate, unless `--gate-program` names one.
    pub(super) fn default_gate(&mut self, program: &str) {
        self.gate_program.get_or_insert_with(|| program.to_owned());
    }

    /// Moves `member`'s entries in the lists of addresses to `host`. A new member gets the scheme
    /// and port of the first etcd peer.
    pub(super) fn relocate(&mut self, member: &MemberId, host: &str) {
        let prefix = format!("{member}=");
        let is_new = !self.peer_urls.iter().any(|entry| entry.starts_with(&prefix));
        let first = self.peer_urls.first().and_then(|entry| entry.split_once('='));
        let added = first.filter(|_| is_new).map(|(_, url)| format!("{prefix}{url}"));
        self.peer_urls.extend(added);
        for entry in self.peer_urls.iter_mut().chain(&mut self.chain.p2p) {
            let Some(value) = entry.strip_prefix(&prefix) else { continue };
            let (scheme, address) = value.split_at(value.find("://").map_or(0, |at| at + 3));
            if let Ok(HostPort { port, .. }) = address.parse() {
                *entry = format!("{prefix}{scheme}{}", HostPort { host: host.to_owned(), port });
            }
        }
    }

    /// Removes the entries of a member that has left.
    pub(super) fn forget(&mut self, member: &MemberId) {
        self.fence.forget(member);
        self.chain.full_nodes.retain(|name| name.trim() != member.as_str());
        let prefix = format!("{member}=");
        for list in [&mut self.peer_urls, &mut self.chain.p2p, &mut self.chain.validator_keys] {
            list.retain(|entry| !entry.starts_with(&prefix));
        }
    }
}

/// Parses `ORGANIZATION/VAULT`. TOML's integers are signed, which bounds both numbers.
fn parse_vault(text: &str) -> Result<(u64, u64), String> {
    let number = |word: &str| u64::try_from(word.parse::<i64>().ok()?).ok();
    let pair = text.split_once('/').and_then(|(one, other)| number(one).zip(number(other)));
    pair.ok_or_else(|| "expected two numbers below 2^63, such as 1/7".to_owned())
}

/// One fence agent for all members, with common and per-member options.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct FenceArgs {
    /// Fence agent that reads and switches the power of a member's host, such as /usr/sbin/fence_ipmilan
    #[arg(long, value_name = "FILE")]
    fence_agent: Option<String>,
    /// Option of the fence agent, for all members or for one, repeatable; may contain {member}
    #[arg(long, value_name = "[MEMBER:]KEY=VALUE", requires = "fence_agent")]
    fence_option: Vec<String>,
    /// Like --fence-option, with the value in a file of mode 0600, such as password=/etc/ipmi.password
    #[arg(long, value_name = "[MEMBER:]KEY=FILE", requires = "fence_agent")]
    fence_secret: Vec<String>,
}

impl FenceArgs {
    fn is_empty(&self) -> bool {
        self.fence_agent.is_none()
    }

    /// Removes the options of a member that has left.
    fn forget(&mut self, member: &MemberId) {
        let prefix = format!("{member}:");
        for list in [&mut self.fence_option, &mut self.fence_secret] {
            list.retain(|entry| !entry.starts_with(&prefix));
        }
    }
}

/// Returns the first argument of `quorate-install` for an agent beside `unit`.
pub(super) fn installer_kind(unit: &str) -> &'static str {
    if unit == "etcd.service" { "etcd" } else { "unit" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_flag_that_a_profile_lists_exists() {
        let command = SystemArgs::augment_args(clap::Command::new("init"));
        // `Flags` names each flag after its field.
        let fields = command.get_arguments().map(|it| it.get_id().as_str().replace('_', "-"));
        let known: Vec<String> = fields.map(|field| format!("--{field}")).collect();
        for flag in quorate_systems::profiles().flat_map(|it| it.flags.iter()) {
            assert!(known.iter().any(|it| it == flag), "{flag} is not in {known:?}");
        }
    }
}

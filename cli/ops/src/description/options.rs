//! The keys that describe a guarded system. Each is also a flag of `init`, with hyphens.
//!
//! `{member}` in a path stands for the member's name. The system's profile validates the values.

use std::path::Path;

use quorate_member::profile::Flags;
use toml::{Table, Value};

/// The form of a key's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A string.
    Text,
    /// A path on the members' hosts.
    Path,
    /// Such a path, or a URL.
    Store,
    /// Strings, which a flag separates by commas.
    List,
    /// Strings that may hold commas, so the flag is repeated.
    Repeated,
    /// `true` or `false`.
    Switch,
    /// Two numbers with a slash between them.
    Pair,
}

/// One key of a table `[cluster.NAME]`.
#[derive(Debug, Clone, Copy)]
pub struct Key {
    /// Its name.
    pub name: &'static str,
    /// The form of its value.
    pub kind: Kind,
    /// The placeholder of its value in `--help`.
    pub value_name: &'static str,
    /// Its meaning.
    pub help: &'static str,
    /// The keys, or [`GROUPS`], without which it means nothing.
    pub needs: &'static [&'static str],
    /// The keys that contradict it.
    pub excludes: &'static [&'static str],
}

/// Sets of keys, of which a key may need any one.
pub const GROUPS: [(&str, &[&str]); 2] = [
    ("data", &["system", "data_dir", "deny_list", "admin_secret", "cometbft_home"]),
    ("chain", &["neo_config", "cometbft_home"]),
];

const fn key(name: &'static str, kind: Kind, value_name: &'static str, help: &'static str) -> Key {
    Key { name, kind, value_name, help, needs: &[], excludes: &[] }
}

impl Key {
    const fn needs(self, needs: &'static [&'static str]) -> Self {
        Self { needs, ..self }
    }

    const fn excludes(self, excludes: &'static [&'static str]) -> Self {
        Self { excludes, ..self }
    }

    /// Returns whether `value` is a path, which means something else in another directory.
    pub fn is_path(&self, value: &str) -> bool {
        self.kind == Kind::Path || self.kind == Kind::Store && !value.contains("://")
    }

    /// Checks `value`. `is_given` says which other keys the cluster has.
    pub(super) fn check(
        &self,
        value: &Value,
        is_given: &dyn Fn(&str) -> bool,
    ) -> Result<(), String> {
        let name = self.name;
        let (is_fit, expected) = match self.kind {
            Kind::Text | Kind::Path | Kind::Store => (value.is_str(), "a string"),
            Kind::List | Kind::Repeated => (
                value.as_array().is_some_and(|all| all.iter().all(Value::is_str)),
                "a list of strings",
            ),
            Kind::Switch => (value.is_bool(), "true or false"),
            Kind::Pair => (value.as_str().is_some_and(|it| pair(it).is_ok()), "like \"1/7\""),
        };
        if !is_fit {
            return Err(format!("{name} must be {expected}"));
        }
        if value.as_str().is_some_and(|it| self.is_path(it) && Path::new(it).is_relative()) {
            return Err(format!("{name} must be an absolute path, as it is on the members' hosts"));
        }
        if !is_given(name) {
            return Ok(());
        }
        for needed in self.needs {
            let group = GROUPS.iter().find(|(group, _)| group == needed);
            let any_of = group.map_or(std::slice::from_ref(needed), |(_, keys)| keys);
            if !any_of.iter().any(|key| is_given(key)) {
                return Err(format!("{name} needs {}", any_of.join(" or ")));
            }
        }
        let other = self.excludes.iter().find(|key| is_given(key));
        other.map_or(Ok(()), |other| Err(format!("{name} cannot be used with {other}")))
    }
}

/// Parses `ORGANIZATION/VAULT`. TOML's integers are signed, which bounds both numbers.
///
/// # Errors
/// The expected form.
pub fn pair(text: &str) -> Result<(u64, u64), String> {
    let number = |word: &str| u64::try_from(word.parse::<i64>().ok()?).ok();
    let pair = text.split_once('/').and_then(|(one, other)| number(one).zip(number(other)));
    pair.ok_or_else(|| "expected two numbers below 2^63, such as 1/7".to_owned())
}

/// Returns the flags that the keys of `options` stand for.
pub fn flags(options: &Table) -> Flags {
    let mut fields = serde_json::Map::new();
    for key in KEYS {
        let Some(value) = options.get(key.name) else { continue };
        let numbers =
            value.as_str().filter(|_| key.kind == Kind::Pair).and_then(|it| pair(it).ok());
        let value = numbers.map_or_else(|| serde_json::json!(value), |it| serde_json::json!(it));
        fields.insert(key.name.to_owned(), value);
    }
    Flags::new(&fields.into())
}

/// All keys, in the order of `--help`.
pub const KEYS: &[Key] = &[
    key(
        "data_dir",
        Kind::Path,
        "DIR",
        "Data directory of a member; may contain {member} [default: member/ in the agent's \
         folder]. For neo-go, its working directory [default: the folder of --neo-config]",
    ),
    key(
        "forensic_dir",
        Kind::Path,
        "DIR",
        "Directory for the copy taken before a recovery [default: data/copies/ in the agent's \
         folder]",
    ),
    key(
        "backup_store",
        Kind::Store,
        "STORE",
        "Back up each member of etcd or of a --system every hour to this folder or \
         s3://BUCKET/PREFIX",
    ),
    key(
        "s3_credentials",
        Kind::Path,
        "FILE",
        "AWS credentials file for an S3 --backup-store, with mode 0600",
    )
    .needs(&["backup_store"]),
    key(
        "s3_endpoint",
        Kind::Text,
        "URL",
        "URL of the S3 service [default: Amazon's, in --s3-region]",
    )
    .needs(&["s3_credentials"]),
    key("s3_region", Kind::Text, "NAME", "Region of the bucket [default: us-east-1]")
        .needs(&["s3_credentials"]),
    key(
        "unit",
        Kind::Text,
        "UNIT",
        "Control CometBFT, etcd, PostgreSQL or a --system through this systemd unit instead of \
         running it under the agent",
    )
    .needs(&["data"])
    .excludes(&["command"]),
    key(
        "service",
        Kind::Text,
        "kubeadm|docker",
        "Control an etcd that runs in a container: kubeadm's static pod, with its paths and \
         certificates, or a Docker container. The default --data-dir is then /var/lib/etcd",
    )
    .excludes(&["command", "unit", "server_cert"]),
    key(
        "container",
        Kind::Text,
        "NAME",
        "Name of etcd's container for --service docker; may contain {member} [default: etcd]",
    )
    .needs(&["service"]),
    key(
        "peer_urls",
        Kind::List,
        "NAME=URL,…",
        "Peer URL of each etcd member [default: the first unused port above its client port]",
    ),
    key(
        "member_ca",
        Kind::Path,
        "FILE",
        "CA certificate that signed the members' certificates; turns on TLS",
    ),
    key(
        "make_certificates",
        Kind::Switch,
        "",
        "Make an authority and certificates for the generated etcd, which then asks every \
         client for one [default: if --members gives no address, or a public one]",
    )
    .excludes(&["command", "unit", "service", "member_ca"]),
    key(
        "member_server_name",
        Kind::Text,
        "NAME",
        "Name in the members' certificates, if it is not the host in --members",
    )
    .needs(&["member_ca"]),
    key(
        "client_cert",
        Kind::Path,
        "FILE",
        "Client certificate that an agent presents to the members",
    )
    .needs(&["member_ca", "client_key"]),
    key("client_key", Kind::Path, "FILE", "Private key of --client-cert").needs(&["client_cert"]),
    key(
        "server_cert",
        Kind::Path,
        "FILE",
        "Certificate that etcd presents to clients and peers, in the generated start command",
    )
    .needs(&["member_ca", "server_key"])
    .excludes(&["command", "unit"]),
    key("server_key", Kind::Path, "FILE", "Private key of --server-cert").needs(&["server_cert"]),
    key(
        "user",
        Kind::Text,
        "NAME",
        "User that an agent logs in as; for etcd it needs the root role, for PostgreSQL a \
         superuser",
    )
    .needs(&["password_file"]),
    key("password_file", Kind::Path, "FILE", "File with the password of --user").needs(&["user"]),
    key("token_file", Kind::Path, "FILE", "File with a bearer token, instead of --user")
        .excludes(&["user"]),
    key(
        "scratch_vault",
        Kind::Pair,
        "ORGANIZATION/VAULT",
        "Existing Ledger vault that takes the test write after a recovery",
    ),
    key(
        "gate_program",
        Kind::Path,
        "FILE",
        "Path of `quorate` on the members' hosts [default: this program's path]",
    ),
    key(
        "pg_bin",
        Kind::Path,
        "DIR",
        "Folder of PostgreSQL's programs [default: the newest /usr/lib/postgresql/*/bin here, \
         else the PATH]",
    ),
    key(
        "qfs_bridge",
        Kind::Text,
        "COMMAND",
        "Command by which an agent runs `bridge.py SOCKET` on the QFS engine's host, split at \
         spaces",
    )
    .excludes(&["command"]),
    key(
        "deny_list",
        Kind::Path,
        "FILE",
        "File with a relay's banned keys, for --adapter nostr-file; may contain {member}",
    ),
    key(
        "deny_list_key",
        Kind::Text,
        "NAME.NAME",
        "Place of the list in that file [default: limits.event.pubkey.blacklist in .yaml, .yml \
         and .json, else one key a line]",
    )
    .needs(&["deny_list"]),
    key(
        "reload_command",
        Kind::Text,
        "COMMAND",
        "Command that makes the relay read that file again, split at spaces; may contain \
         {member} [default: the relay watches it]",
    )
    .needs(&["deny_list"]),
    key(
        "admin_secret",
        Kind::Path,
        "FILE",
        "File with nostream's admin password, or the secret key of a NIP-86 administrator; may \
         contain {member}",
    ),
    key(
        "fence_agent",
        Kind::Text,
        "FILE",
        "Fence agent that reads and switches the power of a member's host, such as \
         /usr/sbin/fence_ipmilan",
    ),
    key(
        "fence_option",
        Kind::Repeated,
        "[MEMBER:]KEY=VALUE",
        "Option of the fence agent, for all members or for one, repeatable; may contain \
         {member}",
    )
    .needs(&["fence_agent"]),
    key(
        "fence_secret",
        Kind::Repeated,
        "[MEMBER:]KEY=FILE",
        "Like --fence-option, with the value in a file of mode 0600, such as \
         password=/etc/ipmi.password",
    )
    .needs(&["fence_agent"]),
    key(
        "neo_config",
        Kind::Path,
        "FILE",
        "neo-go's file or neo-rs's .toml; may contain {member}. Needed for view changes and \
         bans",
    ),
    key(
        "cometbft_home",
        Kind::Path,
        "DIR",
        "CometBFT's home folder; may contain {member}. Needed for readings and bans",
    ),
    key(
        "p2p",
        Kind::List,
        "NAME=HOST:PORT,…",
        "P2P address of each node of a chain [default: from its configuration, else beside its \
         RPC port]",
    )
    .needs(&["chain"]),
    key(
        "validator_keys",
        Kind::List,
        "NAME=KEY,…",
        "Public key of each validator, for bans on evidence [default: from its wallet or key \
         file]",
    )
    .needs(&["chain"]),
    key(
        "full_nodes",
        Kind::List,
        "NAME,…",
        "Members that are a chain's full nodes or sentries; their agents enforce bans and do \
         not vote",
    )
    .needs(&["chain"]),
];

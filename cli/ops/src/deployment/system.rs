//! The systems that `init` configures completely, and the parts that their configurations share.

mod etcd;
mod fence;
mod ledger;
mod neo;
mod postgres;
pub mod qfs;

use std::fmt::Write as _;

use quorate_attest::id::{AdapterName, MemberId};

pub use self::fence::Device;
pub use self::neo::Validator;
use super::HostPort;
use super::config::quoted;

/// Pairs a shipped playbook's file name with its bytes.
macro_rules! shipped {
    ($($file:literal),*) => {
        &[$(($file, include_str!(concat!("../../../../deploy/playbooks/", $file)))),*]
    };
}

/// The playbooks that are pinned by default for a QFS engine, as file name and text.
pub const QFS_PLAYBOOKS: &[(&str, &str)] = shipped!(
    "s1-storage-node-failed.toml",
    "s5-moved-data-fails-its-proof.toml",
    "s7-replay-from-logs.toml",
    "s9-replayed-state-differs.toml"
);

/// The script in an agent's folder that creates its member's data directory.
pub const SETUP_FILE: &str = "setup-member.sh";

/// A guarded system with a built-in configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum System {
    /// etcd 3.4 and later.
    Etcd,
    /// InferaDB Ledger.
    Ledger,
    /// neo-go validators.
    Neo,
    /// PostgreSQL 13 and later with streaming replication.
    Postgres,
}

impl System {
    /// Returns the system that an adapter acts on, if `init` knows it.
    pub fn of(adapter: &str) -> Option<Self> {
        match adapter {
            "etcd" => Some(Self::Etcd),
            "inferadb-ledger" => Some(Self::Ledger),
            "neo" => Some(Self::Neo),
            "postgres" => Some(Self::Postgres),
            _ => None,
        }
    }

    /// Returns whether a dead cluster is recovered from one survivor, which the others then rejoin.
    pub const fn has_survivor(self) -> bool {
        matches!(self, Self::Etcd | Self::Ledger)
    }

    /// Returns the port on which a member serves clients by default.
    pub const fn client_port(self) -> u16 {
        match self {
            Self::Etcd => 2379,
            Self::Ledger => 50051,
            Self::Neo => 10332,
            Self::Postgres => 5432,
        }
    }

    /// Returns the playbooks that are pinned by default, as file name and text.
    pub const fn playbooks(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Etcd => shipped!("s35-node-crash.toml", "e1-etcd-quorum-lost.toml"),
            Self::Ledger => shipped!("s14-quorum-lost.toml", "s19-vault-diverged.toml"),
            Self::Neo => shipped!("s35-node-crash.toml", "view-change.toml"),
            Self::Postgres => shipped!(
                "s35-node-crash.toml",
                "s43-unattended-failover.toml",
                "s43-switchover.toml",
                "s2-isolate-member.toml",
                "s21-activate-standby-region.toml"
            ),
        }
    }

    /// Returns the address at which a member is probed.
    pub fn probe(self, member: &SystemMember) -> String {
        match self {
            Self::Etcd => etcd::probe(member),
            Self::Ledger => ledger::probe(member),
            Self::Neo => neo::probe(member),
            Self::Postgres => postgres::probe(member),
        }
    }

    /// Builds the file that the agent of `own` includes.
    pub fn include(
        self,
        adapter: &AdapterName,
        own: &SystemMember,
        all: &[SystemMember],
    ) -> Include {
        let mut text = String::from(
            "# The guarded member. agent.toml includes this file, and a table of the same name\n\
             # there replaces the one here. Relative paths start in this folder.\n",
        );
        text.push_str(&match self {
            Self::Etcd => etcd::tables(own, all),
            Self::Ledger => ledger::tables(own, all),
            Self::Neo => neo::tables(own, all),
            Self::Postgres => postgres::tables(own, all),
        });
        if let Some(backups) = &own.backups {
            text.push_str(&backups.table());
        }
        if self == Self::Postgres || own.device.is_some() {
            text.push_str(&fence::table(own, all));
        }
        let creates_data = self == Self::Postgres && matches!(own.start, Start::Generated { .. });
        let setup = creates_data.then(|| postgres::setup(own, all));
        let unit = match &own.start {
            Start::Unit(unit) => Some(unit.clone()),
            Start::Generated { .. } | Start::Command(_) => None,
        };
        let is_first = all.first().is_some_and(|first| first.name == own.name);
        let first_start = match (self, &own.start) {
            (Self::Ledger, Start::Generated { .. }) if is_first => ledger::command(own, "--single"),
            (Self::Etcd | Self::Ledger | Self::Neo | Self::Postgres, _) => Vec::new(),
        };
        // The probe of PostgreSQL needs no login.
        let access = if self == Self::Postgres { String::new() } else { own.access.lines() };
        let file = format!("{adapter}.toml");
        let agent_tables =
            if self == Self::Neo { neo::agent_tables(own, all) } else { String::new() };
        let warnings = own.warnings.clone();
        Include { file, text, access, agent_tables, unit, first_start, setup, warnings }
    }
}

/// The guarded system's part of one agent's configuration.
#[derive(Debug, Clone)]
pub struct Include {
    /// Name of the included file.
    pub file: String,
    /// Its contents.
    pub text: String,
    /// The `tls` and `auth` lines for `[probe]`.
    pub access: String,
    /// Tables for `agent.toml` itself, which the included file may not hold.
    pub agent_tables: String,
    /// The systemd unit of the member, unless the agent runs it.
    pub unit: Option<String>,
    /// The command that founds the cluster, if it differs from the configured one.
    pub first_start: Vec<String>,
    /// The text of [`SETUP_FILE`], if the member's data directory must be created before its start.
    pub setup: Option<String>,
    /// Warnings for the operator about the generated configuration.
    pub warnings: Vec<String>,
}

/// One member. Paths are on its host.
#[derive(Debug, Clone)]
pub struct SystemMember {
    /// Its name.
    pub name: MemberId,
    /// The address at which it serves clients.
    pub client: HostPort,
    /// Whether its peer port uses TLS, and that port's address; etcd only.
    pub peer: Option<(bool, HostPort)>,
    /// Its data directory; for neo-go, its working directory.
    pub data_dir: String,
    /// The directory for copies of it.
    pub forensic_dir: String,
    /// The store of its scheduled backups.
    pub backups: Option<BackupStore>,
    /// The `quorate` program that acts as its gate.
    pub gate_program: String,
    /// The credentials of its agent.
    pub access: Access,
    /// The way it is started.
    pub start: Start,
    /// The organization and vault that take a test write; InferaDB Ledger only.
    pub scratch_vault: Option<(u64, u64)>,
    /// Its configuration, P2P address and key; neo-go only.
    pub neo: Option<Validator>,
    /// The folder of its programs; PostgreSQL only.
    pub bin_dir: Option<String>,
    /// Its fencing device.
    pub device: Option<Device>,
    /// Warnings about settings that `init` could not determine.
    pub warnings: Vec<String>,
}

/// The place that holds the members' backups.
#[derive(Debug, Clone)]
pub struct BackupStore {
    /// A folder, or `s3://BUCKET/PREFIX`.
    pub store: String,
    /// The file with the S3 credentials.
    pub credentials_file: Option<String>,
    /// The URL of an S3 service other than Amazon's.
    pub endpoint: Option<String>,
    /// The bucket's region.
    pub region: Option<String>,
}

impl BackupStore {
    fn table(&self) -> String {
        let s3 = [
            ("credentials_file", self.credentials_file.as_ref()),
            ("endpoint", self.endpoint.as_ref()),
            ("region", self.region.as_ref()),
        ];
        format!(
            "\n# A verified backup every hour; the newest 24 are kept.\n[adapter.data]\nstore = {}\n{}",
            quoted(&self.store),
            inline("s3", &s3)
        )
    }
}

/// The way a member is started.
#[derive(Debug, Clone)]
pub enum Start {
    /// By the agent, with a command that `init` writes.
    Generated {
        /// The member's own certificate.
        server: Option<Identity>,
    },
    /// By the agent, with the user's command.
    Command(Vec<String>),
    /// By systemd, as this unit.
    Unit(String),
}

/// The files of a TLS certificate and its key.
#[derive(Debug, Clone)]
pub struct Identity {
    /// The PEM certificate.
    pub certificate: String,
    /// The PEM key.
    pub key: String,
}

/// A login.
#[derive(Debug, Clone)]
pub enum Auth {
    /// A user, and the file with the password.
    Password {
        /// The user's name.
        user: String,
        /// The path.
        file: String,
    },
    /// The file with a bearer token.
    Token {
        /// The path.
        file: String,
    },
}

/// The TLS settings and login with which an agent connects to members.
#[derive(Debug, Clone)]
pub struct Access {
    /// The members' CA certificate; without it there is no TLS.
    pub ca: Option<String>,
    /// The name to verify instead of the host.
    pub server_name: Option<String>,
    /// The agent's client certificate.
    pub client: Option<Identity>,
    /// The agent's login.
    pub auth: Option<Auth>,
}

impl Access {
    /// Formats the `tls` and `auth` keys of a table.
    fn lines(&self) -> String {
        let client = self.client.as_ref();
        let tls = inline(
            "tls",
            &[
                ("ca", self.ca.as_ref()),
                ("certificate", client.map(|client| &client.certificate)),
                ("key", client.map(|client| &client.key)),
                ("server_name", self.server_name.as_ref()),
            ],
        );
        let auth = match &self.auth {
            Some(Auth::Password { user, file }) => {
                inline("auth", &[("user", Some(user)), ("password_file", Some(file))])
            }
            Some(Auth::Token { file }) => inline("auth", &[("token_file", Some(file))]),
            None => String::new(),
        };
        tls + &auth
    }
}

/// Formats `name = { key = "value", … }`, or nothing if no key has a value.
fn inline(name: &str, pairs: &[(&str, Option<&String>)]) -> String {
    let pair =
        |(key, value): &(&str, Option<&String>)| Some(format!("{key} = {}", quoted((*value)?)));
    let pairs: Vec<String> = pairs.iter().filter_map(pair).collect();
    if pairs.is_empty() { String::new() } else { format!("{name} = {{ {} }}\n", pairs.join(", ")) }
}

fn url(is_tls: bool, address: impl std::fmt::Display) -> String {
    format!("{}://{address}", if is_tls { "https" } else { "http" })
}

impl SystemMember {
    fn is_tls(&self) -> bool {
        self.access.ca.is_some()
    }

    fn client_url(&self) -> String {
        url(self.is_tls(), &self.client)
    }

    /// Formats `[member_process]` for `command`, behind the gate unless it already is.
    fn process_table(&self, alone_argument: Option<&str>, command: &[String]) -> String {
        let mut words = Vec::new();
        if command.get(1).is_none_or(|word| word != "gate") {
            words.extend([&self.gate_program, "gate", "--config=agent.toml"].map(str::to_owned));
            words.extend(alone_argument.map(|argument| format!("--alone-argument={argument}")));
            words.push("--".to_owned());
        }
        words.extend_from_slice(command);
        let mut table = String::from(
            "\n# The start command, behind the gate. It runs in this folder, without a shell.\n\
             [member_process]\ncommand = [\n",
        );
        for word in words {
            // Writing to a String cannot fail.
            let _ = writeln!(table, "    {},", quoted(&word));
        }
        table.push_str(
            "]\ndirectory = \".\"\npid_file = \"data/member.pid\"\nlog_file = \"data/member.log\"\n\
             start_ms = 60000\n",
        );
        table
    }

    fn gate_table(&self) -> String {
        format!("\n[gate]\ndirectory = {}\n", quoted(&self.data_dir))
    }
}

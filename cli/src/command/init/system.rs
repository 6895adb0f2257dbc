//! The flags of `init` that describe an etcd, InferaDB Ledger or neo-go cluster, and their validation.

use std::collections::BTreeSet;
use std::path::Path;

use clap::Args;
use quorate_attest::id::MemberId;
use quorate_ops::deployment::system::{
    Access, Auth, BackupStore, Identity, Start, System, SystemMember,
};
use quorate_ops::deployment::{Addresses, HostPort};
use quorate_ops::failure::Failure;
use serde::{Deserialize, Serialize};

use super::fence::FenceArgs;
use super::neo::NeoArgs;

const HEADING: &str =
    "Guarded etcd, InferaDB Ledger, neo-go, PostgreSQL or QFS (paths are on the members' hosts)";
/// The program that the shipped systemd units run.
const PACKAGED_PROGRAM: &str = "/usr/bin/quorate";

/// Facts about the guarded system that `init` cannot know. `{member}` in a path stands for the
/// member's name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[command(next_help_heading = HEADING)]
pub(super) struct SystemArgs {
    /// Data directory of a member; may contain {member} [default: member/ in the agent's folder].
    /// For neo-go, its working directory [default: the folder of --neo-config]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<String>,
    /// Directory for the copy taken before a recovery [default: data/copies/ in the agent's folder]
    #[arg(long, value_name = "DIR")]
    forensic_dir: Option<String>,
    /// Back up each etcd member every hour to this folder or s3://BUCKET/PREFIX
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
    /// Control etcd or PostgreSQL through this systemd unit instead of running it under the agent
    #[arg(long, value_name = "UNIT", requires = "data_dir", conflicts_with = "command")]
    unit: Option<String>,
    /// Peer URL of each etcd member [default: the first unused port above its client port]
    #[arg(long, value_delimiter = ',', value_name = "NAME=URL,…")]
    peer_urls: Vec<String>,
    /// CA certificate that signed the members' certificates; turns on TLS
    #[arg(long, value_name = "FILE")]
    member_ca: Option<String>,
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
    #[command(flatten)]
    #[serde(skip_serializing_if = "FenceArgs::is_empty")]
    fence: FenceArgs,
    #[command(flatten)]
    neo: NeoArgs,
}

/// A member as `--members` names it, with the words of `--command`.
pub(super) struct Named<'a> {
    pub(super) name: &'a MemberId,
    pub(super) address: &'a str,
    pub(super) command: &'a [String],
}

impl SystemArgs {
    /// Returns whether any of these flags is given.
    pub(super) fn is_given(&self) -> bool {
        *self != Self::default()
    }

    /// Returns `--qfs-bridge`, which goes with no other of these flags.
    pub(super) fn qfs_bridge(&self, adapter: &str) -> Result<Option<&str>, Failure> {
        let Some(bridge) = self.qfs_bridge.as_deref() else { return Ok(None) };
        let others = Self { qfs_bridge: None, ..self.clone() };
        if adapter != "qfs" || others.is_given() || bridge.trim().is_empty() {
            let why = "--qfs-bridge needs a command, --adapter qfs and no other system's flags";
            return Err(Failure::usage(why).help("see docs/how-to/guard-qfs.md"));
        }
        Ok(Some(bridge))
    }

    /// Returns whether `--data-dir` is given.
    pub(super) fn has_data_dir(&self) -> bool {
        self.data_dir.is_some()
    }

    /// Returns whether `--neo-config` is given.
    pub(super) fn has_neo_config(&self) -> bool {
        self.neo.is_given()
    }

    /// Returns whether `system` needs `--scratch-vault` for a declaration and has none.
    pub(super) fn lacks_scratch_vault(&self, system: System) -> bool {
        system == System::Ledger && self.scratch_vault.is_none()
    }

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
            &mut self.neo.neo_config,
        ];
        let folder = self.backup_store.as_mut().filter(|store| !store.contains("://"));
        for path in paths.into_iter().flatten().chain(folder) {
            let absolute = std::path::absolute(&*path);
            let absolute = absolute.map_err(|error| Failure::file(Path::new(&*path), error))?;
            *path = absolute.to_string_lossy().into_owned();
        }
        Ok(())
    }

    /// Uses `program` as the gate, unless `--gate-program` names one or `system` has no gate.
    pub(super) fn default_gate(&mut self, system: System, program: &str) {
        if system != System::Neo {
            self.gate_program.get_or_insert_with(|| program.to_owned());
        }
    }

    /// Moves `member`'s entries in the lists of addresses to `host`. A new member gets the scheme
    /// and port of the first etcd peer.
    pub(super) fn relocate(&mut self, member: &MemberId, host: &str) {
        let prefix = format!("{member}=");
        let is_new = !self.peer_urls.iter().any(|entry| entry.starts_with(&prefix));
        let first = self.peer_urls.first().and_then(|entry| entry.split_once('='));
        let added = first.filter(|_| is_new).map(|(_, url)| format!("{prefix}{url}"));
        self.peer_urls.extend(added);
        for entry in self.peer_urls.iter_mut().chain(&mut self.neo.p2p) {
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
        let prefix = format!("{member}=");
        for list in [&mut self.peer_urls, &mut self.neo.p2p, &mut self.neo.validator_keys] {
            list.retain(|entry| !entry.starts_with(&prefix));
        }
    }

    /// Validates the flags and resolves them for every member.
    pub(super) fn members(
        &self,
        system: System,
        members: &[Named<'_>],
        coordinators: &[Addresses],
    ) -> Result<Vec<SystemMember>, Failure> {
        self.check_flags(system, members)?;
        let clients = members.iter().map(client_address).collect::<Result<Vec<_>, _>>()?;
        let mut taken = BTreeSet::new();
        for one in coordinators {
            let ports = [one.client_port, one.peer_port];
            taken.extend(ports.map(|port| HostPort { host: one.host.clone(), port }));
        }
        for (member, client) in members.iter().zip(&clients) {
            reserve(&mut taken, client, "--members", member.name)?;
        }
        let peer_urls = match system {
            System::Etcd => self.peer_urls(members, &clients, taken)?,
            System::Ledger | System::Neo | System::Postgres => vec![None; members.len()],
        };
        let resolved = members.iter().zip(clients).zip(peer_urls);
        let mut resolved = resolved
            .map(|((member, client), peer_url)| self.member(member, client, peer_url))
            .collect::<Result<Vec<_>, _>>()?;
        match system {
            System::Neo => self.neo.complete(&mut resolved, self.has_data_dir())?,
            System::Etcd | System::Ledger => self.check_directories(&resolved)?,
            System::Postgres => {
                self.check_directories(&resolved)?;
                self.complete_postgres(&mut resolved)?;
            }
        }
        self.fence.complete(&mut resolved)?;
        Ok(resolved)
    }

    fn complete_postgres(&self, members: &mut [SystemMember]) -> Result<(), Failure> {
        if self.password_file.is_none() {
            return Err(Failure::usage("--adapter postgres needs a superuser's login")
                .help("add --user postgres --password-file FILE; the file must have mode 0600"));
        }
        if self.member_ca.is_some() || !self.peer_urls.is_empty() || self.forensic_dir.is_some() {
            let why =
                "--member-ca, --peer-urls and --forensic-dir do not apply to --adapter postgres";
            return Err(Failure::usage(why).help("for TLS, set `connection` in [adapter.postgres]"));
        }
        for member in members {
            let given = self.pg_bin.as_deref().map(|dir| resolve("--pg-bin", dir, &member.name));
            member.bin_dir = given.transpose()?.or_else(debian_postgres);
            if self.fence.is_empty() {
                let why = "without --fence-agent, a lost primary is replaced only after two \
                           operators attest that its host is off";
                member.warnings.push(why.to_owned());
            }
        }
        Ok(())
    }

    fn check_flags(&self, system: System, members: &[Named<'_>]) -> Result<(), Failure> {
        let etcd_only = [
            ("--unit", self.unit.is_some()),
            ("--peer-urls", !self.peer_urls.is_empty()),
            ("--server-cert", self.server_cert.is_some()),
        ];
        if let (System::Ledger | System::Neo, Some((flag, _))) =
            (system, etcd_only.iter().find(|one| one.1))
        {
            return Err(Failure::usage(format!("{flag} applies to --adapter etcd only")));
        }
        if system != System::Etcd && self.backup_store.is_some() {
            return Err(Failure::usage("--backup-store applies to --adapter etcd only").help(
                "add [adapter.data] to each agent.toml, as in docs/reference/member-data.md",
            ));
        }
        if system != System::Postgres && self.pg_bin.is_some() {
            return Err(Failure::usage("--pg-bin applies to --adapter postgres only"));
        }
        if system == System::Neo && !self.fence.is_empty() {
            return Err(Failure::usage(
                "--fence-agent needs a gate, and --adapter neo writes none",
            )
            .help("add the gate and [adapter.fence] as in docs/how-to/fail-over-a-validator.md"));
        }
        if system != System::Neo && self.neo.is_given() {
            return Err(Failure::usage("--neo-config applies to --adapter neo only"));
        }
        if system == System::Neo && (self.forensic_dir.is_some() || self.gate_program.is_some()) {
            return Err(Failure::usage(
                "--forensic-dir and --gate-program do not apply to --adapter neo",
            ));
        }
        if system != System::Ledger && self.scratch_vault.is_some() {
            return Err(Failure::usage(
                "--scratch-vault applies to --adapter inferadb-ledger only",
            ));
        }
        let is_generated = self.unit.is_none() && members.iter().all(|one| one.command.is_empty());
        if is_generated && self.member_ca.is_some() && system == System::Ledger {
            return Err(Failure::usage("the generated Ledger command does not serve TLS")
                .help("add --command and --data-dir with the node's own start command"));
        }
        let needs_certificate = is_generated && system == System::Etcd;
        if needs_certificate && self.member_ca.is_some() && self.server_cert.is_none() {
            return Err(Failure::usage("--member-ca turns on TLS, but etcd has no certificate")
                .help(
                    "add --server-cert and --server-key, or start etcd with --command or --unit",
                ));
        }
        match &self.unit {
            Some(unit) if !unit.ends_with(".service") || unit.contains(['/', ' ']) => {
                Err(Failure::usage(format!(
                    "--unit {unit}: expected the name of a service, such as etcd.service"
                )))
            }
            Some(_) | None => Ok(()),
        }
    }

    fn check_directories(&self, members: &[SystemMember]) -> Result<(), Failure> {
        let mut used = BTreeSet::new();
        for member in members {
            let SystemMember { data_dir, forensic_dir, client, .. } = member;
            if Path::new(forensic_dir).starts_with(data_dir) {
                return Err(Failure::usage(format!(
                    "--forensic-dir {forensic_dir} is inside the data directory {data_dir}"
                ))
                .help("choose a directory outside it, with room for a full copy"));
            }
            if self.data_dir.is_some() && !used.insert((&client.host, data_dir)) {
                return Err(Failure::usage(format!(
                    "--data-dir {data_dir}: two members on {} would share it",
                    client.host
                ))
                .help("put {member} into the path"));
            }
        }
        Ok(())
    }

    fn peer_urls(
        &self,
        members: &[Named<'_>],
        clients: &[HostPort],
        mut taken: BTreeSet<HostPort>,
    ) -> Result<Vec<Option<(bool, HostPort)>>, Failure> {
        if self.peer_urls.is_empty() {
            let next = |client: &HostPort| {
                let ports =
                    (client.port..=u16::MAX).map(|port| HostPort { port, ..client.clone() });
                let free = ports.into_iter().find(|one| taken.insert(one.clone()));
                let none = || Failure::usage(format!("no port above {client}; add --peer-urls"));
                Ok(Some((self.member_ca.is_some(), free.ok_or_else(none)?)))
            };
            return clients.iter().map(next).collect();
        }
        let usage = |why: String| {
            Failure::usage(format!("--peer-urls: {why}"))
                .help("name each member once, as in n1=https://10.0.0.1:2380,n2=…")
        };
        if self.peer_urls.len() != members.len() {
            return Err(usage(format!(
                "{} URLs for {} members",
                self.peer_urls.len(),
                members.len()
            )));
        }
        let of = |member: &Named<'_>| {
            let name = member.name.as_str();
            let mut given = self.peer_urls.iter();
            let url = given.find_map(|one| one.strip_prefix(name)?.strip_prefix('='));
            let url = url.ok_or_else(|| usage(format!("no URL for {name}")))?;
            let (is_tls, address) = match url.split_once("://") {
                Some(("http", address)) => (false, address),
                Some(("https", address)) => (true, address),
                Some(_) | None => return Err(usage(format!("{url} is no http or https URL"))),
            };
            let address: HostPort =
                address.parse().map_err(|why| usage(format!("{url}: {why}")))?;
            let is_generated = self.unit.is_none() && member.command.is_empty();
            if is_tls && is_generated && self.server_cert.is_none() {
                return Err(usage(format!("{url} needs --server-cert and --server-key")));
            }
            reserve(&mut taken, &address, "--peer-urls", member.name)?;
            Ok(Some((is_tls, address)))
        };
        members.iter().map(of).collect()
    }

    fn backups(&self, member: &MemberId) -> Result<Option<BackupStore>, Failure> {
        let Some(given) = &self.backup_store else { return Ok(None) };
        let store = match (given.starts_with("s3://"), &self.s3_credentials) {
            (true, Some(_)) => given.clone(),
            (false, None) if !given.contains("://") => resolve("--backup-store", given, member)?,
            _ => {
                return Err(Failure::usage(
                    "--backup-store is a folder, or s3://BUCKET/PREFIX together with --s3-credentials",
                ));
            }
        };
        let file = self.s3_credentials.as_deref();
        let credentials_file =
            file.map(|it| resolve("--s3-credentials", it, member)).transpose()?;
        let (endpoint, region) = (self.s3_endpoint.clone(), self.s3_region.clone());
        Ok(Some(BackupStore { store, credentials_file, endpoint, region }))
    }

    fn member(
        &self,
        member: &Named<'_>,
        client: HostPort,
        peer: Option<(bool, HostPort)>,
    ) -> Result<SystemMember, Failure> {
        let path = |flag, given: &Option<String>| {
            given.as_deref().map(|given| resolve(flag, given, member.name)).transpose()
        };
        let identity = |certificate: Option<String>, key: Option<String>| {
            certificate.zip(key).map(|(certificate, key)| Identity { certificate, key })
        };
        let password = self.user.clone().zip(path("--password-file", &self.password_file)?);
        let auth = match (password, path("--token-file", &self.token_file)?) {
            (Some((user, file)), _) => Some(Auth::Password { user, file }),
            (None, file) => file.map(|file| Auth::Token { file }),
        };
        let access = Access {
            ca: path("--member-ca", &self.member_ca)?,
            server_name: self.member_server_name.clone(),
            client: identity(
                path("--client-cert", &self.client_cert)?,
                path("--client-key", &self.client_key)?,
            ),
            auth,
        };
        let start = match (&self.unit, member.command) {
            (Some(unit), _) => Start::Unit(unit.replace("{member}", member.name.as_str())),
            (None, []) => Start::Generated {
                server: identity(
                    path("--server-cert", &self.server_cert)?,
                    path("--server-key", &self.server_key)?,
                ),
            },
            (None, command) => Start::Command(command.to_vec()),
        };
        Ok(SystemMember {
            name: member.name.clone(),
            client,
            peer,
            data_dir: path("--data-dir", &self.data_dir)?.unwrap_or_else(|| "member".to_owned()),
            forensic_dir: path("--forensic-dir", &self.forensic_dir)?
                .unwrap_or_else(|| "data/copies".to_owned()),
            backups: self.backups(member.name)?,
            gate_program: path("--gate-program", &self.gate_program)?.unwrap_or_else(own_program),
            access,
            start,
            scratch_vault: self.scratch_vault,
            neo: None,
            bin_dir: None,
            device: None,
            warnings: Vec::new(),
        })
    }
}

/// Parses `ORGANIZATION/VAULT`. TOML's integers are signed, which bounds both numbers.
fn parse_vault(text: &str) -> Result<(u64, u64), String> {
    let number = |word: &str| u64::try_from(word.parse::<i64>().ok()?).ok();
    let pair = text.split_once('/').and_then(|(one, other)| number(one).zip(number(other)));
    pair.ok_or_else(|| "expected two numbers below 2^63, such as 1/7".to_owned())
}

fn client_address(member: &Named<'_>) -> Result<HostPort, Failure> {
    let Named { name, address, .. } = member;
    address.parse().map_err(|why| Failure::usage(format!("--members {name}={address}: {why}")))
}

fn reserve(
    taken: &mut BTreeSet<HostPort>,
    address: &HostPort,
    flag: &str,
    member: &MemberId,
) -> Result<(), Failure> {
    if taken.insert(address.clone()) {
        return Ok(());
    }
    Err(Failure::usage(format!(
        "{flag}: {address} of {member} is also the address of a member or coordinator"
    ))
    .help("choose another port, or move the coordinators with --port"))
}

/// Fills in `{member}` and makes the path absolute, because the agent runs in another directory.
pub(super) fn resolve(flag: &str, given: &str, member: &MemberId) -> Result<String, Failure> {
    let refused = |why: &str| Failure::usage(format!("{flag} {given}: {why}"));
    let path = given.replace("{member}", member.as_str());
    if path.contains(['{', '}']) {
        return Err(refused("the only placeholder in a path is {member}"));
    }
    let path = std::path::absolute(path).map_err(|error| refused(&error.to_string()))?;
    path.into_os_string().into_string().map_err(|_| refused("the path is not UTF-8"))
}

/// Returns the newest of the folders in which Debian keeps PostgreSQL's programs off the `PATH`.
fn debian_postgres() -> Option<String> {
    let entries = std::fs::read_dir("/usr/lib/postgresql").ok()?.flatten();
    let versions = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    let folder = |version: &u32| format!("/usr/lib/postgresql/{version}/bin");
    versions
        .filter(|it| Path::new(&folder(it)).join("postgres").exists())
        .max()
        .map(|it| folder(&it))
}

fn own_program() -> String {
    let own =
        std::env::current_exe().ok().and_then(|path| path.into_os_string().into_string().ok());
    own.unwrap_or_else(|| PACKAGED_PROGRAM.to_owned())
}

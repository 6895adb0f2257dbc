//! A member as `init` configures it, and the tables that all systems share.

use std::fmt::Write as _;
use std::time::Duration;

use quorate_attest::id::MemberId;

use super::{Device, FlagError, Flags, HostPort};

/// The option by which a generated gate names the configuration of its agent.
pub const GATE_CONFIG: &str = "--config=agent.toml";

/// The program that the shipped systemd units run.
const PACKAGED_PROGRAM: &str = "/usr/bin/quorate";

/// The time in which a started member must answer, unless its system says otherwise.
pub const START: Duration = Duration::from_secs(60);

/// One member. Paths are on its host.
#[derive(Debug, Clone)]
#[allow(missing_docs, reason = "the names describe the fields")]
pub struct SystemMember {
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
    pub start: Start,
    /// The organization and vault that take a test write; InferaDB Ledger only.
    pub scratch_vault: Option<(u64, u64)>,
    /// Its configuration, P2P address and key; for the nodes of every chain.
    pub validator: Option<Validator>,
    /// The folder of its programs; PostgreSQL only.
    pub bin_dir: Option<String>,
    pub device: Option<Device>,
    /// Warnings about settings that `init` could not determine.
    pub warnings: Vec<String>,
}

/// The facts about a chain's node that other members do not have.
#[derive(Debug, Clone)]
pub struct Validator {
    /// neo-go's configuration file, or CometBFT's home folder.
    pub config: String,
    /// Its P2P address.
    pub p2p: HostPort,
    /// Its validator's public key as `[evidence]` takes it, if it has a known one.
    pub key: Option<String>,
    /// How long the adapter waits for a block after an action, if the block time is known.
    pub block_window: Option<Duration>,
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
    pub(super) fn table(&self) -> String {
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
#[allow(missing_docs, reason = "the names describe the variants and fields")]
pub enum Start {
    /// By the agent, with a command that `init` writes.
    Generated { server: Option<Identity> },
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
#[allow(missing_docs, reason = "the names describe the variants and fields")]
pub enum Auth {
    /// A user, and the file with the password.
    Password { user: String, file: String },
    /// The file with a bearer token.
    Token { file: String },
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
    pub fn lines(&self) -> String {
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

/// Quotes `text` as a TOML string.
#[must_use]
pub fn quoted(text: &str) -> String {
    toml::Value::from(text).to_string()
}

/// Formats `words` as a TOML array of strings.
pub fn array(words: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    toml::Value::Array(words.into_iter().map(|word| word.as_ref().into()).collect()).to_string()
}

/// Returns the HTTP or HTTPS URL of `address`.
pub fn url(is_tls: bool, address: impl std::fmt::Display) -> String {
    format!("{}://{address}", if is_tls { "https" } else { "http" })
}

/// Formats one line `"NAME" = "VALUE"` for each of `members`.
pub fn by_name<'a, T: ToString>(
    members: impl IntoIterator<Item = (&'a SystemMember, T)>,
) -> String {
    let line = |(member, value): (&SystemMember, T)| {
        format!("{} = {}\n", quoted(member.name.as_str()), quoted(&value.to_string()))
    };
    members.into_iter().map(line).collect()
}

/// Formats the keys of `[member_process]` that follow its command.
pub fn process_keys(directory: &str, start: Duration) -> String {
    format!(
        "directory = {}\npid_file = \"data/member.pid\"\nlog_file = \"data/member.log\"\nstart_ms = {}\n",
        quoted(directory),
        start.as_millis()
    )
}

/// Formats `[adapter.systemd]` for a `unit` that has the gate.
pub fn unit_table(unit: &str) -> String {
    format!(
        "\n# The unit has the gate in its ExecStart=.\n[adapter.systemd]\nunit = {}\n",
        quoted(unit)
    )
}

impl SystemMember {
    /// Returns whether `init` writes its start command.
    pub fn has_generated_command(&self) -> bool {
        matches!(self.start, Start::Generated { .. })
    }

    /// Returns whether it serves clients with TLS.
    pub fn is_tls(&self) -> bool {
        self.access.ca.is_some()
    }

    /// Returns the URL at which it serves clients.
    pub fn client_url(&self) -> String {
        url(self.is_tls(), &self.client)
    }

    /// Formats `[member_process]` for `command`, behind the gate unless it already is.
    pub fn process_table(&self, alone_argument: Option<&str>, command: &[String]) -> String {
        self.process_table_within(alone_argument, command, START)
    }

    /// Formats it for a member that must answer within `start`.
    pub fn process_table_within(
        &self,
        alone_argument: Option<&str>,
        command: &[String],
        start: Duration,
    ) -> String {
        let words = behind_gate(&self.gate_program, alone_argument, command);
        let mut table = String::from(
            "\n# The start command, behind the gate. It runs in this folder, without a shell.\n\
             [member_process]\ncommand = [\n",
        );
        for word in words {
            // Writing to a String cannot fail.
            let _ = writeln!(table, "    {},", quoted(&word));
        }
        table + "]\n" + &process_keys(".", start)
    }

    /// Formats the keys `data_dir` and `forensic_dir`.
    pub fn directory_keys(&self) -> String {
        let (data, copies) = (quoted(&self.data_dir), quoted(&self.forensic_dir));
        format!("data_dir = {data}\nforensic_dir = {copies}\n")
    }

    /// Returns the table `[gate]` of its agent.
    pub fn gate_table(&self) -> String {
        format!("\n[gate]\ndirectory = {}\n", quoted(&self.data_dir))
    }
}

/// Puts the gate `program` in front of `command`, unless that has one.
fn behind_gate(program: &str, alone_argument: Option<&str>, command: &[String]) -> Vec<String> {
    let mut words = Vec::new();
    if command.get(1).is_none_or(|word| word != "gate") {
        words.extend([program, "gate", GATE_CONFIG].map(str::to_owned));
        words.extend(alone_argument.map(|argument| format!("--alone-argument={argument}")));
        words.push("--".to_owned());
    }
    words.extend_from_slice(command);
    words
}

/// Returns the `command` of a member that has no template, behind its gate.
///
/// # Errors
/// `--gate-program` is not a usable path.
pub fn gated_command(
    flags: &Flags,
    member: &MemberId,
    command: &[String],
) -> Result<Vec<String>, FlagError> {
    let program = flags.path("--gate-program", member)?.unwrap_or_else(own_program);
    Ok(behind_gate(&program, None, command))
}

/// Resolves the flags that all systems share for one member.
pub(super) fn resolve(
    flags: &Flags,
    name: &MemberId,
    client: HostPort,
    command: &[String],
) -> Result<SystemMember, FlagError> {
    let path = |flag| flags.path(flag, name);
    let identity = |certificate: Option<String>, key: Option<String>| {
        certificate.zip(key).map(|(certificate, key)| Identity { certificate, key })
    };
    let auth = match (flags.get("--user").zip(path("--password-file")?), path("--token-file")?) {
        (Some((user, file)), _) => Some(Auth::Password { user, file }),
        (None, file) => file.map(|file| Auth::Token { file }),
    };
    let access = Access {
        ca: path("--member-ca")?,
        server_name: flags.get("--member-server-name"),
        client: identity(path("--client-cert")?, path("--client-key")?),
        auth,
    };
    let start = match (flags.get("--unit"), command) {
        (Some(unit), _) => Start::Unit(unit.replace("{member}", name.as_str())),
        (None, []) => {
            Start::Generated { server: identity(path("--server-cert")?, path("--server-key")?) }
        }
        (None, command) => Start::Command(command.to_vec()),
    };
    Ok(SystemMember {
        name: name.clone(),
        client,
        peer: None,
        data_dir: path("--data-dir")?.unwrap_or_else(|| "member".to_owned()),
        forensic_dir: path("--forensic-dir")?.unwrap_or_else(|| "data/copies".to_owned()),
        backups: backups(flags, name)?,
        gate_program: path("--gate-program")?.unwrap_or_else(own_program),
        access,
        start,
        scratch_vault: None,
        validator: None,
        bin_dir: None,
        device: None,
        warnings: Vec::new(),
    })
}

fn backups(flags: &Flags, member: &MemberId) -> Result<Option<BackupStore>, FlagError> {
    let Some(given) = flags.get("--backup-store") else { return Ok(None) };
    let store = match (given.starts_with("s3://"), flags.has("--s3-credentials")) {
        (true, true) => given,
        (false, false) if !given.contains("://") => {
            flags.path("--backup-store", member)?.unwrap_or(given)
        }
        _ => {
            return Err(FlagError::new(
                "--backup-store is a folder, or s3://BUCKET/PREFIX together with --s3-credentials",
            ));
        }
    };
    let credentials_file = flags.path("--s3-credentials", member)?;
    let (endpoint, region) = (flags.get("--s3-endpoint"), flags.get("--s3-region"));
    Ok(Some(BackupStore { store, credentials_file, endpoint, region }))
}

fn own_program() -> String {
    let own =
        std::env::current_exe().ok().and_then(|path| path.into_os_string().into_string().ok());
    own.unwrap_or_else(|| PACKAGED_PROGRAM.to_owned())
}

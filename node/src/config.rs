//! The configuration of one agent: a TOML file, overridden by `QUORATE__…` variables.
//!
//! Unknown keys are refused by name, relative paths are relative to the file, and every address is
//! parsed here, once.

mod consent;
mod include;
pub mod managed;
mod member;
pub mod moved;
pub(crate) mod peer_statements;
mod probe;
mod signals;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::id::{ClusterId, KeyName, MemberId};
use quorate_attest::run;
use quorate_member::host::{GateConfig, ProcessConfig, Supervisor};
pub use quorate_member::probe::ProbeConfig;
use quorate_member::probe::{Fence, ProbeAddressInvalid};
use quorate_member::site::Site;
use quorate_member::stop_check::Remains;
use quorate_member::table::AdapterConfigError;
use quorate_platform::settings;
use quorate_systems as systems;
use serde::Deserialize;
use thiserror::Error;

pub use self::include::Read;
pub use self::member::MemberService;
pub use self::peer_statements::{PeerAgent, PeerStatementsConfig};
use self::probe::{FenceTable, PeerTable, ProbeTable};
pub(crate) use self::signals::{DrillConfig, SignalsConfig};
use crate::action::Permits;
use crate::adapters;
use crate::adapters::{Adapters, EvidenceCheck};
use crate::remediations::ban::evidence::EvidenceTable;
use crate::remediations::restart::adapter::RestartAdapter;

/// An invalid configuration.
#[derive(Debug, Error)]
#[allow(missing_docs, reason = "the names describe the variants and fields")]
pub enum ConfigError {
    #[error("configuration {path}: there is no such file")]
    Missing {
        /// The expected path.
        path: PathBuf,
    },
    /// The file is unreadable, not TOML, or has an unknown key or a value of another type.
    #[error("configuration {path}: {why}")]
    Read { path: PathBuf, why: String },
    /// A name or other value is malformed.
    #[error("configuration key {key} = {value:?}: {why}")]
    Name { key: &'static str, value: String, why: String },
    #[error("configuration key {key}: {source}")]
    Probe { key: String, source: ProbeAddressInvalid },
    /// An adapter's table is refused.
    #[error(transparent)]
    Adapter(#[from] AdapterConfigError),
    #[error("configuration key endpoints is empty; list every coordinator")]
    NoEndpoints,
    /// A number lies outside its range.
    #[error("configuration key {key} = {value} must be between {min} and {max}")]
    OutOfRange { key: &'static str, value: u64, min: u64, max: u64 },
    /// Two times contradict each other.
    #[error(
        "probe.freshness_ms = {freshness_ms} must be at least probe.failures × probe.interval_ms = \
         {run_ms}, or no run of failures is ever fresh"
    )]
    Freshness {
        freshness_ms: u64,
        /// The length of a run of failures.
        run_ms: u64,
    },
    /// A probe's `tls` or `auth` table is refused.
    #[error("configuration table {table}: {source}")]
    Access {
        /// The table that contains it.
        table: String,
        /// The key, the cause and the next step.
        source: quorate_member::transport::AccessInvalid,
    },
}

/// One coordinator.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EndpointConfig {
    /// Its Raft node id.
    pub id: u64,
    /// `host:port`.
    pub address: String,
}

/// The files of this agent's TLS certificate, its key and the network's authority.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TlsFiles {
    /// PEM chain whose leaf names `spiffe://<network>/quorate/agent/<id>`.
    pub certificate: PathBuf,
    /// PKCS#8 PEM of its key.
    pub key: PathBuf,
    /// PEM of the authority.
    pub ca: PathBuf,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct ActionTable {
    execute_ms: u64,
    verify_ms: u64,
}

impl Default for ActionTable {
    fn default() -> Self {
        Self { execute_ms: 60_000, verify_ms: 120_000 }
    }
}

/// Whether this agent opens proposals by itself.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Automation {
    /// It opens a `restart` from a suspicion that other agents share.
    #[default]
    Restart,
    /// It only votes and executes.
    Off,
}

/// The file as it is written; [`Config`] is what is left after checking it.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    name: String,
    cluster: Option<String>,
    member: Option<String>,
    data_dir: PathBuf,
    charter: PathBuf,
    vote_key: PathBuf,
    endpoints: Vec<EndpointConfig>,
    tls: TlsFiles,
    playbooks: Option<PathBuf>,
    /// Already merged in by [`include::merge`].
    #[serde(rename = "include")]
    _include: Option<PathBuf>,
    /// Read by the program that sets up logging, through [`Config::document`].
    #[serde(rename = "log_level")]
    _log_level: Option<String>,
    #[serde(default)]
    automation: Automation,
    #[serde(default)]
    probe: ProbeTable,
    #[serde(default)]
    action: ActionTable,
    prometheus: Option<signals::PrometheusTable>,
    #[serde(default)]
    measure: BTreeMap<String, signals::MeasureTable>,
    drill: Option<signals::DrillTable>,
    member_process: Option<ProcessConfig>,
    #[serde(default)]
    adapter: BTreeMap<String, toml::Value>,
    #[serde(default)]
    gate: GateConfig,
    #[serde(default)]
    peer: Vec<PeerTable>,
    #[serde(default)]
    fence: Vec<FenceTable>,
    peer_statements: Option<PeerStatementsConfig>,
    evidence: Option<EvidenceTable>,
    consent: Option<consent::ConsentTable>,
}

/// A checked configuration.
#[derive(Debug, Clone)]
#[allow(missing_docs, reason = "the names describe the fields")]
pub struct Config {
    /// Key name of this agent.
    pub name: KeyName,
    pub cluster: ClusterId,
    /// The member it runs beside.
    pub member: MemberId,
    /// The directory with the journal and the vote guard. Enrolment creates it, a start never does.
    pub data_dir: PathBuf,
    /// The pinned charter, a signed note.
    pub charter: PathBuf,
    /// PKCS#8 PEM of the key that votes, claims and reports. It may be read-only.
    pub vote_key: PathBuf,
    pub endpoints: Vec<EndpointConfig>,
    pub tls: TlsFiles,
    /// The directory with the playbooks; only those whose digest the charter pins are followed.
    pub playbooks: Option<PathBuf>,
    pub automation: Automation,
    pub probe: ProbeConfig,
    /// The fencing devices it asks.
    pub fence: Vec<Fence>,
    /// How long an effect may take.
    pub execute: Duration,
    /// How long verifying may take, the stability window included.
    pub verify: Duration,
    /// The process `restart` acts on.
    pub member_process: Option<ProcessConfig>,
    /// The tables `[adapter.NAME]`, each of which makes an adapter.
    pub adapter: BTreeMap<String, toml::Value>,
    /// The file it was read from: relative paths start beside it.
    pub file: PathBuf,
    /// The table `[gate]`: data directory and host.
    pub gate: GateConfig,
    /// The addresses for peer statements. Without them it neither gives nor collects any.
    pub peer_statements: Option<PeerStatementsConfig>,
    /// The check of evidence for bans: the table `[evidence]`.
    pub evidence: Option<Arc<EvidenceCheck>>,
}

impl Config {
    /// Reads and checks `path`.
    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        Self::check(Self::document(path)?, path)
    }

    /// Checks the keys of `settings` and the types of their values. It reads no file, so it suits the
    /// settings of another host.
    ///
    /// # Errors
    /// A key is unknown or missing, or its value has another type.
    pub fn check_keys(settings: toml::Table) -> Result<(), String> {
        settings::convert::<File>(settings.into()).map(drop)
    }

    /// Reads the settings as they are written, with the included file and the `QUORATE__…`
    /// overrides, and unchecked.
    ///
    /// # Errors
    /// A file is unreadable or does not fit `T`.
    pub fn document<T: serde::de::DeserializeOwned>(path: &Path) -> Result<T, ConfigError> {
        let read = |path: &Path| path.is_file().then(|| settings::read(path)).transpose();
        let table = include::merge(path, settings::read(path), &read)?;
        settings::with_overrides(table).map_err(|why| include::unreadable(path, why))
    }

    /// Returns the settings of the files alone, unchecked. `read` parses a file, if it exists.
    ///
    /// # Errors
    /// A file is missing or unreadable.
    pub fn written(path: &Path, read: Read<'_>) -> Result<toml::Table, ConfigError> {
        let main = read(path).and_then(|it| it.ok_or_else(|| "there is no such file".to_owned()));
        include::merge(path, main, read)
    }

    /// Checks settings that [`Self::written`] has returned for `path`.
    ///
    /// # Errors
    /// They are invalid.
    pub fn of_written(written: toml::Table, path: &Path) -> Result<Self, ConfigError> {
        let file = settings::convert::<File>(written.into());
        Self::check(file.map_err(|why| include::unreadable(path, why))?, path)
    }

    /// Builds this agent's adapters: one for each table, and the built-in readmit and process
    /// adapters for the remaining kinds. Those that start a member alone keep a handle to
    /// `permits`.
    ///
    /// # Errors
    /// [`AdapterConfigError`] for the first invalid table; never for a loaded configuration.
    pub fn adapters(&self, permits: &Permits) -> Result<Adapters, AdapterConfigError> {
        let site = self.site();
        let Site { member, file, process, gate, .. } = site;
        if let Some(ProcessConfig { start_ms, stable_ms, .. }) = process
            && !site.covers(*start_ms, *stable_ms)
        {
            return Err(AdapterConfigError::Window {
                file: file.to_owned(),
                start_ms: *start_ms,
                stable_ms: *stable_ms,
                verify_ms: site.verify_ms(),
            });
        }
        let adapters =
            adapters::build(&site, &self.adapter, permits)?.with_gate(member.as_str(), gate);
        let adapters = match site.supervisor() {
            Some(it) => {
                let probe = self.probe.own.clone();
                adapters.with(Arc::new(RestartAdapter::of_process(member.as_str(), it, probe)))
            }
            None => adapters,
        };
        let adapters = adapters.with_halts(&site).with_addresses(&site);
        adapters.agent().attach_config(file);
        Ok(adapters.judging_restarts().with_evidence(self.evidence.clone()))
    }

    /// Returns the supervisor of the member's process, if this agent runs it.
    #[must_use]
    pub fn supervisor(&self) -> Option<Supervisor> {
        self.site().supervisor()
    }

    /// Returns what must be gone before this agent's member counts as stopped.
    pub(crate) fn remains(&self) -> Remains {
        Remains::of(&self.site(), &self.adapter)
    }

    /// Returns the settings that adapters may use besides their own tables.
    pub(crate) fn site(&self) -> Site<'_> {
        Site {
            cluster: &self.cluster,
            member: &self.member,
            file: &self.file,
            probe: &self.probe,
            process: self.member_process.as_ref(),
            verify: self.verify,
            gate: &self.gate,
            data_dir: &self.data_dir,
            execute: self.execute,
            charter: Some(&self.charter),
            validator_keys: self.evidence.as_ref().map(|it| &it.keys),
        }
    }

    /// Returns whether decisions can fence this agent's member.
    pub(crate) fn is_fenceable(&self) -> bool {
        self.adapter.contains_key("fence")
    }

    /// Returns the journal's file.
    #[must_use]
    pub fn journal(&self) -> PathBuf {
        journal_path(&self.data_dir)
    }

    fn check(file: File, path: &Path) -> Result<Self, ConfigError> {
        let base = path.parent().unwrap_or(Path::new("."));
        if file.endpoints.is_empty() {
            return Err(ConfigError::NoEndpoints);
        }
        let probe = file.probe.check(&file.peer, base)?;
        let (prometheus, measure, drill) = (file.prometheus, file.measure, file.drill);
        signals::Tables { prometheus, measure, drill }.check(base)?;
        file.consent.map(consent::ConsentTable::check).transpose()?;
        let process = |process: ProcessConfig| ProcessConfig {
            command: member::anchored_command(&process, base),
            pid_file: base.join(process.pid_file),
            directory: process.directory.map(|directory| base.join(directory)),
            log_file: process.log_file.map(|log| base.join(log)),
            ..process
        };
        let data_dir = base.join(file.data_dir);
        let evidence = file.evidence.map(|table| EvidenceCheck::new(table, base, &data_dir));
        let evidence = evidence
            .transpose()
            .map_err(|source| ConfigError::Access { table: "evidence".to_owned(), source })?;
        let name: KeyName = named("name", &file.name)?;
        let mut config = Self {
            cluster: named("cluster", file.cluster.as_deref().unwrap_or(run::HOSTS))?,
            member: named("member", file.member.as_deref().unwrap_or(run::host_of(&name)))?,
            name,
            data_dir,
            evidence: evidence.map(Arc::new),
            charter: base.join(file.charter),
            vote_key: base.join(file.vote_key),
            endpoints: file.endpoints,
            tls: TlsFiles {
                certificate: base.join(file.tls.certificate),
                key: base.join(file.tls.key),
                ca: base.join(file.tls.ca),
            },
            playbooks: file.playbooks.map(|playbooks| base.join(playbooks)),
            automation: file.automation,
            probe,
            fence: file.fence.into_iter().map(FenceTable::check).collect::<Result<_, _>>()?,
            execute: span("action.execute_ms", file.action.execute_ms, 100, 3_600_000)?,
            verify: span("action.verify_ms", file.action.verify_ms, 100, 3_600_000)?,
            member_process: file.member_process.map(process),
            adapter: file.adapter,
            gate: GateConfig {
                directory: file.gate.directory.map(|directory| base.join(directory)),
                ..file.gate
            },
            peer_statements: file.peer_statements.map(PeerStatementsConfig::check).transpose()?,
            file: path.to_owned(),
        };
        let names = (&config.cluster, &config.member);
        if let Some(shell) = systems::system_file::probe(&config.adapter, names, base) {
            let ProbeConfig { own, peers, .. } = &mut config.probe;
            let own = own.iter_mut().map(|probe| (&config.member, probe));
            for (member, probe) in own.chain(peers.iter_mut().map(|(member, it)| (&*member, it))) {
                *probe = probe.clone().by_shell(&shell, member);
            }
        }
        // Refused here, at load, and not when the first decision needs it.
        config.adapters(&Permits::default())?;
        Ok(config)
    }
}

/// Returns the journal's path in a data directory.
#[must_use]
pub fn journal_path(data_dir: &Path) -> PathBuf {
    data_dir.join("journal.redb")
}

fn named<T: std::str::FromStr<Err: std::fmt::Display>>(
    key: &'static str,
    value: &str,
) -> Result<T, ConfigError> {
    value.parse().map_err(|why: T::Err| ConfigError::Name {
        key,
        value: value.to_owned(),
        why: why.to_string(),
    })
}

fn span(key: &'static str, value: u64, min: u64, max: u64) -> Result<Duration, ConfigError> {
    if (min..=max).contains(&value) {
        Ok(Duration::from_millis(value))
    } else {
        Err(ConfigError::OutOfRange { key, value, min, max })
    }
}

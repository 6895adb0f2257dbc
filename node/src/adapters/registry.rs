//! The registry of adapters. A new adapter is one file and one line of [`REGISTRY`].
//!
//! An agent has those for which its configuration has a table `[adapter.NAME]`. Each adapter reads
//! its own table; errors name the key, the value and the file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::redact;
use quorate_attest::remediation::{Class, Kind};
use serde::de::DeserializeOwned;
use thiserror::Error;

use super::guarded::Guarded;
use super::{
    Adapters, ban, ban_list, data, etcd, exec, http, inferadb_ledger, neo, nftables, nip86,
    nostream, qfs, setban, systemd,
};
use crate::action::{Adapter, Carrier, Parameters, PermitOffers, Permits};
use crate::host::{GateConfig, ProcessConfig};
use crate::probe::ProbeConfig;
use crate::transport::{Access, AccessInvalid, HttpAddress, redact};

/// A function that builds an adapter from its table.
type Build = fn(&Site<'_>, Table) -> Result<Arc<dyn Adapter>, AdapterConfigError>;

/// Every adapter by the name of its table, in the order of the names.
const REGISTRY: &[(&str, Build, Parameters)] = &[
    ("ban-list", ban_list::build, ban::PARAMETERS),
    ("data", data::build, data::PARAMETERS),
    ("etcd", etcd::build, etcd::PARAMETERS),
    ("exec", exec::build, Parameters::UNTOLD),
    ("failover", super::failover::build, super::failover::PARAMETERS),
    ("fence", super::failover::build_fence, super::failover::FENCE_PARAMETERS),
    ("host", super::host_care::build, super::host_care::PARAMETERS),
    ("http", http::build, Parameters::UNTOLD),
    ("inferadb-ledger", inferadb_ledger::build, inferadb_ledger::PARAMETERS),
    ("jsonrpc", http::build_rpc, Parameters::UNTOLD),
    ("modes", super::modes::build, super::modes::PARAMETERS),
    ("neo", neo::build, neo::PARAMETERS),
    ("nftables", nftables::build, ban::PARAMETERS),
    ("nip86", nip86::build, ban::PARAMETERS),
    ("nostream", nostream::build, ban::PARAMETERS),
    ("postgres", super::failover::build_postgres, super::failover::PARAMETERS),
    ("qfs", qfs::build, qfs::PARAMETERS),
    ("revoke-key", super::revoke_key::build, super::revoke_key::PARAMETERS),
    ("setban", setban::build, ban::PARAMETERS),
    ("systemd", systemd::build, systemd::PARAMETERS),
];

/// The adapters of [`REGISTRY`] that drive no particular system. Each acts beside whichever adapter
/// the charter names, also for irreversible kinds, and describes only the kinds it is configured for.
const CAPABILITIES: &[&str] = &[
    // One name on each line, in order.
    "data",
    "failover",
    "fence",
    "host",
    "modes",
    "revoke-key",
];

/// Returns whether the table `[adapter.NAME]` is a capability.
pub(super) fn is_capability(name: &str) -> bool {
    CAPABILITIES.contains(&name)
}

/// Returns the parameters of `kind` for the named adapter; `None` if it does not execute that kind.
#[must_use]
pub fn carrier_of(name: &str, kind: Kind) -> Option<Carrier> {
    let (.., parameters) = REGISTRY.iter().find(|(known, ..)| *known == name)?;
    let carrier = Carrier { name: name.to_owned(), parameters: *parameters };
    parameters.kinds.contains(&kind).then_some(carrier)
}

/// Returns the table names of the adapters that can execute `kind`. Those without declared
/// parameters, such as `exec`, execute whatever they are configured for.
pub fn carriers_of(kind: Kind) -> impl Iterator<Item = &'static str> {
    let can = move |one: &Parameters| *one == Parameters::UNTOLD || one.kinds.contains(&kind);
    REGISTRY.iter().filter(move |(.., one)| can(one)).map(|(name, ..)| *name)
}

/// Returns whether `kind` cannot be executed in a cluster whose charter names the adapter `name`.
/// Only that adapter and the capabilities may execute irreversible kinds, besides the built-in `readmit`
/// ([`Adapters::named_by`](super::Adapters::named_by)).
#[must_use]
pub fn is_out_of_reach(name: &str, kind: Kind) -> bool {
    kind.class() == Class::Irreversible
        && kind != Kind::Readmit
        && !carriers_of(kind).any(|known| known == name || is_capability(known))
}

/// The settings that an adapter may use besides its own table.
#[derive(Debug, Clone, Copy)]
pub struct Site<'a> {
    /// The guarded cluster.
    pub cluster: &'a ClusterId,
    /// The member this agent runs beside.
    pub member: &'a MemberId,
    /// The configuration file: relative paths start beside it.
    pub file: &'a Path,
    /// The probe settings.
    pub probe: &'a ProbeConfig,
    /// The member's process, where this agent runs it.
    pub process: Option<&'a ProcessConfig>,
    /// How long verifying may take, the stability window included.
    pub verify: Duration,
    /// The settings of the member's gate.
    pub gate: &'a GateConfig,
    /// The permission to start the member alone, for an adapter that executes declarations.
    pub permits: &'a Permits,
}

impl Site<'_> {
    pub(super) fn permit_offers(&self) -> PermitOffers {
        PermitOffers::new(self.permits.clone())
    }

    /// How long verifying may take, in milliseconds.
    #[must_use]
    pub fn verify_ms(&self) -> u128 {
        self.verify.as_millis()
    }

    /// Returns whether a start and the whole stability window fit into the time to verify.
    #[must_use]
    pub fn covers(&self, start_ms: u64, stable_ms: u64) -> bool {
        u128::from(start_ms) + u128::from(stable_ms) <= self.verify_ms()
    }

    /// Resolves `path` relative to the configuration file.
    #[must_use]
    pub fn path(&self, path: &Path) -> PathBuf {
        self.file.parent().unwrap_or(Path::new(".")).join(path)
    }
}

/// One table `[adapter.NAME]` as it was read.
#[derive(Debug, Clone)]
pub struct Table {
    name: String,
    file: PathBuf,
    value: config::Value,
    /// All tables of the configuration.
    all: Arc<BTreeMap<String, config::Value>>,
    guarded: Guarded,
    agent: AgentSettings,
}

/// The agent's settings that adapters need and that the released [`Site`] lacks.
#[derive(Debug, Clone)]
pub(crate) struct AgentSettings {
    /// The agent's data directory.
    pub(crate) data_dir: PathBuf,
    /// The time limit of an action's effect.
    pub(crate) execute: Duration,
}

impl Table {
    /// Returns the agent's own settings.
    pub(super) const fn agent(&self) -> &AgentSettings {
        &self.agent
    }

    /// Returns the guarded system's adapters. It is complete only in a capability's table.
    pub(super) fn guarded(&self) -> Guarded {
        self.guarded.clone()
    }

    /// Reads the table.
    ///
    /// # Errors
    /// [`AdapterConfigError::Read`] for an unknown key or a value of another type.
    pub fn read<T: DeserializeOwned>(self) -> Result<T, AdapterConfigError> {
        let Self { name: adapter, file, value, .. } = self;
        let refused = |source: config::ConfigError| {
            let source = Box::new(config::ConfigError::Message(redact::parser_message(&source)));
            AdapterConfigError::Read { adapter, file, source }
        };
        value.try_deserialize().map_err(refused)
    }

    /// Returns another adapter's table of the same configuration.
    pub(super) fn sibling(&self, name: &str) -> Option<&config::Value> {
        self.all.get(name)
    }

    /// Returns another adapter's table, to be read and checked like this one.
    pub(super) fn sibling_table(&self, name: &str) -> Option<Self> {
        Some(Self { name: name.to_owned(), value: self.sibling(name)?.clone(), ..self.clone() })
    }

    /// Removes the tables `tls` and `auth` and checks them, so that [`Self::read`] sees only the
    /// adapter's own keys.
    ///
    /// # Errors
    /// [`AdapterConfigError::Refused`] for a bad key or file.
    pub fn take_access(&mut self, site: &Site<'_>) -> Result<Access, AdapterConfigError> {
        let config::ValueKind::Table(keys) = &mut self.value.kind else {
            return Ok(Access::default());
        };
        let (tls, auth) = (keys.remove("tls"), keys.remove("auth"));
        Access::new(&site.path(Path::new("")), tls, auth).map_err(|bad| self.refuse_access(bad))
    }

    /// Reports a bad `tls` or `auth` setting of this table.
    #[must_use]
    pub fn refuse_access(&self, invalid: AccessInvalid) -> AdapterConfigError {
        self.refuse(invalid.key, invalid.value, invalid.why)
    }

    /// Parses the `url` of an adapter that has one HTTP server.
    pub(super) fn http_url(
        &self,
        url: &str,
        access: &Access,
    ) -> Result<HttpAddress, AdapterConfigError> {
        let address =
            HttpAddress::parse(url, "http").map_err(|why| self.refuse("url", url, why))?;
        access
            .check_tls_used(address.server().is_secure())
            .map_err(|bad| self.refuse_access(bad))?;
        Ok(address.with(access))
    }

    /// Returns an [`AdapterConfigError::Refused`] for the value of one key.
    pub fn refuse(
        &self,
        key: &'static str,
        value: impl Into<String>,
        why: impl Into<String>,
    ) -> AdapterConfigError {
        let (value, why): (String, String) = (value.into(), why.into());
        let value = if value.contains("://") { redact(&value) } else { value };
        let (adapter, file) = (self.name.clone(), self.file.clone());
        AdapterConfigError::Refused { adapter, key, value, file, why }
    }
}

/// An invalid adapter configuration. Nothing was started.
#[derive(Debug, Error)]
pub enum AdapterConfigError {
    /// There is no such adapter.
    #[error("[adapter.{name}] of {file}: there is no such adapter; the adapters are {known}")]
    Unknown {
        /// The name of the table.
        name: String,
        /// The configuration file.
        file: PathBuf,
        /// All names.
        known: String,
    },
    /// A table has an unknown key, misses one, or has a value of another type.
    #[error("[adapter.{adapter}] of {file}: {source}")]
    Read {
        /// The name of the table.
        adapter: String,
        /// The configuration file.
        file: PathBuf,
        /// The parser's error, with key and value.
        source: Box<config::ConfigError>,
    },
    /// A value is invalid.
    #[error("[adapter.{adapter}] of {file}: {key} = {value:?}: {why}")]
    Refused {
        /// The name of the table.
        adapter: String,
        /// The key.
        key: &'static str,
        /// Its value.
        value: String,
        /// The configuration file.
        file: PathBuf,
        /// The cause.
        why: String,
    },
    /// The stability window of a restart does not fit into the time to verify.
    #[error(
        "[member_process] of {file}: start_ms = {start_ms} and stable_ms = {stable_ms} are longer than \
         action.verify_ms = {verify_ms}: the window would be cut short"
    )]
    Window {
        /// The configuration file.
        file: PathBuf,
        /// Until the first answer.
        start_ms: u64,
        /// The stability window.
        stable_ms: u64,
        /// The time to verify.
        verify_ms: u128,
    },
    /// Two adapters execute the same kind.
    #[error("[adapter.{first}] and [adapter.{second}] both execute {kind}; keep one of them")]
    Twice {
        /// The kind.
        kind: Kind,
        /// One of them.
        first: String,
        /// The other.
        second: String,
    },
}

/// Builds the adapters of all tables, for an agent with the settings that `init` writes.
///
/// # Errors
/// [`AdapterConfigError`], for the first table that is refused.
pub fn build(
    site: &Site<'_>,
    tables: &BTreeMap<String, config::Value>,
) -> Result<Adapters, AdapterConfigError> {
    let data_dir = site.path(Path::new("data"));
    build_for(site, &AgentSettings { data_dir, execute: Duration::from_secs(60) }, tables)
}

/// Builds the adapters of all tables.
pub(crate) fn build_for(
    site: &Site<'_>,
    agent: &AgentSettings,
    tables: &BTreeMap<String, config::Value>,
) -> Result<Adapters, AdapterConfigError> {
    let mut adapters = Adapters::none();
    let mut carried_out: BTreeMap<Kind, &String> = BTreeMap::new();
    let all = Arc::new(tables.clone());
    let mut guarded = Guarded::default();
    adapters.agent = guarded.agent.clone();
    let mut in_order: Vec<_> = tables.iter().collect();
    in_order.sort_by_key(|(name, _)| is_capability(name));
    for (name, value) in in_order {
        let file = site.file.to_owned();
        let (value, all) = (value.clone(), Arc::clone(&all));
        let table = Table {
            name: name.clone(),
            file: file.clone(),
            value,
            all,
            guarded: guarded.clone(),
            agent: agent.clone(),
        };
        let known = REGISTRY.iter().find(|(known, ..)| known == name);
        let (_, build, _) = known.ok_or_else(|| AdapterConfigError::Unknown {
            name: name.clone(),
            file,
            known: REGISTRY.iter().map(|(name, ..)| *name).collect::<Vec<_>>().join(", "),
        })?;
        if name == data::NAME {
            adapters = adapters.with_data(data::Data::new(site, &table)?);
        }
        let adapter = build(site, table)?;
        if let ("fence", Ok(system)) = (name.as_str(), adapters.of(Kind::IsolateMember)) {
            let (cluster, agent) = (site.cluster.clone(), guarded.agent.clone());
            let both: Arc<dyn Adapter> =
                Arc::new(super::failover::FenceBeside { fence: adapter, system, cluster, agent });
            adapters = adapters.without(&both.describe().kinds).with_table(name, &both);
            continue;
        }
        for kind in adapter.describe().kinds {
            if let Some(first) = carried_out.insert(kind, name) {
                let (first, second) = (first.clone(), name.clone());
                return Err(AdapterConfigError::Twice { kind, first, second });
            }
        }
        adapters = adapters.with_table(name, &adapter);
        if !is_capability(name) {
            guarded.adapters.push(adapter);
        }
    }
    // It comes last, so that a table which lists the kind `drill` keeps it.
    Ok(match adapters.backups().cloned() {
        Some(backups) => adapters.with(Arc::new(super::drill::TestRestore::new(backups))),
        None => adapters,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_registry_is_in_the_order_of_its_names() {
        let names: Vec<&str> = REGISTRY.iter().map(|(name, ..)| *name).collect();
        assert!(names.is_sorted(), "{names:?}");
    }

    #[test]
    fn what_cannot_be_taken_back_is_the_named_adapters_alone() {
        for (name, kind, nobody) in [
            ("inferadb-ledger", Kind::DeclareDead, false),
            ("nostream", Kind::DeclareDead, true),
            ("inferadb-ledger", Kind::Readmit, false),
            ("process", Kind::DeclareDead, true),
            ("exec", Kind::RestoreBackup, false),
            ("nostream", Kind::RestartDependency, false),
        ] {
            assert_eq!(is_out_of_reach(name, kind), nobody, "{name} {kind}");
        }
        let declaring: Vec<_> = carriers_of(Kind::DeclareDead).collect();
        assert_eq!(declaring, ["etcd", "exec", "http", "inferadb-ledger", "jsonrpc"]);
    }
}

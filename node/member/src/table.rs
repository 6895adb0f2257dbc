//! An adapter's configuration: its table `[adapter.NAME]`.
//!
//! Each adapter reads its own table. Errors name the key, the value and the file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_attest::remediation::Kind;
use quorate_platform::settings;
use serde::de::DeserializeOwned;
use thiserror::Error;

use crate::agent::AgentLink;
use crate::host::program::Program;
use crate::peers::Peers;
use crate::programs::Programs;
use crate::service::Service;
use crate::site::Site;
use crate::stop_check::Remains;
use crate::transport::{Access, AccessInvalid, HttpAddress, redact};

/// One table `[adapter.NAME]` as it was read.
#[derive(Debug, Clone)]
pub struct Table {
    name: String,
    file: PathBuf,
    value: toml::Value,
    /// All tables of the configuration.
    all: Arc<BTreeMap<String, toml::Value>>,
    agent: AgentLink,
    /// The programs that all tables name.
    programs: Programs,
}

impl Table {
    /// Returns the table `name` of `all`, which must have it.
    pub fn new(
        name: &str,
        site: &Site<'_>,
        all: &Arc<BTreeMap<String, toml::Value>>,
        agent: AgentLink,
        programs: Programs,
    ) -> Self {
        Self {
            name: name.to_owned(),
            file: site.file.to_owned(),
            value: all[name].clone(),
            all: Arc::clone(all),
            agent,
            programs,
        }
    }

    /// Returns the adapter's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the connection to the agent.
    pub fn agent(&self) -> AgentLink {
        self.agent.clone()
    }

    /// Records that `key` names `program`, for `doctor`. [`Program::configured`] does so by itself.
    pub fn note_program(&self, key: &str, program: &Program) {
        self.programs.note(format!("[adapter.{}] {key}", self.name), program);
    }

    /// Reads the table.
    ///
    /// # Errors
    /// [`AdapterConfigError::Read`] for an unknown key or a value of another type.
    pub fn read<T: DeserializeOwned>(self) -> Result<T, AdapterConfigError> {
        let Self { name: adapter, file, value, .. } = self;
        settings::convert(value).map_err(|why| AdapterConfigError::Read { adapter, file, why })
    }

    /// Returns another adapter's table of the same configuration.
    pub(crate) fn sibling(&self, name: &str) -> Option<&toml::Value> {
        self.all.get(name)
    }

    /// Returns all adapters' tables of the same configuration.
    pub(crate) fn siblings(&self) -> &BTreeMap<String, toml::Value> {
        &self.all
    }

    /// Returns the value of every key `name` in all adapters' tables, at any depth.
    pub fn all_paths(&self, name: &str) -> Vec<PathBuf> {
        let (mut left, mut paths) = (Vec::from_iter(self.all.iter()), Vec::new());
        while let Some((key, value)) = left.pop() {
            if let Some(inner) = value.as_table() {
                left.extend(inner);
            } else if key == name {
                paths.extend(value.as_str().map(PathBuf::from));
            }
        }
        paths
    }

    /// Returns another adapter's table, to be read and checked like this one.
    pub fn sibling_table(&self, name: &str) -> Option<Self> {
        Some(Self { name: name.to_owned(), value: self.sibling(name)?.clone(), ..self.clone() })
    }

    /// Removes the tables `tls` and `auth` and checks them, so that [`Self::read`] sees only the
    /// adapter's own keys.
    ///
    /// # Errors
    /// [`AdapterConfigError::Refused`] for a bad key or file.
    pub fn take_access(&mut self, site: &Site<'_>) -> Result<Access, AdapterConfigError> {
        let Some(keys) = self.value.as_table_mut() else {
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
    pub fn http_url(&self, url: &str, access: &Access) -> Result<HttpAddress, AdapterConfigError> {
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
#[allow(missing_docs, reason = "the fields are the facts that the message shows")]
pub enum AdapterConfigError {
    #[error("[adapter.{name}] of {file}: there is no such adapter; the adapters are {known}")]
    Unknown { name: String, file: PathBuf, known: String },
    /// A table has an unknown key, misses one, or has a value of another type.
    #[error("[adapter.{adapter}] of {file}: {why}")]
    Read { adapter: String, file: PathBuf, why: String },
    #[error("[adapter.{adapter}] of {file}: {key} = {value:?}: {why}")]
    Refused { adapter: String, key: &'static str, value: String, file: PathBuf, why: String },
    /// The stability window of a restart does not fit into the time to verify.
    #[error(
        "[member_process] of {file}: start_ms = {start_ms} and stable_ms = {stable_ms} are longer than \
         action.verify_ms = {verify_ms}: the window would be cut short"
    )]
    Window {
        file: PathBuf,
        /// Until the first answer.
        start_ms: u64,
        stable_ms: u64,
        verify_ms: u128,
    },
    /// Two adapters execute the same kind.
    #[error("[adapter.{first}] and [adapter.{second}] both execute {kind}; keep one of them")]
    Twice { kind: Kind, first: String, second: String },
}

impl Program {
    /// Checks the value of `key`. The command runs in the configuration file's folder.
    pub fn configured(
        site: &Site<'_>,
        table: &Table,
        key: &'static str,
        words: &[String],
    ) -> Result<Self, AdapterConfigError> {
        Self::configured_in(site, table, key, words, Path::new("."))
    }

    /// Like [`Self::configured`], for a command that runs in `directory`, which may be relative.
    pub fn configured_in(
        site: &Site<'_>,
        table: &Table,
        key: &'static str,
        words: &[String],
        directory: &Path,
    ) -> Result<Self, AdapterConfigError> {
        let command = Self::in_directory(words, &site.path(directory));
        let command = command.ok_or_else(|| table.refuse(key, "[]", "it names no program"))?;
        table.note_program(key, &command);
        Ok(command.env("QUORATE_CLUSTER", site.cluster).env("QUORATE_MEMBER", site.member))
    }
}

impl Service {
    /// Returns the member, if the configuration around `table` names a manager.
    pub fn of(site: &Site<'_>, table: &Table) -> Option<Self> {
        Self::leaving(Remains::of(site, table.siblings()))
    }
}

impl Peers {
    /// Returns the members of the agent that has `table`.
    pub fn of(site: &Site<'_>, table: &Table) -> Self {
        Self::new(site, table.agent())
    }
}

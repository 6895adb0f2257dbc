//! Validation of an agent's files without starting it, and reloading them while it runs.

use quorate_attest::id::AdapterName;
use quorate_platform::key_file;
use quorate_platform::tls::{CertificateRefused, TlsMaterial};
use thiserror::Error;
use tokio::sync::watch;

use super::parts::{endpoints, identify, pinned_charter, shelf};
use super::{Agent, AgentError, Running, checks};
use crate::action::Permits;
use crate::adapters::Adapters;
use crate::config::Config;
use crate::journal::JournalFault;
use crate::playbook::Registry;

/// The reason why a check or a reload fails.
#[derive(Debug, Error)]
pub enum CheckError {
    /// A start would fail with this error.
    #[error(transparent)]
    Start(#[from] AgentError),
    /// Coordinators would refuse the TLS certificate.
    #[error(transparent)]
    Certificate(#[from] CertificateRefused),
}

impl Agent {
    /// Checks the charter, the keys, the certificate, the endpoints and the playbooks.
    ///
    /// It writes nothing and opens neither the journal nor a socket, so the agent may be running.
    /// Returns warnings.
    pub fn check(config: &Config) -> Result<Vec<String>, CheckError> {
        let charter = pinned_charter(&config.charter)?.statement;
        let tls = TlsMaterial::load(&config.tls.certificate, &config.tls.key, &config.tls.ca)
            .map_err(AgentError::from)?;
        identify(config, &charter, &tls)?;
        tls.verify()?;
        endpoints(config).try_for_each(|one| one.uri().map(drop)).map_err(AgentError::from)?;
        let adapters = config.adapters(&Permits::default()).map_err(AgentError::from)?;
        let system = charter.cluster(&config.cluster).map(|line| &line.adapter);
        let missing = shelf(config.playbooks.as_deref(), system, &adapters)?.missing(&charter);
        let warning = missing.map(|id| {
            format!(
                "{} pins the playbook {id}, but the agent has no file with that digest; copy it \
                 into the `playbooks` directory, unless a later charter has replaced it",
                config.charter.display()
            )
        });
        let unknown = system.and_then(|name| crate::adapters::unknown_adapter(name.as_str()));
        Ok(warning.into_iter().chain(unknown).collect())
    }

    /// Checks, without writing, that the journal exists and the agent's paths are writable.
    pub fn check_host(config: &Config) -> Result<(), AgentError> {
        key_file::check_directory(&config.data_dir)?;
        checks::permissions(config)?;
        let path = config.journal();
        match path.metadata() {
            Ok(found) if found.len() > 0 => Ok(()),
            Ok(_) => Err(JournalFault::Damaged { path, what: "it is empty".to_owned() }.into()),
            Err(_) => Err(JournalFault::Missing { path }.into()),
        }
    }
}

/// A handle that replaces the TLS certificate and the playbooks of a running agent.
#[derive(Clone)]
pub struct Reloader {
    pub(super) tls: TlsMaterial,
    pub(super) system: Option<AdapterName>,
    pub(super) adapters: Adapters,
    pub(super) playbooks: watch::Sender<Registry>,
}

impl Reloader {
    /// Reads the certificate and the playbooks that `config` names. This call blocks.
    ///
    /// Returns whether an authority was removed, which does not close open connections.
    ///
    /// # Errors
    /// A file is refused. Nothing has changed.
    pub fn reload(&self, config: &Config) -> Result<bool, CheckError> {
        let renewal = self.tls.renewal(&config.tls.certificate, &config.tls.key, &config.tls.ca)?;
        let playbooks = shelf(config.playbooks.as_deref(), self.system.as_ref(), &self.adapters)?;
        let authority_removed = renewal.authority_removed();
        renewal.apply();
        self.playbooks.send_replace(playbooks);
        Ok(authority_removed)
    }
}

impl Running {
    /// Returns a handle for reloading files.
    #[must_use]
    pub fn reloader(&self) -> Reloader {
        self.reloader.clone()
    }
}

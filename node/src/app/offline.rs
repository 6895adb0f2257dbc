//! The agent's tasks for starts without a fresh head: giving statements, logging used permits, and
//! confirming shared hosts.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use quorate_attest::charter::Charter;
use quorate_attest::id::{Digest, MemberId};
use quorate_member::host::GateConfig;
use quorate_platform::tls::TlsMaterial;
use quorate_proto::boot_wait::Wait;
use quorate_proto::client::Client;
use tokio::sync::watch;

use super::shared::AgentHandles;
use super::{AgentError, Running};
use crate::config::Config;
use crate::gate::grounds::{
    Confirmer, Giver, PermitFiles, Server, Statements, SuspensionFollower, TlsPeers, log_permits,
};
use crate::log::trust::View;
use crate::state::identity::HostIdentity;
use crate::telemetry::Telemetry;

/// The tasks, prepared and not yet started.
pub(super) struct OfflineTasks {
    server: Option<Server>,
    statements: Statements,
    permits: PermitFiles,
    client: Client,
    place: GateConfig,
    key_file: PathBuf,
    confirmer: Confirmer,
}

impl OfflineTasks {
    /// Prepares them, under the newest verified `charter`. Call it only while holding the journal.
    pub(super) fn new(
        config: &Config,
        tls: &TlsMaterial,
        client: Client,
        (charter, view): (&Charter, &View),
        identity: HostIdentity,
    ) -> Result<Self, AgentError> {
        let statements = Statements::new(&config.data_dir);
        statements.restart().map_err(AgentError::State)?;
        let table = config.peer_statements.as_ref();
        let wait = Wait::new(config.name.clone(), charter, &config.data_dir);
        wait.set_listed(identity.standing(view.history()).is_current());
        Ok(Self {
            key_file: config.vote_key.clone(),
            server: table.map(|table| Server::new(table.listen, tls)).transpose()?,
            statements,
            permits: PermitFiles::new(&config.data_dir),
            confirmer: Confirmer {
                name: config.name.clone(),
                suspension: SuspensionFollower {
                    key: identity.key().clone(),
                    data_dir: config.data_dir.clone(),
                    listener: table.map(|table| table.listen),
                },
                identity,
                wait,
                client: client.clone(),
                peers: TlsPeers::of(config).map(Arc::new),
            },
            client,
            place: config.gate.clone(),
        })
    }

    /// Returns the agent's wait for shared hosts.
    pub(super) fn wait(&self) -> Wait {
        self.confirmer.wait.clone()
    }

    /// Starts them as tasks of `running`.
    pub(super) fn start(
        self,
        running: &mut Running,
        shared: &AgentHandles,
        fenced: watch::Receiver<BTreeMap<MemberId, Digest>>,
        telemetry: Telemetry,
    ) {
        let Self { server, statements, permits, client, place, key_file, confirmer } = self;
        let (peers, identity) = (confirmer.peers.clone(), confirmer.identity.clone());
        let wait = confirmer.wait.clone();
        running.until_stopped("hosts", confirmer.run(shared.view.clone()));
        running.until_stopped("permits", log_permits(permits, client));
        let Some(server) = server else { return };
        let giver = Giver::new(Arc::clone(&shared.signer), statements, shared.view.clone(), fenced);
        let giver = giver.identified(identity, key_file);
        let giver = giver.passing_on(peers, shared.adapters.agent().clone());
        running.until_stopped("statements", server.run(giver.on_host(place), wait, telemetry));
    }
}

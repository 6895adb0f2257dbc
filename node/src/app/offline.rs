//! The agent's tasks for starts without a fresh head: giving statements and logging used permits.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_attest::id::{Digest, MemberId};
use quorate_proto::client::Client;
use quorate_proto::tls::TlsMaterial;
use tokio::sync::watch;

use super::shared::Shared;
use super::{AgentError, Running};
use crate::config::Config;
use crate::host::GateConfig;
use crate::offline::{Giver, PermitFiles, Server, Statements, log_permits};

/// The tasks, prepared and not yet started.
pub(super) struct OfflineTasks {
    server: Option<Server>,
    statements: Statements,
    permits: PermitFiles,
    client: Client,
    place: GateConfig,
}

impl OfflineTasks {
    /// Prepares them. Call it only while holding the journal.
    pub(super) fn new(
        config: &Config,
        tls: &TlsMaterial,
        client: Client,
    ) -> Result<Self, AgentError> {
        let statements = Statements::new(&config.data_dir);
        let path = config.data_dir.clone();
        statements.restart().map_err(|source| AgentError::Read { path, source })?;
        let table = config.peer_statements.as_ref();
        Ok(Self {
            server: table.map(|table| Server::new(table.listen, tls)).transpose()?,
            statements,
            permits: PermitFiles::new(&config.data_dir),
            client,
            place: config.gate.clone(),
        })
    }

    /// Starts them as tasks of `running`.
    pub(super) fn start(
        self,
        running: &mut Running,
        shared: &Shared,
        fenced: watch::Receiver<BTreeMap<MemberId, Digest>>,
    ) {
        let Self { server, statements, permits, client, place } = self;
        let stop = running.stopper();
        running.spawn("permits", async move {
            stop.run_until_cancelled(Box::pin(log_permits(permits, client))).await;
            Ok(())
        });
        let Some(server) = server else { return };
        let giver = Giver::new(Arc::clone(&shared.signer), statements, shared.view.clone(), fenced);
        let stop = running.stopper();
        running.spawn("statements", async move {
            stop.run_until_cancelled(server.run(giver.on_host(place))).await;
            Ok(())
        });
    }
}

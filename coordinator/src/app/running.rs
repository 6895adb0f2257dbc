//! A running coordinator and its shutdown.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use futures::future::join;
use quorate_proto::boot_wait::WaitStatus;
use quorate_store::{Fault, FaultCell, StoreGuard};
use tokio::time::timeout;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::{
    app::{pulse::Pulse, serve::Servers, shutdown},
    replica::handle::Handle,
    signer::SignerHandle,
};

/// Connections of clients get this long to end their requests.
const DRAIN: Duration = Duration::from_secs(5);
/// The drain time for peers, whose requests can no longer be answered.
const DRAIN_PEERS: Duration = Duration::from_millis(500);
/// Both drain times of a suspended coordinator without a quorum.
const DRAIN_SURVIVOR: Duration = Duration::from_millis(50);

/// The addresses on which a coordinator listens.
#[derive(Debug, Clone, Copy)]
pub struct Addresses {
    /// Clients, agents, browsers.
    pub public: SocketAddr,
    /// The other coordinators.
    pub peers: SocketAddr,
    /// Plain text, demo only.
    pub reader: Option<SocketAddr>,
}

/// A running coordinator.
pub struct Running {
    pub(super) servers: Servers,
    pub(super) fault: FaultCell,
    pub(super) guard: Option<StoreGuard>,
    pub(super) stop: CancellationToken,
    pub(super) tasks: TaskTracker,
    pub(super) tls: quorate_platform::tls::TlsMaterial,
}

impl Running {
    /// Returns the replica's handle.
    pub fn handle(&self) -> &Handle {
        &self.servers.context.handle
    }

    /// Returns the signer's handle.
    pub fn signer(&self) -> &SignerHandle {
        &self.servers.context.signer
    }

    /// Returns a handle for liveness checks.
    pub fn pulse(&self) -> Pulse {
        Pulse { handle: self.handle().clone(), signer: self.signer().clone() }
    }

    /// Returns the listening addresses.
    pub fn addresses(&self) -> Addresses {
        self.servers.addresses
    }

    /// Waits until it has recovered and serves.
    pub async fn ready(&self) {
        self.servers.context.readiness.wait().await;
    }

    /// Resolves with the fault that stops this replica; the process then has to exit with 1.
    /// On a full disk it resolves only once there is room, so that outages are still paged.
    pub async fn faulted(&self) -> Arc<Fault> {
        let fault = self.fault.watch().wait().await;
        let notifier = &self.servers.context.notifier;
        if matches!(*fault, Fault::Disk { .. }) && notifier.must_outlast_full_disk() {
            self.end_raft().await;
            notifier.outlast_full_disk().await;
        }
        fault
    }

    /// Shuts down: becomes unready, transfers leadership, drains clients, stops Raft, drains peers
    /// and closes the files. Peers come after Raft, because their connections carry its streams.
    pub async fn shutdown(mut self) {
        self.servers.context.readiness.ready.send_replace(false);
        // Lost hosts take over nothing and close no connection, and the recovery waits for this.
        let is_survivor = self.handle().may_be_behind()
            && self.signer().hosts().status() == WaitStatus::Suspended;
        let limited = |usual| if is_survivor { DRAIN_SURVIVOR } else { usual };
        if !is_survivor {
            shutdown::hand_over(self.handle()).await;
        }
        self.servers.clients.end(limited(DRAIN)).await;
        self.stop.cancel();
        self.tasks.close();
        if timeout(DRAIN, join(self.tasks.wait(), self.signer().ended())).await.is_err() {
            tracing::warn!("some tasks did not end in time");
        }
        self.servers.context.presence.readings.save(self.handle(), true).await;
        self.end_raft().await;
        self.servers.peers.end(limited(DRAIN_PEERS)).await;
        self.close().await;
    }

    /// Stops at once, without transfer or drain, to test crashes. The files are closed so that
    /// another instance can open them.
    pub async fn abort(mut self) {
        self.servers.context.readiness.ready.send_replace(false);
        self.servers.clients.drain.cancel();
        self.servers.peers.drain.cancel();
        self.stop.cancel();
        self.tasks.close();
        self.end_raft().await;
        self.close().await;
    }

    async fn end_raft(&self) {
        if self.handle().raft().shutdown().await.is_err() {
            tracing::warn!("Raft stopped unexpectedly");
        }
    }

    async fn close(&mut self) {
        if let Some(guard) = self.guard.take() {
            guard.close().await;
        }
    }
}

//! The `Reachability` service: at the leader's request, connect to both ports of a coordinator.

use std::{sync::Arc, time::Duration};

use quorate_platform::{resolve, tls::coordinator_server_name};
use quorate_proto::{
    client::Dial,
    pb::raft::v1::{CheckRequest, CheckResponse, PortState, reachability_server::Reachability},
};
use tokio::{
    io::{self, AsyncWriteExt as _},
    sync::Semaphore,
    time::timeout,
};
use tokio_rustls::TlsConnector;
use tonic::{Request, Response, Status};

use crate::replica::{
    handle::Handle,
    raft::server::{check_envelope, peer_of},
};

/// Checks under way at once, so that a faulty peer cannot make this coordinator flood another.
const CHECKS_MAX: usize = 4;
/// The time that the other end gets to close a probe's connection.
const CLOSE_WITHIN: Duration = Duration::from_millis(200);

/// Probes other coordinators, only at the addresses in the configuration or the charter.
pub(crate) struct Prober {
    handle: Handle,
    dial: Dial,
    tls: TlsConnector,
    permits: Semaphore,
}

impl Prober {
    pub(crate) fn new(handle: Handle, dial: Dial, tls: Arc<rustls::ClientConfig>) -> Self {
        Self { handle, dial, tls: tls.into(), permits: Semaphore::new(CHECKS_MAX) }
    }

    /// Opens a new connection, because a firewall may still pass the established ones.
    pub(crate) async fn probe(&self, target: u64, address: Option<String>) -> PortState {
        if target == self.handle.own() {
            return PortState::Open;
        }
        let Some(address) = address else { return PortState::Unspecified };
        let connecting = Box::pin(async {
            let socket = (self.dial)(address.clone()).await?;
            self.tls.connect(coordinator_server_name(target), socket).await
        });
        let connected = resolve::timeout(self.handle.patience(), connecting).await;
        let mut stream = match connected.map_err(io::Error::other).and_then(|stream| stream) {
            Ok(stream) => stream,
            Err(error) => {
                tracing::debug!(peer = target, address, %error, "cannot connect to a coordinator");
                return PortState::Closed;
            }
        };
        // A reset would count as a failed handshake at the other end.
        let closing = Box::pin(async {
            stream.shutdown().await?;
            io::copy(&mut stream, &mut io::sink()).await
        });
        drop(timeout(CLOSE_WITHIN, closing).await);
        PortState::Open
    }
}

#[tonic::async_trait]
#[quorate_macros::cache_send_proofs]
impl Reachability for Prober {
    async fn check(
        &self,
        request: Request<CheckRequest>,
    ) -> Result<Response<CheckResponse>, Status> {
        let peer = peer_of(&request, &self.handle)?;
        let CheckRequest { envelope, target } = request.into_inner();
        check_envelope(&self.handle, peer, envelope.as_ref())?;
        let busy = |_| Status::unavailable("too many reachability checks are under way");
        let _permit = self.permits.try_acquire().map_err(busy)?;
        let (peer_port, public_port) = futures::join!(
            self.probe(target, self.handle.peers().address(target)),
            self.probe(target, self.handle.client_address(target)),
        );
        Ok(Response::new(CheckResponse {
            peer_port: peer_port.into(),
            public_port: public_port.into(),
            stalled: self.handle.is_stalled(),
        }))
    }
}

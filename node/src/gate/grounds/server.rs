//! The listener at which other members' gates ask this agent for statements.
//!
//! It also serves the metrics and health endpoints, so that an agent needs one port. A request that
//! begins with a capital letter is HTTP.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::id::KeyName;
use quorate_platform::blocking;
use quorate_platform::identity::Identity;
use quorate_platform::tls::{ClientAuth, TlsError, TlsMaterial};
use quorate_proto::boot_wait::Wait;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};
use tokio_rustls::TlsAcceptor;

use super::recall::RecallRequest;
use super::wire::{EXCHANGE, HostsRequest, LINE_BYTES_MAX};
use super::{Giver, StatementReply, StatementRequest};
use crate::telemetry::Telemetry;

/// The most open connections. One more closes the oldest, so idle ones cannot lock a gate out. After a
/// power loss the gates of all other members ask at once.
const CONNECTIONS_MAX: usize = 256;
/// The delay before binding again.
const REBIND: Duration = Duration::from_secs(5);
/// The delay after a failed `accept`.
const PAUSE: Duration = Duration::from_millis(100);

/// The statement listener of one agent.
pub(crate) struct Server {
    listen: SocketAddr,
    acceptor: TlsAcceptor,
}

impl Server {
    /// Prepares a listener that admits only certificates of the deployment's authority. A caller
    /// without one reaches only the health endpoints.
    pub(crate) fn new(listen: SocketAddr, tls: &TlsMaterial) -> Result<Self, TlsError> {
        let mut config = Arc::unwrap_or_clone(tls.server_config(ClientAuth::Optional)?);
        // HTTP clients get HTTP/1.1. Gates offer only `h2`, and then send a JSON line.
        config.alpn_protocols = vec![b"http/1.1".to_vec(), b"h2".to_vec()];
        Ok(Self { listen, acceptor: TlsAcceptor::from(Arc::new(config)) })
    }

    /// Serves until the future is dropped.
    pub(crate) async fn run(self, giver: Giver, wait: Wait, telemetry: Telemetry) {
        let telemetry = Arc::new(telemetry);
        let (listener, giver) = (self.bind().await, Arc::new(giver));
        let mut exchanges = JoinSet::new();
        let mut open: Vec<AbortHandle> = Vec::new();
        loop {
            let (stream, from) = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(why) => {
                    tracing::warn!(%why, "cannot accept a request for a peer statement");
                    tokio::time::sleep(PAUSE).await;
                    continue;
                }
            };
            while exchanges.try_join_next().is_some() {}
            open.retain(|exchange| !exchange.is_finished());
            if open.len() >= CONNECTIONS_MAX {
                open.remove(0).abort();
            }
            let (giver, telemetry) = (Arc::clone(&giver), Arc::clone(&telemetry));
            let exchange = exchange(stream, self.acceptor.clone(), giver, wait.clone(), telemetry);
            open.push(exchanges.spawn(async move {
                if let Ok(Err(why)) = tokio::time::timeout(EXCHANGE, exchange).await {
                    tracing::debug!(%from, %why, "a request for a peer statement failed");
                }
            }));
        }
    }

    /// Binds, however long that takes. The agent's other work does not depend on the listener.
    async fn bind(&self) -> TcpListener {
        let (listen, mut is_reported) = (self.listen, false);
        loop {
            match TcpListener::bind(listen).await {
                Ok(listener) => {
                    tracing::info!(%listen, "listening for requests for peer statements");
                    return listener;
                }
                Err(why) if !is_reported => {
                    is_reported = true;
                    tracing::error!(
                        %listen, %why,
                        "cannot listen for requests for peer statements, so other members need a \
                         permit to start while the coordinators are down; free the port, or change \
                         peer_statements.listen here and peer_statements.peers at the other agents"
                    );
                }
                Err(_) => {}
            }
            tokio::time::sleep(REBIND).await;
        }
    }
}

async fn exchange(
    stream: TcpStream,
    acceptor: TlsAcceptor,
    giver: Arc<Giver>,
    wait: Wait,
    telemetry: Arc<Telemetry>,
) -> io::Result<()> {
    let stream = acceptor.accept(stream).await?;
    let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let caller = certificate.and_then(|certificate| Identity::of_certificate(certificate).ok());
    let mut stream = BufReader::new(stream);
    if stream.fill_buf().await?.first().is_some_and(u8::is_ascii_uppercase) {
        return Box::pin(telemetry.serve(stream, caller)).await;
    }
    // The key name holds network and role; the giver looks it up among the charter's agents.
    let caller = caller.ok_or_else(|| io::Error::other("no usable client certificate"))?.key_name();
    let mut line = Vec::new();
    (&mut stream).take(LINE_BYTES_MAX).read_until(b'\n', &mut line).await?;
    let mut line = match serde_json::from_slice(&line) {
        Ok(HostsRequest { hosts }) => serde_json::to_vec(&wait.answer(&caller, &hosts))?,
        Err(_) if serde_json::from_slice::<RecallRequest>(&line).is_ok() => {
            serde_json::to_vec(&giver.recall())?
        }
        Err(_) => {
            serde_json::to_vec(&statement(giver, caller, serde_json::from_slice(&line)?).await?)?
        }
    };
    line.push(b'\n');
    stream.write_all(&line).await?;
    stream.shutdown().await
}

async fn statement(
    giver: Arc<Giver>,
    caller: KeyName,
    request: StatementRequest,
) -> io::Result<StatementReply> {
    let name = caller.clone();
    let reply = blocking::run(move || giver.reply(&name, &request)).await?;
    match &reply {
        StatementReply::Given { .. } => tracing::info!(%caller, "gave a peer statement"),
        StatementReply::Dead { why } | StatementReply::Withheld { why } => {
            tracing::warn!(%caller, %why, "refused a peer statement");
        }
    }
    Ok(reply)
}

//! The accept loop: connection limits, TLS handshake, caller identity and deadlines.
//!
//! tonic's own listener offers only HTTP/2 and none of these limits. Invariants:
//!
//! * at most `connections` are open, and `per_address` from one address; others are closed without
//!   a handshake;
//! * the handshake and the greeting after it have deadlines;
//! * on the peer port, other callers stay only long enough to be refused;
//! * a connection's caller comes only from its verified certificate;
//! * nothing more is read from a caller whose authority the charter has stopped pinning.

use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, SocketAddr},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use metrics::{counter, gauge};
use quorate_platform::tls::PeerCheck;
use quorate_proto::client::Io;
use rustls::{ServerConfig, pki_types::CertificateDer};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::{OwnedSemaphorePermit, Semaphore, mpsc},
    time::{Sleep, sleep, timeout},
};
use tokio_rustls::{TlsAcceptor, server::TlsStream};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::transport::server::Connected;

use super::deadline::Deadline;
use crate::{
    admission::{Connection, access::Caller},
    runtime::environment::Listener,
};

/// The time for which a refused connection is still read. Closing it with unread bytes would reset it, and
/// the caller would miss the alert that says why it is refused.
const LINGER: Duration = Duration::from_secs(1);

/// Limits of one listener.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    /// Connections open at once.
    pub connections: usize,
    /// The most connections from one address.
    pub per_address: usize,
    /// The handshake has to end within this time.
    pub handshake: Duration,
    /// HTTP/2's preface or the head of a first request has to come within this time after it.
    pub greeting: Duration,
    /// The time after which a non-coordinator is disconnected; `None` for never.
    pub strangers: Option<Duration>,
}

impl Limits {
    /// Returns the public listener's limits.
    pub(crate) fn public(connections: usize, per_address: usize) -> Self {
        Self {
            connections,
            per_address,
            handshake: Duration::from_secs(5),
            greeting: Duration::from_secs(10),
            strangers: None,
        }
    }

    /// Returns the peer listener's limits. One address may have enough for seven coordinators with
    /// four lanes each, doubled for reconnects. The total is several times that, so one address
    /// cannot lock coordinators out.
    pub(crate) fn peers() -> Self {
        Self { strangers: Some(Duration::from_secs(5)), ..Self::public(512, 64) }
    }
}

/// The way to identify the caller of a new connection.
#[derive(Clone)]
pub(crate) enum Authentication {
    /// TLS. A client without a certificate is [`Caller::Anonymous`].
    Tls(Arc<ServerConfig>),
    /// Plain text on loopback, with a fixed caller.
    Plain(Caller),
}

/// Accepts on `listener` until `stop` is cancelled. The stream ends then, and connections that are
/// open stay open until their server closes them.
pub(crate) fn accept(
    listener: Box<dyn Listener>,
    authentication: Authentication,
    limits: Limits,
    stop: CancellationToken,
) -> ReceiverStream<io::Result<Accepted>> {
    let (ready, accepted) = mpsc::channel(16);
    let (closed, departures) = mpsc::unbounded_channel();
    let acceptor = Acceptor {
        authentication,
        limits,
        permits: Arc::new(Semaphore::new(limits.connections)),
        open: BTreeMap::new(),
        closed,
        departures,
        ready,
    };
    quorate_platform::task::spawn(acceptor.run(listener, stop));
    ReceiverStream::new(accepted)
}

struct Acceptor {
    authentication: Authentication,
    limits: Limits,
    permits: Arc<Semaphore>,
    open: BTreeMap<IpAddr, usize>,
    closed: mpsc::UnboundedSender<IpAddr>,
    departures: mpsc::UnboundedReceiver<IpAddr>,
    ready: mpsc::Sender<io::Result<Accepted>>,
}

impl Acceptor {
    async fn run(mut self, listener: Box<dyn Listener>, stop: CancellationToken) {
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                Some(address) = self.departures.recv() => self.departed(address),
                arrived = listener.accept() => match arrived {
                    Ok((socket, remote)) => self.arrived(socket, remote),
                    // Out of file descriptors, or a connection that was reset before we took it:
                    // wait, or this loop spins on the same failure.
                    Err(error) => {
                        tracing::warn!(%error, "a connection could not be accepted");
                        sleep(Duration::from_millis(50)).await;
                    }
                },
            }
        }
    }

    fn arrived(&mut self, socket: Box<dyn Io>, remote: SocketAddr) {
        let from_address = self.open.get(&remote.ip()).copied().unwrap_or(0);
        let permit = match self.permits.clone().try_acquire_owned() {
            Ok(permit) if from_address < self.limits.per_address => permit,
            Ok(_) | Err(_) => {
                counter!("quorate_connections_refused_total").increment(1);
                return;
            }
        };
        *self.open.entry(remote.ip()).or_default() += 1;
        gauge!("quorate_connections").increment(1.0);
        let lease = Lease { address: remote.ip(), closed: self.closed.clone(), _permit: permit };
        quorate_platform::task::spawn(secure(
            socket,
            remote,
            self.authentication.clone(),
            self.limits,
            lease,
            self.ready.clone(),
        ));
    }

    fn departed(&mut self, address: IpAddr) {
        if let Some(count) = self.open.get_mut(&address) {
            *count -= 1;
            if *count == 0 {
                self.open.remove(&address);
            }
        }
    }
}

/// Counts a connection as open until it is dropped.
struct Lease {
    address: IpAddr,
    closed: mpsc::UnboundedSender<IpAddr>,
    _permit: OwnedSemaphorePermit,
}

impl Drop for Lease {
    fn drop(&mut self) {
        gauge!("quorate_connections").decrement(1.0);
        if self.closed.send(self.address).is_err() {
            tracing::trace!("the acceptor has stopped");
        }
    }
}

async fn secure(
    socket: Box<dyn Io>,
    remote: SocketAddr,
    authentication: Authentication,
    limits: Limits,
    lease: Lease,
    ready: mpsc::Sender<io::Result<Accepted>>,
) {
    let (stream, caller) = match authentication {
        Authentication::Plain(caller) => (Stream::Plain(socket), caller),
        Authentication::Tls(config) => {
            let limit = quorate_platform::pace::extend(limits.handshake);
            match timeout(limit, TlsAcceptor::from(config).accept(socket).into_fallible()).await {
                Ok(Ok(stream)) => {
                    let caller = Caller::of(stream.get_ref().1.peer_certificates());
                    (Stream::Tls(Box::new(stream)), caller)
                }
                Ok(Err((error, mut socket))) => {
                    counter!("quorate_tls_handshake_failures_total").increment(1);
                    tracing::debug!(%remote, %error, "a TLS handshake failed");
                    drop(
                        timeout(LINGER, tokio::io::copy(&mut socket, &mut tokio::io::sink())).await,
                    );
                    return;
                }
                Err(_) => {
                    counter!("quorate_tls_handshake_failures_total").increment(1);
                    tracing::debug!(%remote, "a TLS handshake took too long");
                    return;
                }
            }
        }
    };
    let deadline = match limits.strangers {
        Some(stay) if !caller.is_coordinator() => Deadline::for_stranger(stay),
        Some(_) | None => Deadline::for_greeting(quorate_platform::pace::extend(limits.greeting)),
    };
    let connection = Connection { remote, caller };
    let accepted = Accepted {
        stream,
        connection,
        deadline: Some(deadline),
        end: None,
        check: None,
        _lease: lease,
    };
    // The server has gone: the connection is closed by dropping it.
    drop(ready.send(Ok(accepted)).await);
}

enum Stream {
    Plain(Box<dyn Io>),
    Tls(Box<TlsStream<Box<dyn Io>>>),
}

/// An accepted connection with its caller and deadline.
pub(crate) struct Accepted {
    stream: Stream,
    connection: Connection,
    deadline: Option<Deadline>,
    end: Option<Pin<Box<Sleep>>>,
    check: Option<PeerCheck>,
    _lease: Lease,
}

impl Accepted {
    /// Makes reads fail after `lifetime`, which closes the connection.
    pub(crate) fn closing_after(self, lifetime: Option<Duration>) -> Self {
        Self { end: lifetime.map(|lifetime| Box::pin(sleep(lifetime))), ..self }
    }

    /// Makes reads fail once `check` refuses the caller's certificate.
    pub(crate) fn checked_by(self, check: PeerCheck) -> Self {
        Self { check: Some(check), ..self }
    }

    /// Returns the caller's verified certificates.
    pub(crate) fn chain(&self) -> &[CertificateDer<'static>] {
        let Stream::Tls(stream) = &self.stream else { return &[] };
        stream.get_ref().1.peer_certificates().unwrap_or_default()
    }

    fn check_caller(&mut self) -> io::Result<()> {
        let (Some(check), Stream::Tls(stream)) = (&mut self.check, &self.stream) else {
            return Ok(());
        };
        check.check(stream.get_ref().1.peer_certificates().unwrap_or_default())
    }
}

impl Connected for Accepted {
    type ConnectInfo = Connection;

    fn connect_info(&self) -> Connection {
        self.connection.clone()
    }
}

impl AsyncRead for Accepted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.end.as_mut().is_some_and(|end| end.as_mut().poll(context).is_ready()) {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        let before = buffer.filled().len();
        let read = match &mut self.stream {
            Stream::Plain(stream) => Pin::new(stream).poll_read(context, buffer),
            Stream::Tls(stream) => Pin::new(stream).poll_read(context, buffer),
        };
        // Only new input closes the connection, so the amendment's own caller still gets its answer.
        if buffer.filled().len() > before
            && let Err(refused) = self.check_caller()
        {
            tracing::info!(remote = %self.connection.remote, %refused, "closed a connection after an amendment");
            buffer.set_filled(before);
            return Poll::Ready(Err(refused));
        }
        let Some(deadline) = &mut self.deadline else { return read };
        if deadline.is_satisfied_by(&buffer.filled()[before..]) {
            self.deadline = None;
        } else if deadline.poll_over(context).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        read
    }
}

impl AsyncWrite for Accepted {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match &mut self.stream {
            Stream::Plain(stream) => Pin::new(stream).poll_write(context, bytes),
            Stream::Tls(stream) => Pin::new(stream).poll_write(context, bytes),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.stream {
            Stream::Plain(stream) => Pin::new(stream).poll_flush(context),
            Stream::Tls(stream) => Pin::new(stream).poll_flush(context),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.stream {
            Stream::Plain(stream) => Pin::new(stream).poll_shutdown(context),
            Stream::Tls(stream) => Pin::new(stream).poll_shutdown(context),
        }
    }
}

//! One HTTP/2 connection to one coordinator: TCP, TLS, the identity of the other end, keepalive.

use std::error::Error;
use std::fmt;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use quorate_attest::id::NetworkName;
use rustls::ClientConfig;
use thiserror::Error as ThisError;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tonic::transport::{Channel, Endpoint as TonicEndpoint};

use quorate_platform::identity::{Identity, IdentityError};
use quorate_platform::resolve;
use quorate_platform::tls::{TlsError, TlsMaterial, coordinator_server_name};

/// The address of one coordinator.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Endpoint {
    /// Raft node id: the name that its certificate must carry.
    pub id: u64,
    /// `host:port`.
    pub address: String,
}

impl Endpoint {
    /// Returns the address as a URI. No name is looked up.
    pub fn uri(&self) -> Result<http::Uri, BadAddress> {
        let uri = format!("http://{}", self.address).parse::<http::Uri>().ok();
        uri.filter(|uri| {
            uri.host().is_some_and(|host| !host.is_empty()) && uri.port_u16().is_some()
        })
        .ok_or_else(|| BadAddress { address: self.address.clone() })
    }
}

/// A byte stream to a coordinator.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// A pending connection.
pub type Dialing = Pin<Box<dyn Future<Output = io::Result<Box<dyn Io>>> + Send>>;

/// A function that connects to `host:port`. The default is TCP; a simulation supplies its own.
pub type Dial = Arc<dyn Fn(String) -> Dialing + Send + Sync>;

/// The transport security of a connection.
#[derive(Clone)]
pub enum Transport {
    /// Mutual TLS. The peer must be the dialed coordinator of this network.
    Tls {
        /// Our certificate and the authority.
        config: Arc<ClientConfig>,
        /// Our network.
        network: NetworkName,
    },
    /// No TLS. Only for the demo's loopback listener.
    PlainText,
}

impl Transport {
    /// Configures mutual TLS with `material`.
    ///
    /// # Errors
    /// The certificate, key and authority do not match.
    pub fn tls(material: &TlsMaterial) -> Result<Self, TlsError> {
        Ok(Self::Tls {
            config: material.client_config()?,
            network: material.identity().network().clone(),
        })
    }
}

/// The time for which late frames of a cancelled call are ignored. HTTP/2's default of one second
/// is real time, which must not affect a simulation.
pub const REMEMBER_GIVEN_UP: Duration = Duration::from_secs(600);

/// Timeouts of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChannelOptions {
    /// TCP and TLS together, without the name lookup.
    pub connect_timeout: Duration,
    /// The HTTP/2 ping interval, also while idle. Only pings detect a stopped or partitioned peer.
    pub keep_alive_interval: Duration,
    /// The timeout of a ping.
    pub keep_alive_timeout: Duration,
}

impl Default for ChannelOptions {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_secs(3),
            keep_alive_interval: Duration::from_secs(2),
            keep_alive_timeout: Duration::from_secs(2),
        }
    }
}

/// A failure to connect. Nothing was sent.
#[derive(Debug, ThisError)]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum DialError {
    /// TCP or TLS failed.
    #[error("cannot connect to {address}")]
    Io { address: String, source: io::Error },
    #[error("{address} did not answer within {} ms", after.as_millis())]
    Timeout { address: String, after: Duration },
    #[error("{address} is not coordinator {wanted}: {found}")]
    WrongPeer { address: String, wanted: u64, found: WrongPeer },
}

/// The unexpected peer of a connection.
#[derive(Debug, ThisError)]
pub enum WrongPeer {
    /// Its certificate names no identity of our network.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// Another identity of this network.
    #[error("it is {0}")]
    Other(Identity),
    /// It showed no certificate.
    #[error("it showed no certificate")]
    NoCertificate,
}

/// An address that is not `host:port`.
#[derive(Debug, Clone, PartialEq, Eq, ThisError)]
#[error("`{address}` is not host:port")]
pub struct BadAddress {
    /// The text.
    pub address: String,
}

/// Creates a channel that connects on first use and reconnects as needed.
pub fn channel(
    endpoint: &Endpoint,
    transport: &Transport,
    options: ChannelOptions,
    dial: &Dial,
) -> Result<Channel, BadAddress> {
    observed_channel(endpoint, transport, options, dial, Arc::default())
}

/// Like [`channel`], and sets `connected` before the first byte of a call can be sent.
pub(super) fn observed_channel(
    endpoint: &Endpoint,
    transport: &Transport,
    options: ChannelOptions,
    dial: &Dial,
    connected: Arc<AtomicBool>,
) -> Result<Channel, BadAddress> {
    let uri = endpoint.uri()?;
    let (endpoint, transport, dial) = (endpoint.clone(), transport.clone(), Arc::clone(dial));
    let connector = tower::service_fn(move |_: http::Uri| {
        let (endpoint, transport, dial) = (endpoint.clone(), transport.clone(), Arc::clone(&dial));
        let connected = Arc::clone(&connected);
        async move {
            let limit = quorate_platform::pace::extend(options.connect_timeout);
            match resolve::timeout(limit, Box::pin(connect(&endpoint, &transport, &dial))).await {
                Ok(stream) => {
                    connected.fetch_or(stream.is_ok(), Ordering::SeqCst);
                    stream.map(TokioIo::new)
                }
                Err(_) => {
                    Err(DialError::Timeout { address: endpoint.address.clone(), after: limit })
                }
            }
        }
    });
    Ok(TonicEndpoint::from(uri)
        .http2_keep_alive_interval(options.keep_alive_interval)
        .keep_alive_timeout(options.keep_alive_timeout)
        .keep_alive_while_idle(true)
        .http2_reset_stream_duration(REMEMBER_GIVEN_UP)
        .connect_with_connector_lazy(connector))
}

/// Plain TCP.
#[must_use]
pub fn tcp() -> Dial {
    Arc::new(|address| {
        Box::pin(async move {
            let stream = resolve::connect(&address).await?;
            stream.set_nodelay(true)?;
            Ok(Box::new(stream) as Box<dyn Io>)
        })
    })
}

async fn connect(
    endpoint: &Endpoint,
    transport: &Transport,
    dial: &Dial,
) -> Result<Box<dyn Io>, DialError> {
    let failed = |source| DialError::Io { address: endpoint.address.clone(), source };
    let stream = dial(endpoint.address.clone()).await.map_err(failed)?;
    match transport {
        Transport::PlainText => Ok(stream),
        Transport::Tls { config, network } => {
            let connector = TlsConnector::from(Arc::clone(config));
            let name = coordinator_server_name(endpoint.id);
            let stream = connector.connect(name, stream).await.map_err(failed)?;
            check_peer(stream.get_ref().1.peer_certificates(), network, endpoint.id).map_err(
                |found| DialError::WrongPeer {
                    address: endpoint.address.clone(),
                    wanted: endpoint.id,
                    found,
                },
            )?;
            Ok(Box::new(stream))
        }
    }
}

/// Checks the peer's URI identity. The handshake checked only its DNS name.
fn check_peer(
    chain: Option<&[rustls::pki_types::CertificateDer<'_>]>,
    network: &NetworkName,
    id: u64,
) -> Result<(), WrongPeer> {
    let certificate = chain.and_then(<[_]>::first).ok_or(WrongPeer::NoCertificate)?;
    let identity = Identity::of_certificate(certificate)?.in_network(network)?;
    if identity.node_id() == Some(id) { Ok(()) } else { Err(WrongPeer::Other(identity)) }
}

/// Returns whether the call failed before anything was sent.
pub(super) fn never_sent(status: &tonic::Status) -> bool {
    causes(status).any(|cause| cause.is::<DialError>())
}

/// Returns the innermost cause of a transport failure.
pub(super) fn root_cause(status: &tonic::Status) -> String {
    let dial = causes(status).find(|cause| cause.is::<DialError>());
    match (dial, causes(status).last()) {
        (Some(dial), Some(last)) if !std::ptr::addr_eq(dial, last) => format!("{dial}: {last}"),
        (Some(only), _) => only.to_string(),
        (None, Some(last)) => format!("{}: {last}", status.message()),
        (None, None) => status.message().to_owned(),
    }
}

/// Returns the kind of the operating system's error behind a failed call, if there is one.
pub(super) fn os_error(status: &tonic::Status) -> Option<io::ErrorKind> {
    let mut errors = causes(status).filter_map(|cause| cause.downcast_ref::<io::Error>());
    errors.find(|error| error.raw_os_error().is_some()).map(io::Error::kind)
}

pub(super) fn causes(status: &tonic::Status) -> impl Iterator<Item = &(dyn Error + 'static)> {
    std::iter::successors(status.source(), |&cause| cause.source())
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tls { network, .. } => f.debug_struct("Tls").field("network", network).finish(),
            Self::PlainText => f.write_str("PlainText"),
        }
    }
}

//! The proxy between a Byzantine coordinator and all other parties.
//!
//! It terminates each TLS connection and opens another: outwards with the coordinator's key, and inwards with the other
//! party's. Neither side can detect it.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use futures::future::BoxFuture;
use quorate_coordinator::runtime::environment::{Environment, Listener};
use quorate_platform::identity::Identity;
use quorate_platform::tls::{ClientAuth, TlsMaterial, coordinator_server_name};
use quorate_proto::client::{Dial, Io};
use tokio::io::{DuplexStream, duplex};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::lie::Forger;
use super::relay::{Direction, relay};
use crate::sim::genesis::host;

/// Bytes on the way between the coordinator and its proxy.
const BUFFER: usize = 1 << 20;

/// The proxy of one coordinator. Clones are the same one.
#[derive(Clone)]
pub struct Proxy(Arc<Inner>);

struct Inner {
    id: u64,
    /// All TLS identities, by URI.
    everybody: BTreeMap<String, TlsMaterial>,
    forger: Arc<Forger>,
}

impl fmt::Debug for Proxy {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "the proxy of {}", host(self.0.id))
    }
}

impl Proxy {
    /// Returns the proxy of coordinator `id`, which can impersonate every party.
    #[must_use]
    pub fn new(id: u64, everybody: BTreeMap<String, TlsMaterial>, forger: Forger) -> Self {
        Self(Arc::new(Inner { id, everybody, forger: Arc::new(forger) }))
    }

    /// Returns the same environment with every connection routed through this proxy.
    #[must_use]
    pub fn before(&self, environment: Environment) -> Environment {
        let (proxy, outside) = (self.clone(), environment.dial);
        let dial: Dial = Arc::new(move |address| {
            let (proxy, outside) = (proxy.clone(), outside(address.clone()));
            Box::pin(async move {
                let outside = outside.await?;
                let (near, far) = duplex(BUFFER);
                tokio::spawn(async move { proxy.speak(&address, far, outside).await });
                Ok(Box::new(near) as Box<dyn Io>)
            })
        });
        let (proxy, outside) = (self.clone(), environment.listen);
        let listen = move |address| -> BoxFuture<'static, io::Result<Box<dyn Listener>>> {
            let (proxy, outside) = (proxy.clone(), outside(address));
            Box::pin(async move {
                Ok(Box::new(ProxyListener { proxy, outside: outside.await? }) as Box<dyn Listener>)
            })
        };
        Environment { dial, listen: Arc::new(listen), ..environment }
    }

    fn identity(&self, of: u64) -> io::Result<&TlsMaterial> {
        let is_it = |material: &&TlsMaterial| material.identity().node_id() == Some(of);
        self.0.everybody.values().find(is_it).ok_or(io::ErrorKind::NotFound.into())
    }

    fn words(&self, to: Option<u64>) -> Direction {
        Direction { forger: Arc::clone(&self.0.forger), to }
    }

    /// Relays an outgoing connection.
    async fn speak(&self, to: &str, far: DuplexStream, outside: Box<dyn Io>) -> io::Result<()> {
        let name = to.split(':').next().and_then(|host| host.strip_prefix('c'));
        let id = name.and_then(|id| id.parse().ok()).ok_or(io::ErrorKind::InvalidInput)?;
        let posing = self.identity(id)?.server_config(ClientAuth::Required);
        let asking = TlsAcceptor::from(posing.map_err(io::Error::other)?).accept(far);
        let own = self.identity(self.0.id)?.client_config().map_err(io::Error::other)?;
        let answering = TlsConnector::from(own).connect(coordinator_server_name(id), outside);
        let (asking, answering) = tokio::try_join!(asking, answering)?;
        relay(asking, answering, self.words(Some(id))).await.map_err(io::Error::other)
    }

    /// Relays an incoming connection.
    async fn hear(&self, outside: Box<dyn Io>, far: DuplexStream) -> io::Result<()> {
        let own = self.identity(self.0.id)?.server_config(ClientAuth::Required);
        let asking = TlsAcceptor::from(own.map_err(io::Error::other)?).accept(outside).await?;
        let caller = asking.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let caller = caller.ok_or(io::ErrorKind::PermissionDenied)?;
        let caller = Identity::of_certificate(caller).map_err(io::Error::other)?;
        let posing = self.0.everybody.get(&caller.uri()).ok_or(io::ErrorKind::NotFound)?;
        let posing = TlsConnector::from(posing.client_config().map_err(io::Error::other)?);
        let answering = posing.connect(coordinator_server_name(self.0.id), far).await?;
        relay(asking, answering, self.words(None)).await.map_err(io::Error::other)
    }
}

struct ProxyListener {
    proxy: Proxy,
    outside: Box<dyn Listener>,
}

impl Listener for ProxyListener {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Box<dyn Io>, SocketAddr)>> {
        Box::pin(async {
            let (outside, remote) = self.outside.accept().await?;
            let (near, far) = duplex(BUFFER);
            let proxy = self.proxy.clone();
            tokio::spawn(async move { proxy.hear(outside, far).await });
            Ok((Box::new(near) as Box<dyn Io>, remote))
        })
    }

    fn address(&self) -> io::Result<SocketAddr> {
        self.outside.address()
    }
}

//! The listeners: public (gRPC and HTTP on one port), peers, and plain text for a demo's readers.

use std::{io, sync::Arc, time::Duration};

use futures::{Stream, TryStreamExt as _};
use metrics::{gauge, histogram};
use quorate_platform::{
    identity::{Identity, Role},
    tls::{ClientAuth, PeerCheck, TlsMaterial},
};
use quorate_proto::pb::{
    raft::v1::{
        amendments_server::AmendmentsServer, evidence_copies_server::EvidenceCopiesServer,
        exchange_server::ExchangeServer as ExchangeService, raft_server,
        reachability_server::ReachabilityServer,
    },
    v1::hosts_server::HostsServer,
};
use quorate_store::{CommitObserver, codec::MESSAGE_BYTES_MAX};
use tokio::time::{Instant, timeout};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tonic::{
    service::Routes,
    transport::{Server, server::Router},
};
use tower::layer::util::Stack;

use crate::{
    admission::{AdmissionLayer, access::Caller},
    api::{
        board,
        call_layer::CallLayer,
        grpc::{
            self, Context,
            mailbox::{MailboxService, Mode},
        },
        http,
    },
    app::{Addresses, StartError, bind},
    notify::Certificates,
    replica::raft::server::RaftServer,
    runtime::{
        config::Config,
        environment::{Environment, Listener},
    },
    signer::exchange::{self, ExchangeServer},
    tasks::handover::probe::Prober,
    transport::accept::{Accepted, Authentication, Limits, accept},
};

/// Streams one client connection may have open.
pub(crate) const STREAMS_MAX: u32 = 64;
/// Streams one peer connection may have open.
pub(crate) const PEER_STREAMS_MAX: u32 = 256;
/// A unary call has to be answered within this time.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Header lists of HTTP/2.
pub(crate) const HEADERS_BYTES_MAX: u32 = 16 * 1024;
/// Between two PINGs to the other end, and how long it may take to answer one.
pub(crate) const PING_EVERY: Duration = Duration::from_secs(10);
pub(crate) const PING_TIMEOUT: Duration = Duration::from_secs(10);
/// A client connection gets GOAWAY at this age; watches resume by index.
pub(crate) const AGE: Duration = Duration::from_secs(600);
/// The time between that GOAWAY and the close.
pub(crate) const AGE_GRACE: Duration = Duration::from_secs(30);

pub(super) const LIFETIME: Option<Duration> = Some(AGE.saturating_add(AGE_GRACE));

/// Builds a server that sends GOAWAY at [`AGE`]. The connection ends itself after its [`LIFETIME`],
/// because tonic sends no GOAWAY at all when its own grace period is set.
fn aging_server() -> Server {
    Server::builder().max_connection_age(AGE)
}

/// Builds a server with the public port's limits.
pub(super) fn public_server() -> Server {
    aging_server()
        .accept_http1(true)
        .max_concurrent_streams(STREAMS_MAX)
        .concurrency_limit_per_connection(STREAMS_MAX as usize)
        .load_shed(true)
        .http2_keepalive_interval(Some(PING_EVERY))
        .http2_keepalive_timeout(Some(PING_TIMEOUT))
        .http2_max_header_list_size(HEADERS_BYTES_MAX)
}

/// The listeners to start.
pub(crate) struct ListenerPlan<'a> {
    pub(crate) config: &'a Config,
    pub(crate) environment: &'a Environment,
    pub(crate) tls: &'a TlsMaterial,
    pub(crate) context: Context,
    pub(crate) server: RaftServer,
    pub(crate) admission: AdmissionLayer,
    /// Clients: ended first.
    pub(crate) clients: ListenerGroup,
    /// The other coordinators: ended after Raft, whose streams they hold open.
    pub(crate) peers: ListenerGroup,
}

/// The listeners, and the state of the services behind them.
pub(super) struct Servers {
    pub(super) context: Context,
    pub(super) clients: ListenerGroup,
    pub(super) peers: ListenerGroup,
    pub(super) addresses: Addresses,
}

/// A group of listener tasks and their stop signal.
#[derive(Debug, Clone, Default)]
pub(crate) struct ListenerGroup {
    pub(crate) tasks: TaskTracker,
    pub(crate) drain: CancellationToken,
}

impl ListenerGroup {
    /// Stops accepting, and waits a limited time for open connections to end.
    pub(crate) async fn end(&self, patience: Duration) {
        self.drain.cancel();
        self.tasks.close();
        if timeout(patience, self.tasks.wait()).await.is_err() {
            tracing::warn!(?patience, "some connections were not drained in time");
        }
    }

    fn spawn(
        &self,
        name: &'static str,
        router: Router<Layers>,
        listener: Box<dyn Listener>,
        (authentication, check, seen): (Authentication, PeerCheck, Option<Certificates>),
        limits: Limits,
        lifetime: Option<Duration>,
    ) {
        let accepted = accept(listener, authentication, limits, self.drain.clone());
        let accepted = accepted.map_ok(move |connection| {
            if let Some(seen) = &seen {
                seen.note(connection.chain());
            }
            connection.closing_after(lifetime).checked_by(check.clone())
        });
        self.tasks.spawn(serve(name, router, accepted, self.drain.clone()));
    }
}

impl ListenerPlan<'_> {
    /// Binds every listener and serves them.
    pub(super) async fn listen(self) -> Result<Servers, StartError> {
        if let Some(not_after) = grpc::tls_not_after(&self.config.tls.certificate) {
            gauge!("quorate_tls_certificate_not_after_timestamp_seconds").set(not_after);
        }
        let public = bind(self.environment, self.config.listen).await?;
        let peers = bind(self.environment, self.config.peer_listen).await?;
        let reader = match self.config.reader_listen {
            Some(address) => Some(bind(self.environment, address).await?),
            None => None,
        };
        let local = |listener: &dyn Listener| {
            listener.address().map_err(|source| crate::app::io_error("a listener".into(), source))
        };
        let addresses = Addresses {
            public: local(&*public)?,
            peers: local(&*peers)?,
            reader: reader.as_deref().map(local).transpose()?,
        };
        let routes = self.public_routes()?.into_axum_router();
        let pages = board::embedded(self.context.clone());
        let tls = self.tls.server_config(ClientAuth::Optional)?;
        let limits = Limits::public(
            self.config.limits.connections,
            self.config.limits.connections_per_address,
        );
        let (check, seen) = (self.tls.peer_check()?, self.context.notifier.certificates());
        let authentication = (Authentication::Tls(tls), check.clone(), seen.clone());
        self.clients.spawn(
            "public",
            self.public(routes.clone().merge(pages.clone()).into()),
            public,
            authentication,
            limits,
            LIFETIME,
        );
        if let Some(listener) = reader {
            let caller = plain_reader(&self.context)?;
            let authentication = (Authentication::Plain(caller), check.clone(), None);
            self.clients.spawn(
                "reader",
                self.public(routes.merge(board::local_hosts_only(pages, Vec::new())).into()),
                listener,
                authentication,
                limits,
                LIFETIME,
            );
        }
        let tls = self.tls.server_config(ClientAuth::Required)?;
        let authentication = (Authentication::Tls(tls), check, seen);
        self.peers.spawn(
            "peers",
            self.peer_router()?,
            peers,
            authentication,
            Limits::peers(),
            None,
        );
        Ok(Servers { context: self.context, clients: self.clients, peers: self.peers, addresses })
    }

    fn public_routes(&self) -> Result<Routes, StartError> {
        let Context { handle, notifier, .. } = &self.context;
        let alerts = http::alertmanager::router(handle.clone(), notifier.settings.token);
        let router = http::router(self.context.clone()).merge(alerts);
        let mailbox = MailboxService::new(
            self.config,
            self.environment.clock.clone(),
            self.context.signer.hosts().clone(),
            Mode::Running { handle: self.context.handle.clone(), since: Instant::now() },
        );
        grpc::routes(mailbox.add_to(Routes::from(router)), &self.context, self.config.reflection)
            .map_err(|error| StartError::Reflection(error.to_string()))
    }

    fn call_layer(&self, limit: Option<Duration>) -> CallLayer {
        let (clock, handle) = (self.environment.clock.clone(), self.context.handle.clone());
        CallLayer { limit, clock, handle }
    }

    fn public(&self, routes: Routes) -> Router<Layers> {
        public_server()
            .layer(self.call_layer(Some(CALL_TIMEOUT)))
            .layer(self.admission.clone())
            .add_routes(routes)
    }

    fn peer_router(&self) -> Result<Router<Layers>, StartError> {
        let raft = raft_server::RaftServer::new(self.server.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        let Context { handle, signer, verifiers, .. } = self.context.clone();
        let exchange = ExchangeService::new(ExchangeServer { handle, signer, verifiers })
            .max_decoding_message_size(exchange::MESSAGE_BYTES_MAX);
        let evidence = EvidenceCopiesServer::new(self.context.clone())
            .max_decoding_message_size(grpc::REQUEST_BYTES_MAX);
        let amendments = AmendmentsServer::new(self.context.clone())
            .max_decoding_message_size(grpc::amendments::MESSAGE_BYTES_MAX);
        let prober = Prober::new(
            self.context.handle.clone(),
            self.environment.dial.clone(),
            self.tls.client_config()?,
        );
        let reachability =
            ReachabilityServer::new(prober).max_decoding_message_size(grpc::SMALL_BYTES_MAX);
        let hosts =
            HostsServer::new(self.context.clone()).max_decoding_message_size(grpc::SMALL_BYTES_MAX);
        let routes = Routes::new(raft)
            .add_service(hosts)
            .add_service(exchange)
            .add_service(amendments)
            .add_service(evidence)
            .add_service(reachability);
        Ok(Server::builder()
            .max_concurrent_streams(PEER_STREAMS_MAX)
            // The dialing side detects dead peers itself; this only cleans up.
            .http2_keepalive_interval(Some(PING_EVERY))
            .http2_keepalive_timeout(Some(PING_TIMEOUT))
            .http2_max_header_list_size(HEADERS_BYTES_MAX)
            .layer(self.call_layer(None))
            .layer(self.admission.clone())
            .add_routes(routes))
    }
}

/// The call layer stands outside admission control, so that its refusals are counted.
type Layers = Stack<AdmissionLayer, Stack<CallLayer, tower::layer::util::Identity>>;

/// Returns the caller on the plain-text listener of a demo.
fn plain_reader(context: &Context) -> Result<Caller, StartError> {
    let network = context.handle.network().clone();
    let identity = Identity::new(network, Role::Reader, "demo")
        .map_err(|error| StartError::Tls(error.into()))?;
    Ok(Caller::Known(identity))
}

async fn serve(
    listener: &'static str,
    router: Router<Layers>,
    accepted: impl Stream<Item = io::Result<Accepted>>,
    drain: CancellationToken,
) {
    let served =
        router.serve_with_incoming_shutdown(accepted, async move { drain.cancelled().await }).await;
    if let Err(error) = served {
        tracing::error!(listener, %error, "a listener ended");
    }
}

/// Records how long durable commits take.
pub(crate) fn commit_observer() -> CommitObserver {
    Arc::new(|_, elapsed: Duration| {
        histogram!("quorate_store_fsync_seconds").record(elapsed.as_secs_f64());
    })
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use futures::future::BoxFuture;
    use quorate_proto::client::Io;
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex},
        sync::{Mutex, mpsc},
    };

    use super::*;

    /// A fake listener for in-memory connections, so that the test's clock can be paused.
    struct InMemory(Mutex<mpsc::Receiver<DuplexStream>>);

    impl Listener for InMemory {
        fn accept(&self) -> BoxFuture<'_, io::Result<(Box<dyn Io>, SocketAddr)>> {
            Box::pin(async {
                let stream = self.0.lock().await.recv().await.unwrap();
                Ok((Box::new(stream) as Box<dyn Io>, self.address()?))
            })
        }

        fn address(&self) -> io::Result<SocketAddr> {
            Ok(SocketAddr::from(([127, 0, 0, 1], 1)))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_old_connection_gets_goaway_and_is_closed_after_the_grace() {
        const GOAWAY: u8 = 7;
        let ((dial, dialed), (mut client, server)) = (mpsc::channel(1), duplex(4_096));
        dial.send(server).await.unwrap();
        let (listener, authentication) =
            (InMemory(dialed.into()), Authentication::Plain(Caller::Anonymous));
        let accepted =
            accept(Box::new(listener), authentication, Limits::public(1, 1), Default::default());
        let accepted = accepted.map_ok(|connection| connection.closing_after(LIFETIME));
        tokio::spawn(aging_server().add_routes(Routes::default()).serve_with_incoming(accepted));
        // The preface and empty SETTINGS. This client ignores the GOAWAY.
        client.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.unwrap();
        let (begun, mut goaway, mut header) = (Instant::now(), None, [0; 9]);
        while timeout(AGE * 2, client.read_exact(&mut header)).await.unwrap().is_ok() {
            let length = usize::from(u16::from_be_bytes([header[1], header[2]]));
            client.read_exact(&mut vec![0; length]).await.unwrap();
            if header[3] == GOAWAY {
                goaway.get_or_insert(begun.elapsed().as_secs());
            }
        }
        assert_eq!((goaway, begun.elapsed().as_secs()), (Some(600), 630));
    }
}

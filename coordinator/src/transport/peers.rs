//! Channels to the other coordinators, one per peer and lane.
//!
//! Separate lanes keep a snapshot from delaying heartbeats into an election. A channel dials only
//! on a request. The TLS name is the peer's own, so a wrong address fails the handshake instead of
//! reaching a wrong peer.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt, io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use hyper_util::rt::TokioIo;
use metrics::counter;
use quorate_platform::{pace, resolve};
use quorate_proto::{
    client::{Dial, Dialing, Io, REMEMBER_GIVEN_UP},
    pb::{
        raft::v1::{
            amendments_client::AmendmentsClient, evidence_copies_client::EvidenceCopiesClient,
            exchange_client::ExchangeClient, raft_client::RaftClient,
            reachability_client::ReachabilityClient,
        },
        v1::hosts_client::HostsClient,
    },
};
use quorate_store::codec::MESSAGE_BYTES_MAX;
use rustls::pki_types::ServerName;
use tokio::sync::watch;
use tokio_rustls::TlsConnector;
use tonic::{
    Status,
    transport::{Channel, Endpoint, Uri},
};
use tower::service_fn;

use super::{envelope::EnvelopeContext, tempo::Tempo};

/// Dialing and the TLS handshake together have to end within this time, without the name lookup.
const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
/// HTTP/2 keep-alive detects a dead peer during a request sooner than TCP would. Idle lanes are not
/// pinged, which would dominate an idle coordinator's work.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(1);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(2);

/// The traffic that a channel carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// AppendEntries and votes.
    Log,
    /// Heartbeats.
    Heartbeat,
    /// Snapshots.
    Snapshot,
    /// Forwarded proposals and read indexes.
    Call,
    /// Cosignatures, refusals, rollback questions, reachability checks.
    Exchange,
}

impl Lane {
    const ALL: [Self; 5] = [Self::Log, Self::Heartbeat, Self::Snapshot, Self::Call, Self::Exchange];
}

/// A coordinator has no address in this coordinator's configuration.
#[derive(Debug, Clone, Copy, thiserror::Error)]
#[error("coordinator {id} has no address in this coordinator's configuration (key peers.{id})")]
pub struct UnknownPeer {
    /// Its id.
    pub id: u64,
}

/// The other coordinators. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Peers {
    inner: Arc<Inner>,
}

struct Inner {
    envelopes: EnvelopeContext,
    /// Only grows, and an id keeps its address.
    known: watch::Sender<BTreeMap<u64, Peer>>,
    /// The coordinators that this host's owner keeps out of Raft.
    ignored: watch::Sender<BTreeSet<u64>>,
    tls: Arc<rustls::ClientConfig>,
    dial: Dial,
    tempo: Tempo,
}

impl fmt::Debug for Inner {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_map().entries(self.known.borrow().iter()).finish()
    }
}

#[derive(Debug)]
struct Peer {
    address: String,
    channels: BTreeMap<Lane, Channel>,
    dials: Arc<AtomicU64>,
    /// The highest term in which it granted us its Raft vote, since our start.
    voted: AtomicU64,
}

impl Peers {
    /// Creates channels to all other `addresses`, without dialing.
    pub fn new(
        envelopes: EnvelopeContext,
        addresses: &BTreeMap<u64, String>,
        tls: Arc<rustls::ClientConfig>,
        dial: &Dial,
    ) -> Self {
        let (known, ignored) = Default::default();
        let (dial, tempo) = (dial.clone(), Tempo::default());
        let peers = Self { inner: Arc::new(Inner { envelopes, known, ignored, tls, dial, tempo }) };
        for (id, address) in addresses {
            peers.add(*id, address);
        }
        peers
    }

    /// Creates the channels to `id`, and returns whether it was unknown.
    pub(crate) fn add(&self, id: u64, address: &str) -> bool {
        let Inner { envelopes, known, tls, dial, .. } = &*self.inner;
        known.send_if_modified(|known| {
            if id == envelopes.own() || known.contains_key(&id) {
                return false;
            }
            let (address, dials) = (address.to_owned(), Arc::<AtomicU64>::default());
            let open = || channel(id, address.clone(), tls.clone(), dial.clone(), dials.clone());
            let channels = Lane::ALL.into_iter().map(|lane| (lane, open())).collect();
            known.insert(id, Peer { address, channels, dials, voted: AtomicU64::new(0) });
            true
        })
    }

    /// Replaces the ignored coordinators, and returns whether they have changed.
    pub(crate) fn set_ignored(&self, ids: &BTreeSet<u64>) -> bool {
        self.inner.ignored.send_replace(ids.clone()) != *ids
    }

    /// Fails if this host's owner keeps `peer` out of Raft. To Raft, such a peer is unreachable.
    pub(crate) fn check_not_ignored(&self, peer: u64) -> Result<(), Status> {
        if !self.inner.ignored.borrow().contains(&peer) {
            return Ok(());
        }
        let own = self.envelopes().own();
        Err(Status::unavailable(format!(
            "coordinator {own} ignores coordinator {peer}, until its owner runs \
             `quorate coordinator ignore {peer} --undo`"
        )))
    }

    /// Returns the address at which `peer` is dialed.
    pub(crate) fn address(&self, peer: u64) -> Option<String> {
        self.read(peer, |peer| peer.address.clone())
    }

    fn read<T>(&self, peer: u64, read: impl FnOnce(&Peer) -> T) -> Option<T> {
        self.inner.known.borrow().get(&peer).map(read)
    }

    /// Returns the envelope context.
    pub(crate) fn envelopes(&self) -> &EnvelopeContext {
        &self.inner.envelopes
    }

    /// Returns the factor of Raft's timeouts.
    pub(crate) fn tempo(&self) -> &Tempo {
        &self.inner.tempo
    }

    /// Returns the ids with an address, ascending, without our own. Amendments add to them.
    pub fn ids(&self) -> impl Iterator<Item = u64> + '_ {
        self.inner.known.borrow().keys().copied().collect::<Vec<_>>().into_iter()
    }

    /// Returns how often `peer` was dialed since the start.
    pub fn dials(&self, peer: u64) -> u64 {
        self.read(peer, |peer| peer.dials.load(Ordering::Relaxed)).unwrap_or(0)
    }

    /// Records that `peer` granted us its Raft vote in `term`.
    pub(crate) fn note_vote(&self, peer: u64, term: u64) {
        self.read(peer, |peer| peer.voted.fetch_max(term, Ordering::Relaxed));
    }

    /// Returns the highest term in which `peer` granted us its Raft vote; 0 if none is known.
    pub(crate) fn voted_term(&self, peer: u64) -> u64 {
        self.read(peer, |peer| peer.voted.load(Ordering::Relaxed)).unwrap_or(0)
    }

    /// A client of the Raft service of `peer`.
    pub fn raft(&self, peer: u64, lane: Lane) -> Result<RaftClient<Channel>, UnknownPeer> {
        Ok(RaftClient::new(self.channel(peer, lane)?)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX))
    }

    /// A client of the exchange of `peer`.
    pub fn exchange(&self, peer: u64) -> Result<ExchangeClient<Channel>, UnknownPeer> {
        Ok(ExchangeClient::new(self.channel(peer, Lane::Exchange)?))
    }

    /// Returns a client that presents charters to `peer`.
    pub(crate) fn amendments(&self, peer: u64) -> Result<AmendmentsClient<Channel>, UnknownPeer> {
        Ok(AmendmentsClient::new(self.channel(peer, Lane::Exchange)?))
    }

    /// Returns a client that stores and fetches evidence at `peer`.
    pub(crate) fn evidence(&self, peer: u64) -> Result<EvidenceCopiesClient<Channel>, UnknownPeer> {
        Ok(EvidenceCopiesClient::new(self.channel(peer, Lane::Call)?))
    }

    /// Returns a client of the reachability service of `peer`.
    pub(crate) fn reachability(
        &self,
        peer: u64,
    ) -> Result<ReachabilityClient<Channel>, UnknownPeer> {
        Ok(ReachabilityClient::new(self.channel(peer, Lane::Exchange)?))
    }

    /// Returns a client that exchanges confirmations with `peer`.
    pub(crate) fn hosts(&self, peer: u64) -> Result<HostsClient<Channel>, UnknownPeer> {
        Ok(HostsClient::new(self.channel(peer, Lane::Exchange)?))
    }

    fn channel(&self, peer: u64, lane: Lane) -> Result<Channel, UnknownPeer> {
        let channel = self.read(peer, |peer| peer.channels.get(&lane).cloned());
        channel.flatten().ok_or(UnknownPeer { id: peer })
    }
}

fn channel(
    id: u64,
    address: String,
    tls: Arc<rustls::ClientConfig>,
    dial: Dial,
    dials: Arc<AtomicU64>,
) -> Channel {
    let name = quorate_platform::tls::coordinator_server_name(id);
    let label = id.to_string();
    let connector = service_fn(move |_: Uri| {
        dials.fetch_add(1, Ordering::Relaxed);
        counter!("quorate_raft_dials_total", "peer" => label.clone()).increment(1);
        connect(name.clone(), dial(address.clone()), TlsConnector::from(tls.clone()))
    });
    // The name in this address is never resolved: the connector dials the configured one.
    Endpoint::from_static("http://coordinator.quorate.internal")
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        .keep_alive_while_idle(false)
        .http2_reset_stream_duration(REMEMBER_GIVEN_UP)
        .connect_with_connector_lazy(connector)
}

async fn connect(
    name: ServerName<'static>,
    dialing: Dialing,
    tls: TlsConnector,
) -> io::Result<TokioIo<tokio_rustls::client::TlsStream<Box<dyn Io>>>> {
    let dialed = resolve::timeout(pace::extend(DIAL_TIMEOUT), async {
        let socket = dialing.await?;
        tls.connect(name, socket).await
    });
    dialed.await.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))?.map(TokioIo::new)
}

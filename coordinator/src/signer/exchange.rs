//! Exchanges cosignatures directly between coordinators, bypassing the leader.
//!
//! One task per peer resends the newest outbox until it is delivered, so nothing queues for a peer
//! that is down. The answer carries the peer's newest head, so one working direction is enough for
//! heads. A peer's clock is taken only from answers, whose age is bounded, so a coordinator that
//! reaches no peer cosigns nothing.

use std::time::Duration;

use prost::bytes::Bytes;
use quorate_attest::vote::Veto;
use quorate_attest::{failpoint::Failpoint, head::CosignedHead, refusal::Refusal, signed::Signed};
use quorate_platform::pace;
use quorate_proto::pb::raft::v1::{
    FetchRequest, FetchResponse, OfferRequest, OfferResponse, OwnHeadRequest, OwnHeadResponse,
    exchange_server,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};
use tonic::{Request, Response, Status};

use super::SignerHandle;
use crate::{
    admission::Verifiers,
    replica::{
        handle::Handle,
        raft::server::{certified_peer, check_envelope, peer_of},
        verify::verified,
    },
    transport::peers::Peers,
};

/// A peer has to answer within this time.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// The bounds of the exponential back-off for a silent peer.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// The interval at which an unchanged outbox is resent, to repair losses.
const REPEAT: Duration = Duration::from_secs(5);
/// Items of one kind given and taken in one offer.
pub(crate) const ITEMS_MAX: usize = 64;
/// Bytes of one kind given in one offer.
const ITEMS_BYTES_MAX: usize = 256 * 1024;
/// The largest message a peer may send here: two kinds of items, a head and an envelope.
pub(crate) const MESSAGE_BYTES_MAX: usize = 1024 * 1024;

/// The data offered to a peer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Outbox {
    /// Our newest head with our own line.
    pub head: Option<Vec<u8>>,
    /// Every refusal known.
    pub refusals: Vec<Vec<u8>>,
    /// Vetoes held.
    pub vetoes: Vec<Vec<u8>>,
}

/// Takes as many leading items as fit in one offer. The caller orders them by importance.
pub(super) fn bounded(items: impl Iterator<Item = Vec<u8>>) -> Vec<Vec<u8>> {
    let mut left = ITEMS_BYTES_MAX;
    let fits = |item: &Vec<u8>| match left.checked_sub(item.len()) {
        Some(rest) => {
            left = rest;
            true
        }
        None => false,
    };
    items.take(ITEMS_MAX).take_while(fits).collect()
}

/// Offers every outbox to `peer`.
pub(crate) async fn offer_to(
    peer: u64,
    peers: Peers,
    mut outbox: watch::Receiver<Outbox>,
    signer: SignerHandle,
) {
    let mut backoff = BACKOFF_MIN;
    let mut is_new = false;
    let (mut trailing, mut since) = (None, Instant::now());
    loop {
        let news = outbox.borrow_and_update().clone();
        let asked = Instant::now();
        let pause = match offer(peer, &peers, news).await {
            Ok(answer) => {
                backoff = BACKOFF_MIN;
                Failpoint::HeadOffered.reach();
                signer.hear_clock(peer, answer.clock_ms, asked).await;
                if let Ok(head) = CosignedHead::parse(&answer.head) {
                    signer.offer_head(head).await;
                }
                let size = trailing_size(&signer);
                if size != trailing {
                    (trailing, since) = (size, Instant::now());
                }
                // Offers normally complete a head, but never carry the line of a peer that is down.
                if trailing.is_some() && (!is_new || since.elapsed() >= REPEAT) {
                    since = Instant::now();
                    catch_up(peer, &peers, &signer).await;
                }
                REPEAT
            }
            Err(status) => {
                tracing::debug!(peer, %status, "an offer did not arrive");
                let pause = backoff;
                backoff = (backoff * 2).min(BACKOFF_MAX);
                pause
            }
        };
        let failed = pause != REPEAT;
        tokio::select! {
            changed = outbox.changed(), if !failed => match changed {
                Ok(()) => is_new = true,
                Err(_) => return,
            },
            () = sleep(pause) => is_new = false,
        }
    }
}

async fn offer(peer: u64, peers: &Peers, news: Outbox) -> Result<OfferResponse, Status> {
    let mut client =
        peers.exchange(peer).map_err(|error| Status::unavailable(error.to_string()))?;
    let bytes = |notes: Vec<Vec<u8>>| notes.into_iter().map(Bytes::from).collect();
    let request = OfferRequest {
        envelope: Some(peers.envelopes().envelope(peer)),
        heads: news.head.into_iter().map(Bytes::from).collect(),
        refusals: bytes(news.refusals),
        vetoes: bytes(news.vetoes),
        observations: Vec::new(),
    };
    timeout(pace::extend(ANSWER_WITHIN), client.offer(request))
        .await
        .map_err(|_| Status::deadline_exceeded("the peer did not answer in time"))?
        .map(Response::into_inner)
}

/// Returns the certified size if later leaves are verified.
fn trailing_size(signer: &SignerHandle) -> Option<u64> {
    let certified = signer.certified().borrow().as_ref().map_or(0, |certified| certified.size);
    (signer.state().borrow().judged > certified).then_some(certified)
}

/// Fetches the head that `peer` has certified. A coordinator that refused a decision needs it to
/// cosign again. So may a new one: refusals are dropped once a head is certified over them, and a
/// void cannot be verified without them.
async fn catch_up(peer: u64, peers: &Peers, signer: &SignerHandle) {
    let Ok(mut client) = peers.exchange(peer) else { return };
    let newest = FetchRequest { envelope: Some(peers.envelopes().envelope(peer)), size: 0 };
    let Ok(Ok(answer)) = timeout(pace::extend(ANSWER_WITHIN), client.fetch(newest)).await else {
        return;
    };
    if let Ok(head) = CosignedHead::parse(&answer.into_inner().head) {
        signer.offer_head(head).await;
    }
}

/// The exchange service of one coordinator.
#[derive(Clone)]
pub(crate) struct ExchangeServer {
    pub(crate) handle: Handle,
    pub(crate) signer: SignerHandle,
    pub(crate) verifiers: Verifiers,
}

impl ExchangeServer {
    async fn own_newest(&self) -> Bytes {
        let newest = self.signer.newest_of(self.handle.own()).await;
        newest.map(|head| Bytes::from(head.to_bytes())).unwrap_or_default()
    }
}

#[tonic::async_trait]
#[quorate_macros::cache_send_proofs]
impl exchange_server::Exchange for ExchangeServer {
    async fn offer(
        &self,
        request: Request<OfferRequest>,
    ) -> Result<Response<OfferResponse>, Status> {
        let peer = peer_of(&request, &self.handle)?;
        let offer = request.into_inner();
        check_envelope(&self.handle, peer, offer.envelope.as_ref())?;
        for note in offer.heads.iter().take(ITEMS_MAX) {
            let head = CosignedHead::parse(note);
            let head = head.map_err(|refused| Status::invalid_argument(refused.to_string()))?;
            self.signer.offer_head(head).await;
        }
        let refusals: Result<Vec<Signed<Refusal>>, _> =
            offer.refusals.iter().take(ITEMS_MAX).map(|note| Signed::parse(note)).collect();
        let refusals = refusals.map_err(|refused| Status::invalid_argument(refused.to_string()))?;
        if !refusals.is_empty() {
            self.signer.offer_refusals(refusals).await;
        }
        for note in offer.vetoes.iter().take(ITEMS_MAX) {
            // A veto that does not verify here may be of an epoch this replica has not reached.
            if let Ok(veto) = verified::<Veto>(&self.handle, &self.verifiers, note).await {
                self.signer.hold_veto(veto).await;
            }
            // Rejecting forged vetoes never awaits, and must not delay heartbeats.
            tokio::task::yield_now().await;
        }
        let applied_size = self.handle.leaves().size().get();
        let head = self.own_newest().await;
        let clock_ms = self.handle.clock().now_ms();
        Ok(Response::new(OfferResponse { head, applied_size, clock_ms }))
    }

    async fn fetch(
        &self,
        request: Request<FetchRequest>,
    ) -> Result<Response<FetchResponse>, Status> {
        let peer = peer_of(&request, &self.handle)?;
        let fetch = request.into_inner();
        check_envelope(&self.handle, peer, fetch.envelope.as_ref())?;
        let head = self.signer.head_at(fetch.size).await;
        let refusals = self.signer.refusals();
        let refusals = bounded(refusals.iter().map(Signed::to_bytes));
        Ok(Response::new(FetchResponse {
            head: head.map(|head| Bytes::from(head.to_bytes())).unwrap_or_default(),
            refusals: refusals.into_iter().map(Bytes::from).collect(),
        }))
    }

    async fn own_head(
        &self,
        request: Request<OwnHeadRequest>,
    ) -> Result<Response<OwnHeadResponse>, Status> {
        let peer = certified_peer(&request, &self.handle)?;
        // A replica without a leader may have missed the caller's admission, and may need the
        // caller for a majority. The answer changes nothing.
        if !self.handle.may_be_behind() {
            self.handle.authorize_peer(peer)?;
        }
        check_envelope(&self.handle, peer, request.get_ref().envelope.as_ref())?;
        let head = self.signer.newest_of(peer).await;
        let (acknowledged_index, voted_term) = self.handle.acknowledged_by(peer);
        Ok(Response::new(OwnHeadResponse {
            head: head.map(|head| Bytes::from(head.to_bytes())).unwrap_or_default(),
            acknowledged_index,
            voted_term,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offer_is_bounded_and_keeps_its_first_items() {
        let items = |count: usize, bytes: usize| (0..count).map(move |_| vec![7; bytes]);
        assert_eq!(bounded(items(10, 100)).len(), 10);
        assert_eq!(bounded(items(10_000, 100)).len(), ITEMS_MAX);
        assert_eq!(bounded(items(64, 32 * 1024)).len(), ITEMS_BYTES_MAX / (32 * 1024));
        let first = bounded((0..200_u8).map(|n| vec![n]));
        assert_eq!(first[..3], [vec![0], vec![1], vec![2]]);
        const { assert!(2 * ITEMS_BYTES_MAX < MESSAGE_BYTES_MAX, "two kinds fit into one message") };
    }
}

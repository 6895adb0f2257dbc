//! Lets a coordinator that missed amendments accept a coordinator that they added.
//!
//! The lagging replica refuses the newcomer's Raft messages, which would bring it the amendments.
//! So the newcomer presents the signed charters, oldest first. The receiver verifies each against
//! its predecessor, starting from its own newest charter, and trusts nothing else in the call.
//!
//! With parties, a lagging replica also refuses the TLS authority of a new party, whose coordinator
//! therefore cannot present anything. So every peer presents the charters.

use std::time::Duration;

use prost::bytes::Bytes;
use quorate_attest::{charter::Charter, history::verify_amendment, signed::Signed};
use quorate_platform::pace;
use quorate_proto::{
    error_code::ErrorCode,
    pb::raft::v1::{PresentRequest, PresentResponse, amendments_server::Amendments},
    problem::Problem,
};
use tokio::time::{sleep, timeout};
use tonic::{Request, Response, Status};

use super::{Context, off_runtime};
use crate::replica::verify;
use crate::{
    replica::{
        handle::Handle,
        raft::{
            roster::Charters,
            server::{certified_peer, check_envelope},
        },
    },
    storage::catalog,
};

/// The largest request: one signed charter and an envelope.
pub(crate) const MESSAGE_BYTES_MAX: usize = 2 * 1024 * 1024;
/// The timeout of one call.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// The interval between two attempts at a peer that does not list this coordinator yet.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The pause before a peer that has refused or not needed the charters gets them again, since each attempt reads the whole log.
const RETRY_REFUSED_AFTER: Duration = Duration::from_secs(10);

#[tonic::async_trait]
#[quorate_macros::cache_send_proofs]
impl Amendments for Context {
    async fn present(
        &self,
        request: Request<PresentRequest>,
    ) -> Result<Response<PresentResponse>, Status> {
        let handle = &self.handle;
        let peer = certified_peer(&request, handle)?;
        let PresentRequest { envelope, charter } = request.into_inner();
        check_envelope(handle, peer, envelope.as_ref())?;
        // A replica that has a leader gets every amendment in force through Raft.
        let is_behind = handle.may_be_behind();
        if is_behind && !charter.is_empty() {
            let charters = handle.roster().charters();
            let verified = self.verifiers.run(move || successor(&charters, &charter)).await??;
            if let Some(charter) = verified {
                tracing::info!(peer, epoch = %charter.epoch, "verified a missed charter amendment");
                handle.roster().accept_presented(charter);
            }
        }
        let charters = handle.roster().charters();
        let known = charters.known.as_ref();
        Ok(Response::new(PresentResponse {
            epoch: known.map_or(0, |known| known.charter.epoch.get()),
            listed: known.is_some_and(|known| known.lists(peer)),
            wants_charters: is_behind && (!charters.lists(peer) || has_parties(&charters)),
        }))
    }
}

fn has_parties(charters: &Charters) -> bool {
    charters.known.as_ref().is_some_and(|known| known.charter.has_parties())
}

/// Verifies a signed charter against its predecessor. Returns `None` if neither of `charters` is
/// its predecessor, as when another peer has presented it before.
fn successor(charters: &Charters, note: &[u8]) -> Result<Option<Charter>, Status> {
    let signed = Signed::<Charter>::parse(note).map_err(|error| verify::not_a_note(&error))?;
    let mut held = charters.known.iter().chain(&charters.presented).map(|held| &held.charter);
    let Some(old) = held.find(|old| signed.statement.previous == Some(old.id())) else {
        return Ok(None);
    };
    verify_amendment(old, &signed).map_err(|refused| {
        let what = format!("the charter does not amend that of epoch {}: {refused}", old.epoch);
        Problem::new(ErrorCode::SignatureInvalid, what)
    })?;
    Ok(Some(signed.statement))
}

/// After each amendment, makes sure that `peer` accepts this coordinator. Never returns.
pub(crate) async fn present_to(peer: u64, handle: Handle) {
    let mut changes = handle.roster().watch();
    loop {
        let known = changes.borrow_and_update().known.clone();
        let is_due = known.is_some_and(|known| {
            known.charter.previous.is_some()
                && known.lists(handle.own())
                && (known.lists(peer) || handle.is_leaving(peer))
        });
        match if is_due { introduce(peer, &handle).await } else { None } {
            Some(pause) => sleep(pause).await,
            // The sender lives as long as `handle`.
            None => drop(changes.changed().await),
        }
    }
}

/// Presents the charters that `peer` lacks. Returns when to try again, or `None` once the peer's
/// own charter lists this coordinator: a presented one is lost if the peer restarts.
async fn introduce(peer: u64, handle: &Handle) -> Option<Duration> {
    let Ok(answer) = present(peer, handle, Bytes::new()).await else { return Some(RETRY_AFTER) };
    let charters = handle.roster().charters();
    let is_older = charters.known.iter().any(|known| answer.epoch < known.charter.epoch.get());
    if answer.listed && !(is_older && has_parties(&charters)) {
        return None;
    }
    if !answer.wants_charters || !is_older {
        return Some(RETRY_AFTER);
    }
    match present_all(peer, handle, answer.epoch).await {
        Ok(()) if answer.listed => Some(RETRY_REFUSED_AFTER),
        Ok(()) => Some(RETRY_AFTER),
        Err(status) => {
            tracing::warn!(peer, %status, "cannot present the amendments that a peer has missed");
            Some(RETRY_REFUSED_AFTER)
        }
    }
}

/// Presents every stored charter after `epoch`. The log is read from the disk, because this
/// replica may need the peer's vote before it applies anything.
async fn present_all(peer: u64, handle: &Handle, epoch: u64) -> Result<(), Status> {
    let leaves = handle.leaves().stored();
    let notes = off_runtime(move || {
        let mut notes = Vec::new();
        catalog::each_charter(&leaves?, 0, |signed| {
            notes.extend((signed.statement.epoch.get() > epoch).then(|| signed.to_bytes()));
        })
        .map(|()| notes)
    })
    .await?;
    for note in notes.map_err(|error| Status::unavailable(error.to_string()))? {
        present(peer, handle, note.into()).await?;
    }
    Ok(())
}

async fn present(peer: u64, handle: &Handle, charter: Bytes) -> Result<PresentResponse, Status> {
    let peers = handle.peers();
    let mut client = peers.amendments(peer).map_err(|why| Status::unavailable(why.to_string()))?;
    let request = PresentRequest { envelope: Some(peers.envelopes().envelope(peer)), charter };
    let answer = timeout(pace::extend(ANSWER_WITHIN), client.present(request)).await;
    answer
        .map_err(|_| Status::deadline_exceeded("the peer did not answer in time"))?
        .map(Response::into_inner)
}

//! Detects a rolled-back disk at start, before the first Raft message or signature.
//!
//! Peers hold this coordinator's cosigned heads and know which entries it acknowledged. If one
//! knows more than this disk does, the disk was restored from a copy, and this key and id must
//! never be used again. All peers of the newest known charter are asked, and every prompt answer
//! counts. The start waits for one answer, or n − k + 1 if f ≥ 1. Peers answer before their Raft
//! runs, so all coordinators can start at once. The others are asked until they answer, because only
//! the leader knows which entries were acknowledged.
//!
//! A disk rolled back behind an amendment uses the older charter's threshold, because answers carry
//! no charter that could be verified. After raising f, also put the new charter into the configured
//! file, which a rollback of the data directory does not affect.

use std::{collections::BTreeSet, time::Duration};

use futures::{StreamExt, future::OptionFuture, stream::FuturesUnordered};
use quorate_attest::{
    charter::Charter, cosignature::Cosignature, head::CosignedHead, key::VerifierKey,
};
use quorate_platform::pace;
use quorate_proto::pb::raft::v1::{OwnHeadRequest, OwnHeadResponse};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use openraft::storage::{RaftLogReader, RaftLogStorage};
use quorate_store::{SignOnce, Store};

use super::{membership, roster::Charters};
use crate::replica::handle::Handle;
use crate::transport::peers::Peers;

/// A peer has to answer within this time, or is asked again later.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// The extra time for the remaining peers after enough have answered.
const GRACE: Duration = Duration::from_millis(300);
/// The interval between log lines while waiting.
const LOG_EVERY: Duration = Duration::from_secs(5);
/// Between two rounds.
const ROUND_EVERY: Duration = Duration::from_millis(500);
/// Between two rounds once Raft runs.
const LATE_ROUND_EVERY: Duration = Duration::from_secs(2);

/// This coordinator's progress according to its own disk.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OwnRecord {
    /// The size in the sign-once record; 0 if nothing was signed yet.
    pub signed_size: u64,
    /// The newest entry in the local Raft log or its snapshot; 0 if there is none.
    pub last_index: u64,
    /// The term of the saved Raft vote.
    pub voted_term: u64,
}

/// A peer knows more about this coordinator than its own disk does.
#[derive(Debug, thiserror::Error)]
#[error(
    "coordinator {peer} holds {what} {theirs} of this coordinator, its own disk has {own}: \
         the disk was rolled back. This key and id must not be used again; remove this \
         coordinator and add a new one"
)]
pub struct RolledBack {
    /// The peer.
    pub peer: u64,
    /// The kind of proof: a head, an acknowledged index or a vote.
    pub what: &'static str,
    /// The peer's value.
    pub theirs: u64,
    /// This disk's value.
    pub own: u64,
}

/// Reads the own record, before Raft is built over `store`.
pub(crate) async fn own_record(store: &mut Store) -> std::io::Result<OwnRecord> {
    let vote = store.log.get_log_reader().await.read_vote().await?;
    let signed = store.sign_once.head().await.map_err(std::io::Error::other)?;
    Ok(OwnRecord {
        signed_size: signed.map_or(0, |head| head.size.get()),
        last_index: store.last_index,
        voted_term: vote.map_or(0, |vote| vote.leader_id.term),
    })
}

/// Returns the number of answers required: one, or n − k + 1 if f ≥ 1. A sole coordinator has no peer.
pub(crate) fn answers_needed(charter: &Charter) -> usize {
    let n = charter.coordinator.len();
    match charter.faults {
        0 => usize::from(n > 1),
        _ => n.saturating_sub(usize::try_from(charter.threshold).unwrap_or(n)) + 1,
    }
}

/// Calls [`ask_enough`] with the newest charter, and again whenever a peer presents a later one: the
/// coordinators of the charter on this disk may all be gone. Returns those that have not answered.
pub(crate) async fn ask_newest(
    handle: &Handle,
    own: &VerifierKey,
    record: OwnRecord,
) -> Result<BTreeSet<u64>, RolledBack> {
    let mut changes = handle.roster().watch();
    loop {
        let Charters { known, presented } = changes.borrow_and_update().clone();
        let newest = presented.or(known);
        handle.learn_addresses();
        let asked =
            newest.as_ref().map(|newest| ask_enough(handle.peers(), &newest.charter, own, record));
        tokio::select! {
            biased;
            Some(asked) = OptionFuture::from(asked) => return asked,
            _ = changes.changed() => {}
        }
    }
}

/// Asks until enough coordinators of `charter` have answered, and returns those that have not. Fails
/// if one of them proves a rollback.
async fn ask_enough(
    peers: &Peers,
    charter: &Charter,
    own: &VerifierKey,
    record: OwnRecord,
) -> Result<BTreeSet<u64>, RolledBack> {
    let need = answers_needed(charter);
    let listed: BTreeSet<u64> = membership::roster(charter).into_keys().collect();
    for id in listed.iter().filter(|id| **id != peers.envelopes().own()) {
        if peers.exchange(*id).is_err() {
            tracing::warn!(peer = id, "no address of this coordinator is configured (peers.ID)");
        }
    }
    let mut answered = BTreeSet::new();
    let mut told: Option<Instant> = None;
    loop {
        let mut asked: FuturesUnordered<_> = peers
            .ids()
            .filter(|id| !answered.contains(id))
            .map(|id| async move { (id, ask_one(peers, id).await) })
            .collect();
        // A store that a recovery has just made for a sole survivor has only lost hosts to ask.
        let is_new_and_alone = need == 0 && record.last_index <= 1;
        let mut grace = is_new_and_alone.then(|| Instant::now() + GRACE);
        loop {
            let next = match grace {
                None => asked.next().await,
                Some(until) => timeout_at(until, asked.next()).await.ok().flatten(),
            };
            let Some((peer, answer)) = next else { break };
            let Some(mut answer) = answer else { continue };
            if listed.contains(&peer) {
                answered.insert(peer);
            } else {
                // A removed coordinator may prove a rollback by our own signature, not assert one.
                answer = OwnHeadResponse { head: answer.head, ..OwnHeadResponse::default() };
            }
            judge(peer, &answer, charter, own, record)?;
            if answered.len() >= need && grace.is_none() {
                grace = Some(Instant::now() + GRACE);
            }
        }
        if answered.len() >= need {
            answered.insert(peers.envelopes().own());
            return Ok(&listed - &answered);
        }
        if told.is_none_or(|told| told.elapsed() > LOG_EVERY) {
            let have = answered.len();
            tracing::info!(
                have,
                need,
                "waiting for peers to confirm that this disk is current; they do not answer a \
                 coordinator that was removed from the charter"
            );
            told = Some(Instant::now());
        }
        sleep(ROUND_EVERY).await;
    }
}

/// Asks the `silent` peers while Raft runs, until each has answered or has left the charter. A
/// rollback that a Byzantine peer could have made up goes to `report`.
pub(crate) async fn ask_remaining(
    handle: &Handle,
    sign_once: &SignOnce,
    mut silent: BTreeSet<u64>,
    report: impl Fn(RolledBack),
) -> Result<(), RolledBack> {
    let charters = handle.roster().watch();
    while !silent.is_empty() {
        sleep(LATE_ROUND_EVERY).await;
        let Charters { known, presented } = charters.borrow().clone();
        let Some(newest) = presented.or(known) else { continue };
        let listed = membership::roster(&newest.charter);
        silent.retain(|id| listed.contains_key(id));
        for peer in silent.clone() {
            let Some(answer) = ask_one(handle.peers(), peer).await else { continue };
            // Read after the answer, which may cover what this coordinator did since its start.
            let Some(record) = running_record(handle, sign_once).await else { continue };
            silent.remove(&peer);
            let Err(found) = judge(peer, &answer, &newest.charter, sign_once.key(), record) else {
                continue;
            };
            let signed = own_size(&answer.head, &newest.charter, sign_once.key());
            // A Byzantine peer could hold back its answers, and then stop all others at once.
            if newest.charter.faults == 0 || signed > record.signed_size {
                return Err(found);
            }
            report(found);
        }
    }
    Ok(())
}

/// Reads the own record from Raft's core, since its metrics may lag behind an acknowledgement.
async fn running_record(handle: &Handle, sign_once: &SignOnce) -> Option<OwnRecord> {
    let reading = handle.raft().with_raft_state(|state| {
        (state.log_ids.last().map_or(0, |last| last.index), state.vote_ref().leader_id.term)
    });
    let (last_index, voted_term) = reading.await.ok()?;
    let signed_size = sign_once.head().await.ok()?.map_or(0, |head| head.size.get());
    Some(OwnRecord { signed_size, last_index, voted_term })
}

async fn ask_one(peers: &Peers, id: u64) -> Option<OwnHeadResponse> {
    // One false answer would keep this coordinator from starting.
    peers.check_not_ignored(id).ok()?;
    let mut client = peers.exchange(id).ok()?;
    let request = OwnHeadRequest { envelope: Some(peers.envelopes().envelope(id)) };
    match timeout(pace::extend(ANSWER_WITHIN), client.own_head(request)).await {
        Ok(Ok(answer)) => Some(answer.into_inner()),
        Ok(Err(status)) => {
            tracing::debug!(peer = id, %status, "no answer about this coordinator's own head");
            None
        }
        Err(_) => None,
    }
}

fn judge(
    peer: u64,
    answer: &OwnHeadResponse,
    charter: &Charter,
    own: &VerifierKey,
    record: OwnRecord,
) -> Result<(), RolledBack> {
    let theirs = own_size(&answer.head, charter, own);
    let differs = |what, theirs, own| Err(RolledBack { peer, what, theirs, own });
    if theirs > record.signed_size {
        return differs("a cosigned head of size", theirs, record.signed_size);
    }
    if answer.acknowledged_index > record.last_index {
        return differs(
            "an acknowledgement of entry",
            answer.acknowledged_index,
            record.last_index,
        );
    }
    if answer.voted_term > record.voted_term {
        return differs("a vote in term", answer.voted_term, record.voted_term);
    }
    Ok(())
}

/// Returns the size of a head with our own valid signature, which cannot be forged, or else 0.
fn own_size(note: &[u8], charter: &Charter, own: &VerifierKey) -> u64 {
    let Ok(head) = CosignedHead::parse(note) else { return 0 };
    if head.checkpoint.origin != charter.origin {
        return 0;
    }
    let signed = head.lines.iter().any(|line| {
        Cosignature::from_line(line)
            .is_ok_and(|cosignature| cosignature.verify(own, &head.checkpoint).is_ok())
    });
    if signed { head.checkpoint.size.get() } else { 0 }
}

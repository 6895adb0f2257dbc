//! The signer, which decides what this coordinator cosigns, and when.
//!
//! One task owns all state. It cosigns a head only after this replica applied it and `verify`
//! re-verified every new leaf, and only through the sign-once store.
//!
//! `held` keeps vetoes and facts that a leader could withhold, and `liveness` detects backdating.
//! `tracker` collects cosignatures, `cosign` picks the next size, `clocks` and `dates` pick the
//! date, and `exchange` talks to the other coordinators. `resume` spares a restart the replay of
//! the log, `floor` keeps a served declaration across one, and `progress` reports readiness.

mod cancels;
mod clocks;
mod cosign;
mod dates;
pub(crate) mod exchange;
#[cfg(test)]
mod fixture;
pub mod floor;
mod head_cache;
pub(crate) mod held;
mod liveness;
mod progress;
mod refusals;
mod resume;
mod review;
mod shown;
mod sign;
mod task;
pub(crate) mod tracker;
pub mod verify;
mod window;

use std::{sync::Arc, time::Duration};

use quorate_attest::{
    agent_statement::Observe,
    checkpoint::Checkpoint,
    head::CosignedHead,
    id::{ClusterId, ProposalId},
    log_time::{CosignTime, LogTime},
    note::SignatureLine,
    refusal::Refusal,
    signed::Signed,
    vote::Veto,
};
use quorate_platform::pace;
use quorate_proto::boot_wait::Wait;
use tokio::{
    sync::{mpsc, oneshot, watch},
    time::Instant,
};

use self::clocks::ClockReading;
pub(crate) use self::head_cache::{HEADS_FOLDER, cached_heads};
pub(crate) use self::task::start_resuming;
pub use self::{
    progress::Progress,
    task::{Parts, StartError, start},
    tracker::Certified,
};

/// Messages that wait for the signer. Senders wait; nothing is lost.
const QUEUE_MAX: usize = 256;

/// The longest wait for this coordinator to cosign a head that others certified first.
const COSIGN_WAIT: Duration = Duration::from_millis(500);

/// A request to the signer's task.
enum Message {
    /// A note with cosignature lines, from a peer.
    Head(CosignedHead),
    Clock(u64, ClockReading),
    Refusals(Vec<Signed<Refusal>>),
    Veto(Signed<Veto>),
    /// A verified observation.
    Observe(Signed<Observe>),
    /// The agents whose claims on this proposal are about to be confirmed.
    Claim(ClusterId, ProposalId, Vec<quorate_attest::id::KeyName>, oneshot::Sender<()>),
    /// Every line known for a size; 0 is the newest certified head.
    HeadAt(u64, oneshot::Sender<Option<CosignedHead>>),
    /// The largest head that a coordinator has cosigned.
    NewestOf(u64, oneshot::Sender<Option<CosignedHead>>),
    /// Requests this coordinator's log line for a certified checkpoint.
    LogLine(Checkpoint, oneshot::Sender<SignatureLine>),
    Held(oneshot::Sender<HeldCopy>),
    /// Requests held observations.
    Observations(ObservationFilter, oneshot::Sender<Vec<Arc<Signed<Observe>>>>),
}

/// Selects agents by their newest held observation.
type ObservationFilter = Box<dyn Fn(&Observe) -> bool + Send>;

/// A copy of the held vetoes and observations.
#[derive(Debug, Clone, Default)]
pub struct HeldCopy {
    /// Vetoes.
    pub vetoes: Vec<Signed<Veto>>,
    /// The newest observation of each agent.
    pub observations: Vec<Signed<Observe>>,
}

/// The signer's progress, for status, metrics and alarms.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SignerState {
    /// The number of verified leaves.
    pub judged: u64,
    /// The size this coordinator signed last.
    pub signed: u64,
    /// The reason why it stopped signing for good, if it did.
    pub stopped: Option<String>,
    /// Sizes of the largest heads known, by coordinator id.
    pub cosigned: std::collections::BTreeMap<u64, u64>,
    /// The last time the leader had no uncommitted entries. It cannot backdate a decision beyond
    /// that.
    pub calm: Option<LogTime>,
    /// All known refusals.
    pub refusals: Arc<[Signed<Refusal>]>,
}

/// A handle to the signer. Cheap to clone.
#[derive(Debug, Clone)]
pub struct SignerHandle {
    inbox: mpsc::Sender<Message>,
    certified: watch::Receiver<Option<Arc<Certified>>>,
    state: watch::Receiver<SignerState>,
    signed_time: watch::Receiver<Option<CosignTime>>,
    progress: watch::Receiver<Progress>,
    hosts: Wait,
}

impl SignerHandle {
    /// Returns the wait for shared hosts, during which nothing is signed.
    pub(crate) fn hosts(&self) -> &Wait {
        &self.hosts
    }

    /// Returns the newest certified head; changes when it grows or is refreshed.
    pub fn certified(&self) -> watch::Receiver<Option<Arc<Certified>>> {
        self.certified.clone()
    }

    /// Returns a watch of the signer's progress.
    pub fn state(&self) -> watch::Receiver<SignerState> {
        self.state.clone()
    }

    /// Returns whether this coordinator can cosign, and how much of a long log it has verified.
    pub fn progress(&self) -> Progress {
        *self.progress.borrow()
    }

    /// Waits until the signer's task has ended, and so has saved its state.
    pub(crate) async fn ended(&self) {
        self.inbox.closed().await;
    }

    /// Returns the date of this coordinator's newest cosignature.
    pub(crate) fn signed_time(&self) -> Option<CosignTime> {
        *self.signed_time.borrow()
    }

    /// Keeps a veto, so that no decision against it is cosigned.
    pub(crate) async fn hold_veto(&self, veto: Signed<Veto>) {
        self.send(Message::Veto(veto)).await;
    }

    /// Keeps an observation, so that no decision it contradicts is cosigned.
    pub(crate) async fn hold_observe(&self, observe: Signed<Observe>) {
        self.send(Message::Observe(observe)).await;
    }

    /// Records claims, so that no cancellation of `proposal` for their agents is cosigned after this returns.
    pub(crate) async fn hold_claim(
        &self,
        cluster: ClusterId,
        proposal: ProposalId,
        agents: Vec<quorate_attest::id::KeyName>,
    ) {
        self.ask(|answer| Message::Claim(cluster, proposal, agents, answer)).await;
    }

    /// Submits a cosigned head, whose signatures are then verified.
    pub(crate) async fn offer_head(&self, head: CosignedHead) {
        self.send(Message::Head(head)).await;
    }

    /// Submits a peer's clock, read after the instant `asked`; 0 if the peer sends none.
    pub(crate) async fn hear_clock(&self, peer: u64, clock_ms: u64, asked: Instant) {
        self.send(Message::Clock(peer, ClockReading { clock_ms, asked })).await;
    }

    /// Submits refusals, which are then verified.
    pub(crate) async fn offer_refusals(&self, refusals: Vec<Signed<Refusal>>) {
        self.send(Message::Refusals(refusals)).await;
    }

    /// Returns the head of a size with all known signatures. Size 0 means the newest certified
    /// head.
    pub(crate) async fn head_at(&self, size: u64) -> Option<CosignedHead> {
        self.ask(|answer| Message::HeadAt(size, answer)).await.flatten()
    }

    /// Encodes a certified head for auditors: with this coordinator's log line, which tools without
    /// cosignatures verify. The line is missing if this coordinator has not cosigned that far.
    pub(crate) async fn checkpoint_note(&self, certified: &Certified) -> Vec<u8> {
        let (mut head, mut state) = (certified.head.clone(), self.state());
        let signed = async {
            drop(state.wait_for(|state| state.signed >= certified.size).await);
            self.ask(|answer| Message::LogLine(head.checkpoint.clone(), answer)).await
        };
        let line = tokio::time::timeout(pace::extend(COSIGN_WAIT), signed).await.ok().flatten();
        head.lines = line.into_iter().chain(head.lines).collect();
        head.to_bytes()
    }

    /// Returns the largest head that coordinator `id` has cosigned.
    pub async fn newest_of(&self, id: u64) -> Option<CosignedHead> {
        self.ask(|answer| Message::NewestOf(id, answer)).await.flatten()
    }

    /// Returns a copy of the held statements.
    pub async fn held(&self) -> HeldCopy {
        self.ask(Message::Held).await.unwrap_or_default()
    }

    /// Returns the held observations of the agents whose newest one `is_wanted`, without copying them:
    /// a fleet has thousands.
    pub(crate) async fn observations(
        &self,
        is_wanted: impl Fn(&Observe) -> bool + Send + 'static,
    ) -> Vec<Arc<Signed<Observe>>> {
        let message = |answer| Message::Observations(Box::new(is_wanted), answer);
        self.ask(message).await.unwrap_or_default()
    }

    /// Returns the known refusals, without waiting for the signer's task.
    pub fn refusals(&self) -> Arc<[Signed<Refusal>]> {
        Arc::clone(&self.state.borrow().refusals)
    }

    async fn send(&self, message: Message) {
        if self.inbox.send(message).await.is_err() {
            tracing::debug!("the signer has ended");
        }
    }

    async fn ask<T>(&self, message: impl FnOnce(oneshot::Sender<T>) -> Message) -> Option<T> {
        let (answer, answered) = oneshot::channel();
        self.send(message(answer)).await;
        answered.await.ok()
    }
}

//! What only the leader does: found the log, tick when something is due, pass on facts; and when it
//! must be silent.
//!
//! The leader stamps log time, so a wrong clock is its fault first. Three fences stand here: after
//! a jump of the wall clock it proposes nothing automatic for 30 s; while a majority would refuse
//! its times it writes nothing, and [stops its heartbeats](crate::replica::raft::timer) so that somebody
//! else leads; and when its clock is far behind the log's time it hands leadership over. (The other
//! fences are the followers' door and the cosigners.)

mod cancels;
mod clock;

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, SystemTime},
};

use futures::future::join_all;
use quorate_attest::{
    agent_statement::Observe,
    charter::Charter,
    id::KeyName,
    log_time::{LogTime, Span},
    number::Sequence,
    signed::Signed,
};
use quorate_core::{Body, Cancellable, Machine, MachineVersion};
use tokio::{
    sync::Notify,
    time::{Instant, sleep, sleep_until},
};
use tokio_util::sync::CancellationToken;

use self::{cancels::Cancels, clock::ClockGuard};
use crate::{
    replica::handle::{Asked, Handle},
    signer::SignerHandle,
};

/// The clocks are compared this often.
const COMPARE_EVERY: Duration = Duration::from_millis(500);
/// Without an event the leader looks this often.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Between two ticks, whatever is due; and between two looks, however many entries are applied.
const TICK_PAUSE: Duration = Duration::from_millis(20);
/// No further behind the log's time than this. A majority took that time, so their clocks show it,
/// but for the 2 s that followers allow; the rest is what a decision's date may be behind (ADR 5).
const BEHIND_MAX: Span = Span::from_secs(10);
/// Between two attempts to hand leadership to somebody with a better clock, at first; then twice as long
/// each time, since where every clock is behind each election only costs.
const HAND_OVER_EVERY: Duration = Duration::from_secs(30);
/// No longer than this.
const HAND_OVER_MAX: Duration = Duration::from_secs(600);
/// Observations that are replicated at once.
const OBSERVATIONS_TOGETHER: usize = 16;
/// After a proposal of its own that failed.
const RETRY_AFTER: Duration = Duration::from_millis(300);

/// What the leader's loop is made of.
pub struct Parts {
    /// The coordinator.
    pub handle: Handle,
    /// What this coordinator holds itself.
    pub signer: SignerHandle,
    /// Leaf 0.
    pub charter: Signed<Charter>,
    /// Rung when a new observation is held.
    pub news: Arc<Notify>,
}

/// Leads whenever this replica is the leader, until `stop`.
pub async fn lead(parts: Parts, stop: CancellationToken) {
    let mut guard = ClockGuard::new(parts.handle.clock());
    let mut applied = parts.handle.applied();
    let mut compare_at = Instant::now() + COMPARE_EVERY;
    let mut memory = Memory::default();
    loop {
        let mut wake = Instant::now() + LOOK_EVERY;
        if Instant::now() >= compare_at {
            guard.compare(parts.handle.clock());
            compare_at = Instant::now() + COMPARE_EVERY;
        }
        if !parts.handle.leads() {
            memory.rejected.clear();
            // Whoever begins to lead while it is behind lets the others' elections settle.
            memory.rest_at_least(HAND_OVER_EVERY);
        } else if let Some(next) = parts.tend(&guard, &mut memory).await {
            wake = wake.min(next);
        }
        let changed = async {
            let changed = applied.changed().await;
            sleep(TICK_PAUSE).await;
            applied.mark_unchanged();
            changed
        };
        tokio::select! {
            () = stop.cancelled() => return,
            changed = changed => if changed.is_err() { return },
            () = parts.news.notified() => {}
            () = sleep_until(wake.min(compare_at)) => {}
        }
    }
}

/// What the loop remembers of its leading.
#[derive(Default)]
struct Memory {
    /// The observation of each agent that the machine has rejected: it would again, and a rejection
    /// is an entry too.
    rejected: BTreeMap<KeyName, Sequence>,
    /// Kept across elections, or frequent ones would postpone every cancellation for ever.
    cancels: Cancels,
    /// To whom leadership was last handed over.
    handed_over: Option<u64>,
    /// Not again before this, and how long after the next.
    hand_over: Option<(Instant, Duration)>,
}

impl Memory {
    fn rest_at_least(&mut self, rest: Duration) {
        let (at, pause) = self.hand_over.unwrap_or((Instant::now(), rest));
        self.hand_over = Some((at.max(Instant::now() + rest), pause));
    }
}

/// What came of a proposal of our own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Proposed {
    Applied,
    Rejected,
    NotAppended,
}

/// What is due, as the machine says.
struct Due {
    founded: bool,
    /// The log's time.
    time: LogTime,
    deadline: Option<LogTime>,
    observes: Vec<Signed<Observe>>,
    cancellable: Vec<Cancellable>,
}

impl Parts {
    /// Does what is due; answers when to look again.
    async fn tend(&self, guard: &ClockGuard, memory: &mut Memory) -> Option<Instant> {
        let held = self.signer.held().await.observations;
        let clock = self.handle.clock().now();
        let due = self.handle.machine(move |machine| {
            let time = machine.state().time();
            let stamp = clock.max(time);
            Due {
                founded: machine.state().ledger().is_some(),
                time,
                deadline: machine.next_deadline(),
                cancellable: machine.cancellable(stamp),
                observes: held.into_iter().filter(|seen| is_due(machine, seen, stamp)).collect(),
            }
        });
        let due = due.ok()?;
        if !due.founded {
            let retry = Instant::now() + RETRY_AFTER;
            let founded = self.propose(Body::Found(self.charter.clone())).await;
            return (founded == Proposed::NotAppended).then_some(retry);
        }
        self.heed_log_time(due.time.since(clock), memory).await;
        if guard.is_silent() {
            return None;
        }
        if self.replicate(due.observes, memory).await == Proposed::NotAppended {
            return Some(Instant::now() + RETRY_AFTER);
        }
        let certified = self.signer.certified().borrow().as_ref().map_or(0, |head| head.size);
        for cancel in memory.cancels.ready(due.cancellable, certified) {
            if self.propose(cancel).await == Proposed::NotAppended {
                return Some(Instant::now() + RETRY_AFTER);
            }
        }
        let deadline = due.deadline?;
        if deadline > clock {
            return Some(Instant::now() + Duration::from_millis(deadline.since(clock).get()));
        }
        match self.propose(Body::Tick).await {
            Proposed::Applied | Proposed::Rejected => Some(Instant::now() + TICK_PAUSE),
            Proposed::NotAppended => Some(Instant::now() + RETRY_AFTER),
        }
    }

    /// Replicates observations, which are sorted by agent and sequence. Those of different agents go
    /// together: one round trip each would let a large cluster's facts grow stale.
    async fn replicate(&self, mut observes: Vec<Signed<Observe>>, memory: &mut Memory) -> Proposed {
        observes.retain(|Signed { statement, .. }| {
            memory.rejected.get(&statement.agent) != Some(&statement.sequence)
        });
        let runs = observes.chunk_by(|one, next| one.statement.agent != next.statement.agent);
        for together in runs.flat_map(|run| run.chunks(OBSERVATIONS_TOGETHER)) {
            let proposed = together.iter().map(|it| self.propose(Body::Observe(it.clone())));
            for (Signed { statement, .. }, proposed) in
                together.iter().zip(join_all(proposed).await)
            {
                match proposed {
                    Proposed::Applied => {}
                    Proposed::Rejected => {
                        memory.rejected.insert(statement.agent.clone(), statement.sequence);
                    }
                    Proposed::NotAppended => return Proposed::NotAppended,
                }
            }
        }
        Proposed::Applied
    }

    /// Proposes for ourselves.
    async fn propose(&self, body: Body) -> Proposed {
        match self.handle.propose(Asked::internally(body)).await {
            Ok(written) => match written.outcome {
                Ok(_) => Proposed::Applied,
                Err(rejection) => {
                    tracing::debug!(%rejection, "a command of the leader was rejected");
                    Proposed::Rejected
                }
            },
            Err(error) => {
                tracing::debug!(%error, "a command of the leader was not appended");
                Proposed::NotAppended
            }
        }
    }

    /// A leader whose clock is far behind the log's time would have the log's time stand still: no
    /// deadline passes and cosigners refuse its decisions. It hands over to one follower after the
    /// other; it leads on where none takes over, so that what people sign is ordered still.
    async fn heed_log_time(&self, behind: Span, memory: &mut Memory) {
        if behind <= BEHIND_MAX {
            memory.hand_over = None;
            return;
        }
        let (not_before, pause) = memory.hand_over.unwrap_or((Instant::now(), HAND_OVER_EVERY));
        if Instant::now() < not_before {
            return;
        }
        let Some(to) = self.handle.current_follower_after(memory.handed_over) else { return };
        tracing::error!(
            behind_ms = behind.get(),
            to,
            now = ?SystemTime::now(),
            "this clock is behind the log's time: leadership is handed over"
        );
        memory.handed_over = Some(to);
        memory.hand_over = Some((Instant::now() + pause, (pause * 2).min(HAND_OVER_MAX)));
        if let Err(error) = self.handle.transfer_leader(to).await {
            tracing::warn!(%error, to, "leadership was not handed over");
        }
    }
}

/// Whether an observation has to be replicated: it says something else than what is known, or a
/// proposal of its cluster is open or a claim is awaited, and what is known has reached half of its freshness. `stamp` is the
/// time it would get.
fn is_due(machine: &Machine, held: &Signed<Observe>, stamp: LogTime) -> bool {
    let Some(ledger) = machine.state().ledger() else { return false };
    let observe = &held.statement;
    let window = ledger.charter().freshness(&observe.cluster);
    // Refused anyway: too old, ahead of the log's time, or of a life of this log that is over.
    let ahead = stamp.saturating_add(ledger.charter().skew);
    if stamp.since(observe.observed) > window
        || observe.observed > ahead
        || observe.sequence.get() > ahead.get()
        || observe.epoch != ledger.charter().epoch
    {
        return false;
    }
    let Some(known) = machine.state().observations().latest(&observe.agent) else { return true };
    if observe.sequence <= known.sequence {
        return false;
    }
    if observe.fact != known.fact {
        return true;
    }
    let open = machine.state().open().values();
    let is_watched = open.map(|open| open.proposal()).any(|open| open.cluster == observe.cluster)
        || machine.awaits_claim(&observe.cluster);
    is_watched && observe.observed.since(known.observed).get() >= window.get() / 2
}

/// Tells the machine once which version this coordinator can apply.
pub async fn support(handle: Handle, stop: CancellationToken) {
    let coordinator = handle.own();
    loop {
        let known = handle.machine(move |machine| {
            machine.state().ledger().map(|_| machine.state().versions().supported_by(coordinator))
        });
        match known {
            Ok(Some(Some(version))) if version >= MachineVersion::SUPPORTED => return,
            Ok(Some(_)) => {
                let version = MachineVersion::SUPPORTED;
                let asked = Asked::internally(Body::Support { coordinator, version });
                if let Err(error) = handle.propose(asked).await {
                    tracing::debug!(%error, "the supported version was not told yet");
                }
            }
            Ok(None) | Err(_) => {}
        }
        tokio::select! {
            () = stop.cancelled() => return,
            () = sleep_until(Instant::now() + LOOK_EVERY) => {}
        }
    }
}

//! The leader's duties: appends the first charter, ticks, and replicates observations.
//!
//! The leader stamps log time, so it guards against its own clock. After a jump of the wall clock
//! it proposes nothing automatic for 30 s. While a majority would refuse its timestamps it writes
//! nothing and [stops its heartbeats](crate::replica::raft::timer). If its clock is far behind log
//! time it transfers leadership. Followers and cosigners check timestamps too.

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
use quorate_core::{Body, Cancellable, Machine, MachineVersion, Observations};
use quorate_platform::timer;
use tokio::{
    sync::Notify,
    time::{Instant, sleep, sleep_until},
};

use self::{cancels::Cancels, clock::ClockGuard};
use crate::{
    replica::handle::{Handle, Submission},
    signer::SignerHandle,
};

/// The clocks are compared this often.
const COMPARE_EVERY: Duration = Duration::from_millis(500);
/// The polling interval without events.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The minimum interval between ticks, and between checks of what is due.
const TICK_PAUSE: Duration = Duration::from_millis(20);
/// The most that the leader's clock may be behind log time. A majority accepted that time within 2
/// s; the rest is how far a decision's date may lag (`coordinator/design.md`).
const BEHIND_MAX: Span = Span::from_secs(10);
/// The first interval between transfers to a better clock. It doubles, because elections do not
/// help if every clock is behind.
const HAND_OVER_EVERY: Duration = Duration::from_secs(30);
/// The longest such interval.
const HAND_OVER_MAX: Duration = Duration::from_secs(600);
/// Observations that are replicated at once.
const OBSERVATIONS_TOGETHER: usize = 64;
/// After a proposal of its own that failed.
const RETRY_AFTER: Duration = Duration::from_millis(300);

/// The inputs of the leader's loop.
pub(crate) struct Parts {
    /// The coordinator.
    pub handle: Handle,
    /// The signer, which holds vetoes and observations.
    pub signer: SignerHandle,
    /// Leaf 0.
    pub charter: Signed<Charter>,
    /// Notified when a new observation is held.
    pub news: Arc<Notify>,
}

/// Leads whenever this replica is the leader.
pub(crate) async fn lead(parts: Parts) {
    let mut guard = ClockGuard::new(parts.handle.clock());
    let mut applied = parts.handle.applied();
    let mut compare_at = Instant::now() + COMPARE_EVERY;
    let mut memory = LeaderState::default();
    loop {
        let mut wake = Instant::now() + LOOK_EVERY;
        if Instant::now() >= compare_at {
            guard.compare(parts.handle.clock());
            compare_at = timer::next(COMPARE_EVERY);
        }
        if !parts.handle.leads() {
            memory.rejected.clear();
            // A new leader whose clock is behind first lets the elections settle.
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
            changed = changed => if changed.is_err() { return },
            () = parts.news.notified() => {}
            () = sleep_until(wake.min(compare_at)) => {}
        }
    }
}

/// The loop's state.
#[derive(Default)]
struct LeaderState {
    /// Each agent's last rejected observation. Resending it would only add another entry.
    rejected: BTreeMap<KeyName, Sequence>,
    /// Kept across elections, or frequent ones would postpone every cancellation for ever.
    cancels: Cancels,
    /// The target of the last transfer.
    handed_over: Option<u64>,
    /// The earliest next transfer, and the interval after it.
    hand_over: Option<(Instant, Duration)>,
}

impl LeaderState {
    fn rest_at_least(&mut self, rest: Duration) {
        let (at, pause) = self.hand_over.unwrap_or((Instant::now(), rest));
        self.hand_over = Some((at.max(Instant::now() + rest), pause));
    }
}

/// The result of one of the leader's own commands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ProposeResult {
    Applied,
    Rejected,
    NotAppended,
}

struct DueWork {
    founded: bool,
    time: LogTime,
    deadline: Option<LogTime>,
    observes: Vec<Signed<Observe>>,
    cancellable: Vec<Cancellable>,
}

impl Parts {
    /// Does what is due, and returns when to check again.
    async fn tend(&self, guard: &ClockGuard, memory: &mut LeaderState) -> Option<Instant> {
        let known = self.handle.machine(|machine| machine.state().observations().clone()).ok()?;
        let held = self.signer.observations(move |newest| !is_replicated(&known, newest)).await;
        let clock = self.handle.clock().now();
        let due = self.handle.machine(move |machine| {
            let time = machine.state().time();
            let stamp = clock.max(time);
            let due = held.into_iter().filter(|seen| is_due(machine, seen, stamp));
            DueWork {
                founded: machine.state().ledger().is_some(),
                time,
                deadline: machine.next_deadline(),
                cancellable: machine.cancellable(stamp),
                observes: due.map(Arc::unwrap_or_clone).collect(),
            }
        });
        let due = due.ok()?;
        if !due.founded {
            let retry = Instant::now() + RETRY_AFTER;
            let founded = self.propose(Body::Found(self.charter.clone())).await;
            return (founded == ProposeResult::NotAppended).then_some(retry);
        }
        self.heed_log_time(due.time.since(clock), memory).await;
        if guard.is_silent() {
            return None;
        }
        if self.replicate(due.observes, memory).await == ProposeResult::NotAppended {
            return Some(Instant::now() + RETRY_AFTER);
        }
        let certified = self.signer.certified().borrow().as_ref().map_or(0, |head| head.size);
        for cancel in memory.cancels.ready(due.cancellable, certified) {
            if self.propose(cancel).await == ProposeResult::NotAppended {
                return Some(Instant::now() + RETRY_AFTER);
            }
        }
        let deadline = due.deadline?;
        if deadline > clock {
            return Some(Instant::now() + Duration::from_millis(deadline.since(clock).get()));
        }
        match self.propose(Body::Tick).await {
            ProposeResult::Applied | ProposeResult::Rejected => Some(Instant::now() + TICK_PAUSE),
            ProposeResult::NotAppended => Some(Instant::now() + RETRY_AFTER),
        }
    }

    /// Replicates observations, which are sorted by agent and sequence. Those of different agents go
    /// together: one round trip each would let a large cluster's facts grow stale.
    async fn replicate(
        &self,
        mut observes: Vec<Signed<Observe>>,
        memory: &mut LeaderState,
    ) -> ProposeResult {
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
                    ProposeResult::Applied => {}
                    ProposeResult::Rejected => {
                        memory.rejected.insert(statement.agent.clone(), statement.sequence);
                    }
                    ProposeResult::NotAppended => return ProposeResult::NotAppended,
                }
            }
        }
        ProposeResult::Applied
    }

    /// Proposes for ourselves.
    async fn propose(&self, body: Body) -> ProposeResult {
        match self.handle.propose(Submission::internally(body)).await {
            Ok(written) => match written.outcome {
                Ok(_) => ProposeResult::Applied,
                Err(rejection) => {
                    tracing::debug!(%rejection, "a command of the leader was rejected");
                    ProposeResult::Rejected
                }
            },
            Err(error) => {
                tracing::debug!(%error, "a command of the leader was not appended");
                ProposeResult::NotAppended
            }
        }
    }

    /// Transfers leadership to each follower in turn while this clock is far behind log time, which
    /// stalls deadlines and makes cosigners refuse decisions. If none takes over, it keeps leading,
    /// so that signed statements are still ordered.
    async fn heed_log_time(&self, behind: Span, memory: &mut LeaderState) {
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

/// Returns whether the log has this observation, or a newer one of its agent.
fn is_replicated(known: &Observations, observe: &Observe) -> bool {
    known.latest(&observe.agent).is_some_and(|known| observe.sequence <= known.sequence)
}

/// Returns whether an observation must be replicated: it differs from the recorded one, or that has
/// used half of its freshness while a proposal is open or a claim awaited. `stamp` is the time it
/// would get.
fn is_due(machine: &Machine, held: &Signed<Observe>, stamp: LogTime) -> bool {
    let Some(ledger) = machine.state().ledger() else { return false };
    let observe = &held.statement;
    if is_replicated(machine.state().observations(), observe) {
        return false;
    }
    let window = ledger.charter().freshness(&observe.cluster);
    // It would be rejected: too old, ahead of log time, or of an earlier incarnation.
    let ahead = stamp.saturating_add(ledger.charter().skew);
    if stamp.since(observe.observed) > window
        || observe.observed > ahead
        || observe.sequence.get() > ahead.get()
        || observe.epoch != ledger.charter().epoch
    {
        return false;
    }
    let Some(known) = machine.state().observations().latest(&observe.agent) else { return true };
    if observe.fact != known.fact {
        return true;
    }
    let open = machine.state().open().values();
    // Closing checks pass only on fresh facts.
    let mut incidents = ledger.history().incidents();
    let may_close =
        incidents.any(|(of, _, incident)| *of == observe.cluster && !incident.is_over(stamp));
    let is_watched = open.map(|open| open.proposal()).any(|open| open.cluster == observe.cluster)
        || may_close
        || machine.awaits_claim(&observe.cluster);
    is_watched && observe.observed.since(known.observed).get() >= window.get() / 2
}

/// Reports once which rules version this coordinator supports.
pub(crate) async fn support(handle: Handle) {
    let coordinator = handle.own();
    loop {
        let known = handle.machine(move |machine| {
            machine.state().ledger().map(|_| machine.state().versions().supported_by(coordinator))
        });
        match known {
            Ok(Some(Some(version))) if version >= MachineVersion::SUPPORTED => return,
            Ok(Some(_)) => {
                let version = MachineVersion::SUPPORTED;
                let asked = Submission::internally(Body::Support { coordinator, version });
                if let Err(error) = Box::pin(handle.propose(asked)).await {
                    tracing::debug!(%error, "the supported version is not reported yet");
                }
            }
            Ok(None) | Err(_) => {}
        }
        sleep_until(Instant::now() + LOOK_EVERY).await;
    }
}

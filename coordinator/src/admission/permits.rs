//! Concurrency limits, shared fairly among callers. A call without a permit waits briefly and is then
//! rejected, before any signature is verified or anything is logged.
//!
//! Writes and reads each have a pool of permits. A [`Flow`] gets its first [`SHARE`] permits from a
//! reserve that no flood can take. It gets more only while write latency allows it and nobody else
//! works on a decision, because every admitted call lengthens the queues of Raft and the cosigners.
//! Raft traffic uses a separate port and no permits.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use metrics::{counter, gauge};
use quorate_attest::id::KeyName;
use quorate_platform::pace;
use quorate_proto::{error_code::ErrorCode, problem::Problem};
use tokio::{
    sync::{oneshot, watch},
    time::{Instant, timeout},
};

use super::{
    retry_delay::{AGAIN, RetryDelays},
    write_limit::{SOON, WriteLimit},
};

/// The most concurrent reads, over all callers.
pub(crate) const QUESTIONS_MAX: u32 = 256;
/// The calls that a flow may have under way, or waiting, whatever other flows do.
pub(crate) const SHARE: u32 = 4;
/// The calls that may wait for one pool, beyond each flow's share.
pub(crate) const WAITING_MAX: u32 = 256;
/// The longest wait for a permit.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(1);
/// After a step of a decision, other flows keep to their share for this long.
pub(crate) const YIELD_FOR: Duration = Duration::from_secs(1);

/// The class of permits that a call takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// No permit: the call is cheap or, like a watch, counted elsewhere.
    Free,
    /// Agents' observations, claims and reports.
    Agents,
    /// Proposals, votes and other signed statements.
    Texts,
    /// Reads.
    Questions,
}

/// The order in which waiting calls are served.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Priority {
    /// Vetoes and claims, which have deadlines.
    Urgent,
    /// Proposals and votes.
    Decision,
    /// All other calls.
    Routine,
}

/// One caller's calls of one kind.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Flow {
    pub(crate) lane: Lane,
    pub(crate) priority: Priority,
    pub(crate) caller: Option<KeyName>,
}

#[derive(Debug, Default)]
struct Calls {
    under_way: u32,
    /// By ticket, oldest first.
    waiting: VecDeque<(u64, oneshot::Sender<()>)>,
}

/// The calls that compete for one kind of permits.
#[derive(Debug, Default)]
struct Pool {
    under_way: u32,
    waiting: u32,
    /// The flows that have calls.
    flows: BTreeMap<Flow, Calls>,
}

/// The rules by which permits are given.
#[derive(Debug)]
struct Limits {
    writes_max: u32,
    write_limit: WriteLimit,
    /// The last two flows that worked on a decision, newest first. One is not the flow that asks.
    deciding: [Option<(Flow, Instant)>; 2],
}

impl Limits {
    fn note(&mut self, flow: &Flow, now: Instant) {
        if flow.priority == Priority::Routine {
            return;
        }
        let [newest, before] = &mut self.deciding;
        if let Some(other) = newest.replace((flow.clone(), now)).filter(|(last, _)| last != flow) {
            *before = Some(other);
        }
    }

    /// Returns whether another flow is working on a decision.
    fn must_yield(&self, flow: &Flow, now: Instant) -> bool {
        self.deciding.iter().flatten().any(|(other, at)| other != flow && now < *at + YIELD_FOR)
    }

    /// Returns how many calls of `flow` get a permit from the reserve. A routine statement is a leaf, whose
    /// cosignatures delay a decision's, so those go one at a time meanwhile.
    fn share(&self, flow: &Flow, now: Instant) -> u32 {
        let is_leaf = flow.lane == Lane::Texts && flow.priority == Priority::Routine;
        if is_leaf && self.must_yield(flow, now) { 1 } else { SHARE }
    }

    /// Returns the size of the pool up to which `flow`, with `own` calls under way, gets a permit.
    fn of(&self, flow: &Flow, own: u32, now: Instant) -> u32 {
        let max = if flow.lane == Lane::Questions { QUESTIONS_MAX } else { self.writes_max };
        if own < self.share(flow, now) {
            let is_first = flow.lane != Lane::Texts || flow.priority == Priority::Urgent;
            return if is_first { max } else { max - max / 8 };
        }
        if self.must_yield(flow, now) {
            0
        } else if flow.lane == Lane::Texts {
            self.write_limit.limit()
        } else {
            max - max / 4
        }
    }
}

#[derive(Debug)]
struct PermitState {
    writes: Pool,
    questions: Pool,
    limits: Limits,
    tickets: u64,
    /// Retry delays for rejected statements.
    retry_delays: RetryDelays,
}

impl PermitState {
    fn of(&mut self, lane: Lane) -> (&mut Pool, &mut Limits) {
        match lane {
            Lane::Agents | Lane::Texts => (&mut self.writes, &mut self.limits),
            Lane::Questions | Lane::Free => (&mut self.questions, &mut self.limits),
        }
    }

    /// Admits or queues a call. A queued one gets its ticket and the signal of its turn.
    fn enter(&mut self, flow: &Flow) -> Result<Option<Turn>, Box<Problem>> {
        self.tickets += 1;
        let (ticket, now) = (self.tickets, Instant::now());
        let (pool, limits) = self.of(flow.lane);
        limits.note(flow, now);
        let calls = pool.flows.entry(flow.clone()).or_default();
        let limit = limits.of(flow, calls.under_way, now);
        if calls.waiting.is_empty() && pool.under_way < limit {
            calls.under_way += 1;
            pool.under_way += 1;
            return Ok(None);
        }
        if flow.lane == Lane::Texts {
            limits.write_limit.held_back(pool.under_way);
        }
        if pool.waiting >= WAITING_MAX && calls.waiting.len() >= SHARE as usize {
            return Err(self.overloaded(flow));
        }
        let (grant, granted) = oneshot::channel();
        calls.waiting.push_back((ticket, grant));
        pool.waiting += 1;
        Ok(Some((ticket, granted)))
    }

    /// Ends a call that is under way or still holds `ticket`, and hands out the free permits.
    fn leave(&mut self, flow: &Flow, ticket: Option<u64>) {
        let (pool, limits) = self.of(flow.lane);
        let Some(calls) = pool.flows.get_mut(flow) else { return };
        let place = ticket.and_then(|own| calls.waiting.iter().position(|(it, _)| *it == own));
        if let Some(place) = place {
            calls.waiting.remove(place);
            pool.waiting -= 1;
        } else {
            calls.under_way -= 1;
            pool.under_way -= 1;
        }
        if calls.under_way == 0 && calls.waiting.is_empty() {
            pool.flows.remove(flow);
        }
        let now = Instant::now();
        while pool.waiting > 0 {
            let under_way = pool.under_way;
            let ready = pool.flows.iter_mut().filter(|(flow, calls)| {
                !calls.waiting.is_empty() && under_way < limits.of(flow, calls.under_way, now)
            });
            let next = ready.min_by_key(|(flow, calls)| {
                let oldest = calls.waiting.front().map(|(ticket, _)| *ticket);
                (calls.under_way, flow.priority, oldest)
            });
            let Some((_, calls)) = next else { return };
            let Some((_, grant)) = calls.waiting.pop_front() else { return };
            // A call that has given up returns the permit when it is dropped.
            let _gone = grant.send(());
            calls.under_way += 1;
            pool.under_way += 1;
            pool.waiting -= 1;
        }
    }

    fn overloaded(&mut self, flow: &Flow) -> Box<Problem> {
        counter!("quorate_calls_limited_total", "reason" => "OVERLOADED").increment(1);
        let (pool, limits) = self.of(flow.lane);
        let (limit, share) = (pool.under_way, limits.share(flow, Instant::now()));
        let is_flood = pool.flows.get(flow).is_some_and(|calls| calls.under_way >= share);
        let write_limit = &self.limits.write_limit;
        // Only floods take turns, or their retries would postpone everybody's.
        let again = if is_flood && flow.lane == Lane::Texts {
            self.retry_delays.next(Instant::now(), write_limit.each())
        } else {
            write_limit.mean().clamp(*AGAIN.start(), *AGAIN.end())
        };
        let what = format!("{limit} calls are under way already, and others are waiting");
        Box::new(Problem::new(ErrorCode::Overloaded, what).with("limit", limit).retry_after(again))
    }
}

/// A waiting call's ticket, and the signal that it has a permit.
type Turn = (u64, oneshot::Receiver<()>);

/// The concurrency permits of one coordinator. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Permits {
    taken: Arc<watch::Sender<PermitState>>,
}

/// A permit, or a place in the queue for one. Released on drop.
#[derive(Debug)]
pub(crate) struct Permit {
    places: Permits,
    flow: Flow,
    turn: Option<Turn>,
    begun: Instant,
}

impl Permits {
    /// Allows `writes_max` concurrent writes, of which a quarter are reserved for callers with few.
    pub fn new(writes_max: u32) -> Self {
        let write_limit = WriteLimit::new(writes_max - writes_max / 4);
        let taken = PermitState {
            writes: Pool::default(),
            questions: Pool::default(),
            limits: Limits { writes_max, write_limit, deciding: [None, None] },
            tickets: 0,
            retry_delays: RetryDelays::default(),
        };
        Self { taken: Arc::new(watch::Sender::new(taken)) }
    }

    /// Waits for a permit for a call of `flow`.
    ///
    /// # Errors
    /// `OVERLOADED`, with a retry delay: the queue is full, or the call's turn did not come in time.
    pub(crate) async fn enter(&self, flow: Flow) -> Result<Permit, Box<Problem>> {
        let mut entered = Ok(None);
        if flow.lane != Lane::Free {
            self.change(|taken| entered = taken.enter(&flow));
        }
        let mut permit =
            Permit { places: self.clone(), flow, turn: entered?, begun: Instant::now() };
        if let Some((_, granted)) = &mut permit.turn {
            let mut refused = None;
            if timeout(pace::extend(WAIT_MAX), granted).await.is_err() {
                self.change(|taken| refused = Some(taken.overloaded(&permit.flow)));
            }
            refused.map_or(Ok(()), Err)?;
            (permit.turn, permit.begun) = (None, Instant::now());
        }
        Ok(permit)
    }

    fn change(&self, change: impl FnOnce(&mut PermitState)) {
        self.taken.send_if_modified(|taken| {
            change(taken);
            false
        });
    }
}

impl Permit {
    /// Releases the permit. Only successful calls count towards the write latency.
    pub(crate) fn leave(self, is_good: bool) {
        let took = self.begun.elapsed();
        if self.flow.lane == Lane::Texts && (is_good || took > SOON) {
            self.places.change(|taken| {
                taken.limits.write_limit.answered(took);
                gauge!("quorate_writes_limit").set(taken.limits.write_limit.limit());
            });
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        if self.flow.lane != Lane::Free {
            let ticket = self.turn.as_ref().map(|(ticket, _)| *ticket);
            self.places.change(|taken| taken.leave(&self.flow, ticket));
        }
    }
}

#[cfg(test)]
mod tests;

//! Concurrency limits per lane. A call without a permit is rejected at once, before any signature
//! is verified or anything is logged.
//!
//! Agents' calls keep decisions moving, so they may use any write permit. Signed statements are
//! limited by write latency, and reads have their own permits. Raft traffic uses a separate port
//! and no permits.

use std::{sync::Arc, time::Duration};

use metrics::{counter, gauge};
use quorate_proto::{error_code::ErrorCode, problem::Problem};
use tokio::{sync::watch, time::Instant};

use super::{
    retry_delay::{AGAIN, RetryDelays},
    write_limit::{SOON, WriteLimit},
};

/// The most concurrent reads, over all callers.
pub(crate) const QUESTIONS_MAX: u32 = 256;

/// The class of permits that a call takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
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

#[derive(Debug)]
struct Taken {
    writes: u32,
    questions: u32,
    write_limit: WriteLimit,
    /// Retry delays for rejected statements.
    retry_delays: RetryDelays,
}

impl Taken {
    /// Returns the count that a call of `lane` is in.
    fn of(&mut self, lane: Lane) -> &mut u32 {
        match lane {
            Lane::Agents | Lane::Texts => &mut self.writes,
            Lane::Questions | Lane::Free => &mut self.questions,
        }
    }

    /// Returns the retry delay for a rejected call.
    fn again(&mut self, lane: Lane) -> Duration {
        match lane {
            Lane::Texts => self.retry_delays.next(Instant::now(), self.write_limit.each()),
            Lane::Agents | Lane::Questions | Lane::Free => {
                self.write_limit.mean().clamp(*AGAIN.start(), *AGAIN.end())
            }
        }
    }
}

/// The concurrency permits of one coordinator. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Permits {
    taken: Arc<watch::Sender<Taken>>,
    writes_max: u32,
}

/// A permit, released on drop.
#[derive(Debug)]
pub(crate) struct Permit {
    places: Permits,
    lane: Lane,
    begun: Instant,
}

impl Permits {
    /// Allows `writes_max` concurrent writes, of which a quarter are reserved for agents.
    pub fn new(writes_max: u32) -> Self {
        let write_limit = WriteLimit::new(writes_max - writes_max / 4);
        let taken =
            Taken { writes: 0, questions: 0, write_limit, retry_delays: RetryDelays::default() };
        Self { taken: Arc::new(watch::Sender::new(taken)), writes_max }
    }

    /// Takes a permit in `lane`.
    ///
    /// # Errors
    /// `OVERLOADED`, with a retry delay.
    pub(crate) fn enter(&self, lane: Lane) -> Result<Permit, Box<Problem>> {
        let mut refused = None;
        self.taken.send_if_modified(|taken| {
            let (writes, questions) = (taken.writes, taken.questions);
            let (admitted, limit) = match lane {
                Lane::Free => return false,
                Lane::Agents => (writes < self.writes_max, self.writes_max),
                Lane::Texts => (taken.write_limit.admits(writes), taken.write_limit.limit()),
                Lane::Questions => (questions < QUESTIONS_MAX, QUESTIONS_MAX),
            };
            if admitted {
                *taken.of(lane) += 1;
            } else {
                refused = Some((limit, taken.again(lane)));
            }
            false
        });
        match refused {
            None => Ok(Permit { places: self.clone(), lane, begun: Instant::now() }),
            Some((limit, again)) => Err(Box::new(overloaded(limit, again))),
        }
    }
}

impl Permit {
    /// Releases the permit. Only successful calls count towards the write latency.
    pub(crate) fn leave(self, is_good: bool) {
        let took = self.begun.elapsed();
        if self.lane == Lane::Texts && (is_good || took > SOON) {
            self.places.taken.send_if_modified(|taken| {
                taken.write_limit.answered(took);
                gauge!("quorate_writes_limit").set(taken.write_limit.limit());
                false
            });
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        if self.lane == Lane::Free {
            return;
        }
        self.places.taken.send_if_modified(|taken| {
            *taken.of(self.lane) -= 1;
            false
        });
    }
}

fn overloaded(limit: u32, again: Duration) -> Problem {
    counter!("quorate_calls_limited_total", "reason" => "OVERLOADED").increment(1);
    let what = format!("{limit} calls are under way already");
    Problem::new(ErrorCode::Overloaded, what).with("limit", limit).retry_after(again)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(places: &Permits, lane: Lane) -> (Vec<Permit>, Box<Problem>) {
        let mut held = Vec::new();
        loop {
            match places.enter(lane) {
                Ok(permit) => held.push(permit),
                Err(problem) => return (held, problem),
            }
        }
    }

    #[test]
    fn agents_get_in_when_votes_do_not_and_questions_take_nobodys_place() {
        let places = Permits::new(256);
        // With a fast disk, operators get their maximum number of permits.
        for _ in 0..100 {
            fill(&places, Lane::Texts).0.into_iter().for_each(|permit| permit.leave(true));
        }
        let (questions, refused) = fill(&places, Lane::Questions);
        assert_eq!(questions.len(), QUESTIONS_MAX as usize);
        assert_eq!(refused.code(), ErrorCode::Overloaded);
        let (texts, refused) = fill(&places, Lane::Texts);
        assert_eq!(texts.len(), 192, "the rest is the agents'");
        assert!(refused.delay().is_some_and(|again| AGAIN.contains(&again)), "{refused:?}");
        let (agents, _) = fill(&places, Lane::Agents);
        assert_eq!(texts.len() + agents.len(), 256);
        assert!(places.enter(Lane::Free).is_ok());
    }

    #[test]
    fn a_place_is_free_again_when_its_call_has_ended() {
        let places = Permits::new(1);
        let (held, _) = fill(&places, Lane::Texts);
        assert_eq!(held.len(), 1);
        drop(held);
        assert!(places.enter(Lane::Agents).is_ok());
        assert!(places.enter(Lane::Texts).is_ok());
    }
}

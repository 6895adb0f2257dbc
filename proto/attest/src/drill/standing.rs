//! The state of one agent's drills, as facts of its observations.

use super::facts;
use crate::agent_statement::{Fact, Observe};
use crate::log_time::{LogTime, Span};
use crate::text::{or_word, zero_or};

/// The key of the fact `drill running|idle <due, or 0>`.
const STATE_FACT: &str = "drill";
/// The key of the fact `drill-last passed|failed <finished>/<recovery ms>/<data age ms>`.
const LAST_FACT: &str = "drill-last";

/// The state of one agent's drills.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Standing {
    /// Whether a drill is running.
    pub running: bool,
    /// The newest drill.
    pub last: Option<Last>,
    /// The time by which another drill must have passed.
    pub due: Option<LogTime>,
}

/// The result of the newest drill.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Last {
    /// Its end.
    pub finished: LogTime,
    /// Whether it met its targets.
    pub passed: bool,
    /// The measured recovery time.
    pub recovery: Span,
    /// The backup's age; zero if there was no backup.
    pub data_age: Span,
}

impl Standing {
    /// Reads the state from an observation; `None` if the agent runs no drills.
    pub fn of(observe: &Observe) -> Option<Self> {
        let (state, due) = facts(observe, STATE_FACT).next()?;
        let last = facts(observe, LAST_FACT).next().and_then(|(result, figures)| {
            let mut figures = figures.split('/');
            Some(Last {
                finished: figures.next()?.parse().ok()?,
                passed: result == "passed",
                recovery: figures.next()?.parse().ok()?,
                data_age: figures.next()?.parse().ok()?,
            })
        });
        Some(Self { running: state == "running", last, due: zero_or(due)? })
    }

    /// Returns the facts that publish it.
    pub fn facts(&self) -> Vec<Fact> {
        let state = if self.running { "running" } else { "idle" };
        let state = format!("{STATE_FACT} {state} {}", or_word(self.due.as_ref(), "0"));
        let last = self.last.map(|Last { finished, passed, recovery, data_age }| {
            let result = if passed { "passed" } else { "failed" };
            format!("{LAST_FACT} {result} {finished}/{recovery}/{data_age}")
        });
        last.into_iter().chain([state]).filter_map(|line| line.parse().ok()).collect()
    }

    /// Returns whether no drill has passed in time. It needs no new report, so a silent agent
    /// becomes overdue too.
    pub fn is_overdue(&self, now: LogTime) -> bool {
        self.due.is_some_and(|due| now > due)
    }
}

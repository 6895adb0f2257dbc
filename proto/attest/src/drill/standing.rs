//! The state of one agent's drills, as facts of its observations.

use super::facts;
use crate::agent_statement::{Fact, FactKind, Observe};
use crate::log_time::{LogTime, Span};
use crate::text::{or_word, zero_or};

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
        let (state, due) = facts(observe, FactKind::Drill).next()?;
        let last = facts(observe, FactKind::DrillLast).next().and_then(|(result, figures)| {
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
        let state = FactKind::Drill.fact(format!("{state} {}", or_word(self.due.as_ref(), "0")));
        let last = self.last.map(|Last { finished, passed, recovery, data_age }| {
            let result = if passed { "passed" } else { "failed" };
            FactKind::DrillLast.fact(format!("{result} {finished}/{recovery}/{data_age}"))
        });
        last.into_iter().chain([state]).flatten().collect()
    }

    /// Returns whether no drill has passed in time. It needs no new report, so a silent agent
    /// becomes overdue too.
    pub fn is_overdue(&self, now: LogTime) -> bool {
        self.due.is_some_and(|due| now > due)
    }
}

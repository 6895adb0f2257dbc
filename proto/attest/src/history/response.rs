//! Response timers, severity and escalation contacts of an incident.
//!
//! All are pure functions of the leaves and a time, so a timer survives leader changes and no
//! coordinator can hide that it has expired.

use std::collections::BTreeSet;

use borsh::{BorshDeserialize, BorshSerialize};

use super::{AttemptEnd, Incident};
use crate::id::ParamKey;
use crate::ladder::Severity;
use crate::ladder::terms::Terms;
use crate::log_time::LogTime;
use crate::number::DecisionNumber;

/// The operators' response to an incident.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Response {
    /// The playbook's response targets, if its proposals state them.
    pub terms: Option<Terms>,
    /// Whether an operator has acknowledged or opened one of its decisions.
    pub answered: bool,
    numbers: BTreeSet<DecisionNumber>,
}

impl Response {
    pub(super) fn decided(&mut self, number: DecisionNumber, terms: Option<Terms>, by: Opener) {
        self.numbers.insert(number);
        self.terms = terms.or(self.terms.take());
        self.answered |= by == Opener::Person;
    }

    pub(super) fn acknowledged(&mut self, number: DecisionNumber) {
        self.answered |= self.numbers.contains(&number);
    }
}

/// The opener of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Opener {
    /// An agent, which must follow the escalation sequence.
    Automation,
    /// An operator, who may continue after automation has ended.
    Person,
}

/// A deadline of an incident.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub enum Timer {
    /// The first response by an operator.
    FirstResponse,
    RtoTarget,
    RtoMax,
    Resolution,
}

impl Timer {
    /// All of them.
    pub const ALL: [Self; 4] =
        [Self::FirstResponse, Self::RtoTarget, Self::RtoMax, Self::Resolution];

    /// Returns the name used in lists and metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::FirstResponse => "first-response",
            Self::RtoTarget => "rto-target",
            Self::RtoMax => "rto-max",
            Self::Resolution => "resolution",
        }
    }
}

impl Incident {
    /// Returns when a timer expires; `None` if the playbook does not set it.
    pub fn due(&self, timer: Timer) -> Option<LogTime> {
        let terms = self.response.terms.as_ref();
        let span = match timer {
            Timer::FirstResponse => terms.map(|terms| terms.first_response),
            Timer::RtoTarget => self.rto().map(|rto| rto.target),
            Timer::RtoMax => self.rto().map(|rto| rto.max),
            Timer::Resolution => terms.map(|terms| terms.resolution),
        };
        span.map(|span| self.since.saturating_add(span))
    }

    /// Returns whether a timer expired before its event happened. A reset of the target stops the
    /// timers, even if the incident stays unverified.
    pub fn is_overdue(&self, timer: Timer, now: LogTime) -> bool {
        if self.reset {
            return false;
        }
        if timer == Timer::FirstResponse && self.response.answered {
            return false;
        }
        self.due(timer).is_some_and(|due| due < self.recovered().unwrap_or(now))
    }

    /// Returns the severity at `now`: the playbook's for this age, raised by one level once the
    /// resolution is overdue.
    pub fn severity(&self, now: LogTime) -> Severity {
        let until = self.recovered().unwrap_or(now);
        let rises = self.response.terms.iter().flat_map(|terms| &terms.rise);
        let reached = rises.filter(|(_, after)| self.since.saturating_add(*after) <= until);
        let begun = self.last.rung.severity;
        let worst = reached.map(|(to, _)| *to).fold(begun, Severity::min);
        if self.is_overdue(Timer::Resolution, now) { worse(worst) } else { worst }
    }

    /// Returns the contacts at `now`: the first, and one more for each missed deadline. Empty if
    /// the proposals name none.
    pub fn asked(&self, now: LogTime) -> &[ParamKey] {
        let people = self.response.terms.as_ref().map_or(&[][..], |terms| &terms.people);
        let promises = [Timer::FirstResponse, Timer::RtoMax, Timer::Resolution];
        let missed = promises.iter().filter(|timer| self.is_overdue(**timer, now)).count();
        people.get(..=missed).unwrap_or(people)
    }

    /// Returns when the last attempt succeeded, if it did.
    fn recovered(&self) -> Option<LogTime> {
        match self.last.ended {
            Some((at, AttemptEnd::Effective)) if self.escalated.is_none() => Some(at),
            Some(_) | None => None,
        }
    }
}

const fn worse(severity: Severity) -> Severity {
    match severity {
        Severity::P1 | Severity::P2 => Severity::P1,
        Severity::P3 => Severity::P2,
        Severity::P4 => Severity::P3,
    }
}

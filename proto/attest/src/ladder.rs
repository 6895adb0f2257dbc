//! A proposal's position in a playbook's escalation sequence, and what follows if it fails.
//!
//! The log holds only a playbook's digest. The proposer therefore writes the attempt, the pause and
//! the failure policy into the proposal's parameters, and each approving observer computes the same
//! values from the pinned file. They are voted on like the target (*authority*), and
//! [`History`](crate::history::History) enforces them from the log alone (*budget*).

pub mod terms;

use borsh::{BorshDeserialize, BorshSerialize};
use thiserror::Error;

use self::terms::Terms;
use crate::id::{Digest, PlaybookId, Word};
use crate::log_time::Span;
use crate::proposal::{Param, Proposal};
use crate::text::{decimal, words};

/// `param playbook <id> <digest>`.
pub const PLAYBOOK_PARAM: &str = "playbook";
/// `param rung <step> <attempt>/<attempts>`, all counted from 1.
pub const RUNG_PARAM: &str = "rung";
/// `param rung-pause <pause ms> <quiet ms>`.
pub const PAUSE_PARAM: &str = "rung-pause";
/// `param on-failure retry|next|escalate p1|p2|p3|p4`.
pub const FAILURE_PARAM: &str = "on-failure";
/// `param rto <target ms> <max ms>`; left out where the playbook names none.
pub const RTO_PARAM: &str = "rto";

/// All parameters of an attempt, including its [terms](mod@crate::terms). They do not affect what
/// the action does, so they are not part of a plan.
pub const PARAMS: [&str; 9] = [
    PLAYBOOK_PARAM,
    RUNG_PARAM,
    PAUSE_PARAM,
    FAILURE_PARAM,
    RTO_PARAM,
    terms::TIMERS_PARAM,
    terms::RISE_PARAM,
    terms::PEOPLE_PARAM,
    terms::CLOSING_PARAM,
];

/// Most attempts of one step.
pub const ATTEMPTS_MAX: u32 = 10;
/// Most steps of one playbook.
pub const STEPS_MAX: u32 = 16;

words! {
    /// The severity of an incident.
    #[derive(PartialOrd, Ord, Hash, BorshSerialize, BorshDeserialize)]
    pub enum Severity {
        /// An outage, or data at risk.
        P1 => "p1",
        /// Degraded service, or consensus at risk.
        P2 => "p2",
        /// Slow.
        P3 => "p3",
        /// Minor.
        P4 => "p4",
    }
}

words! {
    /// The next step after a failed attempt.
    #[derive(BorshSerialize, BorshDeserialize)]
    pub enum OnFailure {
        /// The same step once more.
        Retry => "retry",
        /// The first attempt of a later step.
        Next => "next",
        /// Automation stops and escalates to operators, once.
        Escalate => "escalate",
    }
}

/// A recovery time objective.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Rto {
    /// The time after which to warn.
    pub target: Span,
    /// The time after which to escalate to the next contact. At least `target`.
    pub max: Span,
}

/// One attempt of one step.
///
/// Invariants of a parsed value: `1 ≤ attempt ≤ attempts ≤ 10`, `1 ≤ step ≤ 16`, `on_failure` is
/// `retry` exactly if `attempt < attempts`, `target ≤ max`.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub struct Rung {
    pub playbook: PlaybookId,
    /// SHA-256 of its file, which the charter pins.
    pub digest: Digest,
    /// The step, from 1.
    pub step: u32,
    /// The attempt, from 1.
    pub attempt: u32,
    /// The step's number of attempts.
    pub attempts: u32,
    /// The minimum time from the end of the previous attempt to this one's decision.
    pub pause: Span,
    /// The cooldown after a success, during which a new failure belongs to the same incident.
    pub quiet: Span,
    /// The next step if this attempt fails.
    pub on_failure: OnFailure,
    pub severity: Severity,
    pub rto: Option<Rto>,
}

/// Incomplete or invalid playbook parameters in a proposal.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("invalid playbook param {param}: {why}")]
pub struct RungRefused {
    /// The parameter.
    pub param: &'static str,
    /// The problem.
    pub why: &'static str,
}

impl Rung {
    /// Parses a proposal's playbook attempt; `None` if it names none.
    pub fn of(proposal: &Proposal) -> Result<Option<Self>, RungRefused> {
        if PARAMS.iter().all(|key| proposal.params(key).next().is_none()) {
            return Ok(None);
        }
        let (id, digest) = pair(proposal, PLAYBOOK_PARAM)?;
        let (step, attempt) = pair(proposal, RUNG_PARAM)?;
        let (pause, quiet) = pair(proposal, PAUSE_PARAM)?;
        let (on_failure, severity) = pair(proposal, FAILURE_PARAM)?;
        let rto = match proposal.params(RTO_PARAM).next() {
            None => None,
            Some(_) => {
                let (target, max) = pair(proposal, RTO_PARAM)?;
                Some(Rto { target: read(RTO_PARAM, target)?, max: read(RTO_PARAM, max)? })
            }
        };
        let (attempt, attempts) = attempt
            .split_once('/')
            .ok_or(RungRefused { param: RUNG_PARAM, why: "the attempt must be <n>/<of>" })?;
        let rung = Self {
            playbook: read(PLAYBOOK_PARAM, id)?,
            digest: read(PLAYBOOK_PARAM, digest)?,
            step: count(step)?,
            attempt: count(attempt)?,
            attempts: count(attempts)?,
            pause: read(PAUSE_PARAM, pause)?,
            quiet: read(PAUSE_PARAM, quiet)?,
            on_failure: read(FAILURE_PARAM, on_failure)?,
            severity: read(FAILURE_PARAM, severity)?,
            rto,
        };
        rung.check()?;
        Terms::of(proposal)?;
        Ok(Some(rung))
    }

    fn check(&self) -> Result<(), RungRefused> {
        let refuse = |param, why| Err(RungRefused { param, why });
        if !(1..=STEPS_MAX).contains(&self.step) {
            return refuse(RUNG_PARAM, "the step must be 1 to 16");
        }
        if self.attempt < 1 || self.attempt > self.attempts || self.attempts > ATTEMPTS_MAX {
            return refuse(
                RUNG_PARAM,
                "the attempt must be from 1 to the step's number of attempts, at most 10",
            );
        }
        if (self.on_failure == OnFailure::Retry) != (self.attempt < self.attempts) {
            return refuse(FAILURE_PARAM, "it must be retry for every attempt except the last");
        }
        if self.rto.is_some_and(|rto| rto.target > rto.max) {
            return refuse(RTO_PARAM, "the target is above the maximum");
        }
        Ok(())
    }

    /// Encodes it as proposal parameters.
    pub fn params(&self) -> Vec<Param> {
        let ms = |span: Span| span.get().to_string();
        let (id, digest) = (self.playbook.to_string(), self.digest.to_string());
        let attempt = format!("{}/{}", self.attempt, self.attempts);
        let (then, severity) = (self.on_failure.to_string(), self.severity.to_string());
        let mut lines = vec![
            (PLAYBOOK_PARAM, id, digest),
            (RUNG_PARAM, self.step.to_string(), attempt),
            (PAUSE_PARAM, ms(self.pause), ms(self.quiet)),
            (FAILURE_PARAM, then, severity),
        ];
        lines.extend(self.rto.map(|rto| (RTO_PARAM, ms(rto.target), ms(rto.max))));
        lines
            .into_iter()
            .filter_map(|(key, value, extra)| param(key, &value, Some(&extra)))
            .collect()
    }
}

/// Builds a parameter. The values above are all valid words, so it never returns `None`.
fn param(key: &str, value: &str, extra: Option<&str>) -> Option<Param> {
    let extra = extra.map(str::parse).transpose().ok()?;
    Some(Param { key: key.parse().ok()?, value: value.parse().ok()?, extra })
}

fn pair<'p>(
    proposal: &'p Proposal,
    param: &'static str,
) -> Result<(&'p str, &'p str), RungRefused> {
    let found = proposal.single(param).ok_or(RungRefused { param, why: "it must occur once" })?;
    let extra = found.extra.as_ref().map(Word::as_str);
    let extra = extra.ok_or(RungRefused { param, why: "it must have two words" })?;
    Ok((found.value.as_str(), extra))
}

fn read<T: std::str::FromStr>(param: &'static str, word: &str) -> Result<T, RungRefused> {
    word.parse().map_err(|_| RungRefused { param, why: "one of its words is invalid" })
}

fn count(word: &str) -> Result<u32, RungRefused> {
    decimal(word)
        .and_then(|number| u32::try_from(number).ok())
        .ok_or(RungRefused { param: RUNG_PARAM, why: "a count must be a decimal number" })
}

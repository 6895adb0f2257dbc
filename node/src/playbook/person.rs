//! Steps that an operator opens.
//!
//! The CLI checks before proposing, and every observer before approving, that the file is pinned,
//! the step is in it, and the outcome that opens the step is in the log (*authority*).

use quorate_attest::history::{AttemptEnd, Incident};
use quorate_attest::id::ParamKey;
use quorate_attest::ladder::{self, Rung};
use quorate_attest::proposal::{Param, Proposal};
use quorate_attest::remediation::Kind;
use quorate_attest::terms::Terms;
use thiserror::Error;

use super::{Opens, Playbook, Step};

/// The newest attempt of an incident.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Newest {
    /// Its step, from 1.
    pub step: u32,
    /// Which attempt of it.
    pub attempt: u32,
    /// Its result, or `None` while it runs.
    pub end: Option<Opens>,
}

impl Newest {
    /// Returns that of an incident.
    #[must_use]
    pub fn of(incident: &Incident) -> Self {
        let rung = &incident.last.rung;
        let end = incident.last.ended.map(|(_, end)| Opens::from(end));
        Self { step: rung.step, attempt: rung.attempt, end }
    }
}

impl From<AttemptEnd> for Opens {
    fn from(end: AttemptEnd) -> Self {
        match end {
            AttemptEnd::Effective => Self::Effective,
            AttemptEnd::Ineffective => Self::Ineffective,
            AttemptEnd::Failed => Self::Failed,
            AttemptEnd::Deadline => Self::Deadline,
        }
    }
}

/// The reason why a step cannot be opened as requested.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[allow(missing_docs, reason = "the fields are the facts that the message shows")]
pub enum NotOpen {
    #[error("the playbook has no step {asked}; it has {known}")]
    NoStep { asked: String, known: String },
    /// The step does something else.
    #[error("step {step} is {expected}, not {found}")]
    OtherKind { step: ParamKey, expected: Kind, found: Kind },
    #[error("an incident begins with the first step, {first}")]
    NotFirst { first: ParamKey },
    /// The attempt before it has not ended.
    #[error("step {step} of the same incident has not ended")]
    Running { step: u32 },
    #[error("all {attempts} attempts of step {step} were made")]
    Spent { step: ParamKey, attempts: u32 },
    /// It follows another step, or another end of it.
    #[error(
        "step {step} opens when {after} was {on}; the newest is step {newest}, which was {end}"
    )]
    OtherEnd { step: ParamKey, after: String, on: String, newest: u32, end: Opens },
    /// Its parameters do not match the position and terms computed here.
    #[error("the proposal does not match attempt {attempt} of step {step} in this file")]
    OtherPlace { step: u32, attempt: u32 },
    #[error("step {step} asks for {missing}: add --param {missing}=…")]
    Missing { step: ParamKey, missing: ParamKey },
    /// The file fixes another value.
    #[error("step {step} fixes {fixed}")]
    Fixed { step: ParamKey, fixed: String },
}

fn is_place(param: &Param) -> bool {
    ladder::PARAMS.contains(&param.key.as_str())
}

impl Playbook {
    /// Returns the index of the step with that name, or that number from 1.
    ///
    /// # Errors
    /// [`NotOpen::NoStep`], which lists the steps.
    pub fn step(&self, asked: &str) -> Result<usize, NotOpen> {
        let by_place = asked.parse::<usize>().ok().and_then(|place| place.checked_sub(1));
        let by_name = self.steps.iter().position(|step| step.name.as_str() == asked);
        by_name.or(by_place.filter(|at| *at < self.steps.len())).ok_or_else(|| {
            let known: Vec<_> = self.steps.iter().map(|step| step.name.as_str()).collect();
            NotOpen::NoStep { asked: asked.to_owned(), known: known.join(", ") }
        })
    }

    /// Returns an operator's attempt of the step at `at`, following the incident's newest.
    ///
    /// # Errors
    /// [`NotOpen`] if that step is not due.
    pub fn open_for_person(&self, at: usize, newest: Option<Newest>) -> Result<Rung, NotOpen> {
        let Some(step) = self.steps.get(at) else {
            let (asked, known) = ((at + 1).to_string(), self.steps.len().to_string());
            return Err(NotOpen::NoStep { asked, known });
        };
        let attempt = self.attempt_of(at, step, newest)?;
        if attempt > step.attempts {
            return Err(NotOpen::Spent { step: step.name.clone(), attempts: step.attempts });
        }
        Ok(self.rung(at, step, attempt))
    }

    fn attempt_of(&self, at: usize, step: &Step, newest: Option<Newest>) -> Result<u32, NotOpen> {
        let Some(newest) = newest else {
            let first = self.steps.first().unwrap_or(step).name.clone();
            return if at == 0 { Ok(1) } else { Err(NotOpen::NotFirst { first }) };
        };
        let Some(end) = newest.end else { return Err(NotOpen::Running { step: newest.step }) };
        let before = usize::try_from(newest.step).ok().and_then(|step| step.checked_sub(1));
        if before == Some(at) {
            return Ok(newest.attempt.saturating_add(1));
        }
        if step.after.is_some() && step.after == before && step.on.contains(&end) {
            return Ok(1);
        }
        let after = step.after.and_then(|after| self.steps.get(after));
        let on: Vec<_> = step.on.iter().map(ToString::to_string).collect();
        Err(NotOpen::OtherEnd {
            step: step.name.clone(),
            after: after.map_or_else(|| "nothing".into(), |after| after.name.to_string()),
            on: on.join(" or "),
            newest: newest.step,
            end,
        })
    }

    /// Checks that a proposal has the fixed and the needed parameters of the step at `at`.
    ///
    /// # Errors
    /// [`NotOpen`]: the first that is missing or differs.
    pub fn check_step(&self, at: usize, kind: Kind, params: &[Param]) -> Result<(), NotOpen> {
        let Some(step) = self.steps.get(at) else { return Ok(()) };
        if step.kind != kind {
            let (expected, found) = (step.kind, kind);
            return Err(NotOpen::OtherKind { step: step.name.clone(), expected, found });
        }
        let says = |key: &ParamKey| params.iter().filter(|param| param.key == *key).count();
        if let Some(missing) = step.needs.iter().find(|key| says(key) == 0) {
            return Err(NotOpen::Missing { step: step.name.clone(), missing: missing.clone() });
        }
        let kept = |fixed: &&Param| says(&fixed.key) != 1 || !params.contains(fixed);
        match step.params.iter().find(kept) {
            Some(fixed) => {
                Err(NotOpen::Fixed { step: step.name.clone(), fixed: fixed.to_string() })
            }
            None => Ok(()),
        }
    }

    /// Checks that an operator's proposal is the step that its rung names, and is due.
    ///
    /// # Errors
    /// [`NotOpen`], also where the rung is not the one computed from this file.
    pub(crate) fn check_persons(
        &self,
        proposal: &Proposal,
        rung: &Rung,
        incident: Option<&Incident>,
    ) -> Result<(), NotOpen> {
        let at = self.step(&rung.step.to_string())?;
        let here = self.open_for_person(at, incident.map(Newest::of))?;
        let said = self.place_of(&here);
        let places = proposal.param.iter().filter(|param| is_place(param)).count();
        let missing = said.iter().find(|param| !proposal.param.contains(param));
        if missing.is_some() || places != said.len() || here != *rung {
            return Err(NotOpen::OtherPlace { step: here.step, attempt: here.attempt });
        }
        self.check_step(at, proposal.kind, &proposal.param)
    }

    /// Returns the parameters that state the position and terms of a proposal on `rung`.
    #[must_use]
    pub fn place_of(&self, rung: &Rung) -> Vec<Param> {
        let mut said = rung.params();
        said.extend(self.terms().params());
        said
    }

    /// Returns the response terms of an incident.
    #[must_use]
    pub fn terms(&self) -> Terms {
        let rise = self.urgency.rise.iter();
        let mut closing: Vec<ParamKey> =
            self.closing.iter().filter_map(|check| check.as_str().parse().ok()).collect();
        closing.sort();
        Terms {
            first_response: self.urgency.first_response,
            resolution: self.urgency.resolution,
            rise: rise.filter_map(|rise| Some((rise.to, rise.after?))).collect(),
            people: self.people.clone(),
            closing,
        }
    }
}

//! One step of a procedure, as a system sees it: its limits, and how it has ended.
//!
//! A system learns nothing here about the decision behind a step. The procedure derives the limits from
//! its order, and turns the result into the answer that it reports.

use std::time::Duration;

use quorate_attest::id::ProposalId;
use thiserror::Error;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The limits of one step.
#[derive(Debug, Clone)]
pub struct Step {
    /// Marks the programs that the step runs, so that the agent can end them.
    pub tag: ProposalId,
    /// The fencing token as text, for a program that fences by itself.
    pub token: String,
    /// The time at which the step must have ended.
    pub end: Instant,
    /// Cancelled when the step's programs must be killed at once.
    pub stop: CancellationToken,
}

impl Step {
    /// Returns the time until its end.
    #[must_use]
    pub fn left(&self) -> Duration {
        self.end.saturating_duration_since(Instant::now())
    }
}

/// A step that has succeeded, with a description for operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Done {
    /// It made its change.
    Changed(String),
    /// A measurement showed that the change had been made before.
    Already(String),
}

/// The way in which a step has failed. Each text names the cause and the next step.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum StepError {
    /// It touched nothing.
    #[error("{0}")]
    Refused(String),
    /// It touched nothing, because its program has seen a newer token.
    #[error("{0}")]
    Superseded(String),
    /// It has ended without its change.
    #[error("{0}")]
    Failed(String),
    /// It got no answer, so its change may have been made, or may still be.
    #[error("{0}")]
    Unknown(String),
}

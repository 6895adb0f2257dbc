//! The options with which a proposal or a vote is sent.

use std::path::PathBuf;
use std::time::Duration;

use quorate_proto::client::request_id;
use quorate_proto::pb::v1::Expectations;
use quorate_proto::planner::Answers;

use super::confirm::Confirm;
use super::limits::Limits;

/// The proposals and declarations of a cluster that a plan has seen.
#[derive(Debug, Clone, Default)]
pub struct Known {
    /// The ids of the undecided proposals.
    pub(super) undecided: Vec<String>,
    /// The number of the newest declaration's decision, or 0.
    pub(super) declared: u64,
}

impl Known {
    pub(super) fn of(answers: &Answers) -> Self {
        let undecided = answers.proposals.iter().map(|it| it.id.clone()).collect();
        Self { undecided, declared: answers.declarations.first().map_or(0, |it| it.number) }
    }
}

/// The key, the confirmation and the preconditions of one proposal or vote.
#[derive(Debug, Clone, Default)]
pub struct Submission {
    /// The key to sign with, instead of the identity's.
    pub key: Option<PathBuf>,
    /// Whether it is only validated.
    pub dry_run: bool,
    /// The id that makes a repetition safe.
    pub request_id: Option<String>,
    /// The conditions that must hold when the submission arrives.
    pub expect: Expectations,
    /// The limits that the operator has set.
    pub limits: Limits,
    /// Whether the vote goes to an equal proposal that somebody else has opened a moment earlier.
    pub joins_earlier: bool,
    /// The proposals and declarations that the caller has seen. Nothing is opened if another proposal
    /// for the same act, or a declaration, has come up since, as during a prompt.
    pub known: Option<Known>,
    /// The confirmation that was given in advance.
    pub confirm: Confirm,
    /// How long to follow the decision, or `None` not to.
    pub wait: Option<Duration>,
}

impl Submission {
    pub(super) fn request_id(&self) -> String {
        self.request_id.clone().unwrap_or_else(request_id)
    }

    /// Returns the preconditions, with the cluster's name as the operator has confirmed it.
    pub(super) fn expectations(&self) -> Expectations {
        Expectations { cluster: self.confirm.clone().flatten(), ..self.expect.clone() }
    }
}

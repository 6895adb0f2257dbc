//! The only place where a plan becomes sentences and command lines. No code reads them back.

mod command;
mod sentence;
mod start;
mod word;

use quorate_attest::id::{ClusterId, MemberId};

pub(super) use self::command::adopting;
pub use self::command::{AGENT_CONFIG, SETTLE, SETUP_FILE, UP, in_context};
use super::first_step::FirstStep;
use super::state::ClusterState;
use super::step::{Operation, PlannedStep};
use crate::pb::v1::{ClusterVerdict, ServiceState};

/// The commands that start an agent. On a host with the unit, the second would run it as another user.
pub const START_AGENT: &str =
    "`systemctl start quorate-agent` (without systemd, `quorate agent run`)";

/// Writes the plans of one cluster for one reader.
#[derive(Debug, Clone)]
pub struct Renderer {
    /// The cluster's name.
    cluster: ClusterId,
    /// Whether commands need `--cluster`.
    names_cluster: bool,
    /// The reader's `--context`, which commands repeat.
    pub context: Option<String>,
    /// The contexts of the reader's configuration, by which other operators can vote.
    pub contexts: Vec<String>,
    /// Whether a guided command shows the steps. That command says itself how to go on, and offers the
    /// attestation `stays-off` in its own prompt.
    pub is_guided: bool,
}

impl Renderer {
    /// Returns the renderer for a reader without contexts.
    pub fn new(state: &ClusterState) -> Self {
        Self {
            cluster: state.id.clone(),
            names_cluster: state.answers.has_other_clusters,
            context: None,
            contexts: Vec::new(),
            is_guided: false,
        }
    }

    /// Returns the reason and the command of `step` in one line.
    pub(super) fn line(&self, step: &PlannedStep) -> String {
        format!("{} {}", self.why(step).replace('\n', " "), self.command(&step.operation))
    }

    /// Returns the step for silent hosts, with the `command` for the case that they are lost.
    pub fn reach_hosts(command: Option<String>) -> String {
        let lost = command.map(|command| format!(" Only if they are lost: {command}"));
        format!("Start the silent hosts, or repair the network.{}", lost.unwrap_or_default())
    }

    /// Returns the line for the command of `verdict`, whose plan begins with `first`.
    pub(super) fn guided(&self, verdict: &ClusterVerdict, first: Option<&PlannedStep>) -> String {
        let command = in_context(&verdict.command, self.context.as_deref());
        if let Some(step) = first.filter(|_| verdict.first_step() == Some(FirstStep::Rejoin)) {
            self.line(step)
        } else if verdict.first_step() != Some(FirstStep::DeclareDead) {
            command
        } else if verdict.state() == ServiceState::Degraded {
            format!("To bring the dead members back: {command}")
        } else if first.is_some_and(|step| matches!(step.operation, Operation::RunAgent(_))) {
            Self::reach_hosts(Some(command))
        } else {
            command
        }
    }

    /// Like [`Self::why`], but as a full sentence that no command follows.
    pub fn statement(&self, step: &PlannedStep) -> String {
        format!("{}.", self.why(step).trim_end_matches(':'))
    }
}

fn names(members: &[MemberId]) -> String {
    Vec::from_iter(members.iter().map(MemberId::as_str)).join(", ")
}

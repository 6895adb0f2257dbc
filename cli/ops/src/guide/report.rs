//! The reports of the guided commands: where a recovery stands, and who runs what on which machine.

use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::preflight::Loss;
use quorate_attest::shell;
use quorate_attest::start::StartKind;
use quorate_proto::planner::{self, Operation, PlannedStep, Renderer};
use serde::Serialize;

use crate::advice::Step;
use crate::advice::start::{Part, ProposedStart};

/// The machine on which a step runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Place {
    /// An operator's machine.
    Operator,
    /// A surviving coordinator's host.
    Survivor,
    /// A member's present or former host.
    Host,
    /// A host that is joining.
    NewHost,
}

/// One command, and where to run it.
#[derive(Debug, Serialize)]
pub struct Next {
    /// The machine on which to run it.
    pub on: Place,
    /// The operator or the member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Its purpose.
    pub why: String,
    /// The command, quoted for a shell.
    pub command: String,
    /// The same command as separate words.
    pub arguments: Vec<String>,
    /// The flags that a script appends in place of the prompts.
    pub answers: Vec<String>,
    /// Whether it is an alternative, or needed only if an earlier run there no longer waits.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub optional: bool,
}

impl Next {
    pub(super) fn new(on: Place, name: Option<&str>, why: &str, line: &shell::Command) -> Self {
        Self::of_words(on, name, why, line.arguments().into_iter().map(str::to_owned).collect())
    }

    pub(super) fn of_words(
        on: Place,
        name: Option<&str>,
        why: &str,
        arguments: Vec<String>,
    ) -> Self {
        Self {
            on,
            name: name.map(str::to_owned),
            why: why.to_owned(),
            command: shell::command(&arguments),
            arguments,
            answers: Vec::new(),
            optional: false,
        }
    }

    /// Converts a step of the planner.
    pub(super) fn advised(step: &PlannedStep, renderer: &Renderer) -> Self {
        use Operation::{Enrol, Follow, Inspect, Join, LookAgain, RunAgent, StartMember};
        let operation = &step.operation;
        let member = operation.member().map(MemberId::as_str);
        let (on, name) = match operation.place() {
            planner::Place::MemberHost => (Place::Host, member),
            planner::Place::NewHost => (Place::NewHost, member),
            planner::Place::Operator | planner::Place::CoordinatorHost => (Place::Operator, None),
        };
        let is_alternative = matches!(
            operation,
            StartMember(_)
                | RunAgent(_)
                | Enrol { .. }
                | Join { .. }
                | Operation::Remove { .. }
                | Operation::Withdraw { .. }
        );
        let only_looks = matches!(
            operation,
            Inspect { .. } | Follow { .. } | LookAgain { .. } | Operation::Repair(_)
        );
        let next = Self::of_words(on, name, &renderer.why(step), renderer.arguments(operation));
        Self { command: renderer.command(operation), ..next }.optional(is_alternative || only_looks)
    }

    pub(super) fn with_option(mut self, flag: &str, value: String) -> Self {
        self.arguments.extend([flag.to_owned(), value]);
        Self { command: shell::command(&self.arguments), ..self }
    }

    pub(super) fn answered(self, answers: Vec<String>) -> Self {
        Self { answers, ..self }
    }

    /// Marks it as optional if `is_optional`.
    pub(super) fn optional(self, is_optional: bool) -> Self {
        Self { optional: self.optional || is_optional, ..self }
    }
}

/// The state of the recovery, and the steps that others take next.
#[derive(Serialize)]
pub struct Report {
    /// The cluster, if it is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    /// The word for the stage that is reached.
    pub stage: &'static str,
    /// The situation, for a person.
    pub summary: String,
    /// Whether this run goes on by itself once those steps are done.
    pub waits: bool,
    /// The steps that follow.
    pub next: Vec<Next>,
}

/// The result of `system start`.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct StartView {
    /// The cluster.
    pub cluster: String,
    /// `first`, `cold` or `none`.
    pub due: &'static str,
    /// The situation in one sentence.
    pub summary: String,
    /// The member that starts alone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
    /// Each member's part in the start.
    pub members: Vec<Part>,
    /// The loss that the proposal accepts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub accept_loss: Option<String>,
    /// The extent of that loss.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub loss_extent: Option<String>,
    /// The proposal's id, once it is open.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proposal: Option<String>,
    /// The commands of the operators who may still approve, if more approvals are needed.
    pub votes: Vec<String>,
    /// The steps that follow.
    pub next: Vec<Step>,
}

impl StartView {
    pub(super) fn without_start(cluster: &ClusterId, summary: &str, next: Vec<Step>) -> Self {
        let summary = format!("Cluster {cluster} {summary}.");
        Self { cluster: cluster.to_string(), due: "none", summary, next, ..Self::default() }
    }

    pub(super) fn of(cluster: &ClusterId, plan: &ProposedStart) -> Self {
        let ProposedStart { kind, survivor, loss, .. } = plan;
        let lost = if *loss == Loss::NONE {
            "No data is lost".to_owned()
        } else {
            format!("DATA MAY BE LOST: {}", plan.describe_loss())
        };
        let summary = if *kind == StartKind::First {
            format!(
                "First start of {cluster}: {survivor} founds the cluster, and the others join it."
            )
        } else {
            format!("Cold start of {cluster}: {survivor} starts alone with its data. {lost}.")
        };
        Self {
            cluster: cluster.to_string(),
            due: kind.as_str(),
            summary,
            member: Some(survivor.to_string()),
            members: plan.members.clone(),
            accept_loss: Some(loss.to_string()),
            loss_extent: plan.extent.map(|extent| extent.to_string()),
            ..Self::default()
        }
    }
}

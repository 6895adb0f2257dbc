//! A plan as `status` shows it, in sentences and in JSON.

use std::collections::BTreeMap;

use quorate_attest::reading::data::DiskClass;
use quorate_proto::pb::v1::MemberState;
use quorate_proto::planner::{
    Candidate, Caution, ClusterState, Member, Operation, PlannedStep, RecoveryPlan, Renderer,
};
use quorate_proto::wkt::Timestamp;
use serde::Serialize;

/// Advice for one cluster that has lost a member or its quorum.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Recovery {
    /// The cluster's name.
    pub cluster: String,
    /// Whether the cluster cannot take writes for lack of a majority.
    pub quorum_lost: bool,
    /// The situation in one sentence.
    pub summary: String,
    /// The members that could be the survivor; empty unless one must be chosen.
    pub survivors: Vec<Survivor>,
    /// The steps that are due now, in order.
    pub next: Vec<Step>,
    /// The class of each member's data: `intact`, `rolled-back`, `emptied`, `foreign` or `unread`.
    pub disks: BTreeMap<String, &'static str>,
}

/// A member, compared with the others as the possible survivor.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Survivor {
    /// Its name.
    pub member: String,
    /// `up`, `down`, `unreachable`, `stopped` or `unknown`.
    pub health: &'static str,
    /// Whether its agent is connected. Only then can it be the survivor.
    pub agent_live: bool,
    /// Its last known revision or height, in decimal like every 64-bit number of the API.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<String>,
    /// The time of that reading.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position_observed: Option<Timestamp>,
    /// Whether it is the best choice.
    pub recommended: bool,
}

/// A member's health, as its own agent reports it.
#[derive(Debug, Serialize)]
pub struct Condition {
    /// The member's cluster.
    pub cluster: String,
    /// Its name.
    pub member: String,
    /// The condition, such as `crashed`.
    pub condition: &'static str,
    /// The time at which the condition began.
    pub since: Timestamp,
    /// The word for its cause.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
    /// The cause in a sentence.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
    /// The cure for the cause.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cure: Option<String>,
    /// The command that does so on the member's host.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
}

impl Condition {
    pub(super) fn all(state: &ClusterState) -> Vec<Self> {
        let of = |member: &Member| {
            let health = member.health.as_ref()?;
            let trouble = health.trouble.as_ref();
            Some(Self {
                cluster: state.id.to_string(),
                member: member.id.to_string(),
                condition: health.condition.as_str(),
                since: health.since.into(),
                cause: trouble.map(|it| it.cause.to_string()),
                detail: trouble.map(|it| it.detail.clone()),
                cure: trouble.map(|it| it.cure.clone()),
                command: trouble.and_then(|it| it.cure_on_host().map(String::from)),
            })
        };
        state.members.iter().filter_map(of).collect()
    }
}

/// The purpose of a step, for scripts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Action {
    /// Start a member whose host is fine.
    StartMember,
    /// Stop a member and have its agent sign that.
    Hold,
    /// Propose the declaration.
    Declare,
    /// Cast a missing vote.
    Vote,
    /// Follow a proposal or decision.
    Wait,
    /// Register the agent of a replacement host.
    Enrol,
    /// Start an agent.
    RunAgent,
    /// Begin the recovery of the coordinators.
    Collect,
    /// Propose that a member joins again.
    Rejoin,
    /// Re-issue a stuck action to its executor.
    Reissue,
    /// Give up a stuck action whose executor is lost, or cannot end it.
    Abandon,
    /// Raise the rules version, so that the coordinators decide again.
    Upgrade,
    /// Give the cluster its first start, or a cold start.
    Start,
    /// Request keys for a new host.
    Join,
    /// Restart a member that hangs.
    Restart,
    /// Propose that a standby replaces the primary.
    Failover,
    /// Propose to fence a standby that is in the way of a failover.
    Isolate,
    /// Give a standby a new copy of the primary's data.
    Copy,
    /// End a member's hold.
    Release,
    /// Let shared hosts go on without a missing one.
    PermitHosts,
    /// Accept a primary's restored data as the cluster's.
    Adopt,
    /// Run the command that cures a member's trouble.
    Cure,
    /// Take a member that its system has removed out of the charter.
    Remove,
    /// Withdraw a proposal whose preflight keeps failing.
    Withdraw,
    /// Arm a host that is only watched.
    Arm,
}

/// One command, and when to run it.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Step {
    /// Its purpose.
    pub action: Action,
    /// The member that it concerns, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
    /// Its reason and conditions. Consecutive steps may share them.
    pub why: String,
    /// The command line, quoted for a POSIX shell.
    pub command: String,
    /// The same as separate words.
    pub arguments: Vec<String>,
    /// The act, which tells apart the steps that share an `action`.
    pub operation: &'static str,
    /// The condition that only a person can check, or `now`.
    pub when: &'static str,
    /// One word for each warning in `why`.
    pub cautions: Vec<&'static str>,
}

impl Recovery {
    /// Renders `plan`.
    pub(crate) fn of(state: &ClusterState, plan: &RecoveryPlan, renderer: &Renderer) -> Self {
        Self {
            cluster: state.id.to_string(),
            quorum_lost: plan.is_outage,
            summary: renderer.summary(state, Some(plan)),
            survivors: plan.candidates.iter().map(Survivor::of).collect(),
            disks: state.members.iter().map(|it| (it.id.to_string(), disk_of(it))).collect(),
            next: plan.steps.iter().map(|step| Step::of(step, renderer)).collect(),
        }
    }
}

/// Returns the class of a member's data. Its last reading says nothing about a disk that is unreadable now.
fn disk_of(member: &Member) -> &'static str {
    let is_outdated = member.class == DiskClass::Intact && member.is_unreadable();
    if is_outdated { DiskClass::Unread } else { member.class }.as_str()
}

impl Survivor {
    fn of(Candidate { member, is_recommended, .. }: &Candidate) -> Self {
        Self {
            member: member.id.to_string(),
            health: match member.status.health() {
                _ if member.is_held => "stopped",
                MemberState::Up => "up",
                MemberState::Down => "down",
                MemberState::Unreachable => "unreachable",
                MemberState::Unspecified | MemberState::Dead | MemberState::Fenced => "unknown",
            },
            agent_live: member.has_agent(),
            position: member.status.position.map(|position| position.to_string()),
            position_observed: member.status.position_observed,
            recommended: *is_recommended,
        }
    }
}

impl Action {
    const fn of(operation: &Operation) -> Self {
        match operation {
            Operation::StartMember(_) => Self::StartMember,
            Operation::Hold(..) => Self::Hold,
            Operation::Restart(..) => Self::Restart,
            Operation::Adopt(_) => Self::Adopt,
            Operation::RunAgent(_) => Self::RunAgent,
            Operation::Enrol { .. } => Self::Enrol,
            Operation::Join { .. } => Self::Join,
            Operation::Declare(_) => Self::Declare,
            Operation::Start { .. } => Self::Start,
            Operation::Rejoin(_)
            | Operation::Replace(_)
            | Operation::SetAside(_)
            | Operation::Readmit(_) => Self::Rejoin,
            Operation::Failover(_) => Self::Failover,
            Operation::Isolate(_) => Self::Isolate,
            Operation::Copy { .. } => Self::Copy,
            Operation::Vote { .. } => Self::Vote,
            Operation::Reissue { .. } => Self::Reissue,
            Operation::Abandon { .. } => Self::Abandon,
            Operation::Cure { .. } => Self::Cure,
            Operation::Remove { .. } => Self::Remove,
            Operation::Withdraw { .. } => Self::Withdraw,
            Operation::Arm(_) => Self::Arm,
            Operation::Upgrade => Self::Upgrade,
            Operation::Collect => Self::Collect,
            Operation::Release(_) => Self::Release,
            Operation::PermitHosts => Self::PermitHosts,
            Operation::Inspect { .. }
            | Operation::Follow { .. }
            | Operation::LookAgain { .. }
            | Operation::Repair(_) => Self::Wait,
        }
    }
}

impl Step {
    /// Renders `step`.
    pub(crate) fn of(step: &PlannedStep, renderer: &Renderer) -> Self {
        let arguments = renderer.arguments(&step.operation);
        Self {
            action: Action::of(&step.operation),
            member: step.operation.member().map(ToString::to_string),
            why: renderer.why(step),
            command: renderer.command(&step.operation),
            arguments,
            operation: step.operation.word(),
            when: step.when.as_str(),
            cautions: step.cautions.iter().map(Caution::word).collect(),
        }
    }
}

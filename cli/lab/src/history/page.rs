//! The parts of `quorate status -o json` that the operator reads.

use std::collections::BTreeMap;

use quorate_attest::reading::ReadingProblem;
use quorate_proto::pb::v1::{
    ActiveBan, AgentAlarm, AgentState, Alarm, ClusterReading, ClusterStatus, ClusterVerdict,
    Decision, MemberReading, MemberState, MemberStatus, ReadingSource,
};
use quorate_proto::planner::When;
use serde::Deserialize;

/// The status page of a deployment with one cluster.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Page {
    clusters: Vec<ClusterStatus>,
    readings: Vec<ClusterReading>,
    conditions: Vec<Health>,
    pub alarms: Vec<Alarm>,
    recovery: Vec<Recovery>,
    pub restrictions: Vec<Restriction>,
    pub settlement: Option<Settlement>,
    /// The settlement that is due if the log lacks every agent's key.
    pub unheard: Option<Settlement>,
}

/// The health that one member's agent has signed.
#[derive(Debug, Deserialize)]
struct Health {
    member: String,
    condition: String,
    cause: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Recovery {
    quorum_lost: bool,
    summary: String,
    next: Vec<Advice>,
    /// The class of each member's disk.
    disks: BTreeMap<String, String>,
}

/// A command, and when and where to run it.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct Advice {
    pub operation: Operation,
    pub member: Option<String>,
    when: String,
    cautions: Vec<String>,
    pub why: String,
    pub command: String,
}

impl Advice {
    pub(super) fn applies(&self, when: When) -> bool {
        self.when == when.as_str()
    }

    /// Returns whether it adopts data that somebody has restored on purpose.
    pub(super) fn adopts(&self) -> bool {
        self.when == "if-data-restored"
    }

    pub(super) fn is_for_lost_host(&self) -> bool {
        self.applies(When::IfHostLost)
    }

    /// Returns the name of its member, or an empty text.
    pub(super) fn name(&self) -> &str {
        self.member.as_deref().unwrap_or_default()
    }

    /// Returns the command that has the survivor's disk read, if this step asks for that first.
    pub(super) fn disk_request(&self) -> Option<&str> {
        let is_unread = self.cautions.iter().any(|caution| caution == "disk-being-read");
        super::printed::find(&self.why, "proposal create rejoin")
            .filter(|_| is_unread && self.operation != Operation::StartMember)
    }

    /// Returns whether the operator may attest that the hosts stay off.
    pub(super) fn offers_staying_off(&self) -> bool {
        self.cautions.iter().any(|caution| caution == "may-attest-stays-off")
    }
}

/// The act of a step.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Operation {
    StartMember,
    /// A command that ends a known cause, on the host of its member.
    Cure,
    /// The same without a command.
    Repair,
    Remove,
    Withdraw,
    Hold,
    Release,
    PermitHosts,
    Restart,
    RunAgent,
    Enrol,
    Join,
    Declare,
    Start,
    Rejoin,
    Readmit,
    Failover,
    Isolate,
    Unisolate,
    Copy,
    Vote,
    Inspect,
    Follow,
    LookAgain,
    Reissue,
    Abandon,
    Collect,
    /// Any other command, which is run as it is.
    #[default]
    #[serde(other)]
    Other,
}

/// An isolation or a halt, and the command that ends it.
#[derive(Debug, Deserialize)]
pub(super) struct Restriction {
    state: String,
    pub target: String,
    pub command: String,
}

/// An open settlement.
#[derive(Debug, Deserialize)]
pub(super) struct Settlement {
    pub command: String,
}

impl Page {
    pub(super) fn members(&self) -> impl Iterator<Item = &MemberStatus> {
        self.clusters.iter().flat_map(|cluster| &cluster.members)
    }

    /// Returns whether the agent of `member` says that it runs without doing its part.
    pub(super) fn shows_running(&self, member: &str) -> bool {
        self.shows_condition(member, &["alive", "hung"])
    }

    /// Returns whether the agent of `member` says that its process has ended unasked, or cannot start. A
    /// stopped member's process may still be shutting down.
    pub(super) fn shows_down(&self, member: &str) -> bool {
        self.shows_condition(member, &["crashed", "cannot-start"])
    }

    fn shows_condition(&self, member: &str, conditions: &[&str]) -> bool {
        let mut own = self.conditions.iter().filter(|it| it.member == member);
        own.any(|it| conditions.contains(&it.condition.as_str()))
    }

    /// Lists the causes of the members' troubles.
    pub(super) fn causes(&self) -> impl Iterator<Item = &str> {
        self.conditions.iter().filter_map(|it| it.cause.as_deref())
    }

    /// Returns whether the agent of `member` checks in.
    pub(super) fn has_agent(&self, member: &str) -> bool {
        self.members().any(|it| it.member == member && it.agent_state() == AgentState::Live)
    }

    pub(super) fn readings(&self) -> impl Iterator<Item = MemberReading> {
        self.members().map(|member| MemberReading::of(member, self.readings.first()))
    }

    /// Returns whether the page says that `member` has no data that can be read.
    pub(super) fn shows_no_data(&self, member: &str) -> bool {
        self.readings().filter(|it| it.member == member).any(|it| {
            matches!(
                ReadingProblem::decode(&it.problem),
                Some(ReadingProblem::Unreadable | ReadingProblem::DataGone)
            ) || (it.source() == ReadingSource::Disk && it.position == Some(0))
        })
    }

    /// Returns whether the page says that the data of `member` is not intact.
    pub(super) fn shows_wrong_data(&self, member: &str) -> bool {
        self.shows_no_data(member)
            || self.shows_disk(member, &["emptied", "rolled-back", "foreign"])
    }

    /// Returns whether the page gives the disk of `member` one of `classes`.
    pub(super) fn shows_disk(&self, member: &str, classes: &[&str]) -> bool {
        let mut shown = self.recovery.iter().filter_map(|it| it.disks.get(member));
        shown.any(|class| classes.contains(&class.as_str()))
    }

    /// Returns whether the page describes the present data of `member`.
    pub(super) fn has_read(&self, member: &str) -> bool {
        self.readings().any(|it| it.member == member && it.current)
    }

    /// Lists the alarms of `kind` that agents raise.
    pub(super) fn agent_alarms(&self, kind: &'static str) -> impl Iterator<Item = &AgentAlarm> {
        self.readings.iter().flat_map(|it| &it.agent_alarms).filter(move |it| it.kind == kind)
    }

    /// Returns the ban in force on `member`.
    pub(super) fn ban(&self, member: &str) -> Option<&ActiveBan> {
        let mut bans = self.readings.iter().flat_map(|it| &it.bans);
        bans.find(|it| it.target.strip_prefix("member:") == Some(member))
    }

    /// Returns the token of the newest decision.
    pub(super) fn token(&self) -> &str {
        self.clusters.first().map_or("", |cluster| &cluster.token)
    }

    pub(super) fn verdict(&self) -> Option<&ClusterVerdict> {
        self.readings.first()?.verdict.as_ref()
    }

    /// Returns the command that the verdict names, with which the page begins.
    pub(super) fn first_command(&self) -> Option<&str> {
        Some(&self.verdict()?.command)
    }

    /// Returns the decision that is under way.
    pub(super) fn decision(&self) -> Option<&Decision> {
        self.clusters.first()?.action.as_ref()?.decision.as_ref()
    }

    /// Returns whether an action is under way.
    pub(super) fn is_busy(&self) -> bool {
        self.clusters.iter().any(|cluster| cluster.action.is_some())
    }

    /// Returns whether nothing stands in the way of writes, as far as the page shows.
    pub(super) fn is_calm(&self) -> bool {
        !self.is_busy()
            && self.settlement.is_none()
            && !self.recovery.iter().any(|it| it.quorum_lost)
    }

    /// Returns whether the page asks for nothing, and shows every member as up.
    pub(super) fn is_whole(&self) -> bool {
        self.is_calm()
            && self.recovery.is_empty()
            && self.restrictions.is_empty()
            && self.members().all(|member| member.health() == MemberState::Up)
    }

    /// Returns whether a decision keeps `member` from starting.
    pub(super) fn bars(&self, member: &str) -> bool {
        self.members().any(|it| it.member == member && !it.tombstoned_by.is_empty())
            || self.restrictions.iter().any(|it| it.target.strip_prefix("member:") == Some(member))
    }

    /// Lists the steps of the recovery, and then the commands that end isolations.
    pub(super) fn advice(&self) -> Vec<Advice> {
        let lifts = self.restrictions.iter().map(|it| Advice {
            member: it.target.strip_prefix("member:").map(str::to_owned),
            command: it.command.clone(),
            operation: if it.state == "isolated" { Operation::Unisolate } else { Operation::Other },
            ..Advice::default()
        });
        self.recovery.iter().flat_map(|it| it.next.iter().cloned()).chain(lifts).collect()
    }

    /// Describes the page in one line.
    pub(super) fn describe(&self) -> String {
        self.lines().join("; ")
    }

    /// Returns whether the newest reading of `member` shows it in a quorum.
    pub(super) fn participates(&self, member: &str) -> bool {
        self.readings().any(|it| it.member == member && it.participating == Some(true))
    }

    /// Returns the summaries, the alarms and the advised commands.
    pub(super) fn lines(&self) -> Vec<String> {
        let summaries = self.recovery.iter().map(|it| it.summary.clone());
        let alarms = self.alarms.iter().map(|it| it.message.clone());
        let mut parts: Vec<String> = summaries.chain(alarms).collect();
        let commands =
            Vec::from_iter(self.advice().into_iter().map(|it| format!("`{}`", it.command)));
        parts.push(if commands.is_empty() {
            "it prints no command".to_owned()
        } else {
            format!("it prints {}", commands.join(", "))
        });
        parts
    }
}

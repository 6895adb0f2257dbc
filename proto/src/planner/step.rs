//! One step of a recovery: what is done, where, and under which condition.

use quorate_attest::declaration::ON_DECISION;
use quorate_attest::id::{MemberId, Word};
use quorate_attest::preflight::Loss;
use quorate_attest::start::StartKind;
use quorate_attest::words;

use super::reason::{Caution, Reason};

/// One step. Programs act on `operation` and `when`; the other fields explain it to people.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlannedStep {
    /// The act.
    pub operation: Operation,
    /// The condition that only a person can check.
    pub when: When,
    /// The reason why the step is advised.
    pub reason: Reason,
    /// The warnings, in the order in which they are shown.
    pub cautions: Vec<Caution>,
}

impl PlannedStep {
    pub(super) fn when(self, when: When) -> Self {
        Self { when, ..self }
    }

    /// Puts `caution` before the other warnings.
    pub(super) fn warn(&mut self, caution: Caution) {
        self.cautions.insert(0, caution);
    }
}

/// An operator's act. `about` is the member that a step concerns without acting on it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "each variant's description names its fields")]
pub enum Operation {
    /// Run the command that a member's own host has for `cause`.
    Cure { member: MemberId, cause: Word },
    /// Apply a cure that has no command, and plan again.
    Repair(MemberId),
    /// Take a member out of the charter.
    Remove { member: MemberId },
    /// Withdraw the proposal with this id, as its proposer `operator`.
    Withdraw { proposal: String, operator: String },
    /// Give a watched member's host its gate, and its agent the right to act.
    Arm(MemberId),
    /// Start a member on its own data.
    StartMember(MemberId),
    /// Stop a member, and have its agent sign that.
    Hold(MemberId, Symptom),
    /// End the hold of a member, so that it can be the survivor.
    Release(MemberId),
    /// Propose to restart a member.
    Restart(MemberId, Symptom),
    /// Propose a restart that accepts a primary's restored data.
    Adopt(MemberId),
    /// Start the agent of a member, or of one that the operator chooses.
    RunAgent(Option<MemberId>),
    /// Register a new journal for the key `agent`, on a replacement host.
    Enrol { member: MemberId, agent: String },
    /// Set up a new host with its own keys. Its member may have a known `address`.
    Join { member: MemberId, address: Option<String> },
    /// Propose a declaration.
    Declare(Declare),
    /// Start the cluster, attesting that the hosts of the `absent` members are off.
    Start { kind: StartKind, absent: Vec<MemberId> },
    /// Propose that a member joins again with a new copy of the data.
    Rejoin(MemberId),
    /// Give a member a new copy of the data as one operator, because that gives nothing up.
    Replace(MemberId),
    /// Propose a rejoin that gives up unrelated data.
    SetAside(MemberId),
    /// Propose only to open the gate of a member whose agent cannot rejoin it.
    Readmit(MemberId),
    /// Propose that a standby replaces this primary.
    Failover(MemberId),
    /// Propose to fence a standby that is in the way of a failover.
    Isolate(MemberId),
    /// Give a standby a new copy of the primary's data, from the address `source` if that has moved.
    Copy { member: MemberId, source: Option<String> },
    /// Approve the proposal with this id, with the key `operator`.
    Vote { proposal: String, operator: String, about: Option<MemberId> },
    /// See what the proposal with this id waits for.
    Inspect { proposal: String, about: Option<MemberId> },
    /// Follow a decision to its outcome.
    Follow { decision: u64, about: Option<MemberId> },
    /// Change nothing, and plan again later.
    LookAgain { about: Option<MemberId> },
    /// Re-issue a stuck decision to its executor.
    Reissue { decision: u64 },
    /// Give up a stuck decision whose executor is lost, or cannot end it.
    Abandon { decision: u64, about: Option<MemberId> },
    /// Raise the rules version.
    Upgrade,
    /// Begin the recovery of the coordinators.
    Collect,
    /// Let shared hosts go on without a missing one.
    PermitHosts,
}

impl Operation {
    pub(super) const fn because(self, reason: Reason) -> PlannedStep {
        PlannedStep { operation: self, when: When::Now, reason, cautions: Vec::new() }
    }

    /// Returns whether the coordinators refuse the operation while an upgrade is pending.
    pub(super) const fn needs_newer_rules(&self) -> bool {
        matches!(
            self,
            Self::Restart(..)
                | Self::Adopt(_)
                | Self::Declare(_)
                | Self::Start { .. }
                | Self::Rejoin(_)
                | Self::Replace(_)
                | Self::SetAside(_)
                | Self::Readmit(_)
                | Self::Failover(_)
                | Self::Isolate(_)
                | Self::Vote { .. }
                | Self::Reissue { .. }
                | Self::Abandon { .. }
                | Self::Remove { .. }
                | Self::Join { .. }
        )
    }

    /// Returns the member that the operation concerns.
    pub const fn member(&self) -> Option<&MemberId> {
        match self {
            Self::StartMember(member)
            | Self::Hold(member, _)
            | Self::Cure { member, .. }
            | Self::Repair(member)
            | Self::Arm(member)
            | Self::Remove { member, .. }
            | Self::Restart(member, _)
            | Self::Enrol { member, .. }
            | Self::Join { member, .. }
            | Self::Declare(Declare { survivor: member, .. })
            | Self::Rejoin(member)
            | Self::Replace(member)
            | Self::SetAside(member)
            | Self::Adopt(member)
            | Self::Release(member)
            | Self::Readmit(member)
            | Self::Failover(member)
            | Self::Isolate(member)
            | Self::Copy { member, .. } => Some(member),
            Self::RunAgent(about)
            | Self::Vote { about, .. }
            | Self::Inspect { about, .. }
            | Self::Follow { about, .. }
            | Self::LookAgain { about }
            | Self::Abandon { about, .. } => about.as_ref(),
            Self::Start { .. }
            | Self::Reissue { .. }
            | Self::Upgrade
            | Self::Withdraw { .. }
            | Self::Collect
            | Self::PermitHosts => None,
        }
    }

    /// Returns the machine on which the operation runs.
    pub const fn place(&self) -> Place {
        use Operation::{Collect, Copy, Enrol, Hold, Join, Release, RunAgent, StartMember};
        if matches!(
            self,
            StartMember(_)
                | Hold(..)
                | Release(_)
                | RunAgent(_)
                | Enrol { .. }
                | Copy { .. }
                | Self::Cure { .. }
                | Self::Arm(_)
        ) {
            Place::MemberHost
        } else if matches!(self, Join { .. }) {
            Place::NewHost
        } else if matches!(self, Collect) {
            Place::CoordinatorHost
        } else {
            Place::Operator
        }
    }
}

/// The machine on which a step runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    /// An operator's own machine.
    Operator,
    /// The host of the step's member.
    MemberHost,
    /// The host that replaces the one of the step's member.
    NewHost,
    /// The host of a surviving coordinator.
    CoordinatorHost,
}

words! {
    /// The condition of a step.
    pub enum When {
        /// There is no condition.
        Now => "now",
        /// The member's data is intact.
        IfDataIntact => "if-data-intact",
        /// The member's data is lost or damaged.
        IfDataLost => "if-data-lost",
        /// The member's data was restored on purpose, and is to replace the cluster's.
        IfDataRestored => "if-data-restored",
        /// The member runs, but does not answer.
        IfHung => "if-hung",
        /// The host can come back.
        IfHostReturns => "if-host-returns",
        /// The host is gone for good.
        IfHostLost => "if-host-lost",
        /// The member was removed from its system on purpose.
        IfRemoved => "if-removed",
        /// An operator has ended the member's hold.
        AfterRelease => "after-release",
        /// An operator has repaired the data, or mounted the right volume.
        AfterRepair => "after-repair",
        /// An operator has moved the member's old data aside.
        AfterDataMoved => "after-data-moved",
        /// An election has had a minute to end.
        AfterElection => "after-election",
        /// The earlier steps have not helped.
        Otherwise => "otherwise",
    }
}

/// The trouble that a hold or a restart answers, which becomes its signed reason.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
pub enum Symptom {
    /// The cluster has lost its quorum.
    #[display("quorum lost")]
    QuorumLost,
    /// The member does not answer.
    #[display("does not answer")]
    NoAnswer,
    /// The member answers, but does not participate.
    #[display("does not participate")]
    Idle,
    /// The member runs on emptied, rolled-back or foreign data.
    #[display("wrong data")]
    WrongData,
}

/// A declaration that can be proposed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Declare {
    /// The member that goes on alone.
    pub survivor: MemberId,
    /// Every other member, in the charter's order.
    pub others: Vec<LeftOut>,
    /// Whether the survivor's data is unrelated to the cluster's.
    pub is_adoption: bool,
    /// Whether that data is known to come from a restore with the system's own tools.
    pub is_restored: bool,
    /// The loss that the proposer has to accept by its number, because the survivor's data has fallen.
    pub loss: Option<Loss>,
}

impl Declare {
    /// Lists the members whose stop rests on `evidence`.
    pub fn stopped_by(&self, evidence: StopEvidence) -> Vec<MemberId> {
        let others = self.others.iter().filter(|other| other.evidence == evidence);
        others.map(|other| other.member.clone()).collect()
    }
}

/// A member that a declaration tombstones. Its `Display` writes the value of `--dead` or
/// `--fenced`.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[display("{member}={evidence}")]
pub struct LeftOut {
    /// The member's name.
    pub member: MemberId,
    /// Whether the member and its agent answer, so that it is listed as fenced instead of dead.
    pub is_fenced: bool,
    /// The best evidence that the member has stopped.
    pub evidence: StopEvidence,
    /// Whether the member rejoins by the same vote, with its data set aside.
    pub returns: bool,
}

/// The evidence that a member has stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
pub enum StopEvidence {
    /// The member's agent signs that it has stopped the member.
    #[display("stop")]
    SignedStop,
    /// The member's agent stops the member once the declaration is decided, and signs that.
    #[display("{ON_DECISION}")]
    OnDecision,
    /// A fencing device reports the host as off.
    #[display("proof")]
    Proof,
    /// The operators attest that the host is powered off.
    #[display("attest:powered-off")]
    Attested,
}

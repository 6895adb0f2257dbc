//! The stable words by which JSON names the parts of a step.

use crate::planner::reason::Caution;
use crate::planner::step::Operation;

impl Operation {
    /// Returns the word for scripts.
    pub const fn word(&self) -> &'static str {
        match self {
            Self::StartMember(..) => "start-member",
            Self::Arm(..) => "arm",
            Self::Cure { .. } => "cure",
            Self::Repair(..) => "repair",
            Self::Remove { .. } => "remove",
            Self::Withdraw { .. } => "withdraw",
            Self::Hold(..) => "hold",
            Self::Release(..) => "release",
            Self::Restart(..) => "restart",
            Self::Adopt(..) => "adopt",
            Self::RunAgent(..) => "run-agent",
            Self::Enrol { .. } => "enrol",
            Self::Join { .. } => "join",
            Self::Declare(..) => "declare",
            Self::Start { .. } => "start",
            Self::Rejoin(..) | Self::Replace(..) | Self::SetAside(..) => "rejoin",
            Self::Readmit(..) => "readmit",
            Self::Failover(..) => "failover",
            Self::Isolate(..) => "isolate",
            Self::Copy { .. } => "copy",
            Self::Vote { .. } => "vote",
            Self::Inspect { .. } => "inspect",
            Self::Follow { .. } => "follow",
            Self::LookAgain { .. } => "look-again",
            Self::Reissue { .. } => "reissue",
            Self::Abandon { .. } => "abandon",
            Self::Upgrade => "upgrade",
            Self::Collect => "collect",
            Self::PermitHosts => "permit-hosts",
        }
    }
}

impl Caution {
    /// Returns the word for scripts.
    pub const fn word(&self) -> &'static str {
        match self {
            Self::Behind { .. } => "behind",
            Self::UnrelatedData => "unrelated-data",
            Self::ForeignData(..) => "foreign-data",
            Self::Adopts(..) => "adopts",
            Self::GivenUp { .. } => "given-up",
            Self::DiskBeingRead { .. } => "disk-being-read",
            Self::KeepFenced(..) => "keep-fenced",
            Self::KeepPoweredOff(..) => "keep-powered-off",
            Self::KeepOffUntilArmed(..) => "keep-off-until-armed",
            Self::MayAttestStaysOff { .. } => "may-attest-stays-off",
            Self::MayNeedBackup => "may-need-backup",
            Self::SecondChoice { .. } => "second-choice",
            Self::HasFailed => "has-failed",
            Self::GuidedRegrowth => "guided-regrowth",
            Self::LastResort => "last-resort",
            Self::MaySign => "may-sign",
        }
    }
}

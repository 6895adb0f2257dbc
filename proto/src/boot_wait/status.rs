//! The state of a waiting process, in the words of logs, alarms and refusals.

use std::fmt;

use quorate_attest::id::Origin;

use crate::pb::v1::HostStatus;

/// The state of a [`Wait`](super::Wait). Its text ends with the next step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WaitStatus {
    /// The charter places this process on no shared host.
    NotShared,
    /// Every host has confirmed since the last break.
    Confirmed,
    /// Some hosts have not confirmed.
    Waiting {
        /// The ids of their coordinators.
        missing: Vec<u64>,
    },
    /// A recovery has suspended this host.
    Suspended,
    /// A newer incarnation was applied.
    Retired {
        /// Its origin.
        by: Origin,
    },
    /// The host's record or the uptime cannot be read.
    Unreadable {
        /// The cause, with the file's name.
        why: String,
    },
}

impl WaitStatus {
    /// Returns whether a coordinator may cosign, and a gate may open.
    #[must_use]
    pub const fn is_open(&self) -> bool {
        matches!(self, Self::NotShared | Self::Confirmed)
    }

    /// Returns the state as the API names it.
    #[must_use]
    pub const fn code(&self) -> HostStatus {
        match self {
            Self::NotShared => HostStatus::NotShared,
            Self::Confirmed => HostStatus::Confirmed,
            Self::Waiting { .. } => HostStatus::Waiting,
            Self::Suspended => HostStatus::Suspended,
            Self::Retired { .. } => HostStatus::Retired,
            Self::Unreadable { .. } => HostStatus::Unreadable,
        }
    }

    /// Describes the state, without the next step.
    #[must_use]
    pub fn cause(&self) -> String {
        match self {
            Self::NotShared => "the charter places it on no shared host".to_owned(),
            Self::Confirmed => "every host has confirmed the incarnation".to_owned(),
            Self::Waiting { missing } => {
                let hosts = if missing.len() == 1 {
                    "host of coordinator"
                } else {
                    "hosts of coordinators"
                };
                let ids: Vec<String> = missing.iter().map(u64::to_string).collect();
                format!(
                    "waiting for the {hosts} {} to confirm that no recovery has replaced this \
                     incarnation",
                    ids.join(", ")
                )
            }
            Self::Suspended => "a recovery has suspended this host".to_owned(),
            Self::Retired { by } => format!("this incarnation is retired: {by} has replaced it"),
            Self::Unreadable { why } => {
                format!("cannot tell whether this host is suspended: {why}")
            }
        }
    }

    /// Returns the next step, or `None` if none is needed.
    #[must_use]
    pub const fn next_step(&self) -> Option<&'static str> {
        match self {
            Self::NotShared | Self::Confirmed => None,
            Self::Waiting { .. } => Some(
                "start the coordinator or agent there; if it will not return and was not recovered \
                 alone, two operators each run `quorate hosts permit` (with parties, those of a quorum)",
            ),
            Self::Suspended => Some(
                "finish with `quorate declare-dead` or `quorate recover apply`, or cancel with `quorate recover abort`",
            ),
            Self::Retired { .. } => Some(
                "let the agent reach the new coordinators; replace a retired coordinator with \
                 `quorate up --replace`",
            ),
            Self::Unreadable { .. } => Some(
                "make the file readable; remove a damaged host.state only if no recovery was signed",
            ),
        }
    }
}

impl fmt::Display for WaitStatus {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.cause())?;
        self.next_step().map_or(Ok(()), |step| write!(out, "; {step}"))
    }
}

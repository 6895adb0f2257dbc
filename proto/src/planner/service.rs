//! The meaning of a verdict for a recovery.

use quorate_attest::reading::Cause;

use crate::pb::v1::{ClusterVerdict, ServiceState};

/// Whether a cluster serves. Only `ClusterReport::verdict` judges that.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Service {
    /// The cluster serves, perhaps without some members.
    Serves,
    /// No member has served for a few seconds, which is expected to end by itself.
    Electing,
    /// The cluster does not serve for lack of members.
    Outage,
    /// The cluster is halted, split or on wrong data, which more members would not cure.
    Obstructed,
    /// The agents report too little to tell.
    Unknown,
}

impl Service {
    pub(super) fn of(verdict: &ClusterVerdict) -> Self {
        match (verdict.state(), verdict.cause.parse().ok()) {
            (ServiceState::Unknown | ServiceState::Unspecified, _) => Self::Unknown,
            (_, Some(Cause::Electing)) => Self::Electing,
            (ServiceState::Serving | ServiceState::Degraded, _) => Self::Serves,
            (_, Some(Cause::Halted | Cause::TwoWriters | Cause::WrongData)) => Self::Obstructed,
            (ServiceState::NotServing, _) => Self::Outage,
        }
    }
}

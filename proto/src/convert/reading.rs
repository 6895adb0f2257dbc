//! The words for verdicts, readings and alarms, shared by `status`, the board and the metrics.

use std::collections::BTreeSet;

use quorate_attest::id::ClusterId;
use quorate_attest::log_time::LogTime;
use quorate_attest::reading::{self, ClusterHealth};
use quorate_attest::run;

use crate::pb::v1::{
    AgentAlarm, ClusterReading, ClusterStatus, ClusterVerdict, MemberDescription, MemberReading,
    MemberRole, MemberStatus, ReadingSource, ServiceState,
};
use crate::planner::FirstStep;

impl ClusterStatus {
    /// Returns whether its members are mere hosts that run actions.
    #[must_use]
    pub fn guards_nothing(&self) -> bool {
        self.adapter == run::ADAPTER
    }
}

impl ServiceState {
    /// Returns the state in words.
    #[must_use]
    pub const fn words(self) -> &'static str {
        match self {
            Self::Serving => "serving",
            Self::Degraded => "degraded",
            Self::NotServing => "not serving",
            Self::Unknown | Self::Unspecified => "unknown",
        }
    }
}

impl ClusterVerdict {
    /// Converts the verdict on `cluster` to its message. Until the planner has named a step, its command is
    /// the end of the wait or halt that the verdict describes, or else `status`.
    pub fn of(cluster: &ClusterId, verdict: &ClusterHealth) -> Self {
        let state = match verdict.state {
            reading::ServiceState::Serving => ServiceState::Serving,
            reading::ServiceState::Degraded => ServiceState::Degraded,
            reading::ServiceState::NotServing => ServiceState::NotServing,
            reading::ServiceState::Unknown => ServiceState::Unknown,
        };
        let step = if verdict.awaits_permits {
            Some(FirstStep::PermitHosts)
        } else {
            verdict.cause.filter(|_| verdict.resume.is_none()).map(|_| FirstStep::Status)
        };
        let command = step.map(|step| step.command(cluster)).or_else(|| verdict.resume.clone());
        Self {
            state: state.into(),
            cause: verdict.cause.map(|cause| cause.to_string()).unwrap_or_default(),
            since: verdict.since.map(Into::into),
            summary: verdict.summary.clone(),
            command: command.unwrap_or_default(),
            step: step.map_or("", FirstStep::as_str).to_owned(),
            next: String::new(),
            missing: verdict.missing.iter().map(ToString::to_string).collect(),
            unstarted: verdict.unstarted.iter().map(ToString::to_string).collect(),
        }
    }

    /// Returns the step that `command` runs.
    pub fn first_step(&self) -> Option<FirstStep> {
        self.step.parse().ok()
    }

    /// Returns the words that precede the summary: `kv is not serving`.
    #[must_use]
    pub fn headline(&self, cluster: &str) -> String {
        let state = self.state();
        let is_known = !matches!(state, ServiceState::Unknown | ServiceState::Unspecified);
        match (is_known, cluster) {
            (true, run::HOSTS) => format!("the {cluster} are {}", state.words()),
            (true, _) => format!("{cluster} is {}", state.words()),
            (false, _) => format!("the state of {cluster} is {}", state.words()),
        }
    }
}

impl AgentAlarm {
    /// Returns whether its severity calls for a person at once.
    #[must_use]
    pub fn is_urgent(&self) -> bool {
        matches!(self.severity.as_str(), "p1" | "p2")
    }

    /// Returns the members whose agents report it, as a list.
    #[must_use]
    pub fn reporters(&self) -> String {
        self.reports.keys().map(String::as_str).collect::<Vec<_>>().join(", ")
    }
}

impl MemberRole {
    /// Returns the role as a reading spells it; `None` if it is unknown.
    #[must_use]
    pub const fn word(self) -> Option<&'static str> {
        match self {
            Self::Unspecified => None,
            Self::Writer => Some("writer"),
            Self::Follower => Some("follower"),
            Self::None => Some("none"),
        }
    }
}

impl ClusterReading {
    /// Returns the time of the newest verified backup that any agent reports.
    #[must_use]
    pub fn newest_backup(&self) -> Option<LogTime> {
        let reports = self.members.iter().filter_map(|member| member.backups.as_ref());
        let times = reports.flat_map(|it| [it.last_verified, it.restorable_taken]).flatten();
        times.filter_map(|time| LogTime::try_from(time).ok()).max()
    }

    /// Lists the versions that the members in service run. There are several during an upgrade.
    #[must_use]
    pub fn versions(&self) -> BTreeSet<&str> {
        self.descriptions().map(|it| it.version.as_str()).filter(|it| !it.is_empty()).collect()
    }

    /// Returns the size of the largest member's data.
    #[must_use]
    pub fn data_bytes(&self) -> Option<u64> {
        self.descriptions().filter_map(|it| it.data_bytes).max()
    }

    fn descriptions(&self) -> impl Iterator<Item = &MemberDescription> {
        self.members.iter().filter(|it| !it.retired).filter_map(|it| it.description.as_ref())
    }
}

impl MemberReading {
    /// Returns the reading of `member` in `cluster`. Without one, only the position of its status
    /// is known.
    #[must_use]
    pub fn of(member: &MemberStatus, cluster: Option<&ClusterReading>) -> Self {
        let mut all = cluster.into_iter().flat_map(|cluster| &cluster.members);
        all.find(|it| it.member == member.member).cloned().unwrap_or_else(|| Self {
            member: member.member.clone(),
            position: member.position,
            measured: member.position_observed,
            ..Self::default()
        })
    }

    /// Returns the role, with a remark unless the running member has it now: `writer (on disk)`.
    #[must_use]
    pub fn role_text(&self) -> String {
        match self.role().word() {
            None => "unknown".to_owned(),
            Some(role) if self.role() == MemberRole::None => role.to_owned(),
            Some(role) if !self.current => format!("was {role}"),
            Some(role) if self.source() == ReadingSource::Disk => format!("{role} (on disk)"),
            Some(role) => role.to_owned(),
        }
    }
}

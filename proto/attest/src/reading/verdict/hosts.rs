//! The verdict on hosts that guard no system. They serve if their agents check in.

use super::describe::{clause, names};
use super::{Cause, ClusterHealth, ClusterReport, Concern, ServiceState};

impl ClusterReport {
    pub(super) fn judge_hosts(&self) -> ClusterHealth {
        let with = |state| Vec::from_iter(self.members.iter().filter(|it| it.has_agent == state));
        let (live, silent, unheard) = (with(Some(true)), with(Some(false)), with(None));
        let checking_in = match live.len() {
            0 => None,
            1 => Some(format!("{} checks in", names(&live))),
            count => Some(format!("{count} of {} check in", self.members.len())),
        };
        let parts = [
            checking_in,
            clause(&silent, ["is silent", "are silent"]),
            clause(&unheard, ["has not been heard yet", "have not been heard yet"]),
        ];
        let (state, cause) = match (live.is_empty(), silent.is_empty(), unheard.is_empty()) {
            (false, true, true) => (ServiceState::Serving, None),
            (false, false, _) => (ServiceState::Degraded, Some(Cause::AgentsSilent)),
            (true, false, _) => (ServiceState::Unknown, Some(Cause::AgentsSilent)),
            (_, true, _) => (ServiceState::Unknown, Some(Cause::NoReports)),
        };
        ClusterHealth {
            state,
            cause,
            since: silent.iter().filter_map(|one| one.failing_since).min(),
            missing: silent.iter().map(|one| one.name.clone()).collect(),
            concerns: silent.iter().map(|one| (one.name.to_string(), Concern::Silent)).collect(),
            ..self.serving(Vec::from_iter(parts.into_iter().flatten()).join("; "))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log_time::LogTime;
    use crate::reading::MemberReport;

    fn judged(agents: &[Option<bool>]) -> (ServiceState, String) {
        let host = |(name, has_agent): (&str, &Option<bool>)| {
            let mut one = MemberReport::new(name.parse().unwrap());
            one.has_agent = *has_agent;
            one
        };
        let hosts = ["a", "b", "c"].into_iter().zip(agents).map(host).collect();
        let mut report = ClusterReport::new("hosts".parse().unwrap(), hosts, LogTime::MIN);
        report.guards_nothing = true;
        let verdict = report.verdict();
        (verdict.state, verdict.summary)
    }

    #[test]
    fn hosts_serve_only_if_every_agent_is_known_to_check_in() {
        use ServiceState::{Degraded, Serving, Unknown};
        let (live, silent) = (Some(true), Some(false));
        for (agents, state, summary) in [
            (&[live][..], Serving, "a checks in"),
            (&[live, live, silent], Degraded, "2 of 3 check in; c is silent"),
            (&[live, None], Unknown, "a checks in; b has not been heard yet"),
            (&[silent], Unknown, "a is silent"),
        ] {
            assert_eq!(judged(agents), (state, summary.to_owned()));
        }
    }
}

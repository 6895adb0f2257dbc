//! Logs each missed incident deadline once, on the leader.
//!
//! Every replica checks its own state once a second and appends nothing. Deadlines missed before a
//! start are not logged, so a restart repeats none. `incident list`, `status` and the metric
//! `quorate_incidents_overdue` show them at every coordinator.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_attest::{
    history::{History, Incident, Timer},
    id::{ClusterId, IncidentId, ParamKey},
    ladder::Severity,
    log_time::LogTime,
};
use quorate_platform::timer;

use crate::replica::handle::Handle;

/// The polling interval.
const LOOK: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct MissedDeadline {
    pub(crate) cluster: ClusterId,
    pub(crate) incident: IncidentId,
    pub(crate) timer: Timer,
}

/// The incident's severity and contacts at that time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Escalation {
    pub(crate) due: LogTime,
    pub(crate) severity: Severity,
    pub(crate) asked: Vec<ParamKey>,
}

/// Returns every deadline that is missed at `now`.
pub(crate) fn missed(history: &History, now: LogTime) -> BTreeMap<MissedDeadline, Escalation> {
    let of = |(cluster, id, incident): (&ClusterId, &IncidentId, &Incident)| {
        let timers = Timer::ALL.into_iter().filter(|timer| incident.is_overdue(*timer, now));
        let (severity, asked) = (incident.severity(now), incident.asked(now).to_vec());
        let missed = timers.filter_map(|timer| {
            let due = incident.due(timer)?;
            let (cluster, incident) = (cluster.clone(), id.clone());
            let escalation = Escalation { due, severity, asked: asked.clone() };
            Some((MissedDeadline { cluster, incident, timer }, escalation))
        });
        missed.collect::<Vec<_>>()
    };
    history.incidents().flat_map(of).collect()
}

/// Detects newly missed deadlines.
#[derive(Debug, Default)]
struct Edges {
    known: Option<BTreeMap<MissedDeadline, Escalation>>,
}

impl Edges {
    fn new_in(
        &mut self,
        now: BTreeMap<MissedDeadline, Escalation>,
    ) -> Vec<(MissedDeadline, Escalation)> {
        let Some(before) = self.known.replace(now.clone()) else { return Vec::new() };
        now.into_iter().filter(|(missed, _)| !before.contains_key(missed)).collect()
    }
}

/// Writes each edge to the log while this replica leads.
pub(crate) async fn tell(handle: Handle) {
    let mut edges = Edges::default();
    loop {
        timer::pause(LOOK).await;
        let now = handle.clock().now();
        let found = handle.machine(move |machine| {
            let ledger = machine.state().ledger();
            ledger.map(|ledger| missed(ledger.history(), now)).unwrap_or_default()
        });
        // A faulted replica says so elsewhere.
        let Ok(found) = found else { return };
        for (missed, escalation) in edges.new_in(found) {
            if handle.leads() {
                tracing::warn!(alarm = %line(&missed, &escalation), "alarm");
            }
        }
    }
}

/// `overdue: neo-testnet s35-n4-1 first-response p2, asked: on-call validator-lead`.
fn line(missed: &MissedDeadline, escalation: &Escalation) -> String {
    let MissedDeadline { cluster, incident, timer } = missed;
    let asked: Vec<_> = escalation.asked.iter().map(ParamKey::as_str).collect();
    let (timer, severity, asked) = (timer.as_str(), escalation.severity, asked.join(" "));
    format!("overdue: {cluster} {incident} {timer} {severity}, asked: {asked}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> LogTime {
        LogTime::new(1_790_000_000_000 + seconds * 1_000).unwrap()
    }

    fn one(timer: Timer) -> BTreeMap<MissedDeadline, Escalation> {
        let missed = MissedDeadline {
            cluster: "neo-testnet".parse().unwrap(),
            incident: "s35-n4-1".parse().unwrap(),
            timer,
        };
        let escalation = Escalation { due: at(0), severity: Severity::P2, asked: Vec::new() };
        BTreeMap::from([(missed, escalation)])
    }

    #[test]
    fn an_overdue_timer_is_reported_once_and_not_again_after_a_restart() {
        let mut edges = Edges::default();
        assert!(edges.new_in(BTreeMap::new()).is_empty());
        let first = one(Timer::FirstResponse);
        assert_eq!(edges.new_in(first.clone()).len(), 1);
        assert!(edges.new_in(first.clone()).is_empty(), "the same is no news");
        let mut both = first.clone();
        both.extend(one(Timer::Resolution));
        let told: Vec<_> = edges.new_in(both).into_iter().map(|(missed, _)| missed.timer).collect();
        assert_eq!(told, [Timer::Resolution]);
        // Answered, and later missed by another incident of that name: told again.
        assert!(edges.new_in(BTreeMap::new()).is_empty());
        assert_eq!(edges.new_in(first.clone()).len(), 1);
        let mut restarted = Edges::default();
        assert!(restarted.new_in(first).is_empty());
    }
}

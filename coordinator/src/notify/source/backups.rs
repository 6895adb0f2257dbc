//! Backups that are missing or failing, from the agents' check-ins with this leader.

use quorate_attest::{charter::AgentLine, ladder::Severity, log_time::LogTime, shell};
use quorate_core::{Ledger, notify::Event};
use quorate_proto::wkt::Timestamp;

use super::Inputs;
use crate::{
    notify::event::{self, Topic, with},
    tasks::readings::Backups,
};

/// Returns the current event of each member whose backups need attention.
pub(super) fn failing(scene: &Inputs, ledger: &Ledger) -> Vec<Event> {
    ledger.charter().agent.iter().filter_map(|line| of_agent(scene, ledger, line)).collect()
}

fn of_agent(scene: &Inputs, ledger: &Ledger, line: &AgentLine) -> Option<Event> {
    let AgentLine { cluster, member, .. } = line;
    if ledger.tombstone(cluster, member).is_some() || ledger.is_removed(cluster, member, scene.now)
    {
        return None;
    }
    let name = format!("backup/{cluster}/member:{member}");
    let last = scene.announced(&name).cloned();
    let status = match scene.presence.readings.backups(line.key.name()) {
        // A leader that has just started neither begins a problem nor ends one.
        Backups::Unknown => return last,
        Backups::Reported(status) if !status.problem.is_empty() => status,
        Backups::Reported(_) | Backups::NoStore => return None,
    };
    // The cause may change with every attempt, and is announced once.
    if last.is_some() {
        return last;
    }
    let since = status.problem_since.map(|time| Timestamp { nanos: 0, ..time });
    let since = since.and_then(|time| LogTime::try_from(time).ok());
    let since = since.map_or(scene.now, |since| since.min(scene.now));
    let origin = ledger.history().origin();
    let topic = Topic { origin, name, cluster: cluster.to_string(), since, severity: Severity::P3 };
    let summary = format!("the backups of {member} need attention: {}", status.problem);
    let event =
        topic.event((event::BACKUP_FAILING, &since), since, &summary, shell::quorate("status"));
    let verified = status.last_verified.map(|time| time.to_string()).unwrap_or_default();
    Some(with(event, [("target", format!("member:{member}")), ("last-verified", verified)]))
}

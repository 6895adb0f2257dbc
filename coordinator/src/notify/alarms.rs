//! The agents' current alarms, and their severity and words in `status`, the board and notifications.

use std::collections::BTreeMap;

use quorate_attest::{
    charter::AgentLine,
    id::{ClusterId, MemberId},
    ladder::Severity,
    log_time::LogTime,
    reading::{AlarmKind, AlarmSubject, ClusterAlarm, ClusterReadings, ReadingNote, Source},
};
use quorate_core::Ledger;
use quorate_proto::pb::v1::AgentState;

use crate::tasks::presence::Presence;

/// Returns the alarms of each cluster. One is missing if no live agent reads a running member of it,
/// because its alarms are then unknown.
pub(crate) fn current<'a>(
    ledger: &'a Ledger,
    presence: &Presence,
    now: LogTime,
) -> BTreeMap<&'a ClusterId, Vec<ClusterAlarm>> {
    let mut notes: BTreeMap<&ClusterId, Vec<(&MemberId, ReadingNote)>> = BTreeMap::new();
    for line in &ledger.charter().agent {
        if let Some(note) = current_note(ledger, presence, line, now) {
            notes.entry(&line.cluster).or_default().push((&line.member, note));
        }
    }
    let mut alarms = BTreeMap::new();
    for (cluster, notes) in notes {
        let mut all = ClusterReadings::new(notes.iter().map(|it| it.0.clone()), now);
        for (member, note) in notes {
            all.insert(member, note);
        }
        alarms.insert(cluster, all.alarms());
    }
    alarms
}

fn current_note(
    ledger: &Ledger,
    presence: &Presence,
    line: &AgentLine,
    now: LogTime,
) -> Option<ReadingNote> {
    let AgentLine { cluster, member, .. } = line;
    let mut note = presence.readings.of(line)?.0.statement;
    let is_current = note.source == Source::Running
        && note.is_fresh(now)
        && presence.liveness(line.key.name()).0 == AgentState::Live
        && ledger.tombstone(cluster, member).is_none()
        && !ledger.is_removed(cluster, member, now);
    // A banned or isolated member sees no progress, whatever the others do.
    let is_out = || {
        let mut outages = ledger.outages().of(cluster, now);
        outages
            .any(|(out, ..)| ledger.charter().member_named(cluster, out).as_ref() == Some(member))
    };
    note.reading.alarms.retain(|it| it.kind != AlarmKind::Stalled || !is_out());
    is_current.then_some(note)
}

/// Returns the severity of an alarm, and its sentence.
pub(crate) fn describe(
    ledger: &Ledger,
    cluster: &ClusterId,
    alarm: &ClusterAlarm,
) -> (Severity, String) {
    let is_own = matches!(&alarm.subject, AlarmSubject::Member(member)
        if ledger.charter().member(cluster, member).is_some());
    // The step for an own validator is not left to the agent, which may be on the offender's host.
    let (severity, headline, step) = match (alarm.kind, is_own) {
        (AlarmKind::Stalled, _) => (Severity::P1, "is stalled", ""),
        (AlarmKind::DoubleSign, true) => (
            Severity::P1,
            "has double-signed",
            " Find the second node with its key and stop it now; a ban does not keep it from signing.",
        ),
        (AlarmKind::DoubleSign, false) => (Severity::P2, "has double-signed", ""),
        (AlarmKind::DoubleProposal, true) => (
            Severity::P2,
            "has sent a double proposal",
            " Check whether it has just restarted; if not, find the second node with its key and stop it.",
        ),
        (AlarmKind::DoubleProposal, false) => (Severity::P3, "has sent a double proposal", ""),
    };
    let subject = if alarm.subject == AlarmSubject::Cluster {
        "the cluster".to_owned()
    } else {
        alarm.subject.to_string()
    };
    let text = alarm.text().trim_end_matches('.');
    (severity, format!("{subject} {headline}: {text}.{step}"))
}

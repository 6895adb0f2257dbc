//! The types of events, and their construction.

use std::collections::BTreeMap;
use std::fmt::Display;

use quorate_attest::{
    hex,
    id::{Digest, Origin},
    ladder::Severity,
    log_time::LogTime,
    remediation::Kind,
    shell, terminal,
};
use quorate_core::notify::{EVENT_BYTES_MAX, Event};

pub(super) const DRAFT_OPENED: &str = "quorate.draft.opened";
pub(super) const DRAFT_PROPOSED: &str = "quorate.draft.proposed";
pub(super) const DRAFT_CLOSED: &str = "quorate.draft.closed";
pub(super) const VOTE_NEEDED: &str = "quorate.vote.needed";
pub(super) const VETO_OPENED: &str = "quorate.veto.opened";
pub(super) const PROPOSAL_APPROVED: &str = "quorate.proposal.approved";
pub(super) const PROPOSAL_CLOSED: &str = "quorate.proposal.closed";
pub(super) const ACTION_FAILED: &str = "quorate.action.failed";
pub(super) const ACTION_STUCK: &str = "quorate.action.stuck";
pub(super) const ACTION_CLOSED: &str = "quorate.action.closed";
pub(super) const OUTAGE_OPENED: &str = "quorate.outage.opened";
pub(super) const OUTAGE_UPDATED: &str = "quorate.outage.updated";
pub(super) const RECOVERY_OVERDUE: &str = "quorate.recovery.overdue";
pub(super) const RECOVERY_CLOSED: &str = "quorate.recovery.closed";
pub(super) const DEGRADATION_NOTED: &str = "quorate.degradation.noted";
pub(super) const DEGRADATION_OPENED: &str = "quorate.degradation.opened";
pub(super) const DEGRADATION_CLOSED: &str = "quorate.degradation.closed";
pub(super) const DRILL_OVERDUE: &str = "quorate.drill.overdue";
pub(super) const DRILL_FAILED: &str = "quorate.drill.failed";
pub(super) const DRILL_CLOSED: &str = "quorate.drill.closed";
pub(super) const BACKUP_FAILING: &str = "quorate.backup.failing";
pub(super) const BACKUP_CLOSED: &str = "quorate.backup.closed";
pub(super) const ALARM_RAISED: &str = "quorate.alarm.raised";
pub(super) const ALARM_CLOSED: &str = "quorate.alarm.closed";
pub(super) const CERTIFICATE_EXPIRING: &str = "quorate.certificate.expiring";
pub(super) const CERTIFICATE_CLOSED: &str = "quorate.certificate.closed";
pub(super) const TEST: &str = "quorate.test";
/// Only PagerDuty gets it.
pub(super) const TEST_CLOSED: &str = "quorate.test.closed";

/// The detail that says whether somebody has to act: `true` or `false`.
pub(super) const ASKS_PERSON: &str = "asks-person";
/// The detail of a failed action that changed nothing and is no attempt: `true`, or absent.
pub(super) const FALSE_ALARM: &str = "false-alarm";
/// The detail with the topic of the page to which an event belongs.
pub(super) const OUTAGE: &str = "outage";

/// The detail that says where to run the command.
pub(super) const RUN_ON: &str = "run-on";
/// The place for every event's command.
pub(super) const OPERATOR_MACHINE: &str = "an operator's machine, with \
                                           QUORATE_CONFIG set to that operator's config.toml";

/// The first words of topics.
pub(super) const TOPICS: [&str; 7] =
    ["draft", "proposal", "action", "recovery", "drill", "backup", "alarm"];

/// The most bytes of a summary or a detail. PagerDuty allows a summary 1,024 characters.
pub(super) const TEXT_BYTES_MAX: usize = 1_000;
/// A detail of this length is never cut further.
const DETAIL_BYTES_MIN: usize = 64;

/// Makes `text` one inert line of at most `max` bytes, which ends with `…` if it was cut.
/// A command in backticks stays whole or goes, because a part of it would do something else.
pub(crate) fn clip(text: &str, max: usize) -> String {
    let text = terminal::escape(text);
    if text.len() <= max {
        return text.into_owned();
    }
    let ends = text.char_indices().map(|(at, _)| at);
    let end = ends.take_while(|at| at + '…'.len_utf8() <= max).last().unwrap_or(0);
    let (kept, rest) = text.split_at(end);
    let splits_command = kept.matches('`').count() % 2 == 1 && rest.contains('`');
    let before = kept.rsplit_once('`').filter(|_| splits_command);
    format!("{}…", before.map_or(kept, |(before, _)| before))
}

/// Returns the first twelve digits of a digest, which commands accept.
pub(super) fn short(digest: &Digest) -> String {
    hex(&digest.as_bytes()[..6])
}

/// The fields that all events of one topic share.
pub(super) struct Topic<'a> {
    pub(super) origin: &'a Origin,
    pub(super) name: String,
    pub(super) cluster: String,
    pub(super) since: LogTime,
    pub(super) severity: Severity,
}

impl<'a> Topic<'a> {
    pub(super) fn of(origin: &'a Origin, event: &Event) -> Self {
        let (name, cluster) = (event.topic.clone(), event.cluster.clone());
        Self { origin, name, cluster, since: event.since, severity: event.severity }
    }

    /// Builds an event. `occasion` tells apart the topic's events of this type, and must be the same
    /// on every coordinator: it determines the id.
    pub(super) fn event(
        &self,
        (kind, occasion): (&str, &dyn Display),
        time: LogTime,
        summary: &str,
        command: impl Into<String>,
    ) -> Event {
        let identity = format!("{}\n{}\n{kind}\n{occasion}\n", self.origin, self.name);
        Event {
            id: format!("msg_{}", hex(&Digest::of(identity.as_bytes()).as_bytes()[..16])),
            kind: kind.to_owned(),
            topic: self.name.clone(),
            time,
            since: self.since,
            severity: self.severity,
            cluster: self.cluster.clone(),
            summary: clip(summary, TEXT_BYTES_MAX),
            command: command.into(),
            details: BTreeMap::new(),
        }
    }
}

/// Begins the summary of an event that stands alone with its cluster.
pub(super) fn with_cluster(event: Event) -> Event {
    let summary = clip(&format!("{}: {}", event.cluster, event.summary), TEXT_BYTES_MAX);
    Event { summary, ..event }
}

/// Adds details to an event, except empty ones.
pub(super) fn with<K: Into<String>>(
    mut event: Event,
    details: impl IntoIterator<Item = (K, String)>,
) -> Event {
    let details = details.into_iter().filter(|(_, text)| !text.is_empty());
    event.details.extend(details.map(|(key, text)| (key.into(), clip(&text, TEXT_BYTES_MAX))));
    event
}

/// Returns a detail, or an empty text.
pub(super) fn detail<'a>(event: &'a Event, key: &str) -> &'a str {
    event.details.get(key).map_or("", String::as_str)
}

/// Returns the first word of the event's topic.
pub(super) fn topic_kind(event: &Event) -> &str {
    event.topic.split('/').next().unwrap_or_default()
}

/// Returns whether the event closes its topic.
pub(super) fn is_end(event: &Event) -> bool {
    event.kind.rsplit('.').next() == Some("closed")
}

/// Returns whether the event would ask for a person if it were not part of an outage.
pub(super) fn asks_by_itself(event: &Event) -> bool {
    match event.kind.as_str() {
        // A rejoin gives up no data, so nobody is woken for the chance to object.
        VETO_OPENED => detail(event, "kind") != Kind::Readmit.as_str(),
        ACTION_FAILED => detail(event, FALSE_ALARM).is_empty(),
        DRAFT_PROPOSED | PROPOSAL_APPROVED | OUTAGE_UPDATED | DEGRADATION_NOTED | TEST => false,
        _ => !is_end(event),
    }
}

/// Completes an event: says whether it asks for a person and where that person runs its command, and
/// cuts its longest details until the outbox takes it.
pub(super) fn finish(mut event: Event) -> Event {
    let asks = asks_by_itself(&event);
    event.details.entry(ASKS_PERSON.to_owned()).or_insert_with(|| asks.to_string());
    if detail(&event, ASKS_PERSON) == "true" {
        event.details.insert(RUN_ON.to_owned(), OPERATOR_MACHINE.to_owned());
    }
    while borsh::object_length(&event).is_ok_and(|bytes| bytes > EVENT_BYTES_MAX) {
        let long = event.details.values_mut().filter(|text| text.len() > DETAIL_BYTES_MIN);
        let Some(longest) = long.max_by_key(|text| text.len()) else { break };
        *longest = clip(longest.as_str(), longest.len() / 2);
    }
    event
}

/// Builds the event of `quorate notify test`.
pub(crate) fn test_event(origin: &Origin, by: &str, now: LogTime) -> Event {
    let (name, cluster) = (format!("test/{now}"), origin.network.to_string());
    let topic = Topic { origin, name, cluster, since: now, severity: Severity::P4 };
    let summary = format!("test by {by}; nothing needs to be done");
    finish(with_cluster(topic.event((TEST, &now), now, &summary, shell::quorate("status"))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_text_is_cut_visibly_between_characters() {
        assert_eq!(clip("a\nb", 8), "a\\nb");
        assert_eq!(clip("ääää", 8), "ääää");
        assert_eq!(clip("äääää", 8), "ää…");
        assert_eq!(clip("run `ls`, `rm -r /var/old` there", 24), "run `ls`, …");
    }

    #[test]
    fn an_event_that_asks_for_a_person_says_where_to_run_its_command() {
        let origin: Origin = "example.org/prod/1-000102030405060708090a0b0c0d0e0f".parse().unwrap();
        let test = test_event(&origin, "ana", LogTime::MIN);
        assert_eq!(detail(&test, RUN_ON), "");
        let vote = finish(Event { kind: VOTE_NEEDED.to_owned(), details: BTreeMap::new(), ..test });
        assert!(detail(&vote, RUN_ON).contains("QUORATE_CONFIG"), "{vote:?}");
    }

    #[test]
    fn an_event_with_many_long_details_fits_the_outbox() {
        let origin: Origin = "example.org/prod/1-000102030405060708090a0b0c0d0e0f".parse().unwrap();
        let long = (0..12).map(|key| (key.to_string(), "x".repeat(2_000)));
        let event = finish(with(test_event(&origin, "ana", LogTime::MIN), long));
        assert!(borsh::object_length(&event).unwrap() <= EVENT_BYTES_MAX);
        assert!((0..12).all(|key| detail(&event, &key.to_string()).ends_with('…')));
    }
}

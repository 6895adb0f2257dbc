//! The requests to PagerDuty's Events API v2 for one event.
//!
//! An alert stands for an outage, or else for one topic. A trigger of an open alert only adds to its
//! log, and notifies nobody once the alert is acknowledged. An event that needs a person again
//! therefore opens an alert under another key. PagerDuty promises no order, so resolving a key and
//! triggering it anew could leave the alert resolved.

use quorate_attest::{
    id::{Digest, Origin},
    ladder::Severity,
};
use quorate_core::notify::Event;
use serde_json::{Value, json};

use crate::notify::{
    event::{self, ASKS_PERSON, OUTAGE, clip, detail},
    page::{RTO_MAX, RTO_TARGET, TIMER},
};

/// The most characters of a `dedup_key`.
const DEDUP_KEY_MAX: usize = 255;
/// The most characters of a summary.
const SUMMARY_MAX: usize = 1_024;

const TRIGGER: &str = "trigger";
const ACKNOWLEDGE: &str = "acknowledge";
const RESOLVE: &str = "resolve";
/// The last part of the key of a veto window's alert.
const VETO: &str = "veto";

/// Returns the bodies to post, in order. `has_pages` says that the sink gets the pages of outages,
/// and so their ends.
pub(super) fn bodies(
    origin: &Origin,
    event: &Event,
    routing_key: &str,
    has_pages: bool,
) -> Vec<String> {
    let body = |(action, alert): (&str, String)| {
        // Decision numbers and cluster names repeat between deployments.
        let mut key = format!("{}/{alert}", origin.network);
        if key.len() > DEDUP_KEY_MAX {
            key = Digest::of(key.as_bytes()).to_string();
        }
        let mut body =
            json!({"routing_key": routing_key, "event_action": action, "dedup_key": key});
        if action == TRIGGER {
            body["client"] = json!("Quorate");
            body["payload"] = payload(origin, event);
        }
        body.to_string()
    };
    actions(event, has_pages).into_iter().map(body).collect()
}

/// Returns each action with its alert. PagerDuty drops any but a trigger if that alert is not open.
fn actions(event: &Event, has_pages: bool) -> Vec<(&'static str, String)> {
    let (kind, own) = (event.kind.as_str(), event.topic.as_str());
    if event::topic_kind(event) == "test" {
        return vec![(if kind == event::TEST { TRIGGER } else { RESOLVE }, "test".to_owned())];
    }
    let page = Some(detail(event, OUTAGE)).filter(|page| has_pages && !page.is_empty());
    let asks = match page {
        Some(_) => detail(event, ASKS_PERSON) == "true",
        None => event::asks_by_itself(event),
    };
    if asks && !event::is_end(event) {
        return request(event, page);
    }
    let further: &[&str] = match kind {
        event::PROPOSAL_APPROVED | event::PROPOSAL_CLOSED => &[VETO],
        event::RECOVERY_CLOSED => &[RTO_TARGET, RTO_MAX],
        event::CERTIFICATE_CLOSED => &["p1", "p2", "p3"],
        _ => &[],
    };
    let all = |action: &'static str| {
        let further = further.iter().map(|suffix| format!("{own}/{suffix}"));
        Vec::from_iter([own.to_owned()].into_iter().chain(further).map(|key| (action, key)))
    };
    match page {
        None => all(if event::is_end(event) { RESOLVE } else { ACKNOWLEDGE }),
        Some(page) if event::is_end(event) && own == page => all(RESOLVE),
        Some(page) if event::is_end(event) || kind == event::PROPOSAL_APPROVED => {
            [all(RESOLVE), vec![(TRIGGER, page.to_owned())]].concat()
        }
        Some(page) => vec![(TRIGGER, page.to_owned())],
    }
}

/// Returns the actions for an event that asks for a person. The alert of its outage, `page`, stays open.
fn request(event: &Event, page: Option<&str>) -> Vec<(&'static str, String)> {
    let (own, timer) = (event.topic.as_str(), detail(event, TIMER));
    let further = |suffix: &str| (TRIGGER, format!("{own}/{suffix}"));
    match event.kind.as_str() {
        event::RECOVERY_OVERDUE if page == Some(own) => vec![further(timer)],
        event::RECOVERY_OVERDUE if timer == RTO_MAX => {
            vec![further(timer), (RESOLVE, own.to_owned())]
        }
        event::VETO_OPENED => vec![further(VETO), (RESOLVE, own.to_owned())],
        event::CERTIFICATE_EXPIRING => vec![further(&event.severity.to_string())],
        // The action may have been stuck, and that alert ends now.
        event::ACTION_FAILED if page.is_some() => vec![further("failed")],
        _ => vec![(TRIGGER, own.to_owned())],
    }
}

fn payload(origin: &Origin, event: &Event) -> Value {
    let mut details: serde_json::Map<String, Value> =
        event.details.iter().map(|(key, text)| (key.clone(), json!(text))).collect();
    details.insert("command".to_owned(), json!(event.command));
    details.insert("id".to_owned(), json!(event.id));
    let has_command = event.summary.contains(&format!("`{}`", event.command));
    let run = if has_command { String::new() } else { format!(". Run: {}", event.command) };
    let run = clip(&run, SUMMARY_MAX / 2);
    let summary = clip(event.summary.trim_end_matches('.'), SUMMARY_MAX - run.len()) + &run;
    json!({
        "summary": summary,
        "source": origin.network.to_string(),
        "severity": match event.severity {
            _ if event.details.contains_key(OUTAGE) => "critical",
            Severity::P1 => "critical",
            Severity::P2 => "error",
            Severity::P3 => "warning",
            Severity::P4 => "info",
        },
        "timestamp": event.time.utc().to_string(),
        "group": event.cluster,
        "class": event.kind,
        "custom_details": details,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::notify::{page::fixture::Scene, service::Condition};

    const PAGE: &str = "recovery/kv/cluster:kv";
    const OWN: &str = "proposal/1";

    /// Builds an event of this type and topic that belongs to an outage.
    fn during_outage(kind: &str, topic: &str) -> Event {
        let page = Scene::new(Condition::Down, 0).pager(10).current(None).unwrap();
        event::finish(Event { kind: kind.to_owned(), topic: topic.to_owned(), ..page })
    }

    fn sent(event: &Event, has_pages: bool) -> String {
        let all = actions(event, has_pages).into_iter();
        let all = Vec::from_iter(all.map(|(action, key)| format!("{action} {key}")));
        all.join(", ").replace(PAGE, "page").replace(OWN, "own")
    }

    #[test]
    fn an_outages_alert_stays_open_until_its_end_and_each_request_has_a_new_key() {
        let (answered, ended) = (
            "resolve own, resolve own/veto, trigger page",
            "resolve page, resolve page/rto-target, resolve page/rto-max",
        );
        for (kind, topic, expected) in [
            (event::OUTAGE_OPENED, PAGE, "trigger page"),
            (event::OUTAGE_UPDATED, PAGE, "trigger page"),
            (event::VOTE_NEEDED, OWN, "trigger own"),
            (event::VETO_OPENED, OWN, "trigger own/veto, resolve own"),
            (event::ACTION_FAILED, OWN, "trigger own/failed"),
            (event::PROPOSAL_APPROVED, OWN, answered),
            (event::PROPOSAL_CLOSED, OWN, answered),
            (event::RECOVERY_CLOSED, PAGE, ended),
        ] {
            assert_eq!(sent(&during_outage(kind, topic), true), expected, "{kind}");
        }
    }

    #[test]
    fn each_timer_of_an_overdue_recovery_notifies() {
        for (topic, timer, expected) in [
            (PAGE, RTO_TARGET, "trigger page/rto-target"),
            (PAGE, RTO_MAX, "trigger page/rto-max"),
            (OWN, RTO_TARGET, "trigger own"),
            (OWN, RTO_MAX, "trigger own/rto-max, resolve own"),
        ] {
            let overdue = during_outage(event::RECOVERY_OVERDUE, topic);
            assert_eq!(sent(&event::with(overdue, [(TIMER, timer.to_owned())]), true), expected);
        }
    }

    #[test]
    fn a_false_alarm_opens_no_alert() {
        let failed = during_outage(event::ACTION_FAILED, OWN);
        assert_eq!(sent(&failed, false), "trigger own");
        let excused = event::with(failed, [(event::FALSE_ALARM, "true".to_owned())]);
        assert_eq!(sent(&excused, false), "acknowledge own");
    }

    #[test]
    fn a_sink_without_pages_keeps_one_alert_open_for_each_topic() {
        for (kind, expected) in [
            (event::VOTE_NEEDED, "trigger own"),
            (event::VETO_OPENED, "trigger own/veto, resolve own"),
            (event::PROPOSAL_APPROVED, "acknowledge own, acknowledge own/veto"),
            (event::PROPOSAL_CLOSED, "resolve own, resolve own/veto"),
        ] {
            assert_eq!(sent(&during_outage(kind, OWN), false), expected, "{kind}");
        }
    }
}

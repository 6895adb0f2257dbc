//! The JSON that each service gets.

use quorate_attest::{id::Origin, ladder::Severity};
use quorate_core::notify::Event;
use serde_json::{Value, json};

use crate::notify::event::{self, clip};

const DATA_VERSION: u32 = 1;
/// The most characters that Slack takes in one block.
const SLACK_TEXT_MAX: usize = 3_000;
/// The most characters of PagerDuty's `dedup_key`.
const DEDUP_KEY_MAX: usize = 255;

/// A CloudEvent 1.0 that is also a Standard Webhooks payload.
pub(super) fn cloud_event(origin: &Origin, event: &Event) -> String {
    let time = event.time.utc().to_string();
    let body = json!({
        "specversion": "1.0",
        "id": event.id,
        "source": origin.to_string(),
        "type": event.kind,
        "subject": event.topic,
        "time": time,
        "timestamp": time,
        "datacontenttype": "application/json",
        "data": {
            "version": DATA_VERSION,
            "cluster": event.cluster,
            "severity": event.severity.to_string(),
            "since": event.since.utc().to_string(),
            "summary": event.summary,
            "command": event.command,
            "details": event.details,
        },
    });
    body.to_string()
}

/// A message for an incoming webhook. Slack parses nothing in the `text` elements of rich text.
pub(super) fn slack(event: &Event) -> String {
    let block = |kind: &str, text: &str| {
        let elements = json!([{"type": "text", "text": text}]);
        json!({"type": "rich_text", "elements": [{"type": kind, "elements": elements}]})
    };
    let mut blocks = vec![
        block("rich_text_section", &format!("[{}] {}", event.severity, event.summary)),
        block("rich_text_preformatted", &event.command),
    ];
    let details = event.details.iter().map(|(key, text)| format!("{key}: {text}"));
    let mut lines: Vec<String> = details.collect();
    lines.push(format!("id: {}", event.id));
    if lines.iter().map(|line| line.len() + 1).sum::<usize>() > SLACK_TEXT_MAX {
        let each = SLACK_TEXT_MAX / lines.len() - 1;
        lines = lines.iter().map(|line| clip(line, each)).collect();
    }
    blocks.push(block("rich_text_section", &lines.join("\n")));
    // Shown in notifications only. Mentions and links need these three characters.
    let text = event.summary.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    let body = json!({
        "text": text,
        "mrkdwn": false,
        "unfurl_links": false,
        "unfurl_media": false,
        "blocks": blocks,
    });
    body.to_string()
}

/// An event of the Events API v2. The events of one topic are one alert.
pub(super) fn pagerduty(origin: &Origin, event: &Event, routing_key: &str) -> String {
    let action = match event.kind.as_str() {
        event::DRAFT_PROPOSED | event::PROPOSAL_APPROVED => "acknowledge",
        event::DRAFT_CLOSED
        | event::PROPOSAL_CLOSED
        | event::ACTION_CLOSED
        | event::RECOVERY_CLOSED
        | event::DRILL_CLOSED
        | event::BACKUP_CLOSED
        | event::ALARM_CLOSED => "resolve",
        _ => "trigger",
    };
    // Decision numbers and cluster names repeat between deployments.
    let mut key = format!("{}/{}", origin.network, event.topic);
    if key.len() > DEDUP_KEY_MAX {
        key = quorate_attest::id::Digest::of(key.as_bytes()).to_string();
    }
    let mut body = json!({"routing_key": routing_key, "event_action": action, "dedup_key": key});
    if action == "trigger" {
        let mut details: serde_json::Map<String, Value> =
            event.details.iter().map(|(key, text)| (key.clone(), json!(text))).collect();
        details.insert("command".to_owned(), json!(event.command));
        details.insert("id".to_owned(), json!(event.id));
        body["client"] = json!("Quorate");
        body["payload"] = json!({
            "summary": clip(&format!("{}. Run: {}", event.summary, event.command), 1_024),
            "source": origin.network.to_string(),
            "severity": match event.severity {
                Severity::P1 => "critical",
                Severity::P2 => "error",
                Severity::P3 => "warning",
                Severity::P4 => "info",
            },
            "timestamp": event.time.utc().to_string(),
            "group": event.cluster,
            "class": event.kind,
            "custom_details": details,
        });
    }
    body.to_string()
}

#[cfg(test)]
mod tests {
    use quorate_attest::{log_time::LogTime, shell};

    use super::*;
    use crate::notify::event::{Topic, with};

    fn origin() -> Origin {
        "example.org/prod/1-000102030405060708090a0b0c0d0e0f".parse().unwrap()
    }

    fn event(topic: &str, summary: &str) -> Event {
        let at = |ms: u64| LogTime::new(1_767_225_600_000 + ms).unwrap();
        let (origin, name, cluster) = (&origin(), topic.to_owned(), "kv".to_owned());
        let topic = Topic { origin, name, cluster, since: at(0), severity: Severity::P2 };
        let command = shell::quorate("vote approve").argument("9f3c");
        topic.event((event::VOTE_NEEDED, &""), at(1_500), summary, command)
    }

    fn parse(text: &str) -> Value {
        serde_json::from_str(text).unwrap()
    }

    #[test]
    fn a_webhooks_body_and_id_are_frozen() {
        let event = event("proposal/sha256:9f3c", "restart member:n2 needs an operator's vote");
        let body = cloud_event(&origin(), &with(event, [("reason", "it hangs".to_owned())]));
        let frozen = include_str!("../../../../tests/fixtures/notify-1/event.json");
        assert_eq!(parse(&body), parse(frozen));
    }

    #[test]
    fn the_longest_texts_stay_within_each_services_limits() {
        let long = "<!here>ä".repeat(500);
        let details = ["a", "b", "c", "d"].map(|key| (key, long.clone()));
        let event = with(event(&"t".repeat(300), &long), details);
        let slack = parse(&slack(&event));
        assert!(slack["text"].as_str().unwrap().starts_with("kv: &lt;!here&gt;ä"));
        for block in slack["blocks"].as_array().unwrap() {
            let text = block["elements"][0]["elements"][0]["text"].as_str().unwrap();
            assert!(text.len() <= SLACK_TEXT_MAX, "{}", text.len());
        }
        let pagerduty = parse(&pagerduty(&origin(), &event, "key"));
        assert!(pagerduty["dedup_key"].as_str().unwrap().len() <= DEDUP_KEY_MAX);
        assert!(pagerduty["payload"]["summary"].as_str().unwrap().len() <= 1_024);
        assert_eq!(pagerduty["payload"]["custom_details"]["command"], event.command);
    }
}

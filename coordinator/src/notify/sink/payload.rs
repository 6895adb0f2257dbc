//! The JSON that webhooks, programs and Slack get.

use quorate_attest::id::Origin;
use quorate_core::notify::Event;
use serde_json::json;

use crate::notify::event::clip;

const DATA_VERSION: u32 = 1;
/// The most characters that Slack takes in one block.
const SLACK_TEXT_MAX: usize = 3_000;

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

#[cfg(test)]
mod tests {
    use quorate_attest::{ladder::Severity, log_time::LogTime, shell};
    use serde_json::Value;

    use super::*;
    use crate::notify::{
        event::{self, Topic, with},
        sink::pagerduty,
    };

    fn origin() -> Origin {
        "example.org/prod/1-000102030405060708090a0b0c0d0e0f".parse().unwrap()
    }

    fn event(topic: &str, summary: &str) -> Event {
        let at = |ms: u64| LogTime::new(1_767_225_600_000 + ms).unwrap();
        let (origin, name, cluster) = (&origin(), topic.to_owned(), "kv".to_owned());
        let topic = Topic { origin, name, cluster, since: at(0), severity: Severity::P2 };
        let command = shell::quorate("vote approve").argument("9f3c");
        event::with_cluster(topic.event((event::VOTE_NEEDED, &""), at(1_500), summary, command))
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
        let pagerduty = parse(&pagerduty::bodies(&origin(), &event, "key", true)[0]);
        assert!(pagerduty["dedup_key"].as_str().unwrap().len() <= 255);
        let summary = pagerduty["payload"]["summary"].as_str().unwrap();
        assert!(summary.len() <= 1_024 && summary.ends_with(&event.command), "{summary}");
        assert_eq!(pagerduty["payload"]["custom_details"]["command"], event.command);
    }
}

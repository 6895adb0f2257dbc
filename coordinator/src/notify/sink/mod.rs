//! Sinks: one attempt to deliver one event, by each service's rules.

mod exec;
mod http;
mod pagerduty;
mod payload;

use std::{borrow::Cow, time::Duration};

use quorate_attest::{id::Origin, log_time::LogTime};
use quorate_core::notify::Event;
use zeroize::Zeroizing;

pub(super) use self::{exec::Program, http::Endpoint};
use super::{
    event::{ASKS_PERSON, OUTAGE, asks_by_itself, clip, topic_kind, with},
    signature::Signer,
};

/// The most bytes of a sink's answer that are read.
const ANSWER_BYTES_MAX: usize = 512;
/// The pause after a 429 without `Retry-After`.
const THROTTLED_PAUSE: Duration = Duration::from_secs(60);

/// A destination of events.
pub(crate) struct Sink {
    pub(crate) name: String,
    /// The kinds of topic that it gets.
    pub(crate) topics: Vec<String>,
    pub(super) service: Service,
}

/// The protocol of a sink.
pub(super) enum Service {
    Webhook(Endpoint, Vec<Signer>),
    Slack(Endpoint),
    /// With the routing key.
    PagerDuty(Endpoint, Zeroizing<String>),
    Exec(Program),
}

/// A failed attempt.
#[derive(Debug)]
pub(crate) struct SendError {
    /// The cause. It holds no secret, so readers may see it.
    pub(crate) cause: String,
    /// The beginning of the sink's answer, which may repeat a secret URL.
    pub(crate) answer: String,
    pub(super) retry: Retry,
}

/// Whether to attempt a delivery again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Retry {
    /// Yes, after at least this time.
    After(Duration),
    /// Not this event.
    Never,
    /// No event any more.
    Gone,
}

impl SendError {
    fn for_now(cause: &str) -> Self {
        Self { cause: clip(cause, 256), answer: String::new(), retry: Retry::After(Duration::ZERO) }
    }

    fn answered(self, answer: &[u8]) -> Self {
        Self { answer: clip(String::from_utf8_lossy(answer).trim(), ANSWER_BYTES_MAX), ..self }
    }

    pub(super) fn gone() -> Self {
        let cause = "HTTP 410: the sink is disabled until the coordinator restarts";
        Self { retry: Retry::Gone, ..Self::for_now(cause) }
    }
}

impl Sink {
    /// Returns the value of its key `type`.
    pub(crate) fn kind(&self) -> &'static str {
        match self.service {
            Service::Webhook(..) => "webhook",
            Service::Slack(_) => "slack",
            Service::PagerDuty(..) => "pagerduty",
            Service::Exec(_) => "exec",
        }
    }

    pub(super) fn wants(&self, event: &Event) -> bool {
        self.topics.iter().any(|topic| topic == topic_kind(event))
    }

    /// Returns whether it gets the pages of outages.
    pub(super) fn has_pages(&self) -> bool {
        self.topics.iter().any(|topic| topic == "recovery")
    }

    /// Returns whether it keeps alerts, which have to be resolved.
    pub(super) fn has_alerts(&self) -> bool {
        matches!(self.service, Service::PagerDuty(..))
    }

    /// Returns the least time between two requests: Slack takes one a second, and PagerDuty 120 a
    /// minute.
    pub(super) fn pace(&self) -> Duration {
        match self.service {
            Service::Slack(_) => Duration::from_secs(1),
            Service::PagerDuty(..) => Duration::from_millis(500),
            Service::Webhook(..) | Service::Exec(_) => Duration::ZERO,
        }
    }

    /// Returns the event as this sink gets it. Without the page, an outage's symptoms ask for a person.
    fn as_seen<'a>(&self, event: &'a Event) -> Cow<'a, Event> {
        if self.has_pages() || !event.details.contains_key(OUTAGE) {
            return Cow::Borrowed(event);
        }
        Cow::Owned(with(event.clone(), [(ASKS_PERSON, asks_by_itself(event).to_string())]))
    }

    /// Makes one attempt.
    pub(crate) async fn send(
        &self,
        origin: &Origin,
        event: &Event,
        now: LogTime,
        timeout: Duration,
    ) -> Result<(), SendError> {
        let event = self.as_seen(event);
        let sent = tokio::time::timeout(timeout, Box::pin(self.attempt(origin, &event, now))).await;
        sent.map_err(|_| SendError::for_now(&format!("no answer within {} s", timeout.as_secs())))?
    }

    async fn attempt(&self, origin: &Origin, event: &Event, now: LogTime) -> Result<(), SendError> {
        match &self.service {
            Service::Exec(program) => program.run(payload::cloud_event(origin, event)).await,
            Service::Webhook(endpoint, keys) => {
                let (body, timestamp) = (payload::cloud_event(origin, event), now.get() / 1_000);
                let signatures: Vec<String> =
                    keys.iter().map(|key| key.sign(&event.id, timestamp, &body)).collect();
                let headers = vec![
                    ("webhook-id", event.id.clone()),
                    ("webhook-timestamp", timestamp.to_string()),
                    ("webhook-signature", signatures.join(" ")),
                ];
                self.check(&endpoint.post("application/cloudevents+json", headers, body).await?)
            }
            Service::Slack(endpoint) => {
                let body = payload::slack(event);
                self.check(&endpoint.post("application/json", Vec::new(), body).await?)
            }
            Service::PagerDuty(endpoint, key) => {
                let bodies = pagerduty::bodies(origin, event, key, self.has_pages());
                for (at, body) in bodies.into_iter().enumerate() {
                    if at > 0 {
                        tokio::time::sleep(self.pace()).await;
                    }
                    self.check(&endpoint.post("application/json", Vec::new(), body).await?)?;
                }
                Ok(())
            }
        }
    }

    /// Turns a refusal into its error.
    fn check(&self, answer: &http::Answer) -> Result<(), SendError> {
        let is_webhook = matches!(self.service, Service::Webhook(..));
        let retry = match answer.status {
            200..=299 => return Ok(()),
            410 if is_webhook => return Err(SendError::gone()),
            429 => Retry::After(answer.retry_after.unwrap_or(THROTTLED_PAUSE)),
            // Slack and PagerDuty answer a client error that no repetition can cure.
            400..=407 | 409..=499 if !is_webhook => Retry::Never,
            _ => Retry::After(answer.retry_after.unwrap_or_default()),
        };
        let refused = SendError { retry, ..SendError::for_now(&format!("HTTP {}", answer.status)) };
        Err(refused.answered(&answer.body))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::notify::{
        event::{self, detail},
        page::fixture::Scene,
        service::Condition,
    };

    #[test]
    fn a_stall_asks_for_a_person_at_a_sink_that_does_not_get_its_page() {
        let mut stall = Scene::new(Condition::Down, 0).pager(10).current(None).unwrap();
        stall.kind = event::ALARM_RAISED.to_owned();
        let stall = with(stall, [(ASKS_PERSON, "false".to_owned())]);
        for (topic, asks) in [("recovery", "false"), ("alarm", "true")] {
            let program = Program::new(&["/bin/sh".to_owned()], std::path::Path::new("/"));
            let service = Service::Exec(program.unwrap());
            let sink = Sink { name: "script".to_owned(), topics: vec![topic.to_owned()], service };
            assert_eq!(detail(&sink.as_seen(&stall), ASKS_PERSON), asks);
        }
    }
}

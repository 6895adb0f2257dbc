//! The verdict on each cluster, with which every page begins.

use askama::{Template, filters::HtmlSafe};
use quorate_attest::shell;
use quorate_proto::pb::v1::{self as pb, ServiceState};

use super::widgets::{Chip, Command, Time, Tone};

/// Whether one cluster serves; if not, since when, why, and the next step.
#[derive(Template)]
#[template(path = "parts/verdict.html")]
pub(super) struct VerdictCard {
    pub(super) cluster: String,
    pub(super) headline: String,
    pub(super) state: Chip,
    pub(super) verdict: pb::ClusterVerdict,
    since: Option<Time>,
    next: Option<Command>,
}

impl HtmlSafe for VerdictCard {}

impl VerdictCard {
    /// Returns the card of each cluster, the worst first.
    pub(super) fn all(
        clusters: &[pb::ClusterStatus],
        readings: &[pb::ClusterReading],
        now_ms: u64,
    ) -> Vec<Self> {
        let card = |cluster: &pb::ClusterStatus| {
            let read = readings.iter().find(|it| it.cluster == cluster.name);
            let verdict = read.and_then(|it| it.verdict.clone()).unwrap_or_else(not_given);
            Self::new(&cluster.name, verdict, now_ms)
        };
        let mut cards: Vec<Self> = clusters.iter().map(card).collect();
        cards.sort_by_key(|card| card.state.tone);
        cards
    }

    fn new(cluster: &str, verdict: pb::ClusterVerdict, now_ms: u64) -> Self {
        let tone = match verdict.state() {
            ServiceState::Serving => Tone::Good,
            ServiceState::NotServing => Tone::Bad,
            ServiceState::Degraded | ServiceState::Unknown | ServiceState::Unspecified => {
                Tone::Warn
            }
        };
        Self {
            cluster: cluster.to_owned(),
            headline: verdict.headline(cluster),
            state: Chip::new(tone, verdict.state().words()),
            since: Time::of(verdict.since, now_ms),
            next: Command::unless_empty("Next step", &verdict.command),
            verdict,
        }
    }

    pub(super) fn is_serving(&self) -> bool {
        self.verdict.state() == ServiceState::Serving
    }
}

/// Returns the verdict on a cluster that was added between the reads of the status and the readings.
fn not_given() -> pb::ClusterVerdict {
    pb::ClusterVerdict {
        state: ServiceState::Unknown.into(),
        summary: "the coordinator has no readings of it yet".to_owned(),
        command: shell::quorate("status").into(),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use quorate_attest::log_time::LogTime;

    use super::*;

    const NOW_MS: u64 = 1_790_000_200_000;

    #[test]
    fn an_outage_comes_first_with_its_start_and_command_and_no_verdict_is_unknown() {
        let cluster =
            |name: &str| pb::ClusterStatus { name: name.to_owned(), ..Default::default() };
        let reading = |cluster: &str, verdict| pb::ClusterReading {
            cluster: cluster.to_owned(),
            verdict: Some(verdict),
            ..Default::default()
        };
        let serving =
            pb::ClusterVerdict { state: ServiceState::Serving.into(), ..Default::default() };
        let lost = pb::ClusterVerdict {
            state: ServiceState::NotServing.into(),
            since: Some(LogTime::new(NOW_MS - 134_000).unwrap().into()),
            summary: "<n2> does not answer".to_owned(),
            command: "quorate declare-dead kv".to_owned(),
            next: "Start the silent hosts".to_owned(),
            ..Default::default()
        };
        let readings = [reading("cache", serving), reading("kv", lost)];
        let cards = VerdictCard::all(&["cache", "new", "kv"].map(cluster), &readings, NOW_MS);
        let headlines: Vec<_> = cards.iter().map(|card| card.headline.as_str()).collect();
        assert_eq!(
            headlines,
            ["kv is not serving", "the state of new is unknown", "cache is serving"]
        );
        let page = cards[0].render().unwrap();
        assert!(page.contains("<bdi>Start the silent hosts</bdi>"), "{page}");
        for part in ["&#60;n2&#62; does", "2m 14s ago", "<code>quorate declare-dead kv</code>"] {
            assert!(page.contains(part), "{page}");
        }
    }
}

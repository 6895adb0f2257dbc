//! The differences between a restored log and what agents have verified.

use quorate_attest::id::Origin;
use quorate_attest::wording;
use quorate_ops::settle::{self, AGENT_OPTION, Listing, NONE_HEARD};
pub(crate) use quorate_ops::settle::{ATTEST_ONE_WRITER, attest_plan};
use quorate_proto::pb::v1::{AgentState, ClusterStatus, GetStatusResponse};
use serde::Serialize;

use crate::output::{Paper, Tone, View};

impl View for Listing {
    fn draw(&self, paper: &mut Paper) {
        draw_listing(self, false, paper);
    }
}

/// Draws `listing`. If it `is_guided`, the command that shows it has no option that names an agent.
pub(super) fn draw_listing(listing: &Listing, is_guided: bool, paper: &mut Paper) {
    paper.heading("Compared with what was verified");
    let heard = if listing.heard.is_empty() { "none".to_owned() } else { listing.heard.join(", ") };
    let count = listing.differences.len() + listing.postponed;
    paper.facts(&[("agents heard", heard), ("differences", count.to_string())]);
    for unknown in &listing.unknown {
        let why =
            if is_guided { wording::without_agent_options(&unknown.why) } else { &unknown.why };
        let text = format!("unknown: agent {}: {why}", unknown.agent);
        paper.toned(Tone::Warn, text);
    }
    let is_unheard = listing.heard.is_empty() && !listing.unknown.is_empty();
    if is_unheard && is_guided {
        paper.line(format_args!(
            "{NONE_HEARD} You can go on: each agent that runs compares the recovered log with \
             its own, and `quorate status` then reports any difference."
        ));
    } else if is_unheard {
        paper.line(format_args!(
            "{NONE_HEARD} If their hosts were replaced, name a current one at its \
             peer_statements.listen: repeat `recover plan` with `{AGENT_OPTION}` and another \
             --out. If anybody has signed, go on, and give that option to `recover settle`."
        ));
    }
    for one in &listing.differences {
        let result = if one.kept { "stays as in the log" } else { "takes the later value" };
        paper.line(format_args!("{} {result}", one.subject));
        paper.line(format_args!("  in the log: {}", one.log));
        if !one.by.is_empty() {
            paper.line(format_args!("  later, says {}: {}", one.by.join(", "), one.remembered));
        }
        for other in &one.outweighed {
            paper.toned(Tone::Warn, format!("  in between, says {other}"));
        }
    }
    if listing.postponed > 0 {
        let text = format!(
            "{} more do not fit into one charter; afterwards, run `{}`",
            listing.postponed,
            settle::COMMAND
        );
        paper.toned(Tone::Warn, text);
    }
}

/// A settlement that agents have reopened.
#[derive(Serialize)]
pub(crate) struct OpenSettlement {
    agents: Vec<String>,
    command: &'static str,
}

impl OpenSettlement {
    /// Returns the settlement that `agents` report, if any does.
    pub(crate) fn of(agents: Vec<String>) -> Option<Self> {
        (!agents.is_empty()).then_some(Self { agents, command: settle::COMMAND })
    }
}

impl View for OpenSettlement {
    fn draw(&self, paper: &mut Paper) {
        paper.heading("Open settlement");
        let text = format!(
            "● The restored log lacks changes that these agents have verified: {}",
            self.agents.join(", ")
        );
        paper.toned(Tone::Warn, text);
        paper.line("Automation is paused, and a stopped member starts only by a permit. Next:");
        paper.line(format_args!("  {}", self.command));
    }
}

/// The clusters of a recovered log whose agents are all silent. An agent whose key the log lacks
/// cannot check in, so it cannot report that difference either.
#[derive(Serialize)]
pub(crate) struct Unheard {
    clusters: Vec<String>,
    command: String,
}

impl Unheard {
    /// Returns those clusters in `status`, if there are any.
    pub(crate) fn of(status: &GetStatusResponse) -> Option<Self> {
        status.origin.parse::<Origin>().ok().filter(|origin| origin.incarnation.get() > 1)?;
        let is_silent = |cluster: &&ClusterStatus| {
            let mut members = cluster.members.iter().filter(|it| !it.agent.is_empty()).peekable();
            members.peek().is_some() && members.all(|it| it.agent_state() == AgentState::Silent)
        };
        let clusters: Vec<_> =
            status.clusters.iter().filter(is_silent).map(|it| it.name.clone()).collect();
        let command = format!("{} {AGENT_OPTION}", settle::COMMAND);
        (!clusters.is_empty()).then_some(Self { clusters, command })
    }
}

impl View for Unheard {
    fn draw(&self, paper: &mut Paper) {
        let text = format!("● Every agent of {} is silent", self.clusters.join(", "));
        let text = paper.tone(Tone::Warn, text);
        paper.heading(text);
        paper.line("If they run on hosts that joined after the backup, the log lacks their keys.");
        paper.line("Then name one agent of each cluster, at its peer_statements.listen:");
        paper.line(format_args!("  {}", self.command));
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::pb::v1::MemberStatus;

    use super::*;
    use crate::output::{ColorChoice, Format, Printer, TimeFormat};

    fn unheard(incarnation: u64, states: &[AgentState]) -> Option<String> {
        let member = |state: &AgentState| MemberStatus {
            agent: "lab.test/trial/agent/n1".to_owned(),
            agent_state: (*state).into(),
            ..MemberStatus::default()
        };
        let members = states.iter().map(member).collect();
        let status = GetStatusResponse {
            origin: format!("lab.test/trial/{incarnation}-28007e788ed69d8ee034fd751ea4d263"),
            clusters: vec![ClusterStatus { members, ..ClusterStatus::default() }],
            ..GetStatusResponse::default()
        };
        Unheard::of(&status).map(|it| it.command)
    }

    #[test]
    fn only_a_recovered_log_without_any_agent_asks_for_an_address() {
        use AgentState::{Live, Silent, Unspecified};
        let command = "quorate recover settle --agent ID=HOST:PORT";
        assert_eq!(unheard(2, &[Silent, Silent]).as_deref(), Some(command));
        assert_eq!(unheard(1, &[Silent, Silent]), None);
        assert_eq!(unheard(2, &[Silent, Live]), None);
        assert_eq!(unheard(2, &[Unspecified, Unspecified]), None);
        assert_eq!(unheard(2, &[]), None);
    }

    #[test]
    fn a_listing_asks_for_an_address_only_if_no_agent_was_heard() {
        let asks = |heard: &[&str], is_guided: bool| {
            let listing = serde_json::json!({
                "heard": heard,
                "unknown": [{ "agent": "n1", "why": "connection timed out" }],
                "differences": [],
                "postponed": 0,
            });
            let mut paper =
                Printer::new(Format::Table, ColorChoice::Never, TimeFormat::Iso8601).paper();
            let listing = serde_json::from_value::<Listing>(listing).unwrap();
            draw_listing(&listing, is_guided, &mut paper);
            let text = paper.into_text();
            text.contains(NONE_HEARD) && text.contains(AGENT_OPTION)
        };
        assert!(asks(&[], false));
        assert!(!asks(&["n2"], false));
        assert!(!asks(&[], true));
    }

    #[test]
    fn a_guided_listing_keeps_the_cause_and_drops_the_options() {
        let why = "its address is unknown; add --agent ID=HOST:PORT or --agent-state FILE";
        for is_guided in [false, true] {
            let listing = serde_json::json!({
                "heard": ["n2"],
                "unknown": [{ "agent": "n1", "why": why }],
                "differences": [],
                "postponed": 0,
            });
            let mut paper =
                Printer::new(Format::Table, ColorChoice::Never, TimeFormat::Iso8601).paper();
            let listing = serde_json::from_value::<Listing>(listing).unwrap();
            draw_listing(&listing, is_guided, &mut paper);
            let text = paper.into_text();
            assert!(text.contains("agent n1: its address is unknown"), "{text}");
            assert_eq!(text.contains("--agent"), !is_guided, "{text}");
        }
    }
}

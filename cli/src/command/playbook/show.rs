//! `playbook check --details`: prints a whole playbook for reading.

use std::path::Path;

use quorate_attest::remediation::Kind;
use quorate_node::adapters::{carrier_of, is_out_of_reach};
use quorate_node::playbook::{Beginning, Playbook, Step};
use serde::Serialize;

use super::{Row, able};
use crate::output::{Paper, View};

/// The full view of a playbook.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct PlaybookDetails {
    #[serde(flatten)]
    row: Row,
    charter_line: String,
    begins: Vec<String>,
    steps: Vec<String>,
    witness: Vec<String>,
    closing: Vec<String>,
    people: Vec<String>,
    first_response: String,
    resolution: String,
    rto_target: String,
    rto_max: String,
    evidence: Vec<String>,
}

impl PlaybookDetails {
    pub(super) fn of(playbook: &Playbook, path: &Path) -> Self {
        let words = |span: quorate_attest::log_time::Span| span.words().to_string();
        let begins = playbook.detect.signals.iter().map(|signal| {
            format!(
                "{}{} {} for {}, seen by {}",
                signal.name,
                signal.measured_by().map(|by| format!(" ({by})")).unwrap_or_default(),
                signal.is,
                words(signal.lasting),
                signal.observers
            )
        });
        let rto = |pick: fn(quorate_attest::ladder::Rto) -> quorate_attest::log_time::Span| {
            playbook.rto.map(|rto| words(pick(rto))).unwrap_or_default()
        };
        let evidence = std::iter::once(&playbook.evidence).chain(&playbook.evidence_also);
        Self {
            charter_line: charter_line(playbook),
            begins: begins.collect(),
            steps: playbook.steps.iter().map(|step| step_line(playbook, step)).collect(),
            witness: playbook.witness.iter().map(ToString::to_string).collect(),
            closing: playbook.closing.iter().map(ToString::to_string).collect(),
            people: playbook.people.iter().map(ToString::to_string).collect(),
            first_response: words(playbook.urgency.first_response),
            resolution: words(playbook.urgency.resolution),
            rto_target: rto(|rto| rto.target),
            rto_max: rto(|rto| rto.max),
            evidence: evidence.cloned().collect(),
            row: Row::of(playbook, path),
        }
    }
}

/// `playbook <id> <digest>`: the line of a charter that pins this file.
fn charter_line(playbook: &Playbook) -> String {
    format!("playbook {}", playbook.pinned_by())
}

fn step_line(playbook: &Playbook, step: &Step) -> String {
    let who = match (step.automatic, playbook.beginning()) {
        (true, Beginning::Seen) => "automatic",
        (true, Beginning::Found) => "automatic, when an adapter detects it",
        (true, Beginning::People) => {
            "automatic, but opened by an operator (no `member` or `present` signal)"
        }
        (false, _) => "by an operator",
    };
    let opens = match step.after.and_then(|after| playbook.steps.get(after)) {
        None => "first".to_owned(),
        Some(after) => {
            let on: Vec<String> = step.on.iter().map(ToString::to_string).collect();
            format!("after {} was {}", after.name, on.join(" or "))
        }
    };
    let mut line = format!(
        "{}: {} ({}), {who}, {} × {} with {} between, {opens}",
        step.name,
        step.kind,
        step.class,
        step.attempts,
        step.deadline.words(),
        step.pause.words()
    );
    let fixed: Vec<String> = step.params.iter().map(|param| format!("says {param}")).collect();
    let carrier = carrier_of(playbook.system.as_str(), step.kind);
    let asked = step.asked(carrier.as_ref()).into_iter();
    let asked = asked.map(|(name, meaning)| match meaning {
        "" => format!("asks for {name}"),
        _ => format!("asks for {name} ({meaning})"),
    });
    for said in fixed.into_iter().chain(asked) {
        line += &format!("; {said}");
    }
    let system = playbook.system.as_str();
    if is_out_of_reach(system, step.kind) && system != "any" {
        line += &format!(
            "; cannot be executed if the charter names {system}: it would have to name {}",
            able(step.kind)
        );
    } else if step.kind == Kind::Readmit {
        line += "; by the gate of the member's own agent";
    } else if carrier.is_none() && system != "any" {
        line += &format!("; not by the adapter {system}, but by another one on the same agent");
    }
    line
}

impl View for PlaybookDetails {
    fn draw(&self, paper: &mut Paper) {
        paper.facts(&[
            ("id", self.row.id.clone()),
            ("title", self.row.title.clone()),
            ("system", self.row.system.clone()),
            ("severity", self.row.severity.clone()),
            ("first response", self.first_response.clone()),
            ("resolution", self.resolution.clone()),
            ("RTO target", self.rto_target.clone()),
            ("RTO maximum", self.rto_max.clone()),
            ("escalates to", self.people.join(" → ")),
            ("witness", self.witness.join(" ")),
            ("closes when", self.closing.join(" ")),
            ("evidence", self.evidence.join(" ")),
            ("charter line", self.charter_line.clone()),
        ]);
        for (heading, lines) in [("Triggers", &self.begins), ("Steps", &self.steps)] {
            paper.heading(heading);
            lines.iter().for_each(|line| paper.line(format_args!("  {line}")));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_is_shown_as_automatic_only_if_automation_opens_it() {
        let of = |text: &str| {
            let playbook = Playbook::parse(text).unwrap();
            step_line(&playbook, &playbook.steps[0])
        };
        let crash = of(include_str!("../../../../deploy/playbooks/s35-node-crash.toml"));
        assert!(crash.contains("(local), automatic, 3 ×"), "{crash}");
        let cache = include_str!("../../../../deploy/playbooks/s28-cache-down.toml");
        assert!(of(cache).contains("(local), by an operator, 3 ×"), "{}", of(cache));
        let cache = of(&cache.replacen("automatic = false", "automatic = true", 1));
        let why = "automatic, but opened by an operator (no `member` or `present` signal)";
        assert!(cache.contains(why), "{cache}");
        let stall = of(include_str!("../../../../deploy/playbooks/s41-consensus-stalled.toml"));
        assert!(stall.contains("automatic, when an adapter detects it"), "{stall}");
    }

    #[test]
    fn a_step_names_its_executor_if_the_systems_adapter_lacks_the_kind() {
        let lost = include_str!("../../../../deploy/playbooks/e1-etcd-quorum-lost.toml");
        let lost = lost.replacen("system = \"etcd\"", "system = \"neo\"", 1);
        for (text, at, ending) in [
            (
                include_str!("../../../../deploy/playbooks/s15-old-member-returns.toml"),
                0,
                "; by the gate of the member's own agent",
            ),
            (
                include_str!("../../../../deploy/playbooks/s36-database-corruption.toml"),
                0,
                "; not by the adapter neo, but by another one on the same agent",
            ),
            (
                lost.as_str(),
                0,
                "; cannot be executed if the charter names neo: it would have to name etcd or exec or \
                 http or inferadb-ledger or jsonrpc or system",
            ),
        ] {
            let playbook = Playbook::parse(text).unwrap();
            let line = step_line(&playbook, &playbook.steps[at]);
            assert!(line.ends_with(ending), "{line}");
        }
    }
}

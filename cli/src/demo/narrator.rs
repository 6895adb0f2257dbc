//! The demo's output: sentences for people, or one JSON event per line.

use std::time::Instant;

use quorate_attest::remediation::Class;
use quorate_attest::shell;
use quorate_ops::deployment::VETO_MS;
use quorate_ops::failure::Failure;
use serde::Serialize;
use serde_json::{Value, json};

use super::cluster::Cluster;
use super::deployment::OPERATORS;
use crate::output::time::{ms_of, span};
use crate::output::{Format, Paper, Printer, Tone, View};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Event<'a> {
    /// Milliseconds since the demo started.
    at_ms: u64,
    event: &'a str,
    text: &'a str,
    #[serde(flatten)]
    facts: Value,
}

impl View for Event<'_> {
    fn draw(&self, paper: &mut Paper) {
        let (seconds, text) = (self.at_ms / 1_000, self.text);
        match self.event {
            "chapter" => {
                paper.line("");
                paper.toned(Tone::Strong, text);
            }
            "banner" | "summary" | "next" => text.lines().for_each(|line| paper.line(line)),
            "command" => paper.line(format_args!("         $ {text}")),
            "guarantee" => {
                let holds = self.facts["holds"] == true;
                let (tone, sign) = if holds { (Tone::Good, "✔") } else { (Tone::Bad, "✖") };
                let name = self.facts["guarantee"].as_str().unwrap_or_default();
                let name = paper.tone(tone, format!("{sign} {name:24}"));
                paper.line(format_args!("  {name} {text}"));
            }
            _ => paper.line(format_args!("  {:02}:{:02}  {text}", seconds / 60, seconds % 60)),
        }
    }
}

/// Prints events with the time since the demo started.
#[derive(Debug)]
pub(super) struct Narrator {
    pub(super) printer: Printer,
    pub(super) started: Instant,
}

/// Joins names as in `n1, n2 and n3`.
pub(super) fn list(names: &[impl AsRef<str>]) -> String {
    let names: Vec<&str> = names.iter().map(|name| name.as_ref()).collect();
    match names.as_slice() {
        [first @ .., last] if !first.is_empty() => format!("{} and {last}", first.join(", ")),
        _ => names.concat(),
    }
}

/// Returns the command that shows the demo's status from another shell.
pub(super) fn status_command(cluster: &Cluster) -> String {
    let config = shell::command([cluster.client_config().to_string_lossy()]);
    format!("QUORATE_CONFIG={config} quorate status")
}

impl Narrator {
    /// Prints an event. Programs match on `event` and read the keys of `facts`.
    pub(super) fn report(&self, event: &str, text: &str, facts: Value) -> Result<(), Failure> {
        let event = Event { at_ms: ms_of(self.started.elapsed()), event, text, facts };
        if self.printer.format() == Format::Table {
            return self.printer.print(&event);
        }
        self.printer.event(&event)
    }

    /// Prints an event without facts.
    pub(super) fn say(&self, event: &str, text: &str) -> Result<(), Failure> {
        self.report(event, text, json!({}))
    }

    /// Prints what to try after the demo.
    pub(super) fn what_next(&self) -> Result<(), Failure> {
        let steps = [
            ("quorate help system test", "break and recover your own system in a sandbox"),
            ("quorate help init", "guard your own cluster; the tutorial does it step by step"),
            ("quorate help", "see what you would type in an incident"),
        ];
        let lines = steps.map(|(command, what)| format!("  {command:26}{what}"));
        let commands = steps.map(|(command, _)| command);
        self.say("chapter", "What to try next")?;
        self.report("next", &lines.join("\n"), json!({ "commands": commands }))
    }

    pub(super) fn banner(&self, cluster: &Cluster, seed: u64) -> Result<(), Failure> {
        let (deployment, members) = (&cluster.deployment, cluster.members());
        let (count, threshold) = (deployment.coordinators.len(), cluster.charter.threshold);
        let tolerance = match deployment.faults {
            0 => "A fork would be detected; --coordinators 4 prevents it.".to_owned(),
            faults => format!("{faults} of them may be Byzantine."),
        };
        let irreversible = cluster.charter.policy(&deployment.cluster, Class::Irreversible);
        let board = format!("http://{}/", cluster.ports.reader());
        let text = format!(
            "Quorate {version} demo. NOT FOR PRODUCTION: its signatures are valid nowhere else.\n\
             The members {members} are a toy blockchain. Everything else is the real Quorate.\n\
             Each member has an agent that observes, votes and acts. The operators are {operators}.\n\
             {threshold} of {count} coordinators must sign each decision. {tolerance}\n\
             Timers are shortened, for example the veto window from {default_veto} to {veto}.\n\
             Watch in a browser: {board}\n\
             Watch from another shell: {status}",
            version = env!("CARGO_PKG_VERSION"),
            members = list(&members),
            operators = list(&OPERATORS),
            veto = span(irreversible.map_or(0, |it| it.veto.get())),
            default_veto = span(VETO_MS),
            status = status_command(cluster),
        );
        let endpoints = deployment.coordinators.iter().zip(1_u16..);
        let endpoints: Vec<_> = endpoints.map(|(it, id)| format!("{id}={}", it.client())).collect();
        let facts = json!({
            "seed": seed,
            "reader": cluster.ports.reader().to_string(),
            "board": board,
            "endpoints": endpoints,
            "coordinators": count,
            "threshold": threshold,
            "faults": deployment.faults,
            "directory": cluster.root.display().to_string(),
            "config": cluster.client_config().display().to_string(),
        });
        self.report("banner", &text, facts)
    }
}

//! A readable comparison of two charters, with warnings about the new one.

use std::collections::BTreeMap;

use quorate_attest::charter::Charter;
use quorate_attest::id::ClusterId;
use quorate_attest::remediation::Class;
use quorate_node::playbook::Playbook;
use quorate_proto::names::last;
use serde::Serialize;

use super::risk::{Risk, RiskKind, risks};
use super::{parties, rules, settings, watched};

/// One value that differs between two charters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Change {
    /// A setting's name, or that of a key, a playbook or another line.
    pub name: String,
    /// The old value; `None` if it is added.
    pub before: Option<String>,
    /// The new value; `None` if it is removed.
    pub after: Option<String>,
}

/// The effect of replacing one charter by another.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Review {
    /// Every difference except `epoch` and `previous`, by name.
    pub changes: Vec<Change>,
    /// The clusters whose wait from a declaration's approval to the survivor's start changes.
    pub recovery_waits: Vec<Change>,
    /// The changes that a higher rules version brings.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rules: Vec<String>,
    /// The risks that the new charter has and the old one has not.
    pub warnings: Vec<String>,
}

impl Review {
    /// Compares two charters. Shipped playbooks are known by their digests; `playbooks` adds others.
    pub fn of(old: &Charter, new: &Charter, playbooks: &[Playbook]) -> Self {
        let (before, after) = (values(old), values(new));
        let mut changes = differences(&before, &after);
        // Without its own value, a cluster has the general one.
        let inherited = |values: &BTreeMap<String, String>, name: &str| {
            let value = values.get(name.split_once('/')?.1)?;
            Some(format!("{value} (inherited)"))
        };
        for change in &mut changes {
            change.before = change.before.take().or_else(|| inherited(&before, &change.name));
            change.after = change.after.take().or_else(|| inherited(&after, &change.name));
        }
        let mut recovery_waits = differences(&waits(old), &waits(new));
        recovery_waits.retain(|change| change.before.is_some() && change.after.is_some());

        let known = risks(old, playbooks);
        let is_slower = new.cluster.iter().any(|line| is_slower(old, new, &line.name));
        let is_new = |risk: &Risk| match risk.kind {
            RiskKind::Unchecked => is_slower,
            RiskKind::Unreachable | RiskKind::Slow | RiskKind::Fragile | RiskKind::Restricted => {
                !known.contains(risk)
            }
        };
        let added = risks(new, playbooks).into_iter().filter(is_new);
        let mut warnings: Vec<String> =
            added.map(|risk| format!("{}; {}", risk.message, risk.fix)).collect();
        warnings.extend(parties::warnings(old, new));
        warnings.extend(watched::warnings(old, new));
        warnings.extend(rules::warnings(old, new));
        Self { changes, recovery_waits, rules: rules::changes(old, new), warnings }
    }

    /// Lists every value and key of a first charter, and all its risks.
    pub fn of_first(charter: &Charter, playbooks: &[Playbook]) -> Self {
        let risks = risks(charter, playbooks).into_iter();
        let risks = risks.filter(|risk| !matches!(risk.kind, RiskKind::Unchecked));
        Self {
            changes: differences(&BTreeMap::new(), &values(charter)),
            recovery_waits: Vec::new(),
            rules: Vec::new(),
            warnings: risks.map(|risk| format!("{}; {}", risk.message, risk.fix)).collect(),
        }
    }

    /// Formats the changes and the warnings, one per line.
    pub fn lines(&self) -> Vec<String> {
        let width = self.changes.iter().map(|change| change.name.len()).max().unwrap_or(0);
        let line = |Change { name, before, after }: &Change| match (before, after) {
            (Some(before), Some(after)) => format!("~ {name:width$}  {before} -> {after}"),
            (None, Some(after)) => format!("+ {name:width$}  {after}"),
            (before, None) => format!("- {name:width$}  {}", before.as_deref().unwrap_or("")),
        };
        let mut lines: Vec<String> = self.changes.iter().map(line).collect();
        if lines.is_empty() {
            lines.push("no changes except the epoch".to_owned());
        }
        lines.extend(self.recovery_waits.iter().map(|Change { name, before, after }| {
            let [before, after] = [before, after].map(|wait| wait.as_deref().unwrap_or(""));
            format!("a survivor of {name} starts {after} after approval, instead of {before}")
        }));
        lines.extend(self.rules.iter().cloned());
        lines.extend(self.warnings.iter().map(|warning| format!("warning: {warning}")));
        lines
    }
}

fn differences(before: &BTreeMap<String, String>, after: &BTreeMap<String, String>) -> Vec<Change> {
    let mut names: Vec<&String> = before.keys().chain(after.keys()).collect();
    names.sort();
    names.dedup();
    let change = |name: &String| Change {
        name: name.clone(),
        before: before.get(name).cloned(),
        after: after.get(name).cloned(),
    };
    names.into_iter().map(change).filter(|change| change.before != change.after).collect()
}

/// Names everything that a charter says. A line without a name of its own appears verbatim.
fn values(charter: &Charter) -> BTreeMap<String, String> {
    let (settings, rest) = settings::split(charter);
    let mut values: BTreeMap<String, String> =
        settings.into_iter().filter_map(|setting| Some((setting.name, setting.value?))).collect();
    for key in charter.operator.iter().map(|line| &line.key) {
        values.insert(format!("operator.{}.key", last(key.name().as_str())), key.to_string());
    }
    for key in &charter.coordinator {
        values.insert(format!("coordinator.{}.key", last(key.name().as_str())), key.to_string());
    }
    for line in &charter.agent {
        values.insert(format!("{}/member.{}.key", line.cluster, line.member), line.key.to_string());
    }
    let reset_time = charter.reset_time();
    for line in rest {
        let (name, value) = match line.split(' ').collect::<Vec<_>>()[..] {
            ["epoch" | "previous" | "coordinator", ..] => continue,
            [key @ ("origin" | "threshold"), value] => (key.to_owned(), value.to_owned()),
            ["playbook", id, digest] => (format!("playbook.{id}"), digest.to_owned()),
            ["rule", "*", "reset-time", word] => {
                let time = reset_time.map(|time| time.utc().to_string());
                ("reset-time".to_owned(), time.unwrap_or_else(|| word.to_owned()))
            }
            ["rule", "*", rule, value] => (format!("rule.{rule}"), value.to_owned()),
            ["rule", cluster, rule, value] => (format!("{cluster}/rule.{rule}"), value.to_owned()),
            _ => (format!("`{line}`"), String::new()),
        };
        values.insert(name, value);
    }
    values
}

fn waits(charter: &Charter) -> BTreeMap<String, String> {
    let wait =
        |name: &ClusterId| (name.to_string(), charter.recovery_wait(name).words().to_string());
    charter.cluster.iter().map(|line| wait(&line.name)).collect()
}

/// Returns whether any wait before an action in `cluster` grows.
fn is_slower(old: &Charter, new: &Charter, cluster: &ClusterId) -> bool {
    let waits = |charter: &Charter| {
        let veto = |class| charter.policy(cluster, class).map_or(0, |policy| policy.veto.get());
        let rule = |name| super::risk::span(charter, cluster, name).get();
        let recovery = charter.recovery_wait(cluster).get();
        [recovery, veto(Class::Local), veto(Class::Cluster), rule("hold"), rule("gap")]
    };
    waits(old).into_iter().zip(waits(new)).any(|(before, after)| after > before)
}

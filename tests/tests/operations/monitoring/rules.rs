//! The shipped alert rules against their unit tests, their runbook and the metrics that exist.

use std::collections::BTreeSet;
use std::process::Command;

use super::{read, shipped, stdout};

/// Returns each alert's name and its text in `rules.yml`.
fn alerts() -> Vec<(String, String)> {
    let rules = read(&shipped("deploy/monitoring/rules.yml"));
    let split = |rule: &str| rule.split_once('\n').map(|(name, text)| (name.into(), text.into()));
    rules.split("- alert: ").skip(1).filter_map(split).collect()
}

#[test]
fn every_alert_has_a_complete_runbook_entry_and_every_entry_an_alert() {
    let page = read(&shipped("docs/reference/alerts.md"));
    let (_, runbook) = page.split_once("\n## Alerts\n").expect("the section");
    let entries: Vec<_> =
        runbook.split("\n### ").skip(1).filter_map(|it| it.split_once('\n')).collect();
    let alerts = alerts();
    assert!(alerts.len() >= 23);
    let names: Vec<&str> = alerts.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!(entries.iter().map(|(name, _)| *name).collect::<Vec<_>>(), names);
    for ((name, rule), (_, entry)) in alerts.iter().zip(entries) {
        let url = format!("runbook_url: docs/reference/alerts.md#{}\n", name.to_lowercase());
        assert!(rule.contains(&url), "{name}");
        let (meaning, advice) = entry.split_once(". ").expect(name);
        assert!(!meaning.trim().is_empty(), "{name} has no meaning");
        assert!(advice.contains("`quorate "), "{name} has no command");
        assert!(advice.contains(" Never "), "{name} does not say what to avoid");
    }
}

#[test]
fn every_alert_has_a_unit_test_that_fires_and_one_that_does_not() {
    let tests = read(&shipped("deploy/monitoring/rules.test.yml"));
    for (name, _) in alerts() {
        let own = tests.split("\n  - name: ").filter(|it| it.contains(&format!("name: {name}\n")));
        let is_quiet: BTreeSet<bool> = own.map(|test| test.contains("exp_alerts: []")).collect();
        assert_eq!(is_quiet.len(), 2, "{name}");
    }
}

#[test]
fn the_rules_use_only_metrics_that_exist() {
    let page = read(&shipped("docs/reference/metrics.md"));
    let (_, of_agents) = page.split_once("\n## Agents\n").expect("the agents' section");
    for (alert, rule) in alerts() {
        let (expression, _) = rule.split_once("labels:").expect("labels");
        let words = expression.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        for name in words.filter(|word| word.starts_with("quorate_")) {
            let name = name.trim_end_matches("_bucket");
            let exists = quorate_coordinator::telemetry::METRICS.iter().any(|it| it.name == name);
            assert!(exists || of_agents.contains(&format!("`{name}`")), "{alert} uses {name}");
        }
    }
}

/// At the default scrape interval of a minute, a shorter range may hold fewer than two samples in
/// Prometheus 3 once a scrape is missed.
#[test]
fn every_range_is_at_least_four_minutes() {
    for file in ["rules.yml", "guarded-system.rules.yml", "dashboard.json"] {
        let text = read(&shipped(&format!("deploy/monitoring/{file}")));
        let ranges = text.split('[').filter_map(|rest| Some(rest.split_once(']')?.0));
        for range in ranges.filter(|it| it.starts_with(|first: char| first.is_ascii_digit())) {
            let seconds = |unit: char, each: u64| {
                range.strip_suffix(unit)?.parse::<u64>().ok().map(|count| count * each)
            };
            let seconds = seconds('s', 1).or(seconds('m', 60)).or(seconds('h', 3_600));
            assert!(seconds >= Some(240), "{file} has the range [{range}]");
        }
    }
}

#[test]
#[ignore = "needs promtool"]
fn promtool_passes_the_unit_tests() {
    let tests = shipped("deploy/monitoring/rules.test.yml");
    assert!(
        stdout(Command::new("promtool").args(["test", "rules"]).arg(tests)).contains("SUCCESS")
    );
}

//! `quorate drill` on real etcd, and its frozen report.

use std::path::Path;

use quorate_tests::{binary, manual};

use crate::signals::{OPTIONS, run};

#[test]
#[ignore = "needs etcd, curl and jq; about two minutes"]
fn the_how_to_passes_and_overdue_stale_and_damaged_backups_fail() {
    let page = manual::page("how-to/check-readiness.md");
    let page = manual::commands(page.split_once("\n## Run a drill\n").expect("the section").1);
    let settings = format!("{OPTIONS} PAGE=({})", quorate_attest::shell::command(page));
    let scripts = ["operations/signals/drill-start", "operations/signals/drill-faults"];
    manual::run_script(&scripts, &settings, "10m");
}

#[test]
#[ignore = "needs etcd and jq; about a minute"]
fn an_irreversible_kind_is_overdue_until_a_copy_has_executed_it() {
    run("drill-copy");
}

#[test]
#[ignore = "needs etcd; about a minute"]
fn a_drill_fails_if_the_restore_would_be_refused() {
    manual::run_script(&["operations/data/drill_refused"], crate::data::OPTIONS, "10m");
}

#[test]
fn the_frozen_report_verifies_under_its_charter_only() {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures");
    let path = |name: &str| fixtures.join(name).display().to_string();
    let report = path("drill/report.passed");
    let verify =
        |charter| binary::run(&["drill", "report", &report, "--charter", &path(charter)], None);
    let own = verify("drill/charter.leaf");
    assert!(manual::transcript(&own).contains("the drill passed"), "{own:?}");
    assert_eq!(own.status.code(), Some(0));
    let other = verify("version-2/charter.leaf");
    assert!(manual::transcript(&other).contains("another charter"), "{other:?}");
    assert_eq!(other.status.code(), Some(3));
}

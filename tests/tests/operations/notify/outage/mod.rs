//! The page of an outage, on real etcd with what `init` writes. Each test is a script in this folder.

use quorate_tests::manual;

fn run(name: &str) {
    let script = format!("operations/notify/outage/{name}");
    let scripts = ["disaster/recover/shared/hosts", "operations/notify/outage/receiver", &script];
    manual::run_script(&scripts, "WAIT_SECONDS=300", "20m");
}

#[test]
#[ignore = "four minutes, mostly the default charter's waits; needs etcd, etcdctl and jq"]
fn a_recovery_and_the_regrowth_ask_for_a_person_four_times() {
    run("dedicated");
}

#[test]
#[ignore = "two minutes; needs etcd, etcdctl and jq"]
fn a_surviving_host_pages_and_the_new_incarnation_resolves_that_page() {
    run("shared");
}

#[test]
#[ignore = "two minutes; needs etcd, etcdctl and jq"]
fn a_first_start_elections_and_rolling_restarts_page_nobody() {
    run("quiet");
}

#[test]
#[ignore = "five minutes; needs etcd, etcdctl and jq"]
fn backups_drills_and_triggers_wait_for_a_first_start_and_the_end_of_an_outage() {
    run("first_start");
}

#[test]
#[ignore = "a minute; needs python3 and jq"]
fn the_decision_of_a_first_start_is_not_announced() {
    let (receiver, script) =
        ("operations/notify/outage/receiver", "operations/notify/outage/founding");
    manual::run_script(&["disaster/starts/site", receiver, script], "", "15m");
}

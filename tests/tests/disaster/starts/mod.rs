//! First and cold starts through `quorate system start`. The members are FAKES behind the `exec`
//! adapter; `quorate system test` runs both starts on real programs.

use quorate_tests::manual;

fn run(name: &str) {
    manual::run_script(&["disaster/starts/site", &format!("disaster/starts/{name}")], "", "15m");
}

#[test]
#[ignore = "two minutes; needs python3 and jq"]
fn a_first_start_is_repeated_after_a_failure_and_refused_after_a_success() {
    run("first");
}

#[test]
#[ignore = "four minutes; needs python3 and jq"]
fn cold_starts_keep_the_newest_data_and_go_on_without_a_failed_or_absent_member() {
    run("cold");
}

#[test]
#[ignore = "two minutes; needs python3 and jq"]
fn a_restart_that_was_decided_before_the_hold_does_not_block_a_cold_start() {
    run("restart_in_slot");
}

#[test]
#[ignore = "two minutes; needs python3 and jq"]
fn a_cold_start_on_older_disks_states_its_loss_and_needs_a_second_operator() {
    run("older");
}

#[test]
#[ignore = "two minutes; needs python3 and jq"]
fn a_resume_makes_the_cold_start_and_a_hold_during_a_start_outlasts_it() {
    run("halt");
}

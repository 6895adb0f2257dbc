//! Recoveries of shared hosts that have a past, on real etcd. Each test is a script in this folder.

use quorate_tests::manual;

/// Runs the script `name` after `hosts.sh`, and returns what it printed.
fn run(name: &str) -> String {
    let scripts = ["disaster/recover/shared/hosts", &format!("disaster/recover/shared/{name}")];
    manual::run_script(&scripts, "", "20m")
}

/// Prints the times that a script has measured. They depend on the host, so no test asserts them.
fn print_times(said: &str) {
    said.lines().filter(|line| line.starts_with("measured: ")).for_each(|line| eprintln!("{line}"));
}

#[test]
#[ignore = "seven minutes, mostly the default charter's waits; needs etcd and etcdctl"]
fn a_second_disaster_on_one_day_takes_six_commands_and_one_signature_each() {
    let said = run("second_disaster");
    let typed: Vec<&str> = said.lines().filter_map(|line| line.strip_prefix("typed: ")).collect();
    assert_eq!(typed.len(), 6, "{typed:#?}");
    // Every command that signs asks for a confirmation.
    let signing: Vec<_> = typed.iter().filter(|line| line.contains("--confirm")).collect();
    let is_ben = |line: &&&str| line.contains("--context ben");
    assert_eq!(signing.iter().map(is_ben).collect::<Vec<_>>(), [false, true], "{typed:#?}");
}

#[test]
#[ignore = "three minutes; needs etcd and etcdctl"]
fn members_start_after_a_power_cut_once_the_last_host_is_back_or_operators_permit_it() {
    print_times(&run("power_cut"));
}

#[test]
#[ignore = "two minutes; needs etcd and etcdctl"]
fn with_dedicated_coordinators_a_majority_of_hosts_serves_after_a_power_cut() {
    print_times(&run("power_cut_dedicated"));
}

#[test]
#[ignore = "two minutes; needs etcd and etcdctl"]
fn members_rejoin_a_survivor_that_was_killed_and_has_moved() {
    run("killed_and_moved");
}

#[test]
#[ignore = "two minutes; needs etcd and etcdctl, best from 3.5.1 to 3.5.19"]
fn a_founder_survives_the_members_that_were_added_one_by_one() {
    run("one_by_one");
}

#[test]
#[ignore = "three minutes; needs etcd and etcdctl"]
fn a_plan_raises_the_revision_by_the_given_distance() {
    run("bump");
}

#[test]
#[ignore = "two minutes; needs etcd and etcdctl"]
fn a_rejoined_member_with_a_rotated_key_survives() {
    run("rotated_key");
}

#[test]
#[ignore = "two minutes; needs etcd and etcdctl"]
fn a_rejoined_member_survives_a_restore_while_the_cluster_is_paused() {
    run("backup");
}

#[test]
#[ignore = "two minutes; needs etcd and etcdctl"]
fn a_plan_abandons_the_lost_survivors_declaration_and_names_a_tombstoned_member() {
    run("under_way");
}

#[test]
#[ignore = "two minutes; needs etcd and etcdctl"]
fn an_old_host_that_returned_is_recovered_after_the_first_survivor_is_destroyed() {
    run("old_host");
}

#[test]
#[ignore = "three minutes; needs etcd and etcdctl"]
fn a_replaced_host_confirms_nothing_stays_closed_and_needs_an_attestation() {
    run("former_host");
}

#[test]
#[ignore = "a minute; needs etcd and etcdctl"]
fn a_rotated_key_keeps_its_host_and_a_revoked_one_starts_by_a_permit() {
    run("agent_keys");
}

#[test]
#[ignore = "two minutes; needs etcd and etcdctl"]
fn status_names_a_second_choice_when_the_survivor_does_not_start() {
    run("failed_survivor");
}

#[test]
#[ignore = "half a minute; needs etcd and etcdctl"]
fn the_preflight_refuses_a_survivor_that_etcd_has_removed() {
    run("removed_survivor");
}

#[test]
#[ignore = "two minutes; needs etcd and etcdctl"]
fn a_plan_names_a_second_choice_and_the_loss_of_the_first_survivors_writes() {
    run("lost_survivor");
}

#[test]
#[ignore = "three minutes; needs etcd and etcdctl"]
fn a_recovery_ends_the_declaration_that_was_waiting() {
    run("interrupted");
}

#[test]
#[ignore = "two minutes; needs etcd and etcdctl"]
fn a_plan_never_takes_old_positions_for_no_loss() {
    run("old_positions");
}

#[test]
#[ignore = "a minute; needs etcd and etcdctl"]
fn the_surviving_coordinator_gives_the_verdict_and_the_declaration() {
    run("verdict");
}

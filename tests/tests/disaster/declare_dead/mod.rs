//! `quorate declare-dead`, through the command line. Each test is a script in this folder.

use quorate_tests::manual;

#[test]
fn no_host_is_suspended_and_no_plan_is_signed_without_an_explicit_word() {
    manual::run_script(&["disaster/declare_dead/refusals"], "", "5m");
}

/// The members are FAKES.
#[test]
#[ignore = "two minutes; needs python3 and jq"]
fn a_full_stop_is_led_to_a_cold_start() {
    manual::run_script(&["disaster/starts/site", "disaster/declare_dead/cold"], "", "10m");
}

#[test]
#[ignore = "four minutes, mostly the default charter's waits; needs etcd, etcdctl and jq"]
fn dedicated_coordinators_recover_etcd_although_runs_are_interrupted_and_repeated() {
    manual::run_script(&["disaster/declare_dead/dedicated"], "", "15m");
}

#[test]
#[ignore = "three minutes; needs etcd, etcdctl and jq"]
fn a_dead_member_refuses_a_start_by_hand_and_one_that_ran_unmarked_is_reported() {
    manual::run_script(&["disaster/declare_dead/shut_out"], "", "10m");
}

#[test]
#[ignore = "a minute; needs etcd, etcdctl and jq"]
fn operators_who_begin_at_once_end_with_one_declaration() {
    manual::run_script(&["disaster/declare_dead/at_once"], "", "10m");
}

#[test]
#[ignore = "two minutes; needs etcd, etcdctl and jq"]
fn a_declaration_that_waits_for_a_lost_host_is_replaced() {
    manual::run_script(&["disaster/declare_dead/stranded"], "", "10m");
}

#[test]
#[ignore = "two minutes; needs etcd, etcdctl and jq"]
fn an_emptied_majority_gets_its_volumes_back_or_else_rejoins_the_last_copy() {
    manual::run_script(&["disaster/declare_dead/unmounted"], "", "10m");
}

#[test]
#[ignore = "two minutes; needs etcd, etcdctl and jq"]
fn the_last_copy_comes_back_from_a_replaced_host_and_an_old_disk_shows_the_loss() {
    manual::run_script(&["disaster/declare_dead/last_copy"], "", "10m");
}

#[test]
#[ignore = "two minutes; needs etcd, etcdctl, jq and script"]
fn a_run_that_is_overtaken_at_its_prompt_opens_no_second_proposal() {
    manual::run_script(&["disaster/declare_dead/overlap"], "", "10m");
}

#[test]
#[ignore = "a minute; needs etcd, etcdctl and script"]
fn stays_off_can_be_typed_at_the_one_prompt() {
    manual::run_script(
        &["disaster/recover/shared/hosts", "disaster/declare_dead/typed"],
        "",
        "10m",
    );
}

/// Runs a script in which each operator has a machine of their own.
fn on_own_machines(script: &str) {
    let script = format!("disaster/declare_dead/{script}");
    let scripts = ["disaster/recover/shared/hosts", "disaster/declare_dead/machines", &script];
    manual::run_script(&scripts, "", "15m");
}

#[test]
#[ignore = "three minutes; needs etcd, etcdctl, curl and script"]
fn one_command_for_each_operator_recovers_shared_hosts_and_the_old_ones_start_nothing() {
    on_own_machines("two_commands");
}

#[test]
#[ignore = "four minutes; needs etcd, etcdctl, jq and script"]
fn the_same_command_goes_on_after_an_abort_interruptions_and_reboots() {
    on_own_machines("mail_interrupted");
}

#[test]
#[ignore = "a minute; needs script"]
fn mailboxes_pass_on_an_amendment_and_a_plan_for_two_survivors() {
    on_own_machines("two_survivors");
}

#[test]
#[ignore = "a minute"]
fn each_party_suspends_only_its_own_host() {
    on_own_machines("parties");
}

/// Like [`on_own_machines`], for a script that grows back.
fn with_new_hosts(script: &str) {
    let [machines, new_hosts, script] =
        ["machines", "new_hosts", script].map(|name| format!("disaster/declare_dead/{name}"));
    manual::run_script(
        &["disaster/recover/shared/hosts", &machines, &new_hosts, &script],
        "",
        "15m",
    );
}

/// Runs a script on etcd with a FAKE fence device.
fn with_device(script: &str) {
    let script = format!("disaster/declare_dead/{script}");
    manual::run_script(&["disaster/declare_dead/off_site", &script], "", "10m");
}

#[test]
#[ignore = "two minutes; needs etcd, etcdctl and jq"]
fn a_fence_device_replaces_the_attestation_and_the_wait_and_doctor_checks_it() {
    with_device("fenced");
}

#[test]
#[ignore = "two minutes; needs etcd, etcdctl and jq"]
fn a_device_that_said_off_of_a_running_member_proves_nothing_after_a_restart() {
    with_device("says_off");
}

#[test]
#[ignore = "a minute; needs etcd, etcdctl and jq"]
fn a_failed_login_confirms_no_fence_and_inherited_fences_are_tested_at_once() {
    with_device("failed_login");
}

#[test]
#[ignore = "three minutes, mostly the default charter's waits; needs etcd, etcdctl and jq"]
fn a_device_that_says_on_or_fails_proves_nothing_and_the_plain_attestation_waits() {
    with_device("device_on");
}

#[test]
#[ignore = "a minute; needs etcd, etcdctl and jq"]
fn a_slow_device_contradicts_stays_off_although_its_member_has_a_fence_probe() {
    with_device("slow_on");
}

#[test]
#[ignore = "two minutes, mostly the veto window; needs etcd, etcdctl and jq"]
fn the_survivor_does_not_wait_once_each_operator_attests_that_the_hosts_stay_off() {
    with_device("stays_off");
}

#[test]
#[ignore = "five minutes, mostly the default charter's waits; needs etcd, etcdctl and jq"]
fn shared_hosts_grow_back_to_three_members_in_seven_printed_commands() {
    let scripts = [
        "disaster/recover/shared/hosts",
        "disaster/declare_dead/printed",
        "disaster/declare_dead/shared",
    ];
    let said = manual::run_script(&scripts, "", "20m");
    let typed: Vec<&str> = said.lines().filter_map(|line| line.strip_prefix("typed: ")).collect();
    assert!((5..=7).contains(&typed.len()), "{typed:#?}");
}

#[test]
#[ignore = "three minutes; needs etcd, etcdctl and jq"]
fn new_hosts_join_with_one_command_each_and_page_as_the_file_says() {
    with_new_hosts("regrow");
}

#[test]
#[ignore = "three minutes; needs etcd, etcdctl and jq"]
fn new_hosts_join_although_the_tls_authority_is_kept_elsewhere() {
    with_new_hosts("own_ca");
}

#[test]
#[ignore = "three minutes; needs etcd, etcdctl and jq"]
fn new_hosts_need_sinks_and_one_that_never_starts_holds_up_no_other() {
    with_new_hosts("stalled_host");
}

#[test]
#[ignore = "three minutes; needs etcd, etcdctl, jq and script"]
fn prompts_lead_from_lost_shared_hosts_to_three_members_in_one_terminal() {
    let scripts = ["disaster/recover/shared/hosts", "disaster/declare_dead/terminal"];
    manual::run_script(&scripts, "", "15m");
}

/// The members are FAKES.
#[test]
#[ignore = "a minute"]
fn a_system_file_recovers_by_signed_stops_after_a_hold_and_a_failed_declaration() {
    let scripts = ["disaster/system_file/site", "disaster/declare_dead/system_file"];
    manual::run_script(&scripts, "", "10m");
}

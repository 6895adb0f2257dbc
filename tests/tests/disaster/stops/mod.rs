//! Stops and power-offs of real etcd members, as `init` sets them up. Each test is a script in this folder.

use quorate_tests::manual;

fn run(name: &str) {
    manual::run_script(&[&format!("disaster/stops/{name}")], "", "15m");
}

#[test]
#[ignore = "two minutes; needs etcd and etcdctl"]
fn a_hold_ends_and_is_signed_only_when_nothing_of_the_member_remains() {
    run("hold");
}

#[test]
#[ignore = "two minutes; needs etcd and etcdctl"]
fn a_device_that_is_slower_than_the_actions_deadline_fences_its_member() {
    run("slow_device");
}

#[test]
#[ignore = "six minutes; needs etcd and etcdctl"]
fn crashed_members_come_back_by_themselves_during_a_storm() {
    run("crashes");
}

#[test]
#[ignore = "four minutes; needs etcd and etcdctl"]
fn members_that_were_stopped_by_hand_stay_stopped_until_a_reboot() {
    run("by_hand");
}

#[test]
#[ignore = "four minutes; needs python3"]
fn automation_restarts_only_what_has_crashed_or_hangs() {
    run("conditions");
}

#[test]
#[ignore = "two minutes; needs python3"]
fn a_restart_whose_agent_dies_is_not_taken_for_a_stop_by_hand() {
    run("cut_restart");
}

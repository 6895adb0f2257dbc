//! `halt` and `resume` on real systems, with what `init` writes. Each test is a script in this folder.

use quorate_tests::manual;

fn run(name: &str) {
    manual::run_script(&[&format!("system/halt/{name}")], "", "10m");
}

#[test]
#[ignore = "needs etcd and jq; about 1 min"]
fn a_halted_etcd_stays_down_through_a_power_cut_and_resumes_with_its_data() {
    run("etcd");
}

#[test]
#[ignore = "needs redis-server and jq; about 1 min"]
fn a_halt_of_a_redis_that_saves_nothing_states_its_loss() {
    run("redis");
}

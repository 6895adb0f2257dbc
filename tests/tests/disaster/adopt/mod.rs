//! The adoption of a cluster that already runs. A test is one system's script, `common.sh` and a story.

use quorate_tests::manual;

fn adopt(system: &str, story: &str) {
    let scripts = [system, "common", story].map(|name| format!("disaster/adopt/{name}"));
    manual::run_script(&scripts.each_ref().map(String::as_str), "", "20m");
}

#[test]
#[ignore = "five minutes; needs etcd, etcdctl and jq"]
fn etcd_is_watched_armed_recovered_and_disarmed() {
    adopt("etcd", "story");
}

#[test]
#[ignore = "three minutes; needs etcd, etcdctl and jq"]
fn arming_that_is_refused_fails_or_is_interrupted_leaves_etcd_running() {
    adopt("etcd", "setbacks");
}

#[test]
#[ignore = "four minutes; needs etcd, etcdctl and jq"]
fn a_watched_etcd_is_recovered_on_attestations() {
    adopt("etcd", "outage");
}

#[test]
#[ignore = "four minutes; needs etcd, etcdctl and jq"]
fn a_watched_etcd_is_recovered_together_with_its_coordinators() {
    adopt("etcd", "shared");
}

#[test]
#[ignore = "two minutes; needs etcd, etcdctl and jq"]
fn declare_dead_recovers_a_watched_etcd_on_shared_hosts() {
    adopt("etcd", "guided");
}

/// The members are FAKES.
#[test]
#[ignore = "replaces a host; needs jq"]
fn a_replaced_host_without_a_gate_is_named_until_operators_attest_that_it_is_gone() {
    manual::run_script(&["disaster/system_file/site", "disaster/adopt/replaced"], "", "10m");
}

/// The members are FAKES.
#[test]
#[ignore = "two minutes; needs root, cc and jq"]
fn arming_names_a_broken_reader_or_start_alone_that_watching_never_runs() {
    manual::run_script(&["disaster/system_file/site", "disaster/adopt/reader"], "", "10m");
}

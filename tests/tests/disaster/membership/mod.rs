//! Coordinators, agents, operators and clusters come and go by edits of `quorate.toml`, with keys of their own.
//!
//! Each test is a script in this folder, which runs the commands of the manual on real processes.

use quorate_tests::manual;

fn run(name: &str) {
    let test = format!("disaster/membership/{name}");
    manual::run_script(&["disaster/membership/site", &test], "", "10m");
}

#[test]
fn bad_requests_and_grants_are_refused_and_a_used_key_gets_no_store() {
    run("refusals");
}

#[test]
fn the_frozen_request_grant_description_and_directory_still_open() {
    run("frozen");
}

#[test]
fn a_later_grant_counts_only_as_an_operator_who_stays_has_signed_it() {
    run("signed");
}

#[test]
#[ignore = "a minute"]
fn every_coordinator_is_replaced_and_nothing_else_restarts() {
    run("coordinators");
}

#[test]
#[ignore = "half a minute"]
fn one_recovered_coordinator_grows_back_to_three_on_new_hosts() {
    run("grow");
}

#[test]
#[ignore = "half a minute"]
fn operators_and_a_validator_join_are_replaced_and_vote() {
    run("people");
}

#[test]
#[ignore = "two minutes; needs etcd and etcdctl"]
fn an_etcd_host_is_replaced_at_a_new_address_and_a_member_is_added() {
    run("agents");
}

#[test]
#[ignore = "two minutes; needs etcd and etcdctl"]
fn a_generated_etcd_asks_for_certificates_and_a_new_host_gets_one() {
    run("certificates");
}

#[test]
#[ignore = "half a minute"]
fn a_second_cluster_is_added() {
    run("cluster");
}

#[test]
#[ignore = "half a minute; needs etcd and etcdctl"]
fn a_deployment_is_founded_without_a_private_key_leaving_its_host() {
    run("found");
}

#[test]
fn parties_are_founded_and_a_host_takes_only_the_settings_of_its_own_file() {
    run("parties");
}

#[test]
fn parties_without_authorities_of_their_own_are_exported_and_grow() {
    run("organisations");
}

#[test]
#[ignore = "half a minute"]
fn a_deployment_adopts_parties_and_a_replaced_host_keeps_its_party() {
    run("adopt");
}

//! `quorate up` and `quorate apply`: hosts and operators in folders of their own, with one file.
//!
//! Each test is a script in this folder, which runs after `site.sh`.

use quorate_tests::manual;

fn run(name: &str) {
    manual::run_script(&["disaster/up/site", &format!("disaster/up/{name}")], "", "10m");
}

#[test]
fn three_hosts_and_operators_found_add_a_sink_and_replace_a_host() {
    run("lifecycle");
}

#[test]
fn no_file_makes_a_host_create_a_key_or_store_again() {
    run("wrong-files");
}

#[test]
fn a_new_host_takes_only_its_own_operators_grant_and_survives_any_interruption() {
    run("admission");
}

#[test]
fn two_operators_found_what_a_third_has_described() {
    run("founding");
}

#[test]
fn each_edit_of_the_file_becomes_one_amendment() {
    run("amendments");
}

#[test]
fn a_founders_old_request_gets_no_certificate_during_an_outage() {
    run("old-request");
}

#[test]
fn no_coordinator_without_sinks_joins_those_that_page_unless_the_file_says_so() {
    run("sinks");
}

#[test]
fn an_exported_file_has_no_difference_to_its_charter() {
    run("export");
}

#[test]
fn a_folder_of_init_is_adopted_with_its_owners_settings() {
    run("adoption");
}

#[test]
fn certificates_and_their_authority_are_renewed_without_a_restart() {
    run("certificates");
}

#[test]
fn each_party_renews_only_its_own_certificates() {
    run("party-certificates");
}

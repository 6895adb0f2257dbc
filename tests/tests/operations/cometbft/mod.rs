//! CometBFT from `init` to the firewall, with four validators and a full node.
//!
//! Each scenario runs on the FAKE in `fake/`, and on a real `cometbft` if one is on the `PATH`.

use std::process::Command;

use quorate_attest::shell;
use quorate_tests::manual;

fn run(node: &str, scenario: &str) {
    let site = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/operations/cometbft/site.sh");
    let apart = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"];
    let command = shell::command(apart.into_iter().chain(["bash", site, node, scenario]));
    let said = manual::transcript(&manual::run(&[command, "true".to_owned()]));
    assert!(said.contains("\npassed\n"), "{scenario} ended early:\n{said}");
}

fn run_real(scenario: &str) {
    if Command::new("cometbft").arg("version").output().is_err() {
        return eprintln!("cometbft: LEFT OUT, there is no cometbft on the PATH");
    }
    run("real", scenario);
}

#[test]
#[ignore = "a minute; needs root, python3, nft, ip, curl and jq"]
fn a_duplicate_vote_is_banned_without_an_operator_on_the_fake() {
    run("fake", "ban");
}

#[test]
#[ignore = "a minute; needs root, cometbft, nft, ip, curl and jq"]
fn a_duplicate_vote_is_banned_without_an_operator_on_real_nodes() {
    run_real("ban");
}

#[test]
#[ignore = "a minute; needs root, python3, nft, ip, curl and jq"]
fn a_validator_with_40_percent_is_not_banned_on_the_fake() {
    run("fake", "power");
}

#[test]
#[ignore = "a minute; needs root, cometbft, nft, ip, curl and jq"]
fn a_validator_with_40_percent_is_not_banned_on_real_nodes() {
    run_real("power");
}

#[test]
#[ignore = "two minutes; needs root, python3, nft, ip, curl and jq"]
fn a_stall_is_told_from_an_idle_chain_and_ended_by_a_restart_on_the_fake() {
    run("fake", "stall");
}

#[test]
#[ignore = "two minutes; needs root, cometbft, nft, ip, curl and jq"]
fn a_stall_is_told_from_an_idle_chain_and_ended_by_a_restart_on_real_nodes() {
    run_real("stall");
}

#[test]
#[ignore = "a minute; needs root, python3, nft, ip, curl and jq"]
fn a_validator_without_its_signing_state_is_not_restarted_on_the_fake() {
    run("fake", "signing");
}

#[test]
#[ignore = "a minute; needs root, cometbft, nft, ip, curl and jq"]
fn a_validator_without_its_signing_state_is_not_restarted_on_real_nodes() {
    run_real("signing");
}

/// The test application of a real `cometbft` has no `halt-height`, and cannot be made to diverge.
#[test]
#[ignore = "two minutes; needs root, python3, nft, ip, curl and jq"]
fn another_app_hash_is_named_and_a_planned_halt_is_no_outage_on_the_fake() {
    run("fake", "upgrade");
}

//! Four organisations with one real neo-go validator each, founded as the manual says.
//!
//! Each test is a script in the folder `consortium`, which runs in namespaces of its own.

use quorate_tests::manual;

fn run(name: &str) {
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
    let [prelude, site, test] =
        ["prelude", "system/neo/consortium/site", &format!("system/neo/consortium/{name}")]
            .map(|script| format!("source \"$ROOT/tests/tests/{script}.sh\""));
    let script =
        format!("set -euo pipefail; {prelude}; trap stop_all EXIT; set -x; {site}; {test}");
    let isolated = format!("ROOT='{root}' unshare --net --mount bash -c '{script}'");
    let said = manual::transcript(&manual::run(&[isolated, "true".to_owned()]));
    assert!(said.contains("\npassed\n"), "{name} ended early:\n{said}");
}

#[test]
#[ignore = "needs neo-go, nft, ip and root; about 2 min"]
fn parties_found_a_deployment_and_one_joins_one_leaves_and_the_leader_is_expelled() {
    run("how_to");
}

#[test]
#[ignore = "needs neo-go, nft, ip and root; about 1 min"]
fn two_of_four_parties_ban_nobody_and_the_accused_cannot_veto_the_ban_of_three() {
    run("votes");
}

#[test]
#[ignore = "needs neo-go, nft, ip and root; about 1 min"]
fn three_of_four_parties_halt_the_chain_and_resume_it() {
    run("halt");
}

#[test]
#[ignore = "needs neo-go, nft, ip, curl and root; about 2 min"]
fn three_parties_restart_at_the_agreed_height_without_the_one_that_has_the_wrong_program() {
    run("restart");
}

#[test]
#[ignore = "needs neo-go, nft, ip and root; about 1 min"]
fn an_expelled_validator_is_banned_by_its_name_and_its_owner_is_told() {
    run("expelled");
}

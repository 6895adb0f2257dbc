//! `quorate ban` and `quorate view-change`, followed to their end and then repeated.

use quorate_harness::neo::Options;
use quorate_tests::manual;

use super::chain::Chain;

/// Runs a command, which must succeed, and returns both of its outputs.
fn transcript(chain: &Chain, arguments: &[&str]) -> String {
    let output = chain.guarded.deployment.quorate(arguments);
    let printed = manual::transcript(&output);
    assert!(output.status.success(), "{arguments:?}: {printed}");
    printed
}

#[test]
#[ignore = "needs neo-go, nft, ip, openssl and root; about 1 min"]
fn a_ban_on_evidence_is_followed_to_its_end_and_not_repeated() {
    let chain = Chain::start(Options { namespaces: true, ..Options::default() });
    chain.until_all_listen();
    let ban = ["ban", "n4", "--evidence", chain.write_evidence(), "--wait=5m"];
    let lift = "quorate proposal create unban-peer member:n4";

    manual::assert_has(&transcript(&chain, &ban), &["  effective", lift]);
    assert_eq!(chain.enforcing(4), [0, 1, 2]);
    manual::assert_has(&transcript(&chain, &ban), &["member:n4 is banned by decision 1", lift]);
    assert_eq!(chain.decisions(), ["ban-peer member:n4 EFFECTIVE"]);
    assert_eq!(chain.run(&["proposal", "list"]).matches("ban-peer").count(), 1);
}

#[test]
#[ignore = "needs neo-go; about 1 min"]
fn a_view_change_finds_its_validator_and_height_and_goes_on_after_an_interruption() {
    let chain = Chain::start(Options::default());
    let network = &chain.guarded.network;
    chain.until_all_listen();
    assert!(transcript(&chain, &["view-change"]).contains("see no stall"));
    // The pause keeps the agents from proposing it themselves.
    chain.run(&["automation", "pause", "--for", "1h", "--reason", "by hand"]);
    network.wait_for_turn_of(0);
    network.stick(&[2, 3]);
    chain.until("the guide proposes", || {
        drop(chain.guarded.deployment.quorate(&["view-change", "--confirm", "--no-wait"]));
        chain.run(&["proposal", "list"]).contains("force-view-change").then_some(())
    });

    chain.run(&["automation", "resume", "--reason", "proposed"]);
    transcript(&chain, &["view-change", "--confirm", "--wait=5m"]);
    let decisions = chain.until_decision("EFFECTIVE");
    let restarts = network.restarts();
    assert!(matches!(restarts[..], [0, 0, 1, 0] | [0, 0, 0, 1]), "{restarts:?}: {decisions:?}");
    transcript(&chain, &["view-change", "--confirm", "--wait=5m"]);
    assert_eq!(chain.run(&["proposal", "list"]).matches("force-view-change").count(), 1);
}

//! A ban does not stop the chain, says when it is relayed, and can be lifted.

use quorate_harness::neo::Options;

use super::chain::{Chain, OFFENDER};

const BANNED: [&str; 1] = ["ban-peer member:n4 EFFECTIVE"];

fn hosts() -> Options {
    Options { namespaces: true, ..Options::default() }
}

#[test]
#[ignore = "needs neo-go, nft, ip, openssl and root; about 2 min"]
fn a_ban_waits_until_a_lagging_validator_has_caught_up() {
    let chain = Chain::start(hosts());
    let network = &chain.guarded.network;
    network.allow_only(2, &[]);
    // The floor needs more blocks to notice the lag, so the observers must hold the ban.
    network.wait_for_blocks(2);

    let proposal = chain.submit_evidence();
    chain.until_printed(&["proposal", "show", &proposal], "has not reached n3");
    network.wait_for_blocks(12);
    assert_eq!((chain.decisions(), chain.enforcing(4)), (Vec::new(), Vec::new()));

    network.allow_all(2);
    assert_eq!(chain.until_decision("EFFECTIVE"), BANNED);
    network.wait_for_blocks(3);
}

#[test]
#[ignore = "needs neo-go, nft, ip, openssl and root; about 2 min"]
fn a_ban_that_cuts_a_validators_only_path_is_harmful_and_lifted() {
    let chain = Chain::start(Options { full_nodes: 1, min_peers: 1, ..hosts() });
    let network = &chain.guarded.network;
    // n3 reaches the others only through n4. Its second peer leads nowhere, so no floor sees that.
    network.allow_only(2, &[OFFENDER, 4]);
    network.allow_only(4, &[2]);
    network.wait_for_blocks(20);

    chain.submit_evidence();
    let decisions = chain.until_decision("HARMFUL");
    assert!(!decisions.contains(&BANNED[0].to_owned()), "{decisions:?}");
    chain.until("the ban is lifted", || chain.enforcing(4).is_empty().then_some(()));
    chain.until_printed(&["decision", "list"], "harmful, rolled back");
    network.wait_for_blocks(3);
}

#[test]
#[ignore = "needs neo-go, nft, ip, openssl and root; about 1 min"]
fn a_relayed_ban_is_ineffective_and_names_the_relay() {
    let chain = Chain::start(Options { full_nodes: 1, ..hosts() });
    chain.until_all_listen();
    chain.submit_evidence();

    assert_eq!(chain.until_decision("INEFFECTIVE"), ["ban-peer member:n4 INEFFECTIVE"]);
    let shown = chain.until_printed(&["decision", "show", "1"], "other nodes relay for it");
    assert!(shown.contains(&chain.guarded.network.validator(4).host), "{shown}");
    assert_eq!(chain.enforcing(5), [0, 1, 2]);
}

#[test]
#[ignore = "needs neo-go, nft, ip, openssl and root; about 1 min"]
fn sentries_with_agents_enforce_a_ban() {
    let chain = Chain::start(Options { full_nodes: 2, sentries: true, enforcers: true, ..hosts() });
    let network = &chain.guarded.network;
    chain.submit_evidence();

    assert_eq!(chain.until_decision("EFFECTIVE"), BANNED);
    assert_eq!(chain.enforcing(6), [0, 1, 2, 4, 5]);
    network.wait_for_blocks(3);
    assert!(network.height_of(OFFENDER).is_some_and(|height| height + 3 < network.height()));
}

#[test]
#[ignore = "needs neo-go, nft, ip, openssl and root; about 2 min"]
fn two_operators_lift_a_ban_among_seven_validators() {
    let chain = Chain::start(Options { validators: 7, ..hosts() });
    let network = &chain.guarded.network;
    chain.submit_evidence();
    assert_eq!(chain.until_decision("EFFECTIVE"), BANNED);
    assert_eq!(chain.enforcing(7), [0, 1, 2, 4, 5, 6]);

    chain.run(&["decision", "ack", "1", "--comment", "repaired"]);
    let unban = ["proposal", "create", "unban-peer", "member:n4", "--reason", "repaired"];
    let proposal = chain.propose(&[unban.as_slice(), &["--approve", "--confirm"]].concat());
    chain.run(&["vote", "approve", &proposal, "--context", "ben"]);
    chain.until("the ban is lifted", || chain.enforcing(7).is_empty().then_some(()));
    let height = network.height();
    chain.until("n4 catches up", || network.height_of(OFFENDER).filter(|own| *own > height));
}

/// The agent's connection is the third peer, without which neo-go would not start its consensus.
#[test]
#[ignore = "needs neo-go, nft, ip, openssl and root; about 2 min"]
fn a_validator_that_crashes_during_a_ban_takes_part_again_despite_min_peers() {
    let mut chain = Chain::start(Options { min_peers: 3, ..hosts() });
    chain.submit_evidence();
    assert_eq!(chain.until_decision("EFFECTIVE"), BANNED);

    chain.guarded.network.kill(0);
    chain.guarded.network.wait_for_blocks(5);
    assert!(chain.guarded.network.restarts()[0] > 0);
    assert_eq!(chain.enforcing(4), [0, 1, 2], "the ban is still in force");
}

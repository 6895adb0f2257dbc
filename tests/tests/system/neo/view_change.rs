//! A stalled chain produces blocks again without an operator.

use std::time::Duration;

use quorate_harness::neo::{Options, VALIDATORS};
use quorate_harness::ports;
use quorate_tests::manual;
use serde_json::json;

use super::chain::Chain;

#[test]
#[ignore = "needs neo-go; about 40 s"]
fn with_one_host_lost_the_stuck_validator_is_found_behind_a_healthy_primary() {
    let mut chain = Chain::start(Options::default());
    chain.guarded.network.wait_for_turn_of(2);
    chain.guarded.network.stick(&[0]);
    chain.guarded.kill_host(3);
    let height = chain.guarded.network.height();

    assert_eq!(chain.until_decision("EFFECTIVE"), ["force-view-change member:n1 EFFECTIVE"]);
    assert!(chain.guarded.network.height() > height);
    assert_eq!(chain.guarded.network.restarts(), [1, 0, 0, 0]);
}

#[test]
#[ignore = "needs neo-go; about 60 s"]
fn a_stall_that_no_restart_can_end_is_explained_until_one_can() {
    let chain = Chain::start(Options::default());
    let network = &chain.guarded.network;
    chain.until_all_listen();
    network.wait_for_turn_of(0);
    network.stick(&[2, 3]);
    network.disable_consensus(2);
    network.disable_consensus(3);

    chain.until("the alarm", || chain.has_alarm("stalled", "cluster").then_some(()));
    chain.until_printed(&["status"], "no consensus messages from n3, n4");
    let why = "n4 is not restarted: its configuration says Consensus.Enabled: false";
    chain.until_printed(&["status", "-o", "json"], why);
    assert_eq!((chain.decisions(), network.restarts()), (Vec::new(), vec![0; VALIDATORS]));

    network.enable_consensus(2);
    assert_eq!(chain.until_decision("EFFECTIVE"), ["force-view-change member:n3 EFFECTIVE"]);
    assert_eq!(network.restarts(), [0, 0, 1, 0]);
    chain.until("the alarm ends", || (!chain.has_alarm("stalled", "cluster")).then_some(()));
}

/// Splits a round, and checks that restarts of uncommitted validators end it with these `outcomes`.
fn cure_split(validators: usize, with_transaction: bool, outcomes: &[&str]) {
    let chain = Chain::start(Options { validators, proxies: true, ..Options::default() });
    let network = &chain.guarded.network;
    chain.until_all_listen();
    let split = network.split(with_transaction);

    let decisions = chain.until_decision("EFFECTIVE");
    let found: Vec<&str> = decisions.iter().filter_map(|it| it.split(' ').next_back()).collect();
    assert_eq!(found, outcomes, "{decisions:?}");
    assert!(decisions.iter().all(|it| it.starts_with("force-view-change ")), "{decisions:?}");
    let restarts = network.restarts();
    assert!(split.committed.iter().all(|at| restarts[*at] == 0), "{split:?}: {restarts:?}");
    network.wait_for_blocks(3);
    let block = network.call(split.committed[0], "getblock", json!([split.block, true]));
    let block = block.expect("the block");
    assert_eq!(block["primary"], split.block % validators as u64, "it is that of view 0");
    assert_eq!(block["tx"].as_array().map(Vec::len), Some(usize::from(with_transaction)));
}

#[test]
#[ignore = "needs neo-go; about 60 s"]
fn one_restart_ends_a_split_between_views() {
    cure_split(4, false, &["EFFECTIVE"]);
}

#[test]
#[ignore = "needs neo-go; about 60 s"]
fn one_restart_ends_a_split_whose_proposal_has_a_transaction() {
    cure_split(4, true, &["EFFECTIVE"]);
}

#[test]
#[ignore = "needs neo-go; about 90 s"]
fn among_seven_the_first_restart_makes_no_block_and_the_second_follows() {
    cure_split(7, true, &["INEFFECTIVE", "EFFECTIVE"]);
}

/// Stops consensus on n3 and n4, and checks that one restart of either ends the stall.
fn cure_two_stuck_validators(options: Options) {
    let chain = Chain::start(options);
    let network = &chain.guarded.network;
    network.wait_for_turn_of(0);
    network.stick(&[2, 3]);

    let decisions = chain.until_decision("EFFECTIVE");
    let restarts = network.restarts();
    assert!(matches!(restarts[..], [0, 0, 1, 0] | [0, 0, 0, 1]), "{restarts:?}: {decisions:?}");
    network.wait_for_blocks(1);
}

/// The firewall also keeps each agent from its own node's P2P port.
#[test]
#[ignore = "needs neo-go, nft, ip and root; about 60 s"]
fn a_stall_behind_sentries_is_cured_without_a_listener() {
    let hosts = Options { namespaces: true, ..Options::default() };
    cure_two_stuck_validators(Options { full_nodes: 2, sentries: true, ..hosts });
}

#[test]
#[ignore = "needs neo-go; about 6 min"]
fn a_stall_of_fifteen_second_blocks_is_cured() {
    let time_per_block = Duration::from_secs(15);
    cure_two_stuck_validators(Options { time_per_block, ..Options::default() });
}

#[test]
#[ignore = "needs neo-go; about 45 s"]
fn an_idle_chain_gets_no_view_change() {
    let max_time_per_block = Some(Duration::from_secs(35));
    let chain = Chain::start(Options { max_time_per_block, ..Options::default() });
    chain.guarded.network.wait_for_blocks(1);

    let proposed = |at| chain.guarded.agent_log(at).contains("force-view-change");
    assert!(!(0..VALIDATORS).any(proposed));
    assert_eq!(chain.guarded.network.restarts(), [0; VALIDATORS]);
}

#[test]
#[ignore = "needs neo-go and curl; about 50 s"]
fn the_how_to_ends_with_new_blocks() {
    let (first, members) = (ports::block(10), ports::block(10));
    let with_free_ports = |line: &str| manual::on_ports(line, first, members, 4);
    let lines = include_str!("view_change_commands.sh").lines();
    let output = manual::run(&lines.map(with_free_ports).collect::<Vec<_>>());
    let printed = String::from_utf8_lossy(&output.stdout);
    let effective = printed.lines().find(|line| line.contains(" effective")).unwrap_or_default();
    let is_stuck = effective.contains("member:n3") || effective.contains("member:n4");
    assert!(is_stuck && effective.contains("force-view-change"), "{printed}");
    eprintln!("{printed}");
}

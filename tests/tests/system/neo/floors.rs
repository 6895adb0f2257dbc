//! A ban does not stop the chain, says when it is relayed, and can be lifted.

use quorate_harness::board::Board;
use quorate_harness::neo::Options;
use quorate_harness::process::isolated;
use quorate_tests::{binary, manual};
use serde_json::Value;

use super::chain::{Chain, OFFENDER};

const BANNED: [&str; 1] = ["ban-peer member:n4 EFFECTIVE"];

fn hosts() -> Options {
    Options { namespaces: true, ..Options::default() }
}

/// Returns the first entry of a JSON `list` that has each of these `fields`.
fn entry(list: &Value, fields: &[(&str, &str)]) -> Option<Value> {
    let is_wanted = |it: &&Value| fields.iter().all(|(key, value)| it[*key] == *value);
    list.as_array()?.iter().find(is_wanted).cloned()
}

/// Returns the board's first page, or `None` if the board answers with an error.
fn overview(board: &Board) -> Option<String> {
    let mut curl = isolated("curl");
    curl.args(["--silent", "--fail", "--noproxy", "*", "--max-time", "30"]);
    let output = curl.arg(board.url("/")).output().expect("curl runs");
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

#[test]
#[ignore = "needs neo-go, nft, ip, openssl and root; about 3 min"]
fn a_ban_waits_for_a_lagging_validator_and_holds_back_no_view_change() {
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

    let deployment = &chain.guarded.deployment;
    let cooldown_end = chain.until("the ban's cooldown", || {
        let budgets = deployment.json(&["budget", "show"]);
        let budget = entry(&budgets["budgets"], &[("key", "chain/cluster")])?;
        budget["cooldownUntil"].as_str().map(str::to_owned)
    });
    network.wait_for_turn_of(2);
    network.stick(&[0]);
    let cure = chain.until("the view change", || {
        let fields = [("kind", "force-view-change"), ("state", "DECISION_STATE_EFFECTIVE")];
        entry(&deployment.json(&["decision", "list"])["decisions"], &fields)
    });
    // Both are log times in RFC 3339 and UTC, which sort as text.
    let decided = cure["time"].as_str().expect("a time");
    assert!(decided < cooldown_end.as_str(), "decided at {decided}, after {cooldown_end}");
    assert_eq!(chain.decisions(), [BANNED[0], "force-view-change member:n1 EFFECTIVE"]);
    network.wait_for_blocks(3);
    assert_eq!(chain.enforcing(4), [0, 1, 2], "the ban is still in force");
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
#[ignore = "needs neo-go, nft, ip, openssl, curl and root; about 2 min"]
fn two_operators_lift_a_ban_among_seven_validators() {
    let chain = Chain::start(Options { validators: 7, ..hosts() });
    let network = &chain.guarded.network;
    chain.submit_evidence();
    assert_eq!(chain.until_decision("EFFECTIVE"), BANNED);
    assert_eq!(chain.enforcing(7), [0, 1, 2, 4, 5, 6]);

    let path = |name: &str| chain.guarded.deployment.path(name);
    let board = Board::serve(&binary::quorate(), &path("config.toml"), &[], &path("board.log"));
    let card = "data-testid=\"ban\"";
    let page = chain.until("the ban's card", || overview(&board).filter(|it| it.contains(card)));
    let lift = "<code>quorate proposal create unban-peer member:n4 ";
    manual::assert_has(&page, &["chain: member:n4 is banned by decision 1", lift]);

    chain.run(&["decision", "ack", "1", "--comment", "repaired"]);
    let unban = ["proposal", "create", "unban-peer", "member:n4", "--reason", "repaired"];
    let proposal = chain.propose(&[unban.as_slice(), &["--approve", "--confirm"]].concat());
    chain.run(&["vote", "approve", &proposal, "--context", "ben"]);
    chain.until("the ban is lifted", || chain.enforcing(7).is_empty().then_some(()));
    let height = network.height();
    chain.until("n4 catches up", || network.height_of(OFFENDER).filter(|own| *own > height));
    chain.until("the card is gone", || overview(&board).filter(|it| !it.contains(card)));
}

/// The agent's connection is the third peer, without which neo-go would not start its consensus.
#[test]
#[ignore = "needs neo-go, nft, ip, openssl and root; about 3 min"]
fn with_min_peers_a_ban_waits_for_the_listener_and_a_crashed_validator_takes_part_again() {
    let mut chain = Chain::start(Options { min_peers: 3, ..hosts() });
    let path = chain.guarded.agent_config(0).with_file_name("neo.toml");
    let listening = std::fs::read_to_string(&path).expect("init wrote it");
    let deaf = listening.replace("[adapter.neo]\n", "[adapter.neo]\nlisten = false\n");
    assert_ne!(deaf, listening);
    std::fs::write(&path, deaf).expect("written");
    chain.guarded.restart_agent(0);

    let warning = chain.until("doctor's warning", || {
        let message = "MinPeers is 3, and one ban or one lost peer leaves 2; a restarted node then \
                       stays out of consensus, so a ban may have to wait";
        let fields = [("check", "peer-minimum"), ("subject", "agent/n1"), ("message", message)];
        entry(&chain.guarded.deployment.json(&["doctor"])["findings"], &fields)
    });
    assert_eq!(warning["result"], "warning");
    manual::assert_has(&warning["fix"].to_string(), &["set MinPeers to 2"]);
    // The restarted agent needs some blocks to report its node's peers.
    chain.guarded.network.wait_for_blocks(5);
    let proposal = chain.submit_evidence();
    let remedy = "connect n1 to more peers, or set their MinPeers to 2";
    chain.until_printed(&["proposal", "show", &proposal], remedy);
    chain.guarded.network.wait_for_blocks(5);
    assert_eq!((chain.decisions(), chain.enforcing(4)), (Vec::new(), Vec::new()));

    std::fs::write(&path, listening).expect("written");
    chain.guarded.restart_agent(0);
    assert_eq!(chain.until_decision("EFFECTIVE"), BANNED);

    chain.guarded.network.kill(0);
    chain.guarded.network.wait_for_blocks(5);
    assert!(chain.guarded.network.restarts()[0] > 0);
    assert_eq!(chain.enforcing(4), [0, 1, 2], "the ban is still in force");
}

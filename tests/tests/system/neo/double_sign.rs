//! The agents find conflicting signatures in the consensus traffic, and ban only on two Commits.

use quorate_harness::neo::Options;
use quorate_harness::wait_until;
use serde_json::Value;

use super::chain::{Chain, OFFENDER, TIMEOUT};

/// The tutorial's sink, with the topics of the manual's pager.
const SINK: &str = r#"
[notify.sinks.pager]
type = "exec"
command = ["/bin/sh", "-c", "cat >> ../events.jsonl"]
topics = ["action", "recovery", "backup", "alarm"]
"#;

/// Starts a chain, and gives each coordinator the [`SINK`].
fn start_with_sink(options: Options) -> Chain {
    let mut chain = Chain::start(options);
    let deployment = &mut chain.guarded.deployment;
    for id in 1..=3 {
        let path = deployment.path(&format!("coordinator-{id}/coordinator.toml"));
        let config = std::fs::read_to_string(&path).expect("a configuration");
        std::fs::write(path, config + SINK).expect("written");
        deployment.restart_coordinator(id);
    }
    let answers = || deployment.quorate(&["charter", "show", "--next"]).status.success();
    wait_until("the coordinators answer", TIMEOUT, answers);
    chain
}

/// Waits until the sink has n4's alarm of `kind`, which must ask a person to take `step`.
fn assert_paged(chain: &Chain, kind: &str, severity: &str, step: &str) {
    let subject = format!("alarm/chain/{kind}/member:n4");
    let page = chain.until("the page", || {
        let lines = std::fs::read_to_string(chain.guarded.deployment.path("events.jsonl")).ok()?;
        let mut events = lines.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        events.find(|it| it["type"] == "quorate.alarm.raised" && it["subject"] == *subject)
    });
    let data = &page["data"];
    assert_eq!(data["severity"], severity, "{page}");
    assert_eq!(data["details"]["asks-person"], "true", "{page}");
    assert!(data["summary"].as_str().is_some_and(|it| it.contains(step)), "{page}");
}

#[test]
#[ignore = "needs neo-go, nft, ip, openssl and root; about 1 min"]
fn two_commits_that_are_sent_over_p2p_ban_their_signer_without_an_operator() {
    let chain = start_with_sink(Options { namespaces: true, ..Options::default() });
    let network = &chain.guarded.network;
    chain.until_all_listen();
    // Signing takes some blocks, and a node refuses the payloads of a finished one.
    let block = network.height() + 20;
    let commits = [network.sign_commit(OFFENDER, block), network.sign_commit(OFFENDER, block)];
    wait_until("the block is near", TIMEOUT, || network.height() + 3 >= block);
    network.send_payloads(0, &commits);

    assert_eq!(chain.until_decision("EFFECTIVE"), ["ban-peer member:n4 EFFECTIVE"]);
    assert_eq!(chain.enforcing(4), [0, 1, 2]);
    assert!(chain.has_alarm("double-sign", "member:n4"));
    assert_paged(&chain, "double-sign", "p1", "Find the second node with its key and stop it now");
    network.wait_for_blocks(3);
}

#[test]
#[ignore = "needs neo-go; about 1 min"]
fn a_second_node_with_a_validators_key_raises_an_alarm() {
    let chain = start_with_sink(Options::default());
    chain.until_all_listen();
    chain.guarded.network.wait_for_blocks(8);
    assert!(!chain.has_alarm("double-proposal", "member:n4"), "one node proposes once");

    let twin = chain.guarded.network.twin_of(OFFENDER);
    let mut process = twin.spawn(&[]);
    chain.until("the alarm", || {
        // neo-go may crash on a proposal with its own key.
        if process.ended().is_some() {
            process = twin.spawn(&[]);
        }
        chain.has_alarm("double-proposal", "member:n4").then_some(())
    });
    assert!(!chain.run(&["proposal", "list"]).contains("ban-peer"));
    for honest in ["member:n1", "member:n2", "member:n3"] {
        assert!(!chain.has_alarm("double-proposal", honest), "{honest}");
    }
    assert_paged(&chain, "double-proposal", "p2", "find the second node with its key and stop it");
}

#[test]
#[ignore = "needs neo-go; about 2 min"]
fn a_restarted_primary_proposes_twice_and_is_not_banned() {
    let mut chain = Chain::start(Options::default());
    chain.until_all_listen();
    let network = &chain.guarded.network;
    // With two validators stuck, the round outlasts the restart.
    network.wait_for_turn_of(0);
    network.stick(&[2, 3]);
    let primary = chain.until("the round stands with a proposal", || {
        let block = network.height() + 1;
        (0..2).find(|at| network.validator(*at).logged_at("sending PrepareRequest", block))
    });
    chain.guarded.restart_node(primary);

    let subject = format!("member:n{}", primary + 1);
    chain.until("the alarm", || chain.has_alarm("double-proposal", &subject).then_some(()));
    chain.guarded.network.wait_for_blocks(3);
    assert!(!chain.has_alarm("double-sign", &subject));
    assert!(!chain.run(&["proposal", "list"]).contains("ban-peer"));
    assert!(!chain.decisions().concat().contains("ban-peer"));
}

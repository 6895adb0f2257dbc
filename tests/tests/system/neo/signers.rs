//! A validator counts by its votes, whatever its RPC does.

use quorate_harness::neo::Options;
use serde_json::Value;

use super::chain::Chain;

/// Replaces a setting in a validator's file, and returns the old value.
fn configure(chain: &Chain, at: usize, pointer: &str, value: Value) -> Value {
    let config = &chain.guarded.network.validator(at).config;
    let text = std::fs::read(config).expect("a configuration");
    let mut settings: Value = serde_json::from_slice(&text).expect("JSON");
    let old = std::mem::replace(settings.pointer_mut(pointer).expect("a setting"), value);
    std::fs::write(config, settings.to_string()).expect("written");
    old
}

#[test]
#[ignore = "needs neo-go; about 3 min"]
fn a_needed_validator_that_signs_without_rpc_is_restarted_only_by_an_operator() {
    let mut chain = Chain::start(Options::default());
    chain.until_all_listen();
    chain.guarded.kill_host(3);
    let network = &chain.guarded.network;
    network.wait_for_blocks(3);
    network.stop_rpc(0);
    // A new process would stay out of consensus, as it does when it lacks peers.
    configure(&chain, 0, "/ApplicationConfiguration/Consensus/Enabled", false.into());

    chain.until_printed(&["status", "-o", "json"], "\"rpc-closed\"");
    chain.until_printed(&["status"], "its process runs");
    // Its reading must become stale first, because no agent probes another's node.
    chain.until_printed(&["status"], "The host of n4 is silent");
    for _ in 0..8 {
        let status = chain.until_printed(&["status"], "n1 does not answer, but may still sign");
        assert!(!status.contains("lost quorum") && !status.contains("not serving"), "{status}");
        assert!(status.contains("The host of n4 is silent"), "{status}");
        network.wait_for_blocks(1);
    }
    assert_eq!((chain.decisions(), network.restarts()), (Vec::new(), vec![0; 4]));

    // The command fails if it follows the decision to its end.
    let _printed =
        chain.guarded.deployment.quorate(&["restart", "n1", "--reason", "no RPC", "--confirm"]);
    assert_eq!(chain.until_decision("HARMFUL")[0], "restart member:n1 HARMFUL");
}

#[test]
#[ignore = "needs neo-go; about 1 min"]
fn a_validator_that_follows_without_signing_is_named_and_left_alone() {
    let chain = Chain::start(Options::default());
    chain.until_all_listen();
    chain.guarded.network.stick(&[3]);

    let status = chain.until_printed(&["status"], "n4 does not participate");
    assert!(!status.contains("n1 does not participate"), "{status}");
    chain.until_printed(&["doctor"], "n4 answers, but does not participate");
    chain.guarded.network.wait_for_blocks(4);
    assert_eq!(chain.decisions(), Vec::<String>::new());
}

#[test]
#[ignore = "needs neo-go; about 2 min"]
fn a_validator_on_another_network_is_out_and_its_return_revives_no_lost_host() {
    const MAGIC: &str = "/ProtocolConfiguration/Magic";
    const DATABASE: &str =
        "/ApplicationConfiguration/DBConfiguration/LevelDBOptions/DataDirectoryPath";
    let mut chain = Chain::start(Options::default());
    chain.until_all_listen();
    let empty = chain.guarded.network.validator(2).config.with_extension("other");
    let magic = configure(&chain, 2, MAGIC, 7.into());
    let database = configure(&chain, 2, DATABASE, empty.to_str().into());
    chain.guarded.restart_node(2);

    let cause = format!("chain id is 7, but most others have {magic}");
    let status = chain.until_printed(&["status"], &cause);
    assert!(status.contains("3 of 4 members"), "{status}");
    assert!(!chain.guarded.deployment.quorate(&["status", "--check"]).status.success());
    let doctor = chain.until_printed(&["doctor"], &cause);
    assert!(!doctor.contains("let it catch up"), "{doctor}");

    chain.guarded.kill_host(1);
    let status = chain.until_printed(&["status"], "reported by n1, n4");
    assert!(!status.contains("block 1 is overdue") && status.contains(&cause), "{status}");
    chain.until_printed(&["status"], "no answer from n2");

    configure(&chain, 2, MAGIC, magic);
    configure(&chain, 2, DATABASE, database);
    let stood = chain.guarded.network.height();
    chain.guarded.restart_node(2);
    chain.until("blocks come again", || {
        let status = chain.until_printed(&["status"], "chain");
        assert!(!status.contains("4 of 4 members"), "{status}");
        (chain.guarded.network.height() > stood + 3).then_some(())
    });
}

#[test]
#[ignore = "needs neo-go; about 2 min"]
fn a_validator_with_a_wrong_wallet_is_named_in_a_stall_and_not_restarted() {
    const WALLET: &str = "/ApplicationConfiguration/Consensus/UnlockWallet/Path";
    const CAUSE: &str = "its wallet holds no validator key";
    let mut chain = Chain::start(Options { full_nodes: 1, ..Options::default() });
    chain.until_all_listen();
    let of_full_node = configure(&chain, 4, WALLET, Value::Null);
    let right = configure(&chain, 2, WALLET, of_full_node);
    chain.guarded.restart_node(2);
    chain.until_printed(&["status"], CAUSE);

    chain.guarded.kill_host(1);
    let status = chain.until_printed(&["status"], "No view change would help");
    assert!(status.contains("not participating: n3") && status.contains(CAUSE), "{status}");
    assert!(!status.contains("quorate view-change"), "{status}");
    assert_eq!(chain.decisions(), Vec::<String>::new());

    configure(&chain, 2, WALLET, right);
    chain.guarded.restart_node(2);
    chain.guarded.network.wait_for_blocks(2);
    let status = chain.until_printed(&["status"], "3 of 4 members");
    assert!(!status.contains(CAUSE), "{status}");
}

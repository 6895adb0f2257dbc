//! A validator counts by its votes, whatever its RPC does.

use quorate_harness::neo::Options;

use super::chain::Chain;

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
    let config = &network.validator(0).config;
    let text = std::fs::read(config).expect("a configuration");
    let mut settings: serde_json::Value = serde_json::from_slice(&text).expect("JSON");
    settings["ApplicationConfiguration"]["Consensus"]["Enabled"] = false.into();
    std::fs::write(config, settings.to_string()).expect("written");

    chain.until_printed(&["status", "-o", "json"], "\"busy\"");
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

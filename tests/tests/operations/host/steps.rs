//! Every kind has an executor, and an agent and `doctor` name the pinned steps that lack one.

use quorate_attest::remediation::Kind;
use quorate_harness::deployment::Deployment;
use quorate_harness::wait_until;
use quorate_node::adapters::{carrier_of, carriers_of};
use quorate_tests::{binary, manual};

use super::{WITHIN, append, example, playbook};

/// The kinds that need no adapter: the coordinators abandon, the gate readmits, and agents drill.
const WITHOUT_ADAPTER: [Kind; 3] = [Kind::Abandon, Kind::Readmit, Kind::Drill];

#[test]
fn every_kind_has_a_built_in_executor() {
    for kind in Kind::ALL {
        // `exec`, `http` and `jsonrpc` accept any kind but declare none, so they do not count.
        let built_in: Vec<_> = carriers_of(*kind).filter_map(|it| carrier_of(it, *kind)).collect();
        assert_eq!(built_in.is_empty(), WITHOUT_ADAPTER.contains(kind), "{kind}: {built_in:?}");
    }
}

#[test]
fn a_step_without_an_executor_is_named_at_start_and_by_doctor() {
    let dir = tempfile::tempdir().expect("a directory");
    let (disk, connections) = (playbook("s38"), playbook("s33"));
    let mut options = vec!["--network", "example.org/steps", "--cluster", "cache"];
    // The members need not run, and no server of this machine is asked.
    options.extend(["--members", "n1,n2,n3", "--probe", "command:///bin/true"]);
    options.extend(["--playbook", &disk, "--playbook", &connections]);
    let deployment = Deployment::start(&binary::quorate(), dir.path(), &options);
    append(&deployment.agent_config("n2"), &example("redis"));
    let _agents = ["n1", "n2"].map(|member| deployment.run(&[], "agent", member));

    let (no_adapter, no_limit) = (
        "s38 clean: no adapter of this agent executes clean-disk",
        "s33 raise: parameter limit of set-limits: connections is not configured",
    );
    wait_until("n1 warns", WITHIN, || deployment.agent_log("n1").contains(no_adapter));
    wait_until("n2 warns", WITHIN, || deployment.agent_log("n2").contains(no_limit));
    assert!(!deployment.agent_log("n2").contains("s38 clean"));
    wait_until("doctor names both", WITHIN, || {
        let report = manual::transcript(&deployment.quorate(&["doctor", "-o", "json"]));
        report.contains(no_adapter) && report.contains(no_limit)
    });
}

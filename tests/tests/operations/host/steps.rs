//! Every kind has an executor, and an agent and `doctor` name the pinned steps that lack one.

use std::path::Path;

use quorate_attest::remediation::Kind;
use quorate_harness::deployment::Deployment;
use quorate_harness::wait_until;
use quorate_node::adapters::{carrier_of, carriers_of};
use quorate_proto::inspection::CHECKS_MAX;
use quorate_tests::{binary, manual};

use super::{WITHIN, append, deploy, example, playbook};

/// The executors that need no table `[adapter.NAME]` of their own.
const BUILT_IN: [(Kind, &str); 6] = [
    (Kind::Halt, "hold"),
    (Kind::Resume, "hold"),
    (Kind::Restart, "process"),
    (Kind::Drill, "drill"),
    (Kind::Readmit, "gate"),
    (Kind::Abandon, "coordinators"),
];
/// The adapters that act by a site's commands.
const BY_COMMANDS: [&str; 6] = ["data", "failover", "host", "modes", "qfs", "revoke-key"];
/// The kinds that those adapters execute without one.
const WITHOUT_COMMANDS: [Kind; 3] = [Kind::CleanDisk, Kind::RestoreBackup, Kind::WipeMember];

/// Returns the words in backticks of each cell of the kind's row in the reference.
fn row<'a>(page: &'a str, kind: Kind) -> Vec<Vec<&'a str>> {
    let table = page.split_once("\n## Executors\n").expect("the table of executors").1;
    let quoted = |cell: &'a str| cell.split('`').skip(1).step_by(2).collect::<Vec<_>>();
    let lines = table.lines().take_while(|line| !line.starts_with("## "));
    let rows = lines.filter_map(|line| line.strip_prefix('|'));
    let mut rows = rows.map(|line| line.split('|').map(quoted).collect::<Vec<_>>());
    rows.find(|cells| cells[0].contains(&kind.as_str())).unwrap_or_else(|| panic!("no row: {kind}"))
}

#[test]
fn every_kind_has_a_built_in_executor_or_a_tested_example() {
    let (page, root) = (manual::page("reference/actions.md"), deploy().join(".."));
    for kind in Kind::ALL.iter().copied() {
        // `exec`, `http` and `jsonrpc` accept any kind but declare none, so they do not count.
        let declared = carriers_of(kind).filter(|it| carrier_of(it, kind).is_some());
        let built_in = BUILT_IN.iter().filter(|it| it.0 == kind).map(|it| it.1);
        let executors: Vec<&str> = built_in.chain(declared).collect();
        assert!(!executors.is_empty(), "nothing executes {kind}");
        let cells = row(&page, kind);
        assert_eq!(cells[1], executors, "the executors of {kind}");
        let needs_commands = executors.iter().all(|it| BY_COMMANDS.contains(it));
        if !needs_commands || WITHOUT_COMMANDS.contains(&kind) {
            continue;
        }
        let ([example], [test]) = (&cells[2][..], &cells[3][..]) else {
            panic!("{kind} needs a site's command, so its row must name an example and its test");
        };
        assert!(root.join(example).is_file(), "{example} is not shipped");
        let test = std::fs::read_to_string(root.join(test)).expect(test);
        let name = Path::new(example).file_stem().and_then(|it| it.to_str()).expect("a name");
        assert!(test.contains(kind.as_str()), "the test of {example} has no {kind}");
        assert!(test.contains(name), "the test of {kind} does not use {example}");
    }
}

#[test]
fn no_step_is_left_out_when_all_general_playbooks_are_pinned() {
    let (mut pinned, mut names) = (Vec::new(), Vec::new());
    for entry in std::fs::read_dir(deploy().join("playbooks")).expect("the playbooks") {
        let path = entry.expect("an entry").path();
        let text = std::fs::read_to_string(&path).expect("a playbook");
        let file: toml::Table = text.parse().expect("TOML");
        if file["system"].as_str() != Some("any") {
            continue;
        }
        pinned.push(format!("--playbook={}", path.display()));
        // The agent will have no adapter and no process, only its gate.
        let steps = file.get("step").and_then(toml::Value::as_array).into_iter().flatten();
        for step in steps.filter(|step| step["kind"].as_str() != Some("readmit")) {
            let [id, step] = [&file["id"], &step["name"]].map(|it| it.as_str().expect("a name"));
            names.push(format!("{id} {step}"));
        }
    }
    assert!(names.len() > CHECKS_MAX, "one check for each would fit: {names:?}");
    let dir = tempfile::tempdir().expect("a directory");
    let mut options = vec!["--network", "example.org/steps", "--cluster", "cache"];
    options.extend(["--members", "n1,n2,n3", "--probe", "command:///bin/true"]);
    options.extend(pinned.iter().map(String::as_str));
    let deployment = Deployment::start(&binary::quorate(), dir.path(), &options);
    let _agent = deployment.run(&[], "agent", "n1");

    let has_all = |text: &str| {
        let has = |name| text.contains(&format!("{name}:")) || text.contains(&format!("{name},"));
        names.iter().all(has)
    };
    wait_until("the agent names each", WITHIN, || has_all(&deployment.agent_log("n1")));
    wait_until("doctor names each", WITHIN, || {
        let report = manual::transcript(&deployment.quorate(&["doctor", "-o", "json"]));
        assert!(!report.contains("did not fit"), "{report}");
        has_all(&report)
    });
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

#[test]
fn a_proposal_that_no_host_can_execute_is_refused_when_it_opens() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut options = vec!["--network", "example.org/steps", "--cluster", "cache"];
    options.extend(["--members", "n1,n2,n3", "--probe", "command:///bin/true"]);
    let deployment = Deployment::start(&binary::quorate(), dir.path(), &options);
    let table = "[adapter.exec]\ncommand = [\"/bin/true\"]\nkinds = [\"halt\"]\n";
    append(&deployment.agent_config("n3"), table);
    let halt = |executors: &[&str], mode: &str| {
        let mut line =
            vec!["proposal", "create", "halt", "cluster:cache", "--reason", "test", mode];
        line.extend(executors.iter().flat_map(|member| ["--executor", member]));
        deployment.quorate(&line)
    };
    let is_refused = |executors: &[&str]| {
        manual::transcript(&halt(executors, "--dry-run")).contains("no host can execute")
    };
    assert!(!is_refused(&["n1", "n2"]), "no agent has reported yet");

    let [n1, _n2, _n3] = ["n1", "n2", "n3"].map(|member| deployment.run(&[], "agent", member));
    wait_until("n1 and n2 have reported", WITHIN, || is_refused(&["n1", "n2"]));
    let refused = halt(&["n1", "n2"], "--confirm");
    assert_eq!(refused.status.code(), Some(7), "{refused:?}");
    let words = ["no host can execute halt", "on n1, n2", "agent.toml", "--executor"];
    manual::assert_has(&manual::transcript(&refused), &words);
    let listed = manual::transcript(&deployment.quorate(&["proposal", "list"]));
    assert!(!listed.contains("halt"), "{listed}");

    let opened = halt(&["n1", "n3"], "--confirm");
    assert!(opened.status.success(), "one executor can: {opened:?}");
    drop(n1);
    wait_until("n1 may return with an adapter", WITHIN, || !is_refused(&["n1", "n2"]));
}

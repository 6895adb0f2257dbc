//! Mistakes in the flags and tables of fencing are refused with their cause.

use std::time::Duration;

use quorate_attest::remediation::Kind;
use quorate_member::primitive::Action;
use quorate_node::action::{Permits, plan_of};
use quorate_node::config::Config;
use quorate_tests::binary;
use quorate_tests::manual::transcript;

const LOGIN: &str = "--user postgres --password-file /etc/quorate/postgres.password";

fn init(dir: &std::path::Path, options: &str) -> std::process::Output {
    let port = quorate_harness::ports::block(1);
    let line = format!(
        "init {}/q --network example.org/pg --cluster db --adapter postgres \
         --members n1=127.0.0.1:{port},n2=127.0.0.2:{port},n3=127.0.0.3:{port} --no-shared-hosts {options}",
        dir.display()
    );
    binary::run(&line.split_whitespace().collect::<Vec<_>>(), None)
}

#[test]
fn init_refuses_bad_fencing_flags_and_writes_nothing() {
    let agent = format!("{LOGIN} --fence-agent /usr/sbin/fence_dummy");
    for (options, cause) in [
        (String::new(), "--password-file"),
        (format!("{LOGIN} --fence-agent fence_dummy"), "absolute path"),
        (format!("{agent} --fence-option plug"), "KEY=VALUE"),
        (format!("{agent} --fence-option n4:plug=4"), "n4 is not in --members"),
        (format!("{agent} --fence-option action=reboot"), "Quorate sets the action"),
    ] {
        let dir = tempfile::tempdir().expect("a directory");
        let output = init(dir.path(), &options);
        let said = transcript(&output);
        assert!(!output.status.success() && said.contains(cause), "{said}");
        assert!(!dir.path().join("q").exists(), "{options}");
    }
}

/// The system's adapter is a fake that is never run.
#[tokio::test]
async fn the_fence_adapter_takes_only_gate_closing_isolations_if_the_system_can_isolate() {
    let dir = tempfile::tempdir().expect("a directory");
    assert!(init(dir.path(), LOGIN).status.success());
    let file = dir.path().join("q/agent-n1/postgres.toml");
    let tables =
        "[adapter.fence]\n[adapter.exec]\ncommand = ['/bin/false']\nkinds = ['isolate-member']\n";
    std::fs::write(&file, tables).expect("postgres.toml");
    let config = Config::load(&file.with_file_name("agent.toml")).expect("both tables");
    let adapters = config.adapters(&Permits::default()).expect("adapters");
    let system = "exec".parse().expect("a name");
    let adapter = adapters.named_by(&system, Kind::IsolateMember).expect("an adapter");
    for (params, is_fence) in
        [(vec!["gate closed".parse().expect("a parameter")], true), (vec![], false)]
    {
        let action = Action {
            kind: Kind::IsolateMember,
            target: "member:n1".parse().expect("a word"),
            params,
        };
        let prepared =
            adapter.prepare(&action, &plan_of(&system, &action), Duration::from_secs(60)).await;
        let by_fence =
            prepared.is_ok_and(|it| it.preconditions.iter().any(|it| it.name == "gate-holds"));
        assert_eq!(by_fence, is_fence);
    }
}

#[test]
fn an_agent_gets_the_other_members_devices_and_refuses_bad_tables() {
    let dir = tempfile::tempdir().expect("a directory");
    let options = format!(
        "{LOGIN} --fence-agent /usr/sbin/fence_dummy --fence-option plug={{member}} \
         --fence-option n3:plug=7 --fence-secret password=/etc/quorate/pdu.password"
    );
    let output = init(dir.path(), &options);
    assert!(output.status.success(), "{}", transcript(&output));
    let file = dir.path().join("q/agent-n1/postgres.toml");
    let written = std::fs::read_to_string(&file).expect("postgres.toml");
    assert!(written.contains("= \"n2\"") && written.contains("= \"7\""), "{written}");
    assert!(!written.contains("devices.\"n1\""), "{written}");

    let (without_fence, _) = written.split_once("[adapter.fence]").expect("the table");
    for (edited, cause) in [
        (written.replace("= \"7\"", "= \"7\\naction=on\""), "one line of text"),
        (written.replace("devices.\"n3\"", "devices.\"n9\""), "nor a [[peer]]"),
        (written.replace("127.0.0.3:", "db3-"), "expected HOST:PORT"),
        (without_fence.to_owned(), "nothing is promoted without a fence"),
    ] {
        std::fs::write(&file, edited).expect("postgres.toml");
        let refused = Config::load(&file.with_file_name("agent.toml")).expect_err(cause);
        assert!(refused.to_string().contains(cause), "{refused}");
    }
}

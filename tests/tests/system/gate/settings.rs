//! Start-alone settings: refused without a decision, and effective with one, wherever they are written.

use std::fs;
use std::time::Duration;

use quorate_harness::process::isolated;
use quorate_tests::binary;
use quorate_tests::process::write_executable;

use super::{Agent, world_of_today, world_with_survivor};

/// A FAKE etcd that prints its arguments, its variables and its configuration file.
fn fake_etcd(agent: &Agent) -> String {
    let path = agent.directory.path().join("etcd");
    let script = r#"#!/bin/sh
echo "arguments: $*"
env | grep '^ETCD_'
file=$ETCD_CONFIG_FILE
for word; do case $word in --config-file=*) file=${word#*=};; esac; done
[ -z "$file" ] || cat "$file"
"#;
    write_executable(&path, script);
    path.display().to_string()
}

fn file(agent: &Agent, name: &str, text: &str) -> String {
    let path = agent.directory.path().join(name);
    fs::write(&path, text).expect("a file");
    path.display().to_string()
}

/// Runs the gate with one more variable in its environment.
async fn gate_with(
    agent: &Agent,
    variable: (&str, &str),
    command: &[&str],
) -> (Option<i32>, String) {
    let mut gate = tokio::process::Command::from(isolated(binary::quorate()));
    gate.args(agent.words(&["--alone-argument=--force-new-cluster"], command));
    let output = gate.env(variable.0, variable.1).output().await.expect("the gate");
    (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_alone_setting_without_a_decision_is_refused_in_every_spelling() {
    let agent = Agent::new(&world_of_today(), "n1").serve().await;
    let etcd = &*fake_etcd(&agent);
    let script = format!("exec {etcd} '--force-new-cluster'");
    let files = [
        file(&agent, "plain", "name: n1\nforce-new-cluster: true\n"),
        file(&agent, "old", "\u{feff}'Force-New-Cluster' : yes # left over\r\n"),
        file(&agent, "json", r#"{"name": "n1", "force-new-cluster": true}"#),
        file(&agent, "merged", "base: &base {force-new-cluster: true}\n<<: *base\n"),
    ];
    let variable = format!("ETCD_CONFIG_FILE={}", files[0]);
    let mut refused = vec![
        vec![etcd, "--force-new-cluster"],
        vec![etcd, "-force-new-cluster", "--name", "n1"],
        vec![etcd, "--force-new-cluster=T"],
        vec![etcd, "-force-new-cluster=1"],
        vec!["nice", "-n", "1", etcd, "--force-new-cluster=true"],
        vec!["env", "ETCD_FORCE_NEW_CLUSTER=true", etcd],
        vec!["env", &variable, etcd],
        vec!["env", &variable, etcd, "--config-file="],
        vec!["sh", "-ec", &script],
    ];
    refused.extend(files.iter().map(|file| vec![etcd, "-config-file", file]));
    for command in refused {
        let error = agent.gate(&["-o", "json"], &command).await.refused(7, "START_ALONE_REFUSED");
        assert_eq!(error["metadata"]["why"], "unpermitted", "{command:?}");
    }
    // With a command, and without one as in ExecCondition=.
    for command in [&[etcd][..], &[]] {
        for variable in [("ETCD_FORCE_NEW_CLUSTER", "1"), ("ETCD_CONFIG_FILE", &files[2])] {
            assert_eq!(gate_with(&agent, variable, command).await, (Some(7), String::new()));
        }
    }
    let off = file(&agent, "off", "# force-new-cluster: true\nforce-new-cluster: false\n");
    for command in [
        &[etcd, "--force-new-cluster=false"][..],
        &["env", "ETCD_FORCE_NEW_CLUSTER=false", etcd],
        &[etcd, "--config-file", &off],
    ] {
        assert!(agent.gate(&[], command).await.good().starts_with("arguments:"), "{command:?}");
    }
    // Another system's argument.
    let single = ["-o", "json", "--alone-argument=--mode", "--alone-argument=single"];
    for command in [&["true", "--mode", "single"][..], &["true", "--mode=single"]] {
        agent.gate(&single, command).await.refused(7, "START_ALONE_REFUSED");
    }
    agent.gate(&single, &["true", "--mode", "cluster"]).await.good();
    agent.stop.cancel();
}

/// Returns the agent of a declaration's survivor, with a permission on offer.
async fn permitted() -> (Agent, impl Sized) {
    let (world, index) = world_with_survivor();
    let agent = Agent::new(&world, "n1").serve().await;
    let (armed, token) = agent.carries_out(&world, index).await;
    let permission = agent.permits.offer(token, Duration::from_secs(60)).expect("offered");
    (agent, (permission, armed))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_permitted_start_alone_takes_effect_once_however_etcd_is_configured() {
    let (agent, _offer) = permitted().await;
    let etcd = &*fake_etcd(&agent);
    // A file that cannot be read spends no permission.
    let options = ["-o", "json", "--alone-argument=--force-new-cluster"];
    let ran = agent.gate(&options, &[etcd, "--config-file=/no/such/file"]).await;
    assert_eq!(ran.refused(7, "START_ALONE_REFUSED")["metadata"]["why"], "argument");
    let text = "name: 'no'\nforce-new-cluster: false\nlog-outputs: [stderr]\npeer-transport-security:\n  auto-tls: yes\n";
    let path = file(&agent, "etcd.yaml", text);
    let (_, seen) = gate_with(&agent, ("ETCD_CONFIG_FILE", &path), &[etcd]).await;
    let copy = "\"name\": \"no\"\n\"log-outputs\":\n  - stderr\n\"peer-transport-security\":\n  \"auto-tls\": yes\n\"force-new-cluster\": true\n";
    assert!(seen.ends_with(copy) && !seen.contains("ETCD_CONFIG_FILE"), "{seen}");
    let (_, next) = gate_with(&agent, ("ETCD_CONFIG_FILE", &path), &[etcd]).await;
    assert!(next.ends_with(text), "{next}");
    agent.stop.cancel();

    // etcd refuses a flag whose variable is set too, and a shell script ignores appended arguments.
    for (command, wanted) in [
        (&[etcd][..], "arguments: --force-new-cluster\n"),
        (&["env", "ETCD_FORCE_NEW_CLUSTER=0", etcd], "arguments: \nETCD_FORCE_NEW_CLUSTER=true\n"),
        (&["sh", "-c", etcd], "arguments: \nETCD_FORCE_NEW_CLUSTER=true\n"),
    ] {
        let (survivor, _offer) = permitted().await;
        let (_, seen) = gate_with(&survivor, ("ETCD_FORCE_NEW_CLUSTER", "false"), command).await;
        assert_eq!(seen, wanted, "{command:?}");
        survivor.stop.cancel();
    }
}

//! The forecast of a failover, on real PostgreSQL as `quorate init` sets it up.

use std::fs;

use quorate_harness::namespaces::End;
use quorate_harness::postgres::{Guarded, Hosts, MEMBERS};
use quorate_tests::{binary, manual, wait};
use tempfile::TempDir;

use super::faults::{WITHIN, reports};

/// Starts the cluster. Its fencing devices are files, which switch nothing.
fn start(dir: &TempDir) -> Guarded {
    for name in MEMBERS {
        fs::write(dir.path().join(format!("{name}.power")), "on").expect("a file");
    }
    let hosts = Hosts::new(dir.path());
    let status_file = format!("status_file={}/{{member}}.power", hosts.dir.display());
    let options = ["--fence-agent", "/usr/sbin/fence_dummy", "--fence-option", &status_file];
    let mut guarded = Guarded::init(&binary::quorate(), hosts, &options);
    guarded.start();
    guarded
}

fn doctor(guarded: &Guarded) -> std::process::Output {
    guarded.deployment.quorate(&["doctor", "-o", "json", "--strict", "--ignore", "losses"])
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "2 min; needs root, PostgreSQL and fence-agents"]
async fn a_standby_that_does_not_stream_and_a_refused_login_are_found() {
    let dir = tempfile::tempdir().expect("a directory");
    let guarded = start(&dir);
    let healthy = [
        ("failover:agent/n1", "passed", "is the primary"),
        ("failover:agent/n2", "passed", "preflight passes"),
        ("disk-reading:agent/n2", "passed", ""),
        ("participation:agent/n2", "passed", ""),
        ("history:db", "passed", ""),
    ];
    reports(|| doctor(&guarded), 0, &healthy).await;

    let sql = |at: u8, text: &str| guarded.hosts.sql(&[at], text).expect("the server answers");
    let primary = guarded.hosts.network.address(0);
    sql(1, &format!("ALTER SYSTEM SET primary_conninfo = 'host={primary} password=former'"));
    sql(1, "SELECT pg_reload_conf()");
    let expected = [
        ("participation:agent/n2", "warning", "n2 answers, but does not participate"),
        ("floor:db", "warning", "without n2, the rule quorum-floor"),
    ];
    reports(|| doctor(&guarded), 3, &expected).await;

    sql(0, "ALTER ROLE postgres PASSWORD 'another'");
    let expected =
        [("reading:agent/n3", "warning", "cannot read n3"), ("failover:agent/n2", "failed", "")];
    reports(|| doctor(&guarded), 3, &expected).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "2 min; needs root, PostgreSQL, fence-agents and nftables"]
async fn a_bar_is_found_until_it_is_acknowledged() {
    let dir = tempfile::tempdir().expect("a directory");
    let guarded = start(&dir);
    reports(|| doctor(&guarded), 0, &[("failover:agent/n2", "passed", "")]).await;
    guarded.hosts.network.lose(End::Machine(1), End::Machine(0)).expect("nftables");
    let alarm = wait::until_or(WITHIN, async || {
        let list = guarded.deployment.json(&["proposal", "list", "--kind", "failover"]);
        list["proposals"][0]["id"].as_str().map(str::to_owned)
    });
    let alarm = alarm.await.expect("n2 proposes a failover");
    let run = |arguments: &[&str]| {
        let output = guarded.deployment.quorate(arguments);
        assert!(output.status.success(), "{}", manual::transcript(&output));
    };
    run(&["proposal", "withdraw", &alarm, "--reason", "n1 is fine"]);
    let ack = format!("quorate decision ack {alarm}");
    reports(|| doctor(&guarded), 3, &[("bar:db", "warning", &ack)]).await;

    guarded.hosts.network.heal();
    run(&["decision", "ack", &alarm, "--comment", "n1 is fine"]);
    reports(|| doctor(&guarded), 0, &[("bar:db", "passed", "")]).await;
}

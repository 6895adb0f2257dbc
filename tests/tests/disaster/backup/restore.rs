//! `recover collect --backup`, and the recovery that follows it.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use quorate_attest::failpoint::Failpoint;
use quorate_attest::id::Digest;
use quorate_coordinator::storage::records;
use quorate_harness::process::isolated;
use quorate_tests::deployment::{Adapter, Deployment, Options};
use quorate_tests::log::WholeLog;
use quorate_tests::process::code_of;
use quorate_tests::robustness::orders::{Interruption, Order, Orders};
use quorate_tests::{binary, manual, settings, wait};

use super::create::{fixture, unusable};
use super::{WITHIN, assert_fails, decide, json, path, with_one_decision};

/// Runs the commands of one section of the how-to, beside the deployment's folder.
fn follow_page(deployment: &Deployment, heading: &str) -> String {
    let page = manual::page("how-to/back-up-and-restore.md");
    let section = page.split("\n## ").find(|it| it.starts_with(&format!("{heading}\n")));
    let script = manual::commands(section.expect("the section")).join("\n");
    let script = script.replace("example.org/prod", deployment.network.as_str());
    let script =
        script.replace("--context ana", "--context o1").replace("--context ben", "--context o2");
    let place = deployment.root.parent().expect("the temporary directory");
    if !place.join("prod").exists() {
        std::os::unix::fs::symlink(&deployment.root, place.join("prod")).expect("a link");
    }
    let script = format!("set -exo pipefail\nquorate() {{ \"$PROGRAM\" \"$@\"; }}\n{script}");
    let mut shell = isolated("bash");
    shell.args(["-c", &script]).current_dir(place).env("PROGRAM", binary::quorate());
    shell.env("QUORATE_CONFIG", "prod/config.toml").env_remove("QUORATE_CONTEXT");
    let output = shell.output().expect("bash runs");
    let said = manual::transcript(&output);
    assert!(output.status.success(), "{said}\n{}", deployment.logs());
    said
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs a deployment"]
async fn the_how_to_restores_after_every_coordinators_host_is_lost() {
    let mut deployment = with_one_decision().await;
    follow_page(&deployment, "Back up");
    // n3 never sees the decision after the backup, which n1 executes.
    deployment.agents.get_mut("n3").expect("an agent").process.kill();
    assert_eq!(decide(&deployment, &deployment.charter.statement, "service:lost").await, "1.2");
    deployment.kill_coordinators(&[1, 2, 3]);
    for coordinator in deployment.coordinators.values() {
        fs::remove_dir_all(&coordinator.folder).expect("the host's files");
    }

    let said = follow_page(&deployment, "Restore");
    assert!(said.contains("cannot start without prod/coordinator-1/tls.key"), "{said}");
    deployment.coordinators.retain(|id, _| *id == 1);
    deployment.start_coordinators();
    deployment.agents.get_mut("n3").expect("an agent").process.start();
    follow_page(&deployment, "Start and verify");
    let follows = |member: &str| {
        let following = json(&deployment, &["recover", "verify"])["agentsFollowing"].to_string();
        following.contains(&format!("agent/{member}"))
    };
    wait::until_true("n3 follows by itself", WITHIN, || follows("n3")).await;
    wait::until_true("n1 follows, although it is ahead", WITHIN, || follows("n1")).await;

    deployment.agents.get_mut("n1").expect("an agent").process.stop(WITHIN).await;
    follow_page(&deployment, "If an agent does not follow");
    deployment.agents.get_mut("n1").expect("an agent").process.start();
    let log = WholeLog::read(&deployment.reader_of(1)).await;
    assert_eq!(log.decisions().len(), 1, "the log is that of the backup");
    let verified = log.verify(&deployment.charter.statement);
    assert_eq!(decide(&deployment, verified.history.charter(), "service:next").await, "2.2");

    // The restored coordinator serves the old record, and gives a backup of both incarnations.
    let file = path(&deployment, "after.backup");
    let endpoint = format!("1={}", deployment.coordinators[&1].endpoint.address);
    wait::until_true("a backup with both records", WITHIN, || {
        drop(fs::remove_file(&file));
        json(&deployment, &["backup", "create", &file, "--endpoints", &endpoint])["records"] == 2
    })
    .await;
}

/// Restores `backup` on a host whose files are all in the folder `host`.
fn restore(backup: &str, charter: &str, host: &Path) -> Command {
    let mut command = isolated(binary::quorate());
    command
        .args(["recover", "collect", "--backup", backup, "--charter", charter])
        .env("QUORATE_CONFIG", "/dev/null");
    command.arg("--config").arg(host.join("coordinator/coordinator.toml"));
    command.arg("--out").arg(host.join("collection")).env_remove("QUORATE_CONTEXT");
    command
}

fn run(mut command: Command) -> Output {
    command.output().expect("quorate runs")
}

#[test]
fn an_unusable_backup_is_refused_before_anything_is_written() {
    let (host, file) = (tempfile::tempdir().expect("a host"), tempfile::NamedTempFile::new());
    let file = file.expect("a file");
    let (backup, charter) = (file.path().display().to_string(), fixture("charter.leaf"));
    for (bytes, message) in unusable() {
        fs::write(&file, bytes).expect("the backup");
        assert_fails(&run(restore(&backup, &charter, host.path())), 3, message);
    }
    let (backup, foreign) = (fixture("quorate.backup"), fixture("../released/charter.leaf"));
    assert_fails(&run(restore(&backup, &foreign, host.path())), 3, "another deployment");
    let config = host.path().join("coordinator.toml").display().to_string();
    let unpinned = binary::run(
        &["recover", "collect", "--backup", &backup, "--config", &config, "--out", &config],
        None,
    );
    assert_fails(&unpinned, 2, "--charter");
    assert_eq!(fs::read_dir(&host).expect("the host").count(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_never_replaces_a_store_or_joins_two_deployments() {
    let deployment = Options::of(3).build();
    let (config, out) =
        (path(&deployment, "coordinator-1/coordinator.toml"), path(&deployment, "out"));
    let (backup, charter) = (fixture("quorate.backup"), fixture("charter.leaf"));
    let arguments = [
        "recover",
        "collect",
        "--backup",
        &backup,
        "--config",
        &config,
        "--charter",
        &charter,
        "--out",
        &out,
    ];
    assert_fails(&binary::run(&arguments, None), 7, "holds a store");
    let data = deployment.coordinators[&1].folder.join("data");
    fs::remove_dir_all(&data).expect("the store");
    assert_fails(&binary::run(&arguments, None), 3, "another deployment");
    assert!(!data.exists() && !Path::new(&out).exists());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs a deployment; needs the failpoints of a debug build"]
async fn a_restore_that_is_killed_at_any_step_completes_when_run_again() {
    let mut deployment = with_one_decision().await;
    let (backup, charter) = (path(&deployment, "keys.backup"), path(&deployment, "charter.leaf"));
    let config = path(&deployment, "coordinator-1/coordinator.toml");
    json(&deployment, &["backup", "create", &backup, "--config", &config, "--with-keys"]);
    deployment.kill_coordinators(&[1, 2, 3]);
    deployment.agents.values_mut().for_each(|agent| agent.process.kill());

    let orders = Orders::new(&deployment.root);
    let (mut kills, host) = (0, deployment.root.join("host"));
    let points = [
        Failpoint::FileToRename,
        Failpoint::FileRenamed,
        Failpoint::RecoverySuspended,
        Failpoint::RecoveryCollected,
    ];
    for point in points {
        for time in 1.. {
            drop(fs::remove_dir_all(&host));
            orders.give(Order { point, interruption: Interruption::Kill, time });
            let mut doomed = restore(&backup, &charter, &host);
            doomed.env("QUORATE_FAILPOINTS", deployment.root.join("failpoints"));
            let status = run(doomed).status;
            let again = run(restore(&backup, &charter, &host));
            assert!(again.status.success(), "{point:?} {time}: {}", manual::transcript(&again));
            assert_complete(&deployment, &host);
            if code_of(status) != 137 {
                assert!(status.success() && time > 1, "{point:?} {time}: {status}");
                break;
            }
            kills += 1;
        }
    }
    assert!(kills >= 19, "only {kills} steps");
}

/// Asserts that the host has every file, and that its collection gives a plan for its key.
fn assert_complete(deployment: &Deployment, host: &Path) {
    let (old, new) = (&deployment.coordinators[&1].folder, host.join("coordinator"));
    let read = |path: std::path::PathBuf| fs::read_to_string(&path).expect("a file");
    for name in ["coordinator.toml", "charter.leaf", "tls.pem", "tls.key", "ca.pem"] {
        assert_eq!(read(new.join(name)), read(old.join(name)), "{name}");
    }
    let records: Vec<_> =
        fs::read_dir(new.join("data/records")).expect("records").flatten().collect();
    assert_eq!(records.len(), 1);
    let original = old.join("data/records").join(records[0].file_name());
    assert_eq!(read(records[0].path()), read(original));
    let key = read(new.join("cosign.pem.vkey"));
    assert!(
        key != read(old.join("cosign.pem.vkey"))
            && read(host.join("collection")).contains(key.trim())
    );
    let (collection, plan) = (path(deployment, "host/collection"), path(deployment, "host/plan"));
    let planned = json(deployment, &["recover", "plan", &collection, "--out", &plan]);
    assert!(planned["report"]["warnings"].to_string().contains("from a backup"), "{planned}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs a deployment"]
async fn the_evidence_of_a_ban_is_backed_up_and_restored() {
    let options = Options { adapter: Adapter::Counted, members: 4, ..Options::of(3) };
    let mut deployment = options.build();
    // A FAKE verifier, which accepts any evidence.
    let verifier = r#"cat >/dev/null; echo '{"proven":true,"offence":"height/7"}'"#;
    for agent in deployment.agents.values() {
        settings::edit(&agent.folder.join("agent.toml"), |table| {
            let exec = settings::sub(settings::sub(table, "adapter"), "exec");
            exec.insert("kinds".to_owned(), vec!["ban-peer"].into());
            let evidence = settings::sub(table, "evidence");
            evidence.insert("format".to_owned(), "exec".into());
            evidence.insert("command".to_owned(), vec!["/bin/sh", "-c", verifier].into());
        });
    }
    deployment.start().await;
    let (proof, backup) = (path(&deployment, "proof"), path(&deployment, "ban.backup"));
    fs::write(&proof, b"two votes \xff").expect("the evidence");
    json(&deployment, &["ban", "n4", "--evidence", &proof, "--no-wait"]);
    deployment.certified(2).await;
    json(&deployment, &["backup", "create", &backup]);

    deployment.kill_coordinators(&[1, 2, 3]);
    let data = deployment.coordinators[&1].folder.join("data");
    fs::remove_dir_all(&data).expect("the store");
    let config = path(&deployment, "coordinator-1/coordinator.toml");
    json(
        &deployment,
        &[
            "recover",
            "collect",
            "--backup",
            &backup,
            "--config",
            &config,
            "--out",
            &path(&deployment, "out"),
        ],
    );
    let evidence = fs::read(&proof).expect("the evidence");
    let restored = records::evidence_path(&data, &Digest::of(&evidence));
    assert_eq!(fs::read(restored).expect("the restored evidence"), evidence);
}

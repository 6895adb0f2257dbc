//! The rehearsals of an agent, on stand-in members whose adapter is a fake.

use std::fs;
use std::path::PathBuf;

use quorate_tests::deployment::{Adapter, Deployment, Options};
use quorate_tests::{binary, manual, settings};

use super::assert_has;
use super::faults::{chmod, doctor, reports};

/// A fake `exec` program. It answers `prepare` with the file `preconditions`, after running `delay`.
const FAKE: &str = r#"#!/bin/sh
case $(cat) in
*'"call":"prepare"'*) . ./delay
    echo "{\"witness\": {\"alone\": \"no\"}, \"changes\": [\"alone\"], \"preconditions\": [$(cat preconditions)]}" ;;
*) echo '{"signals": {"alone": "no"}}' ;;
esac
"#;

struct Site(Deployment);

impl Site {
    fn new() -> Self {
        let site = Self(Options { adapter: Adapter::Counted, ..Options::of(3) }.build());
        for name in ["n1", "n2", "n3"] {
            site.write(name, "fake", FAKE);
            chmod(&site.path(name, "fake"), 0o755);
            site.write(name, "delay", "");
            site.fails(name, "outage:no-primary");
            let exec = "command = ['./fake']\ndirectory = '.'\nkinds = ['declare-dead']";
            site.table(name, "exec", exec);
        }
        site
    }

    fn path(&self, agent: &str, file: &str) -> PathBuf {
        self.0.agents[agent].folder.join(file)
    }

    fn write(&self, agent: &str, file: &str, text: &str) {
        fs::write(self.path(agent, file), text).expect("a file");
    }

    fn fails(&self, agent: &str, precondition: &str) {
        let json = format!(r#"{{"name": "{precondition}", "held": false, "fact": "as measured"}}"#);
        self.write(agent, "preconditions", &json);
    }

    fn table(&self, agent: &str, name: &str, text: &str) {
        let table: toml::Table = text.parse().expect("TOML");
        settings::edit(&self.path(agent, "agent.toml"), |all| {
            settings::sub(all, "adapter").insert(name.to_owned(), table.into());
        });
    }

    /// The stand-ins start without a gate.
    fn doctor(&self) -> std::process::Output {
        doctor(&self.0, &["--ignore", "gate"])
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_precondition_that_is_marked_for_an_outage_is_excused() {
    let mut site = Site::new();
    site.0.start().await;
    let reading = format!("reading:{}", site.0.cluster);
    let ready = [("declare-dead:agent/n2", "passed", ""), (&reading, "passed", "use the probe")];
    reports(|| site.doctor(), 0, &ready).await;
    let said = manual::transcript(&site.0.quorate("o1", &["doctor"]));
    assert_has(&said, &["note         reading:", "outcomes are not checked against the cluster"]);

    site.fails("n2", "no-primary");
    site.write("n3", "preconditions", "");
    let expected = [
        ("declare-dead:agent/n1", "passed", ""),
        ("declare-dead:agent/n2", "failed", "no-primary: as measured"),
        ("declare-dead:agent/n2", "failed", "name it outage:NAME"),
        ("declare-dead:agent/n3", "failed", "measured no precondition"),
    ];
    reports(|| site.doctor(), 3, &expected).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a minute and a half: the fake adapter is slow"]
async fn a_slow_preflight_gets_the_limits_of_a_real_one() {
    let mut site = Site::new();
    site.write("n1", "delay", "sleep 50");
    settings::edit(&site.path("n1", "agent.toml"), |all| {
        settings::sub(all, "probe").insert("timeout_ms".to_owned(), 60_000.into());
    });
    site.0.start().await;
    let passes = "declare-dead:agent/n1  the adapter's preflight passes";
    let mut runs = (0..3).map(|_| manual::transcript(&site.0.quorate("o1", &["doctor", "--all"])));
    let said = runs.find(|said| said.contains(passes)).expect("the preflight passes");
    assert_has(&said, &["waiting up to 300 s"]);
    assert!(!said.contains("old, so no action starts"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_program_and_an_overdue_undo_are_found() {
    let mut site = Site::new();
    site.table("n1", "revoke-key", "list = ['true']\nrevoke = ['./revoke']");
    chmod(&site.path("n2", "fake"), 0o644);
    // Its timer starts with the agent, and the command keeps failing.
    let undo = serde_json::json!({
        "version": 1, "proposal": format!("sha256:{}", "0".repeat(64)), "due_ms": 1_700_000_000_000_u64,
        "command": {"program": "test", "arguments": ["-e", "repaired"], "environment": [], "input": "",
                    "directory": site.path("n3", ".")},
        "check": null,
    });
    fs::create_dir_all(site.path("n3", "data/undo")).expect("a folder");
    site.write("n3", "data/undo/mode-quiesce.json", &undo.to_string());
    site.0.start().await;
    let expected = [
        ("programs:agent/n1", "failed", "[adapter.revoke-key] revoke: ./revoke is missing"),
        ("programs:agent/n2", "failed", "is not executable"),
        ("programs:agent/n3", "passed", ""),
        ("undo:agent/n3", "failed", "overdue"),
    ];
    reports(|| site.doctor(), 3, &expected).await;

    site.write("n1", "revoke", FAKE);
    chmod(&site.path("n1", "revoke"), 0o755);
    chmod(&site.path("n2", "fake"), 0o755);
    site.write("n3", "repaired", "");
    reports(|| site.doctor(), 0, &[("programs:agent/n1", "passed", "")]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a minute; needs etcd"]
async fn a_restore_that_would_be_refused_is_found() {
    let mut site = Site(Options { adapter: Adapter::Etcd, ..Options::of(3) }.build());
    let store = site.0.root.join("store");
    fs::create_dir(&store).expect("a store");
    site.table("n1", "data", &format!("store = {store:?}\nevery_ms = 0"));
    site.0.start_etcd().await;
    let config = site.path("n1", "agent.toml").display().to_string();
    let backup = binary::run(&["data", "backup", "--config", &config], None);
    assert!(backup.status.success(), "{}", manual::transcript(&backup));
    reports(|| site.doctor(), 0, &[("restore:agent/n1", "passed", "")]).await;

    let objects = fs::read_dir(store.join(site.0.cluster.as_str())).expect("the cluster's folder");
    let mut objects = objects.map(|entry| entry.expect("an entry").path());
    let archive = objects.find(|path| path.extension().is_some_and(|it| it == "zst"));
    fs::remove_file(archive.expect("an archive")).expect("it is removed");
    reports(|| site.doctor(), 3, &[("restore:agent/n1", "failed", "")]).await;
}

#[test]
#[ignore = "a minute; needs etcd and etcdctl"]
fn the_keys_of_a_busy_etcd_are_scanned_and_a_damaged_page_is_found() {
    manual::run_script(&["disaster/doctor/damaged_store"], "", "10m");
}

#[test]
#[ignore = "needs root, jq and perl"]
fn a_rehearsed_recovery_reaches_nothing_real_and_has_only_the_agents_rights() {
    manual::run_script(&["disaster/system_file/site", "disaster/doctor/sandbox"], "", "10m");
}

#[test]
#[ignore = "needs root, jq, etcd and etcdctl"]
fn the_how_to_rehearses_the_recovery_of_a_running_etcd() {
    manual::run_script(&["disaster/doctor/start_alone"], "", "10m");
}

//! The readings of a real validator, by the adapter that `init` configures.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_attest::reading::Role;
use quorate_attest::remediation::Kind;
use quorate_harness::neo::{Guarded, Options};
use quorate_member::primitive::DiskRead;
use quorate_node::action::Permits;
use quorate_node::config::Config;
use quorate_tests::{binary, wait};

const TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs neo-go; about 30 s"]
async fn a_validator_at_the_best_height_participates_also_in_a_stall() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut guarded = Guarded::start(&binary::quorate(), dir.path(), Options::default());
    let config = Config::load(&guarded.agent_config(0)).expect("a configuration");
    let adapters = config.adapters(&Permits::default()).expect("adapters");
    let adapter = adapters.of(Kind::ForceViewChange).expect("an adapter");
    let reader = adapter.roles().reader.expect("a reader");
    let participating = async || {
        reader.read_running(TIMEOUT).await.ok().filter(|it| it.participating == Some(true))
    };
    let running = wait::until("it participates", TIMEOUT, participating).await;
    assert_eq!(running.history, guarded.network.magic().to_string().parse().ok());
    assert_eq!((running.role, running.serving), (Some(Role::NotApplicable), None));

    // An agent that is lost before its first reading confirms no height.
    wait::until_true("all agents report", TIMEOUT, || {
        let status = guarded.deployment.json(&["status"]);
        (0..4).all(|at| status["readings"][0]["members"][at]["participating"] == true)
    })
    .await;
    guarded.kill_host(2);
    guarded.kill_host(3);
    // The newest block becomes older than two block times.
    tokio::time::sleep(Duration::from_secs(5)).await;
    // Only the running agent has the others' readings, which show that this node is not behind.
    wait::until_true("it participates in the stall", TIMEOUT, || {
        let own = &guarded.deployment.json(&["status"])["readings"][0]["members"][0];
        let position = own["position"].to_string().trim_matches('"').parse().ok();
        own["participating"] == true && position == guarded.network.height_of(0)
    })
    .await;

    guarded.kill_host(0);
    reader.read_running(TIMEOUT).await.expect_err("it is stopped");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs neo-go; about 30 s"]
async fn doctor_finds_the_settings_that_hinder_a_view_change() {
    let dir = tempfile::tempdir().expect("a directory");
    let guarded = Guarded::start(&binary::quorate(), dir.path(), Options::default());
    let start = "ProtocolConfiguration: {Magic: 7}\nApplicationConfiguration:";
    for (settings, expected) in [
        ("{P2P: {MinPeers: 0}}", "MinPeers is 0"),
        ("{LogLevel: warn, P2P: {MinPeers: 2}}", "set its LogLevel to info"),
        ("{", "cannot read neo-go's configuration"),
    ] {
        let file = &guarded.network.validator(0).config;
        fs::write(file, format!("{start} {settings}\n")).expect("a file");
        wait::until_true(expected, TIMEOUT, || {
            let output = guarded.deployment.quorate(&["doctor", "-o", "json"]);
            let report: serde_json::Value =
                serde_json::from_slice(&output.stdout).unwrap_or_default();
            let mut findings = report["findings"].as_array().into_iter().flatten();
            findings.any(|it| it["check"] == "limit" && it.to_string().contains(expected))
        })
        .await;
    }
}

/// Returns the files of a database with their contents.
fn files(path: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut paths = match fs::read_dir(path) {
        Ok(entries) => entries.map(|entry| entry.expect("an entry").path()).collect(),
        Err(_) => vec![path.to_owned()],
    };
    paths.sort();
    paths.into_iter().map(|path| (path.clone(), fs::read(path).expect("a file"))).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs neo-go; about 1 min"]
async fn a_killed_validator_is_read_from_leveldb_and_from_boltdb() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut guarded = Guarded::start(&binary::quorate(), dir.path(), Options::default());
    // LevelDB has compacted its tables by then.
    wait::until("15 blocks", TIMEOUT * 2, async || (guarded.network.height() >= 15).then_some(()))
        .await;
    guarded.kill_host(1);
    guarded.kill_host(2);
    for at in [0, 3] {
        let config = Config::load(&guarded.agent_config(at)).expect("a configuration");
        let adapters = config.adapters(&Permits::default()).expect("adapters");
        let adapter = adapters.of(Kind::ForceViewChange).expect("an adapter");
        let reader = adapter.roles().reader.expect("a reader");
        // A round that was under way may still end.
        tokio::time::sleep(Duration::from_secs(3)).await;
        let height = wait::until("the stalled chain is on disk", TIMEOUT, async || {
            let disk = reader
                .read_disk(DiskRead::Whole, TIMEOUT)
                .await
                .expect("a reading beside the node");
            guarded.network.height_of(at).filter(|height| disk.position == Some(*height))
        })
        .await;
        guarded.kill_host(at);
        let path = guarded.network.validator(at).config.with_extension("db");
        let before = files(&path);
        let disk = reader.read_disk(DiskRead::Whole, TIMEOUT).await.expect("a reading");
        let magic = guarded.network.magic().to_string().parse().ok();
        assert_eq!((disk.position, disk.history), (Some(height), magic));
        assert!(files(&path) == before, "the reading changed the database");

        for (file, bytes) in before.iter().filter(|it| !it.0.to_string_lossy().contains("MANIFEST"))
        {
            fs::write(file, &bytes[..bytes.len().min(64)]).expect("it is cut");
        }
        let cut = reader.read_disk(DiskRead::Whole, TIMEOUT).await;
        assert!(cut.as_ref().is_err_and(|why| why.to_string().contains("cannot read")), "{cut:?}");
        fs::rename(&path, path.with_extension("gone")).expect("it is moved");
        assert_eq!(
            reader.read_disk(DiskRead::Whole, TIMEOUT).await.expect("a reading").position,
            Some(0)
        );
    }
}

//! The systems' own adapters on files that a crash, a wipe or a restore has left. No program runs.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_attest::reading::Reading;
use quorate_attest::reading::data::{DiskClass, KnownData, Mark};
use quorate_attest::remediation::Kind;
use quorate_node::adapters::{Action, Adapter as _, Adapters, EtcdAdapter, EtcdConfig};
use quorate_node::config::Config;
use quorate_node::gate::Permits;
use quorate_node::plan::plan_of;

use super::replicas::Replicas;
use super::stops::real_time;
use crate::seed::Seed;
use crate::sim::gates::configure;

const SOON: Duration = Duration::from_secs(5);
/// The store and the log of etcd 3.4.23, which was killed at revision 7 while its store was at 4.
pub(super) const KILLED: [&[u8]; 2] = [
    include_bytes!("../../../node/tests/fixtures/etcd/killed.db"),
    include_bytes!("../../../node/tests/fixtures/etcd/killed.wal"),
];
/// Its snapshot of revision 4, restored with the same peers and token.
pub(super) const RESTORED: [&[u8]; 2] = [
    include_bytes!("../../../node/tests/fixtures/etcd/restored.db"),
    include_bytes!("../../../node/tests/fixtures/etcd/restored.wal"),
];
pub(super) const CLUSTER_ID: &str = "1c45a069f3a1d796";

/// A stopped CometBFT validator.
const VALIDATOR: &str = r#"
[probe]
address = "tcp://127.0.0.1:1"
[member_process]
command = ["/bin/false"]
pid_file = "n1.pid"
[adapter.cometbft]
home = "home"
nodes = [{ member = "n1", rpc = "http://127.0.0.1:1", p2p = "127.0.0.1:2" }]
"#;

pub(super) fn write(path: &Path, bytes: &[u8]) {
    std::fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
    std::fs::write(path, bytes).expect("a file");
}

/// An etcd that was killed is intact, and a snapshot under its cluster id is not (*known-data*).
pub(super) fn etcd_disks(_: Seed) -> Vec<String> {
    let mut data = Reading::at(Some(7));
    (data.history, data.flushed) = (CLUSTER_ID.parse().ok(), Some(4));
    let known = KnownData { mark: Some(Mark { data, ..Mark::default() }), ..KnownData::default() };
    let mut violations = Vec::new();
    for (files, expected, guarantee) in [
        (Some(KILLED), DiskClass::Intact, "never-worse"),
        (Some(RESTORED), DiskClass::Foreign, "known-data"),
        (None, DiskClass::Emptied, "known-data"),
    ] {
        let root = tempfile::tempdir().expect("a directory");
        let (data_dir, forensic_dir) = (root.path().join("data"), root.path().join("forensic"));
        if let Some([store, log]) = files {
            write(&data_dir.join("member/snap/db"), store);
            write(&data_dir.join("member/wal/0000000000000000-0000000000000000.wal"), log);
        }
        let url = "http://127.0.0.1:1".to_owned();
        let config = EtcdConfig { url, data_dir, forensic_dir, peers: [].into() };
        let disk = real_time().block_on(async {
            let etcd = EtcdAdapter::new("n1", config, None, Permits::default()).expect("etcd");
            etcd.roles().reader.expect("a reader").read_disk(SOON).await
        });
        let class = known.classify(&"kv".parse().expect("a name"), disk.as_ref().ok());
        if class != expected {
            violations.push(format!("{guarantee}: {disk:?} is {class}, not {expected}"));
        }
    }
    violations
}

/// Returns the adapters of a stopped validator, and its home folder.
fn validator(replicas: &Replicas) -> (Adapters, PathBuf) {
    let file = configure(&replicas.genesis, "n1").file;
    let text = std::fs::read_to_string(&file).expect("agent.toml");
    write(&file, (text + VALIDATOR).as_bytes());
    let config = Config::load(&file).expect("a configuration");
    (config.adapters(&Permits::default()).expect("its adapters"), file.with_file_name("home"))
}

/// A validator's signing state is reset, made older, and put back (*known-data*).
pub(super) fn signing_state(chance: Seed) -> Vec<String> {
    let replicas = Replicas::found(chance, |_| {});
    let (adapters, home) = validator(&replicas);
    write(&home.join("config/config.toml"), b"moniker = \"n1\"\n");
    let restarter = adapters.of(Kind::Restart).expect("an adapter for restarts");
    let target = "member:n1".parse().expect("a target");
    let action = Action { kind: Kind::Restart, target, params: Vec::new() };
    let (plan, runtime) = (plan_of(&"process".parse().expect("a name"), &action), real_time());
    let mut violations = Vec::new();
    for (height, is_lost) in [(0, false), (40, false), (0, true), (39, true), (40, false)] {
        let state = format!(r#"{{"height": "{height}", "round": 0, "step": 3}}"#);
        write(&home.join("data/priv_validator_state.json"), state.as_bytes());
        let prepared = runtime.block_on(restarter.prepare(&action, &plan, SOON));
        let prepared = prepared.expect("a prepared restart");
        let unmet = prepared.unmet();
        if unmet.is_some_and(|it| it.name == "signing-state") != is_lost {
            let guarantee = if is_lost { "known-data" } else { "never-worse" };
            violations.push(format!("{guarantee}: a restart at height {height} meets {unmet:?}"));
        }
    }
    violations
}

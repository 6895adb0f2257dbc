//! The systems' own adapters on files that a crash, a wipe or a restore has left. No member runs.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use quorate_attest::reading::Reading;
use quorate_attest::reading::data::{DiskClass, KnownData, Mark, stranger};
use quorate_attest::remediation::Kind;
use quorate_member::primitive::{Action, DiskRead, Opening};
use quorate_node::action::Permits;
use quorate_node::action::plan::plan_of;
use quorate_node::adapters::{Adapters, standalone};
use quorate_node::config::Config;
use quorate_systems::etcd::EtcdConfig;
use tokio::sync::watch;

use super::checks::TABLES;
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

/// A FAKE system that lists its logs, as ZooKeeper's file does.
const LISTS_LOGS: &str = r#"
data = "/var/lib/store"
command = "false"
probe = "false {host} {port}"
[read]
running = "false"
stopped = 'for log in {data}/log.*; do echo "log_file=${log##*.} $log"; done; echo position=45'
[alone]
arguments = ["--alone"]
"#;
/// An agent's memory of `log.1`, which begins with `ZKLG` and ends at 40.
const KNOWN_FILES: &str = include_str!("../../../node/tests/fixtures/system-files-v1");
/// The time at which that agent last listed its member.
const LISTED: Duration = Duration::from_secs(1_798_966_000);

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
            let etcd = config
                .system("n1", None)
                .map(|it| standalone(it, &Permits::default()))
                .expect("etcd");
            etcd.roles().reader.expect("a reader").read_disk(DiskRead::Whole, SOON).await
        });
        let class = known.classify(&"kv".parse().expect("a name"), disk.as_ref().ok());
        if class != expected {
            violations.push(format!("{guarantee}: {disk:?} is {class}, not {expected}"));
        }
    }
    violations
}

/// A gate meets logs that the member has written, and others (*known-data*).
pub(super) fn listed_files(chance: Seed) -> Vec<String> {
    let replicas = Replicas::found(chance, |_| {});
    let file = configure(&replicas.genesis, "n1").file;
    write(&file, (std::fs::read_to_string(&file).expect("agent.toml") + TABLES).as_bytes());
    write(&file.with_file_name("system.toml"), LISTS_LOGS.as_bytes());
    let (config, data) = (Config::load(&file).expect("a file"), file.with_file_name("../member"));
    let memory = KNOWN_FILES.replace("/data", &data.display().to_string());
    let mut violations = Vec::new();
    for (first_log, second_written, is_foreign) in [
        (Some("ZKLG"), LISTED, false),
        (Some("else"), LISTED, true),
        (Some("ZKLG"), LISTED / 2, true),
        (None, LISTED, true),
    ] {
        drop(std::fs::remove_dir_all(&data));
        first_log.iter().for_each(|head| write(&data.join("log.1"), head.as_bytes()));
        write(&data.join("log.41"), b"ZKLG");
        let second = std::fs::File::open(data.join("log.41")).expect("a log");
        second.set_modified(SystemTime::UNIX_EPOCH + second_written).expect("its time");
        write(&config.data_dir.join("system.files"), memory.as_bytes());
        let adapters = config.adapters(&Permits::default()).expect("its adapters");
        adapters.attach(watch::channel(replicas.trust().view()).1, &config.data_dir);
        let system = adapters.of(Kind::DeclareDead).expect("the system's adapter");
        let opener = system.roles().reader.expect("a reader");
        let disk = real_time().block_on(async {
            opener.open_disk(Opening::AtGate).await;
            opener.read_disk(DiskRead::ForStart, SOON).await
        });
        if disk.as_ref().map(|disk| stranger(disk).is_some()) != Ok(is_foreign) {
            let guarantee = if is_foreign { "known-data" } else { "never-worse" };
            violations.push(format!("{guarantee}: {first_log:?} and a later log give {disk:?}"));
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

//! Backups of a FAKE member, which is a folder with one file.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use quorate_node::action::Permits;
use quorate_node::adapters::data::{Backup, Backups, Progress};
use quorate_node::config::Config;

use super::replicas::Replicas;
use super::stops::real_time;
use crate::seed::Seed;
use crate::sim::gates::configure;

const TABLE: &str = r#"
[adapter.data]
directory = "../member"
store = "../store"
position = ["cat", "../member/position"]
keep = 1
"#;

struct Host {
    config: Config,
    backups: Backups,
    position: PathBuf,
}

impl Host {
    fn new(replicas: &Replicas) -> Self {
        let file = configure(&replicas.genesis, "n1").file;
        fs::create_dir(file.with_file_name("../member")).expect("a directory");
        let position = file.with_file_name("../member/position");
        let table = TABLE.replace("../member/position", &position.to_string_lossy());
        fs::write(&file, fs::read_to_string(&file).expect("agent.toml") + &table)
            .expect("agent.toml");
        let config = Config::load(&file).expect("a configuration");
        let adapters = config.adapters(&Permits::default()).expect("its adapters");
        let backups = adapters.backups().expect("a store").clone();
        Self { config, backups, position }
    }

    fn back_up_at(&self, position: u64) -> Backup {
        fs::write(&self.position, position.to_string()).expect("a file");
        real_time().block_on(self.backups.take(&Progress::default())).expect("a backup")
    }
}

/// Nothing checks the backup's contents (*honest-outcome*).
pub(super) fn unchecked(chance: Seed) -> Vec<String> {
    let replicas = Replicas::found(chance, |_| {});
    let backup = Host::new(&replicas).back_up_at(1);
    let violation = "honest-outcome: a backup is verified, although nothing has checked it";
    Vec::from_iter(backup.verified_ms.map(|_| violation.to_owned()))
}

/// A restore is decided before any backup has shown the loss, and changes nothing (*last-copy*).
pub(super) fn failed_restore(chance: Seed) -> Vec<String> {
    let replicas = Replicas::found(chance, |_| {});
    let host = Host::new(&replicas);
    let good = host.back_up_at(40);
    // A running agent records this when it sees the decision.
    fs::write(host.config.data_dir.join("backups.json"), r#"{"decision": 1}"#).expect("a file");
    for position in 1..=3 {
        host.back_up_at(position);
    }
    let pruned = host.backups.prune(async { Ok(BTreeSet::new()) });
    let deleted = real_time().block_on(pruned).expect("a store");
    let violation = match deleted.len() {
        _ if deleted.contains(&good.digest) => "last-copy: the only backup with the data expired",
        2 => return Vec::new(),
        _ => "progress: the backups after the loss do not expire",
    };
    vec![violation.to_owned()]
}

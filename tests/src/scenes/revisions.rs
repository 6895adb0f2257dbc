//! A gate starts an etcd alone whose declaration has given writes up (*honest-outcome*).

use std::fs;
use std::time::Duration;

use quorate_attest::remediation::Kind;
use quorate_member::host::launch::Launch;
use quorate_member::primitive::DiskRead;
use quorate_node::action::Permits;
use quorate_node::config::Config;

use super::readers::{KILLED, write};
use super::replicas::Replicas;
use super::stops::real_time;
use crate::seed::Seed;
use crate::sim::gates::configure;

const LOG: &str = "member/wal/0000000000000000-0000000000000000.wal";
/// The agent's request to raise revision 4 by 1000.
const REQUEST: &[u8] = include_bytes!("../../../node/tests/fixtures/etcd/raise-v1");
/// The files that a private start of etcd 3.4.23 has made of [`KILLED`], at revision 7.
const REPLAYED: [&[u8]; 2] = [
    include_bytes!("../../../node/tests/fixtures/etcd/replayed.db"),
    include_bytes!("../../../node/tests/fixtures/etcd/replayed.wal"),
];
/// A FAKE etcd, which puts those files in place and runs on.
const FAKE: &str = r#": "$@"; cp replayed.db member/snap/db; cp replayed.wal member/wal/*.wal
touch member/snap/0000000000000003-000000000000000c.snap; exec sleep 60"#;

pub(super) fn play(chance: Seed) -> Vec<String> {
    let replicas = Replicas::found(chance, |_| {});
    let file = configure(&replicas.genesis, "n1").file;
    let table = "[adapter.etcd]\nurl = \"http://127.0.0.1:1\"\ndata_dir = \"etcd\"\n\
                 forensic_dir = \"copies\"\n";
    write(&file, (fs::read_to_string(&file).expect("agent.toml") + table).as_bytes());
    let (config, data) = (Config::load(&file).expect("a file"), file.with_file_name("etcd"));
    for (name, bytes) in [
        ("member/snap/db", KILLED[0]),
        (LOG, KILLED[1]),
        ("member/.quorate-raise", REQUEST),
        ("replayed.db", REPLAYED[0]),
        ("replayed.wal", REPLAYED[1]),
    ] {
        write(&data.join(name), bytes);
    }
    let words = ["sh", "-c", FAKE, "etcd", "--force-new-cluster"];
    let launch = Launch::new(words, std::env::vars_os(), Some(data));
    // The second start finds nothing left to do.
    for _ in 0..2 {
        config.prepare_start(&launch).expect("the start is prepared");
    }
    let disk = real_time().block_on(async {
        let adapters = config.adapters(&Permits::default()).expect("adapters");
        let etcd = adapters.of(Kind::DeclareDead).expect("etcd");
        etcd.roles()
            .reader
            .expect("a reader")
            .read_disk(DiskRead::Whole, Duration::from_secs(5))
            .await
    });
    match disk.expect("a reading").position {
        Some(1007) => Vec::new(),
        other => vec![format!("honest-outcome: etcd counts on from {other:?}, not from 1007")],
    }
}

//! The host of a PostgreSQL primary is lost. The figure is the time until the next write is
//! acknowledged, over the same time with Patroni in the same run.
//!
//! Both clusters have three members on hosts of their own, and their coordinators or etcd elsewhere.
//! A lost host drops all packets. Quorate's fencing device is a fake that answers at once.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use quorate_harness::postgres::{Client, Guarded, Hosts, MEMBERS, PASSWORD};
use quorate_harness::process::{Daemon, write_executable};
use quorate_harness::{poll, ports};
use serde_json::json;

use super::Scenario;

pub(super) const DEFAULTS: Scenario = Scenario {
    name: "failover",
    figure: "failover_vs_patroni",
    limit: 1.0,
    measure: |quorate, directory| compare(quorate, directory, None),
};

pub(super) const EQUAL_TIMEOUTS: Scenario = Scenario {
    name: "failover-equal-timeouts",
    figure: "failover_vs_patroni_equal_timeouts",
    limit: f64::INFINITY,
    measure: |quorate, directory| compare(quorate, directory, Some(SHORTEST_TTL)),
};

/// The least `ttl` that Patroni supports, in seconds.
const SHORTEST_TTL: u32 = 20;
const TIMEOUT: Duration = Duration::from_secs(180);
/// The time for which a client writes before the loss: two of Patroni's default cycles.
const AGE: Duration = Duration::from_secs(20);
const PLAYBOOK: &str = include_str!("../../../../deploy/playbooks/s43-unattended-failover.toml");
/// A fake fence agent that switches nothing. It reports n1 as on until the file [`LOST`] lies beside it.
const FENCE: &str = r#"#!/bin/sh
input=$(cat)
case $input in *action=status*plug=n1*) [ ! -e "${0%/*}/primary.lost" ] || exit 2 ;; esac
"#;
const LOST: &str = "primary.lost";

/// Measures both tools, with their own detection timeouts or with `timeout` seconds.
fn compare(quorate: &Path, directory: &Path, timeout: Option<u32>) -> Result<f64> {
    // The user `postgres` must reach the servers' files, which it may not below `directory`.
    let place = tempfile::tempdir().context("cannot create a directory")?;
    std::fs::set_permissions(place.path(), std::os::unix::fs::PermissionsExt::from_mode(0o711))?;
    let folder = |name: &str| -> Result<PathBuf> {
        std::fs::create_dir(place.path().join(name))?;
        Ok(place.path().join(name))
    };
    let ours = with_quorate(quorate, &folder("quorate")?, timeout).context("Quorate")?;
    let theirs = with_patroni(&folder("patroni")?, directory, timeout).context("Patroni")?;
    eprintln!("first write after the loss: Quorate {ours:.1} s, Patroni {theirs:.1} s");
    Ok(ours / theirs)
}

fn with_quorate(quorate: &Path, dir: &Path, timeout: Option<u32>) -> Result<f64> {
    let fence = dir.join("fake-fence");
    write_executable(&fence, FENCE);
    let fence = fence.to_string_lossy();
    let mut options = vec!["--fence-agent", &fence, "--fence-option", "plug={member}"];
    if let Some(seconds) = timeout {
        let playbook = PLAYBOOK.replace("for = \"5s\"", &format!("for = \"{seconds}s\""));
        ensure!(playbook != PLAYBOOK, "the playbook's detection time was not found");
        std::fs::write(dir.join("failover.toml"), playbook)?;
        options.extend(["--playbook", "failover.toml"]);
    }
    let mut guarded = Guarded::init(quorate, Hosts::new(dir), &options);
    guarded.start();
    let (seconds, lost) = lose_primary(&guarded.hosts)?;
    ensure!(lost.is_empty(), "the new primary lacks the acknowledged rows {lost:?}");
    Ok(seconds)
}

fn with_patroni(dir: &Path, logs: &Path, timeout: Option<u32>) -> Result<f64> {
    let hosts = Hosts::new(dir);
    let port = ports::block(2);
    let client = format!("{}:{port}", hosts.network.own_address());
    let mut etcd = Command::new("etcd");
    etcd.arg("--data-dir").arg(dir.join("etcd"));
    etcd.arg(format!("--listen-peer-urls=http://127.0.0.1:{}", port + 1));
    etcd.args(["listen", "advertise"].map(|flag| format!("--{flag}-client-urls=http://{client}")));
    let mut daemons = vec![Daemon::spawn(&mut etcd, &logs.join("etcd.log"))?];
    // `loop_wait` plus twice `retry_timeout` must not exceed `ttl`.
    let dcs =
        timeout.map_or(json!({}), |ttl| json!({"ttl": ttl, "loop_wait": 2, "retry_timeout": 3}));
    let login = |user: &str| json!({"username": user, "password": PASSWORD});
    for (at, name) in (0..).zip(MEMBERS) {
        let address = |port: u16| format!("{}:{port}", hosts.network.address(at));
        let config = json!({
            "scope": "db",
            "name": name,
            "restapi": {"listen": address(8008), "connect_address": address(8008)},
            "etcd3": {"host": client},
            "bootstrap": {
                "dcs": dcs,
                "pg_hba": ["host all all all md5", "host replication all all md5"],
            },
            "postgresql": {
                "listen": address(5432),
                "connect_address": address(5432),
                "data_dir": dir.join(name),
                "bin_dir": Hosts::program(""),
                "pgpass": dir.join(format!("{name}.pgpass")),
                "authentication": {"superuser": login("postgres"), "replication": login("replicator")},
                "parameters": {"unix_socket_directories": ""},
            },
            // The machine's own watchdog must never be armed by a benchmark.
            "watchdog": {"mode": "off"},
        });
        let file = format!("{name}.yml");
        std::fs::write(dir.join(&file), config.to_string())?;
        let mut patroni = hosts.command(at, &["patroni", &file]);
        daemons.push(Daemon::spawn(&mut patroni, &logs.join(format!("patroni-{name}.log")))?);
        poll(TIMEOUT, || hosts.sql(&[at], "SELECT 1"))
            .with_context(|| format!("{name} is down"))?;
    }
    // Patroni's default replication is asynchronous, so a loss is no fault of the run.
    let (seconds, lost) = lose_primary(&hosts)?;
    eprintln!("acknowledged rows that Patroni lost: {}", lost.len());
    Ok(seconds)
}

/// Loses the first host while a client writes to it. Returns the seconds until another one
/// acknowledges a write, and the acknowledged rows that it lacks.
fn lose_primary(hosts: &Hosts) -> Result<(f64, Vec<u64>)> {
    hosts.write(&[0], Client::TABLE).context("the first member takes no write")?;
    let before = Client::start(hosts, &[0]);
    std::thread::sleep(AGE);
    ensure!(before.count() > 0, "the first member has acknowledged no row");
    hosts.network.set_connected(0, false).map_err(anyhow::Error::msg)?;
    let lost = Instant::now();
    hosts.power_off(0);
    std::fs::write(hosts.dir.join(LOST), "")?;
    let after = Client::start(hosts, &[1, 2]);
    poll(TIMEOUT, || (after.count() > 0).then_some(())).context("no member takes a write")?;
    let seconds = lost.elapsed().as_secs_f64();
    eprintln!("rows acknowledged before the loss: {}", before.count());
    let missing = before.lost(hosts, &[1, 2]).zip(after.lost(hosts, &[1, 2]));
    let (before, after) = missing.context("cannot read the new primary's rows")?;
    Ok((seconds, [before, after].concat()))
}

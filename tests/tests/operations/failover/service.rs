//! Unattended failovers of real PostgreSQL begin only when they must, and bring writes back.

use std::time::Duration;

use quorate_harness::postgres::{Hosts, PASSWORD};
use quorate_harness::process::Daemon;
use rustix::process::Signal;

use super::site::Site;

#[test]
#[ignore = "needs root, PostgreSQL and fence-agents; about 3 min"]
fn a_primary_with_slow_logins_keeps_its_power_and_a_hung_one_loses_it() {
    let site = Site::start();
    let (psql, primary) = (Hosts::program("psql"), site.hosts().connection(&[0]));
    let script = r#"printf '%s\n' 'INSERT INTO t VALUES (1) \watch 0.3' | "$0" -XAtqw -d "$1""#;
    let mut command = site.hosts().command(0, &["sh", "-c", script, &psql, &primary]);
    let _pooled = Daemon::spawn(command.env("PGPASSWORD", PASSWORD), &site.path("pooled.log"));
    let rows = || site.sql(1, "SELECT count(*) FROM t").parse::<u32>().expect("a number");
    site.wait("the pooled connection commits", || rows() > 0);
    let client = site.client();
    // Longer than every probe, so that only the WAL shows that the primary works.
    site.set(0, "pre_auth_delay", "8");
    let log = || site.guarded.deployment.agent_log("n2");
    site.wait("n2 sees the WAL arrive", || log().contains("still receives the primary's log"));
    std::thread::sleep(Duration::from_secs(15));
    assert_eq!((site.read("n1.power"), site.newest("failover")), ("on".into(), String::new()));

    // Its connections stay open.
    site.hosts().signal(0, Signal::STOP);
    site.effective("failover");
    assert_eq!(site.read("n1.power"), "off");
    site.assert_keeps(client);
}

#[test]
#[ignore = "needs root, PostgreSQL and fence-agents; about 2 min"]
fn a_delayed_standby_is_announced_and_does_not_block_the_new_primary() {
    let site = Site::start();
    site.set(2, "recovery_min_apply_delay", "1h");
    let doctor = site.quorate("doctor").1;
    assert!(doctor.contains("recovery_min_apply_delay"), "{doctor}");
    let client = site.client();
    site.lose_host(0);
    site.effective("failover");
    site.assert_keeps(client);
    assert_eq!(site.sql(2, "SHOW recovery_min_apply_delay"), "1h");
}

#[test]
#[ignore = "needs root, PostgreSQL and fence-agents; about 2 min"]
fn a_paused_standby_is_named_and_one_promoted_by_hand_does_not_return_as_a_primary() {
    let site = Site::start();
    site.sql(1, "SELECT pg_wal_replay_pause()");
    site.wait("status names the pause", || site.quorate("status").1.contains("replay is paused"));
    site.sql(1, "SELECT pg_wal_replay_resume()");

    site.sql(2, "SELECT pg_promote()");
    site.wait("n2 follows again", || !site.quorate("status").1.contains("replay is paused"));
    let playbook = "--playbook quorate/agent-n1/playbooks/s2-isolate-member.toml";
    site.decide(&format!("isolate-member member:n3 {playbook}"), &[]);
    let dry_run = "proposal create unisolate-member member:n3 --reason test --dry-run";
    site.wait("the return is refused", || {
        site.quorate(dry_run).1.contains("as a primary beside n1")
    });
}

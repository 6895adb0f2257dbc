//! No failover of real PostgreSQL loses an acknowledged row, unless its proposal names the loss.

use quorate_harness::namespaces::End;
use quorate_harness::postgres::{Hosts, PASSWORD};
use quorate_harness::process::Daemon;
use quorate_tests::manual::transcript;
use rustix::process::Signal;

use super::site::Site;

const SWITCHOVER: &str = "member:n1 --playbook quorate/agent-n1/playbooks/s43-switchover.toml";
const WOULD_BE_REFUSED: &str = "an automatic failover would be refused";

/// The primary's agent still reports, so a failover begins only after 60 s.
fn cut_off_standbys(site: &Site) {
    let links = [1, 2].map(|at| (End::Machine(0), End::Machine(at)));
    site.hosts().network.lose_all(&links).expect("nftables");
}

/// Pauses both standbys' WAL receivers, and returns their process ids.
fn pause_receivers(site: &Site) -> [String; 2] {
    let pids = [1, 2].map(|at| site.sql(at, "SELECT pid FROM pg_stat_wal_receiver"));
    pids.iter().for_each(|pid| Site::signal(pid, Signal::STOP));
    pids
}

#[test]
#[ignore = "needs root, PostgreSQL, fence-agents and nftables; about 3 min"]
fn an_archiver_of_wal_confirms_no_commit() {
    let site = Site::start();
    let (program, source) = (Hosts::program("pg_receivewal"), site.hosts().connection(&[0]));
    let script = r#"mkdir archive && exec "$0" -d "$1" -D archive --synchronous"#;
    let mut command = site.hosts().command(0, &["sh", "-c", script, &program, &source]);
    let _archiver = Daemon::spawn(command.env("PGPASSWORD", PASSWORD), &site.path("archiver.log"));
    site.wait("the archiver streams", || site.guarded.standbys_of(0).contains("pg_receivewal"));
    let client = site.client();
    cut_off_standbys(&site);
    let shown = site.effective("failover");
    assert!(shown.contains("data loss 0"), "{shown}");
    site.assert_keeps(client);
}

#[test]
#[ignore = "needs root, PostgreSQL, fence-agents and nftables; about 3 min"]
fn a_set_with_a_wildcard_fails_over_unattended_while_commits_wait() {
    let site = Site::start();
    (0..3).for_each(|at| site.set(at, "synchronous_standby_names", "ANY 1 (*)"));
    site.allow_failover_loss();
    let client = site.client();
    cut_off_standbys(&site);
    site.effective("failover");
    site.assert_keeps(client);
}

#[test]
#[ignore = "needs root, PostgreSQL and fence-agents; about 1 min"]
fn a_switchover_sends_all_wal_to_standbys_that_lag() {
    let site = Site::start();
    site.set(0, "synchronous_standby_names", "");
    let client = site.client();
    let receivers = pause_receivers(&site);
    site.sql(0, "CREATE TABLE bulk AS SELECT repeat('x', 1000) FROM generate_series(1, 30000)");
    site.approve(&format!("isolate-member {SWITCHOVER}"), &[]);
    site.wait("the shutdown begins", || site.server_log("n1").contains("fast shutdown request"));
    receivers.iter().for_each(|pid| Site::signal(pid, Signal::CONT));
    site.effective("isolate-member");
    site.decide(&format!("failover {SWITCHOVER} --param to=n2"), &[]);
    let shown = site.effective("failover");
    assert!(shown.contains("data loss 0"), "{shown}");
    assert_eq!(site.sql(1, "SELECT count(*) FROM bulk"), "30000");
    site.assert_keeps(client);

    // The rejoin discards nothing, so pg_rewind touches no file.
    site.decide("unisolate-member member:n1", &[]);
    assert_eq!((site.slots(0), site.slots(1)), (String::new(), "n3:true".to_owned()));
    let shown = site.effective("unisolate-member");
    assert!(shown.contains("as a standby") && !shown.contains("old data"), "{shown}");
    let copies = std::fs::read_dir(site.path("quorate/agent-n1/data/copies"));
    assert_eq!(copies.map_or(0, Iterator::count), 0);
    site.sql(1, "SELECT pg_create_physical_replication_slot('forgotten', true)");
    let doctor = site.quorate("doctor").1;
    assert!(doctor.contains("forgotten"), "{doctor}");
}

#[test]
#[ignore = "needs root, PostgreSQL and fence-agents; about 2 min"]
fn a_known_loss_promotes_nobody_until_it_is_accepted() {
    let site = Site::start();
    site.set(0, "synchronous_standby_names", "");
    for at in [1, 2] {
        site.set(at, "primary_conninfo", "");
    }
    site.wait("status names a standby that does not stream", || {
        site.quorate("status")
            .1
            .lines()
            .any(|it| it.contains("n2") && it.contains("does not stream"))
    });
    site.sql(0, "INSERT INTO t VALUES (1)");
    site.decide(&format!("isolate-member {SWITCHOVER}"), &[]);
    let create = format!("proposal create failover {SWITCHOVER} --param to=n2 --reason test");
    let (is_done, shown) = site.quorate(&format!("{create} --approve --confirm=db"));
    assert!(!is_done, "{shown}");
    assert_eq!(site.hosts().write(&[1, 2], "SELECT 1"), None);

    let loss =
        shown.split("--accept-loss ").nth(1).and_then(|it| it.split([',', ' ', '\n']).next());
    let loss: u64 = loss.and_then(|it| it.parse().ok()).unwrap_or_else(|| panic!("{shown}"));
    site.decide(&format!("failover {SWITCHOVER} --param to=n2 --accept-loss {loss}"), &["ben"]);
    let shown = site.effective("failover");
    assert!(shown.contains(&format!("data loss {loss}")), "{shown}");
    assert_eq!(site.sql(1, "SELECT count(*) FROM t"), "0");

    // Only n1 has the row now, and its rewind discards it.
    let back = "proposal create unisolate-member member:n1 --reason test --approve --confirm=db";
    let (is_done, shown) = site.quorate(back);
    assert!(!is_done && shown.contains("--accept-loss"), "{shown}");
    site.decide("unisolate-member member:n1 --accept-loss any", &["ben"]);
    assert_eq!(site.sql(0, "SELECT count(*) FROM t"), "0");
    let shown = site.effective("unisolate-member");
    let mut words = shown.split([' ', '\n', ';', ',']);
    let copy = words.find(|it| it.contains("/data/copies/")).unwrap_or_else(|| panic!("{shown}"));
    let script = r#"echo 'SELECT count(*) FROM t' | "$0" --single -D "$1" postgres"#;
    let read =
        site.hosts().command(0, &["sh", "-c", script, &Hosts::program("postgres"), copy]).output();
    let read = transcript(&read.expect("sh runs"));
    assert!(read.contains(r#"count = "1""#), "{read}");
}

#[test]
#[ignore = "needs root, PostgreSQL and fence-agents; about 2 min"]
fn an_asynchronous_cluster_fails_over_unattended_and_calls_the_loss_unknown() {
    let site = asynchronous_site();
    site.allow_failover_loss();
    assert!(!site.quorate("doctor").1.contains(WOULD_BE_REFUSED));
    site.lose_host(0);
    let shown = site.effective("failover");
    assert!(shown.contains("data loss unknown"), "{shown}");
    assert_eq!(site.hosts().write(&[1, 2], "SELECT count(*) FROM t").as_deref(), Some("1"));
}

#[test]
#[ignore = "needs root, PostgreSQL and fence-agents; about 2 min"]
fn without_the_charters_line_an_asynchronous_cluster_waits_for_two_operators() {
    let site = asynchronous_site();
    let doctor = site.quorate("doctor").1;
    assert!(doctor.contains(WOULD_BE_REFUSED) && doctor.contains("failover-loss"), "{doctor}");
    site.lose_host(0);
    site.wait("automation is refused", || site.newest("failover").contains("--accept-loss"));
    assert_eq!(site.read("n1.power"), "on");
    assert_eq!(site.hosts().write(&[1, 2], "SELECT 1"), None);

    // The command is the manual's, which names no loss.
    site.decide("failover member:n1 --param gate=closed", &["ben"]);
    let shown = site.effective("failover");
    assert!(shown.contains("accepted data loss: unknown"), "{shown}");
    assert_eq!(site.hosts().write(&[1, 2], "SELECT count(*) FROM t").as_deref(), Some("1"));
}

/// Starts a cluster whose primary waits for no standby, with one row that they all have.
fn asynchronous_site() -> Site {
    let site = Site::start();
    assert!(!site.quorate("doctor").1.contains(WOULD_BE_REFUSED));
    site.set(0, "synchronous_standby_names", "");
    site.sql(0, "INSERT INTO t VALUES (1)");
    site.wait("n2 has the row", || site.sql(1, "SELECT count(*) FROM t") == "1");
    // An agent reports its reading every 5 s.
    std::thread::sleep(std::time::Duration::from_secs(8));
    site
}

#[test]
#[ignore = "needs root, PostgreSQL, fence-agents and nftables; about 2 min"]
fn a_restarted_standby_that_has_not_replayed_its_wal_is_promoted() {
    let site = Site::start();
    site.set(1, "recovery_min_apply_delay", "1h");
    site.hosts().network.lose(End::Machine(0), End::Machine(2)).expect("nftables");
    let client = site.client();
    // Automation waits while a standby is silent.
    site.stop_server(1);
    site.lose_host(0);
    drop(site.guarded.quorate_on(1, &["agent", "start-member"]));
    assert!(site.effective("failover").contains("promoted n2"));
    site.assert_keeps(client);
}

#[test]
#[ignore = "needs root, PostgreSQL and fence-agents; about 2 min"]
fn part_of_a_large_record_is_no_loss() {
    let site = Site::start();
    let client = site.client();
    let receivers = pause_receivers(&site);
    let large = "pg_logical_emit_message(true, 'large', repeat('x', 40000000))";
    site.sql(0, &format!("SET synchronous_commit = local; SELECT {large}"));
    site.hosts().power_off(0);
    receivers.iter().for_each(|pid| Site::signal(pid, Signal::CONT));
    let rest = "SELECT pg_last_wal_receive_lsn() - pg_last_wal_replay_lsn() > 50000";
    site.wait("a standby holds a part", || [1, 2].iter().any(|at| site.sql(*at, rest) == "t"));
    site.lose_host(0);
    let shown = site.effective("failover");
    assert!(shown.contains("data loss 0"), "{shown}");
    site.assert_keeps(client);
}

#[test]
#[ignore = "needs root, PostgreSQL and fence-agents; about 1 min"]
fn commits_from_before_replication_became_synchronous_count_as_lost() {
    loses_the_commits_of_an_asynchronous_interval(|_| {});
}

#[test]
#[ignore = "needs root, PostgreSQL and fence-agents; about 2 min"]
fn an_asynchronous_interval_outlasts_restarts_of_the_agent_and_the_server() {
    loses_the_commits_of_an_asynchronous_interval(|site| {
        assert!(site.quorate("automation pause --for 1h --reason test").0);
        site.stop_server(0);
        site.guarded.restart_agent(0);
        site.wait("the new agent reads the disk", || {
            !site.quorate("status").1.contains("commits wait")
        });
        site.wait("the server is back", || {
            drop(site.guarded.quorate_on(0, &["agent", "start-member"]));
            site.hosts().sql(&[0], "SELECT 1").is_some()
        });
        site.wait("the new agent reads it", || site.quorate("status").1.contains("commits wait"));
        assert!(site.quorate("automation resume --reason test").0);
    });
}

fn loses_the_commits_of_an_asynchronous_interval(afterwards: fn(&mut Site)) {
    let mut site = Site::start();
    let names = site.sql(0, "SHOW synchronous_standby_names");
    let says = |words: &str| site.quorate("status").1.contains(words);
    [1, 2].into_iter().for_each(|at| site.set(at, "primary_conninfo", ""));
    site.wait("commits wait", || says("commits wait"));
    site.set(0, "synchronous_standby_names", "");
    site.sql(0, "INSERT INTO t VALUES (1)");
    site.wait("the primary commits alone", || !says("commits wait"));
    site.set(0, "synchronous_standby_names", &names);
    site.wait("commits wait again", || says("commits wait"));
    afterwards(&mut site);
    site.decide(&format!("isolate-member {SWITCHOVER}"), &[]);
    let create = format!("proposal create failover {SWITCHOVER} --param to=n2 --reason test");
    let (is_done, shown) = site.quorate(&format!("{create} --approve --confirm=db"));
    assert!(!is_done && shown.contains("--accept-loss"), "{shown}");
}

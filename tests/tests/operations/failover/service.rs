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
fn the_superuser_is_admitted_only_from_the_present_members() {
    let site = Site::start();
    site.sql(0, "CREATE ROLE app LOGIN PASSWORD 'app'");
    let (path, network) = (site.path("quorate/agent-n3/member/pg_hba.conf"), &site.hosts().network);
    let written = std::fs::read_to_string(&path).expect("pg_hba.conf");
    // The harness has added the first line, for this test's own address.
    let (_, own) = written.split_once('\n').expect("lines");
    let stale = own.replace(&format!("{}/32", network.address(1)), "192.0.2.1/32");
    assert_ne!(stale, own);
    std::fs::write(&path, stale).expect("pg_hba.conf");
    site.wait("the agent of n3 reloads the file", || site.hosts().sql(&[2], "SELECT 1").is_none());
    assert!(!site.read("quorate/agent-n3/member/pg_hba.conf").contains("192.0.2.1"));
    let words = [&Hosts::program("psql"), "-Xw", "-d", &site.hosts().connection(&[2]), "-cSELECT"];
    let from_n2 = site.hosts().command(1, &words).env("PGPASSWORD", PASSWORD).output();
    assert!(from_n2.expect("psql runs").status.success());
    let app = format!("{} user=app password=app", site.hosts().connection(&[2]));
    let mut psql = std::process::Command::new(Hosts::program("psql"));
    let from_outside = psql.args(["-Xw", "-d", &app, "-cSELECT"]).output();
    assert!(from_outside.expect("psql runs").status.success());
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
        site.quorate(dry_run).1.contains("as a writer beside n1")
    });
}

#[test]
#[ignore = "needs root, PostgreSQL and fence-agents; about 3 min"]
fn an_idle_primary_with_slow_logins_keeps_its_power() {
    let site = Site::start();
    site.set(0, "pre_auth_delay", "8");
    let log = || site.guarded.deployment.agent_log("n2");
    site.wait("n2 refuses a failover", || log().contains("still receives the primary's log"));
    let silence =
        "SELECT clock_timestamp() - last_msg_receipt_time > '20 s' FROM pg_stat_wal_receiver";
    site.wait("the primary has nothing to send", || site.sql(1, silence) == "t");
    std::thread::sleep(Duration::from_secs(30));
    assert_eq!((site.read("n1.power"), site.newest("failover")), ("on".into(), String::new()));
}

#[test]
#[ignore = "needs root, PostgreSQL and fence-agents; about 2 min"]
fn a_standby_with_a_recovery_target_is_not_promoted() {
    let site = Site::start();
    // n3 would win a tie.
    site.set(2, "recovery_target_name", "never");
    site.stop_server(2);
    site.wait("status names the target", || {
        drop(site.guarded.quorate_on(2, &["agent", "start-member"]));
        site.quorate("status").1.contains("after its recovery_target_name")
    });
    site.sql(0, "INSERT INTO t VALUES (1)");
    let has_row = |at: u8| site.sql(at, "SELECT count(*) FROM t") == "1";
    site.wait("both standbys have the row", || has_row(1) && has_row(2));
    let dry_run = "proposal create failover member:n1 --param gate=closed --param to=n3";
    let shown = site.quorate(&format!("{dry_run} --reason test --dry-run")).1;
    assert!(shown.contains("n3 cannot be promoted"), "{shown}");
    site.lose_host(0);
    let shown = site.effective("failover");
    assert!(shown.contains("promoted n2"), "{shown}");
    assert!(has_row(1));
}

#[test]
#[ignore = "needs root, PostgreSQL and fence-agents; about 2 min"]
fn a_member_whose_timeline_number_was_used_twice_does_not_rejoin() {
    let site = Site::start();
    let switchover = "member:n1 --playbook quorate/agent-n1/playbooks/s43-switchover.toml";
    site.decide(&format!("isolate-member {switchover}"), &[]);
    site.decide(&format!("failover {switchover} --param to=n2"), &[]);
    // The end of an archive recovery promotes n1 to timeline 2 as well, in a copy that has no mark.
    let script = r#"cp -a "$1" twin && rm -f twin/recovery.conf && touch twin/recovery.signal &&
        echo 'INSERT INTO t VALUES (1)' |
        "$0" --single -D twin -c restore_command=false -c synchronous_standby_names= postgres &&
        cp -a twin/. "$1""#;
    let words = ["sh", "-c", script, &Hosts::program("postgres"), "quorate/agent-n1/member"];
    let promoted = site.hosts().command(0, &words).output().expect("postgres runs");
    assert!(site.path("quorate/agent-n1/member/pg_wal/00000002.history").exists(), "{promoted:?}");

    site.approve("unisolate-member member:n1 --accept-loss any", &["ben"]);
    site.wait("the rejoin fails", || {
        site.newest("unisolate-member").contains("another promotion has used the timeline number")
    });
    assert_eq!(site.hosts().sql(&[0], "SELECT 1"), None);
    assert_eq!(site.primaries(), ["n1", "n2"]);
}

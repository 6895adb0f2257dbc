//! Failovers of real PostgreSQL streaming replication, as `quorate init` sets it up.

use std::os::unix::fs::PermissionsExt as _;

use quorate_harness::namespaces::End;
use quorate_harness::postgres::{Hosts, MEMBERS};
use quorate_tests::manual::transcript;

use super::site::Site;

const EFFECTIVE: &str = "DECISION_STATE_EFFECTIVE";

fn insert(site: &Site, hosts: &[u8], rows: u32) {
    let statement = format!("INSERT INTO t SELECT generate_series(1, {rows})");
    site.hosts().write(hosts, &statement).unwrap_or_else(|| panic!("no write\n{}", site.logs()));
}

fn rows(site: &Site, at: u8) -> Option<u32> {
    site.hosts().sql(&[at], "SELECT count(*) FROM t")?.parse().ok()
}

/// Runs the gate of the first host, and returns its refusal.
fn refusal(site: &Site) -> String {
    let output = site.guarded.quorate_on(0, &["gate"]);
    assert!(!output.status.success(), "the gate is open: {}", transcript(&output));
    transcript(&output)
}

#[test]
#[ignore = "needs root, PostgreSQL, fence-agents and nftables; about 4 min"]
fn a_cut_off_primary_is_fenced_and_returns_only_by_a_decision_as_a_standby() {
    let mut site = Site::start();
    // n3, which would win a tie, misses acknowledged rows. Then the primary is cut off, alive.
    site.hosts().network.lose(End::Machine(0), End::Machine(2)).expect("nftables");
    insert(&site, &[0], 1_000);
    assert_eq!(rows(&site, 2), Some(0));
    assert_eq!(site.count(EFFECTIVE), 0);
    site.hosts().network.set_connected(0, false).expect("a link");

    site.wait("the failover", || site.count(EFFECTIVE) == 1);
    assert_eq!((site.read("n1.power"), site.read("route")), ("off".into(), "n2".into()));
    assert_eq!(site.guarded.standbys_of(1), "n3");
    let timeline = "SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8)";
    assert_eq!(site.hosts().sql(&[1], timeline).as_deref(), Some("00000002"));
    insert(&site, &[1, 2], 1);
    site.wait("n3 has every acknowledged row", || rows(&site, 2) == Some(1_001));

    // The host boots without any route, well within the age that a cached head may have.
    std::fs::write(site.path("n1.power"), "on").expect("a file");
    site.boot(0);
    let said = refusal(&site);
    assert!(said.contains("no statement from n2") || said.contains("isolated"), "{said}");
    // It reaches its peers, but no coordinator.
    site.hosts().network.heal();
    site.hosts().network.lose(End::Machine(0), End::Here).expect("nftables");
    site.hosts().network.set_connected(0, true).expect("a link");
    let (said, back) = (refusal(&site), "proposal create unisolate-member member:n1");
    assert!(said.contains("isolated n1") && said.contains(back), "{said}");
    // It reaches everything.
    site.hosts().network.heal();
    site.wait("its agent learns", || refusal(&site).contains("was isolated by decision"));
    assert!(refusal(&site).contains(back));
    assert!(!site.guarded.quorate_on(0, &["agent", "start-member"]).status.success());
    assert_eq!(rows(&site, 0), None);
    site.approve("restart member:n1", &[]);
    site.wait("no observer approves a restart", || {
        MEMBERS
            .iter()
            .all(|name| site.guarded.deployment.agent_log(name).contains("closed its gate"))
    });

    site.decide("unisolate-member member:n1", &[]);
    assert!(!site.quorate("status").1.contains("is isolated"));
    assert_eq!(site.guarded.standbys_of(1), "n1 n3");
    site.wait("n1 catches up", || rows(&site, 0) == Some(1_001));
    assert!(site.guarded.quorate_on(0, &["gate"]).status.success());
    assert_eq!(site.primaries(), ["n1", "n2"]);

    // Automation makes no second failover within the cooldown, and says when it will.
    site.hosts().network.set_connected(1, false).expect("a link");
    site.wait("the second failover waits", || {
        let list = site.guarded.deployment.json(&["proposal", "list"]);
        let mut all = list["proposals"].as_array().into_iter().flatten();
        let found = all.find(|one| one["kind"] == "failover" && one["target"] == "member:n2");
        let id = found.and_then(|one| one["id"].as_str());
        id.is_some_and(|id| {
            let shown = site.quorate(&format!("proposal show {id} -o json")).1;
            shown.contains("COOLDOWN") || shown.contains("BUDGET") || shown.contains("RATE_LIMITED")
        })
    });
    assert_eq!(site.read("n2.power"), "on");
    // Operators have a budget of their own.
    end_cooldowns(&site);
    site.decide("failover member:n2 --param gate=closed", &[]);
    insert(&site, &[0, 2], 1);
    assert_eq!(site.hosts().write(&[0, 2], "SELECT count(*) FROM t").as_deref(), Some("1002"));
    site.wait("a sample of the new primary", || site.primaries().len() > 2);
    assert_eq!(site.primaries(), ["n1", "n2", site.read("route").as_str()]);
}

#[test]
#[ignore = "needs root, PostgreSQL and fence-agents; about 2 min"]
fn the_plan_of_a_restore_is_refused_if_it_leaves_two_primaries() {
    let mut site = Site::start();
    let folder = site.guarded.deployment.path("coordinator-1");
    let config = format!("--config {}/coordinator.toml", folder.display());
    let early = site.path("early").display().to_string();
    let (is_done, said) = site.quorate(&format!("backup create {early}.backup {config}"));
    assert!(is_done, "{said}");
    site.lose_host(0);
    site.effective("failover");
    // The former primary's host returns, and its disk would still start as a primary.
    std::fs::write(site.path("n1.power"), "on").expect("a file");
    site.hosts().network.set_connected(0, true).expect("a link");
    site.boot(0);
    site.wait("its agent learns", || refusal(&site).contains("was isolated by decision"));

    (1..=3).for_each(|id| site.guarded.deployment.kill_coordinator(id));
    std::fs::remove_dir_all(folder.join("data")).expect("a store");
    let restore =
        format!("recover collect --backup {early}.backup {config} --out {early}.collection");
    let (is_done, said) = site.quorate(&restore);
    assert!(is_done, "{said}");
    let plan = |options: &str| {
        drop(std::fs::remove_file(format!("{early}.plan")));
        let (is_done, said) =
            site.quorate(&format!("recover plan {early}.collection --out {early}.plan{options}"));
        (is_done, said.split_whitespace().collect::<Vec<_>>().join(" "))
    };
    site.wait("a plan without the isolation is refused", || !plan(" --keep gate:db/n1").0);
    let (_, said) = plan(" --keep gate:db/n1");
    assert!(said.contains("could each take the writes of db"), "{said}");
    let (is_done, said) = plan("");
    assert!(is_done && said.contains("The settlement ends db/n1. At "), "{said}");
    // Once that host is off, the operators attest instead.
    site.lose_host(0);
    let (is_done, said) = plan(" --keep gate:db/n1");
    assert!(is_done && said.contains("unknown: agent n1"), "{said}");
}

#[test]
#[ignore = "needs root, PostgreSQL and fence-agents; about 3 min"]
fn without_a_fence_nothing_is_promoted_until_two_operators_attest() {
    let site = Site::start();
    insert(&site, &[0], 10);
    // The device answers `status`, and fails to switch.
    let read_only = std::fs::Permissions::from_mode(0o444);
    std::fs::set_permissions(site.path("n1.power"), read_only).expect("a file");
    site.hosts().network.set_connected(0, false).expect("a link");
    site.wait("both attempts of the playbook are made", || {
        let list = site.guarded.deployment.json(&["decision", "list"]);
        let all = list["decisions"].as_array().into_iter().flatten();
        all.filter(|one| one["kind"] == "failover").count() == 2
    });
    // An attempt that is not claimed yet would yield to the operators, and be made again after their fence.
    site.wait("the second attempt ends", || site.logs().contains("2-failover.json"));
    assert!(site.logs().contains("fence_dummy off ended with"), "{}", site.logs());
    assert_eq!(site.hosts().write(&[1, 2], "SELECT 1"), None);
    assert_eq!((site.primaries(), site.count(EFFECTIVE)), (vec!["n1"], 0));

    site.hosts().power_off(0);
    site.decide("isolate-member member:n1 --param gate=closed --param attest=unplugged", &["ben"]);
    end_cooldowns(&site);
    site.decide("failover member:n1 --param gate=closed --param to=n2", &[]);
    insert(&site, &[1], 1);
    assert_eq!((rows(&site, 1), site.read("route")), (Some(11), "n2".into()));
    assert_eq!(site.primaries(), ["n1", "n2"]);
    let status = site.quorate("status").1;
    assert_eq!(status.matches("create unisolate-member member:n1").count(), 1, "{status}");
    let list = site.guarded.deployment.json(&["decision", "list", "--kind", "failover"]);
    let show =
        format!("decision show {}", list["decisions"][0]["token"].as_str().expect("a token"));
    site.wait("the decision names the new primary", || {
        site.quorate(&show).1.contains("promoted n2")
    });
}

#[test]
#[ignore = "needs root, PostgreSQL and fence-agents; about 1 min"]
fn a_standby_that_is_lost_during_a_switchover_is_not_taken_for_the_primary() {
    let site = Site::start();
    let step = "member:n1 --playbook quorate/agent-n1/playbooks/s43-switchover.toml";
    site.decide(&format!("isolate-member {step}"), &[]);
    // n3 may be the only standby that has the last commits.
    site.hosts().network.set_connected(2, false).expect("a link");
    let log = || site.guarded.deployment.agent_log("n2");
    site.wait("n2 misses n3", || log().contains(r#""member":"n3","reading":"unreachable""#));
    let (_, said) = site
        .quorate(&format!("proposal create failover {step} --param to=n2 --reason test --dry-run"));
    assert!(said.contains("n3 does not answer"), "{said}");
    assert!(!log().contains(r#""target":"member:n3","signal":"primary-lost""#), "{}", log());

    site.hosts().network.set_connected(2, true).expect("a link");
    site.decide(&format!("failover {step} --param to=n2"), &[]);
    insert(&site, &[1], 1);
    assert_eq!(site.read("n3.power"), "on");
}

#[test]
#[ignore = "needs root, PostgreSQL and fence-agents; about 1 min"]
fn the_executor_of_a_failover_waits_longer_for_a_standby_than_a_probe_does() {
    let site = Site::start();
    let step = "member:n1 --playbook quorate/agent-n1/playbooks/s43-switchover.toml";
    site.decide(&format!("isolate-member {step}"), &[]);
    site.set(2, "pre_auth_delay", "6");
    let (_, said) = site
        .quorate(&format!("proposal create failover {step} --param to=n2 --reason test --dry-run"));
    assert!(said.contains("n2 is next"), "{said}");
}

#[test]
#[ignore = "needs root, PostgreSQL and fence-agents; about 1 min"]
fn a_lost_region_is_fenced_and_operators_activate_the_last_standby() {
    let site = Site::start();
    insert(&site, &[0], 10);
    site.wait("n3 has the rows", || rows(&site, 2) == Some(10));
    for at in [0, 1] {
        site.hosts().network.set_connected(at, false).expect("a link");
    }
    // No standby will be left to confirm a commit.
    for statement in ["ALTER SYSTEM SET synchronous_standby_names = ''", "SELECT pg_reload_conf()"]
    {
        site.hosts().sql(&[2], statement).expect("n3 answers");
    }
    let playbook = "--playbook quorate/agent-n3/playbooks/s21-activate-standby-region.toml";
    let action = format!("activate-region region:west {playbook} --param lost=n1,n2");
    site.decide(&action, &["ben", "chen"]);
    assert_eq!(["n1.power", "n2.power", "route"].map(|it| site.read(it)), ["off", "off", "n3"]);
    insert(&site, &[2], 1);
    assert_eq!(rows(&site, 2), Some(11));
    site.wait("a sample of the new primary", || site.primaries().len() > 1);
    assert_eq!(site.primaries(), ["n1", "n3"]);
}

#[test]
#[ignore = "needs root, PostgreSQL and fence-agents; about 2 min"]
fn activating_a_region_fences_a_primary_that_still_works() {
    let site = Site::start();
    insert(&site, &[0], 10);
    let playbook = "--playbook quorate/agent-n2/playbooks/s21-activate-standby-region.toml";
    let action = format!("activate-region region:west {playbook} --param lost=n1");
    site.decide(&action, &["ben", "chen"]);
    assert_eq!(site.read("n1.power"), "off");
    insert(&site, &[1, 2], 1);
    let route = site.read("route");
    site.wait("a sample of the new primary", || site.primaries().len() > 1);
    assert_eq!(site.primaries(), ["n1", route.as_str()]);
    assert_eq!(site.hosts().write(&[1, 2], "SELECT count(*) FROM t").as_deref(), Some("11"));
}

#[test]
#[ignore = "needs root, PostgreSQL and fence-agents; about 2 min"]
fn a_member_that_was_started_by_hand_is_stopped_once_isolated_and_its_device_cuts_its_power() {
    let mut site = Site::start();
    // Somebody restarts n3 by hand, so that its agent no longer knows the process.
    let pg_ctl = Hosts::program("pg_ctl");
    let restart = ["env", "-Cquorate/agent-n3", &pg_ctl, "restart", "-Dmember", "-lby-hand.log"];
    let output = site.hosts().command(2, &restart).output().expect("pg_ctl");
    assert!(output.status.success(), "{}", transcript(&output));
    let isolate =
        "isolate-member member:n3 --playbook quorate/agent-n1/playbooks/s2-isolate-member.toml";
    site.approve(isolate, &[]);
    site.wait("the isolation does not take", || {
        site.guarded.deployment.agent_log("n3").contains("\"reported\"")
    });
    assert!(site.logs().contains("its address still accepts connections"), "{}", site.logs());
    assert_eq!(site.count(EFFECTIVE), 0);
    site.wait("its gate is closed, so its agent stops it all the same", || {
        site.guarded.deployment.agent_log("n3").contains("started past its closed gate")
            && rows(&site, 2).is_none()
    });

    site.decide(&format!("{isolate} --executor n1"), &[]);
    assert_eq!((site.read("n3.power"), rows(&site, 2)), ("off".into(), None));
    insert(&site, &[0], 1);

    end_cooldowns(&site);
    site.decide("unisolate-member member:n3 --executor n1", &[]);
    assert_eq!(site.read("n3.power"), "on");
    site.boot(2);
    site.wait("automation restarts n3, which catches up", || rows(&site, 2) == Some(1));
    assert_eq!(site.primaries(), ["n1"]);
}

#[test]
#[ignore = "needs root, PostgreSQL and fence-agents"]
fn a_member_without_data_returns_only_after_the_copy_that_its_preflight_names() {
    let site = Site::start();
    insert(&site, &[0], 10);
    let playbook = "--playbook quorate/agent-n1/playbooks/s2-isolate-member.toml";
    site.decide(&format!("isolate-member member:n3 {playbook}"), &[]);
    std::fs::remove_dir_all(site.path("quorate/agent-n3/member")).expect("the data directory");
    let dry_run = "proposal create unisolate-member member:n3 --reason test --dry-run";
    site.wait("the return is refused", || site.quorate(dry_run).1.contains("pg_basebackup"));
    site.wait("status names the copy", || site.quorate("status").1.contains("setup-member.sh"));

    let copy = ["sh", "quorate/agent-n3/setup-member.sh", "standby"];
    let output = site.hosts().command(2, &copy).output().expect("sh runs");
    assert!(output.status.success(), "{}", transcript(&output));
    end_cooldowns(&site);
    site.decide("unisolate-member member:n3", &[]);
    assert_eq!(rows(&site, 2), Some(10));
}

#[test]
#[ignore = "needs root, PostgreSQL and fence-agents"]
fn automation_does_not_restart_a_standby_without_data() {
    let site = Site::start();
    // The server ends by itself within a minute, once it misses its lock file.
    std::fs::remove_dir_all(site.path("quorate/agent-n3/member")).expect("the data directory");
    site.wait("status names the cause and the copy", || {
        let said = site.quorate("status").1;
        ["✖ down", "The disk of n3 is emptied", "setup-member.sh"]
            .iter()
            .all(|it| said.contains(it))
    });
    // Automation restarts a crashed member in half of this time.
    std::thread::sleep(std::time::Duration::from_secs(30));
    let list = site.guarded.deployment.json(&["decision", "list"]);
    // Agents propose no restart if n3 has a recorded position. Without one, the agent of n3 declines it.
    for decision in list["decisions"].as_array().expect("decisions") {
        assert_eq!(decision["state"], "DECISION_STATE_NONE", "{decision}");
        assert!(decision["cause"].to_string().contains("holds no data"), "{decision}");
    }
    assert!(!site.path("quorate/agent-n3/member").exists());
}

#[test]
#[ignore = "needs root, PostgreSQL and fence-agents; about 1 min"]
fn a_stolen_login_is_revoked_and_a_mistyped_one_is_refused() {
    let site = Site::start();
    site.hosts().write(&[0], "CREATE ROLE stolen LOGIN; CREATE ROLE fresh LOGIN").expect("roles");
    let mistyped =
        "proposal create revoke-key login:app --param old-key=stolem --reason test --dry-run";
    let (_, said) = site.quorate(mistyped);
    assert!(said.contains("stolem is not a valid key"), "{said}");
    site.decide(
        "revoke-key login:app --param old-key=stolen --param new-key=fresh",
        &["ben", "chen"],
    );
    let logins = "SELECT string_agg(rolname, ' ' ORDER BY rolname) FROM pg_roles WHERE rolcanlogin";
    assert_eq!(site.hosts().sql(&[0], logins).as_deref(), Some("fresh postgres"));
}

/// Acknowledges every decision, which ends its cooldown.
fn end_cooldowns(site: &Site) {
    let list = site.guarded.deployment.json(&["decision", "list"]);
    for decision in list["decisions"].as_array().expect("decisions") {
        let number = decision["number"].to_string().replace('"', "");
        let (is_done, said) = site.quorate(&format!("decision ack {number} --comment test"));
        assert!(is_done, "{said}\n{list}");
    }
}

#[test]
#[ignore = "needs root, PostgreSQL and fence-agents; about 2 min"]
fn an_older_primary_starts_only_when_a_restart_adopts_its_data() {
    let site = Site::start();
    let on_primary = |script: &str| {
        let script = format!("cd quorate/agent-n1 && {script}");
        let output = site.hosts().command(0, &["sh", "-c", &script]).output().expect("sh runs");
        assert!(output.status.success(), "{}", transcript(&output));
    };
    let agent = |at: u8, words: &[&str]| {
        let words = [&["agent"], words].concat();
        site.wait(&words.join(" "), || site.guarded.quorate_on(at, &words).status.success());
    };
    // Without standbys no failover competes, and commits must not wait for one.
    site.set(0, "synchronous_standby_names", "");
    insert(&site, &[0], 10);
    let hold = ["hold", "--reason", "test", "--wait"];
    [1, 2, 0].into_iter().for_each(|at| agent(at, &hold));
    on_primary("cp -a member older");
    agent(0, &["release", "--wait"]);
    agent(0, &["start-member"]);
    site.wait("the primary is back", || rows(&site, 0) == Some(10));
    insert(&site, &[0], 1_000);
    let flushed = site.sql(0, "SELECT pg_current_wal_flush_lsn() - '0/0'").parse::<u64>();
    let flushed = flushed.expect("a position");
    site.wait("the agent has saved its mark", || {
        let memory = site.read("quorate/agent-n1/data/reading.state");
        let mark = memory.lines().find(|line| line.starts_with("mark "));
        mark.and_then(|line| line.split(' ').nth(4)?.parse::<u64>().ok()) >= Some(flushed)
    });
    agent(0, &hold);
    on_primary("mv member newer && mv older member");
    agent(0, &["release", "--wait"]);
    assert!(refusal(&site).contains("rolled back"));

    site.approve("restart member:n1 --param planned=yes --accept-loss any", &["ben"]);
    site.wait("the older data serves", || rows(&site, 0) == Some(10));
    insert(&site, &[0], 1);
}

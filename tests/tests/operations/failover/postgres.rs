//! Failovers of real PostgreSQL streaming replication, as `quorate init` sets it up.

use std::os::unix::fs::PermissionsExt as _;

use quorate_harness::namespaces::End;

use super::site::{Site, text};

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
    assert!(!output.status.success(), "the gate is open: {}", text(&output));
    text(&output)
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
    assert!(refusal(&site).contains("isolated n1"));
    // It reaches everything.
    site.hosts().network.heal();
    site.wait("its agent learns", || refusal(&site).contains("unisolate-member member:n1"));
    assert!(!site.guarded.quorate_on(0, &["agent", "start-member"]).status.success());
    assert_eq!(rows(&site, 0), None);

    site.decide("unisolate-member member:n1", &[]);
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
    assert!(site.logs().contains("fence_dummy off ended with"), "{}", site.logs());
    assert_eq!(site.hosts().write(&[1, 2], "SELECT 1"), None);
    assert_eq!((site.primaries(), site.count(EFFECTIVE)), (vec!["n1"], 0));

    site.hosts().power_off(0);
    site.decide("isolate-member member:n1 --param gate=closed --param attest=unplugged", &["ben"]);
    end_cooldown(&site);
    site.decide("failover member:n1 --param gate=closed --param to=n2", &[]);
    insert(&site, &[1], 1);
    assert_eq!((rows(&site, 1), site.read("route")), (Some(11), "n2".into()));
    assert_eq!(site.primaries(), ["n1", "n2"]);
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
fn a_member_is_isolated_and_brought_back_by_its_device_and_a_login_is_revoked() {
    let mut site = Site::start();
    let playbook = "--playbook quorate/agent-n1/playbooks/s2-isolate-member.toml";
    site.decide(&format!("isolate-member member:n3 {playbook} --executor n1"), &[]);
    assert_eq!((site.read("n3.power"), rows(&site, 2)), ("off".into(), None));
    insert(&site, &[0], 1);

    end_cooldown(&site);
    site.decide("unisolate-member member:n3 --executor n1", &[]);
    assert_eq!(site.read("n3.power"), "on");
    site.boot(2);
    let started = site.guarded.quorate_on(2, &["agent", "start-member"]);
    assert!(started.status.success(), "{}", text(&started));
    site.wait("n3 catches up", || rows(&site, 2) == Some(1));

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
    assert_eq!(site.primaries(), ["n1"]);
}

/// Acknowledges the newest isolation, which ends its cooldown.
fn end_cooldown(site: &Site) {
    let list = site.guarded.deployment.json(&["decision", "list"]);
    let mut all = list["decisions"].as_array().into_iter().flatten();
    let found = all.find(|one| one["kind"] == "isolate-member").expect("an isolation");
    let number = found["number"].to_string().replace('"', "");
    let (is_done, said) = site.quorate(&format!("decision ack {number} --comment test"));
    assert!(is_done, "{said}\n{list}");
}

//! A former primary that is started by hand, while its agent is stopped.

use std::process::Output;

use quorate_harness::postgres::Hosts;
use quorate_tests::manual::transcript;

use super::site::Site;

const MARK: &str = "quorate/agent-n1/member/recovery.conf";

fn start_by_hand(site: &Site) -> Output {
    let pg_ctl = Hosts::program("pg_ctl");
    let start = ["env", "-Cquorate/agent-n1", &pg_ctl, "start", "-Dmember", "-lby-hand.log"];
    let address = format!("--options=-h {}", site.hosts().network.address(0));
    site.hosts().command(0, &start).arg(address).output().expect("pg_ctl")
}

fn status_has(site: &Site, words: &str) -> bool {
    site.quorate("status -o json").1.contains(words)
}

#[test]
#[ignore = "needs root, PostgreSQL and fence-agents; about 3 min"]
fn a_replaced_primary_refuses_a_start_by_hand_and_is_reported_if_it_runs_unmarked() {
    let mut site = Site::start();
    site.lose_host(0);
    site.effective("failover");
    std::fs::write(site.path("n1.power"), "on").expect("a file");
    site.hosts().network.set_connected(0, true).expect("a link");
    site.boot(0);
    site.wait("its agent marks it, and reads its disk", || {
        site.path(MARK).exists()
            && site.read("quorate/agent-n1/data/member.shut-out").contains("position")
    });
    site.hosts().power_off(0);
    assert!(!start_by_hand(&site).status.success());
    assert!(site.read("quorate/agent-n1/by-hand.log").contains("recovery.conf"));
    assert!(!status_has(&site, "two-writers"), "{}", site.logs());

    // Somebody deletes the mark. Only the other agents' probes can see the second primary.
    std::fs::remove_file(site.path(MARK)).expect("the mark");
    let started = start_by_hand(&site);
    assert!(started.status.success(), "{}", transcript(&started));
    site.sql(0, "SET synchronous_commit = local; INSERT INTO t VALUES (1)");
    site.wait("the split is reported", || status_has(&site, "it is split: n1"));

    // Its agent stops it, and the split stays reported until a decision has dealt with that data.
    site.boot(0);
    site.wait("its disk shows the split", || status_has(&site, "it was split: n1"));
    assert!(site.path(MARK).exists());
    site.decide("unisolate-member member:n1 --accept-loss any", &["ben"]);
    site.wait("the split is over", || !status_has(&site, "two-writers"));
    assert!(!site.path(MARK).exists());
    assert_eq!(site.sql(0, "SELECT pg_is_in_recovery()"), "t");
}

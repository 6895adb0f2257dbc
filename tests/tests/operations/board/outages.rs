//! The board through a cut stream, a stale replica, amendments, a lost quorum and its recovery.

use quorate_attest::charter::Version;
use quorate_harness::browser::Browser;
use quorate_tests::deployment::Options;
use quorate_tests::ports;
use quorate_tests::scenario::WITHIN;
use serde_json::json;

use super::{Site, assert_has, id};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs chromium"]
async fn the_board_stays_useful_and_verified_through_outages() {
    let mut site = Site::start(Options { rules: Version::V4, ..Options::of(3) }).await;
    let listen = format!("127.0.0.1:{}", ports::block(1));
    let (mut board, mut browser) = (site.board(&["--listen", &listen]), site.browser());
    let confirm = format!("--confirm={}", site.deployment.network);
    browser.open(&board.url("/"));
    browser.eval(
        "window.ids = []; document.body.addEventListener('entry', (it) => ids.push(it.detail))",
    );
    site.halt(1);
    assert_eq!(browser.badge(&site.cluster, "1.1"), "verified");
    browser.wait("ids.length === 2");

    // The stream is cut while the charter is raised to the newest rules, and a decision follows.
    drop(board);
    browser.wait_for_text(&id("connection"), "No coordinator answers");
    assert_has(&browser.text(&id("decision")), &["halt service:s1"]);
    site.run("o1", "upgrade --out @next.charter");
    for operator in ["o1", "o2", "o3"] {
        let sign = format!("sign --out - --key @operators/{operator}/key.pem @next.charter");
        site.save(operator, &sign, &format!("{operator}.note"));
    }
    site.run("o1", &format!("submit @o1.note @o2.note @o3.note {confirm}"));
    site.halt(2);
    board = site.board(&["--listen", &listen]);
    assert_eq!(browser.wait("ids.length >= 5 && ids"), json!([1, 2, 3, 4, 5]));
    assert_eq!(browser.badge(&site.cluster, "1.2"), "verified");
    browser.wait("document.getElementById('lost').hidden");

    stale_replica(&mut site, &mut browser).await;

    // Coordinator 1 answered so far. Only 2 remains.
    browser.open(&board.url("/"));
    site.deployment.kill_coordinators(&[1, 3]);
    browser.wait_for_text(&id("mode"), "NO QUORUM");
    browser.open(&board.url("/"));
    assert_has(
        &browser.text(&id("no-quorum")),
        &["Coordinator 2 has no contact", "quorate doctor"],
    );
    assert_has(&browser.text(&id("data-age")), &["Coordinator 2, ", "s ago"]);
    assert_has(&browser.text(&id("tile")), &["n1", "n2", "n3"]);
    assert_eq!(browser.badge(&site.cluster, "1.3"), "verified");

    let config = "--config @coordinator-2/coordinator.toml";
    site.run("o1", &format!("recover collect {config} --out @collection"));
    site.run("o1", "recover plan @collection --out @plan");
    for operator in ["o1", "o2"] {
        site.run(operator, &format!("sign @plan {confirm}"));
    }
    site.run("o1", &format!("recover apply @plan {config}"));
    site.run("o1", "recover verify @plan --wait=120s");
    site.halt(4);
    for token in ["2.4", "1.3", "1.1"] {
        assert_eq!(browser.badge(&site.cluster, token), "verified", "{}", browser.text("main"));
    }

    site.deployment.kill_coordinators(&[2]);
    browser.open(&board.url("/"));
    assert_has(&browser.text("main"), &["no coordinator could be reached", "quorate doctor"]);
    assert_eq!(browser.take_errors(), [""; 0]);
}

/// Cuts coordinator 3 off from the leader, and lets it miss decision 3.
async fn stale_replica(site: &mut Site, browser: &mut Browser) {
    site.deployment.certified(6).await;
    let endpoints: Vec<_> =
        site.deployment.endpoints().iter().map(|it| format!("{}={}", it.id, it.address)).collect();
    let third = &mut site.deployment.coordinators.get_mut(&3).expect("coordinator 3").process;
    // After a kill it may not know that its newest entries are committed, and would show no head.
    third.stop(WITHIN).await;
    third.runs_with(&[("QUORATE__PEER_LISTEN", format!("127.0.0.1:{}", ports::block(1)))]);
    third.start();
    site.deployment.leader().await;
    site.halt(3);
    let alone = site.board(&["--endpoints", &endpoints[2]]);
    browser.open(&alone.url("/"));
    browser.wait_for_text(&id("no-quorum"), "Coordinator 3 has no contact");
    browser.wait_for_text(&id("data-age"), "Coordinator 3, last certified");
    let decisions = browser.text(&id("decision"));
    assert!(decisions.contains("service:s2") && !decisions.contains("service:s3"), "{decisions}");
    let first_stale = site.board(&["--endpoints", &format!("{},{}", endpoints[2], endpoints[0])]);
    browser.open(&first_stale.url("/"));
    browser.wait_for_text(&id("decision"), "service:s3");
    assert_has(&browser.text(&id("data-age")), &["Coordinator 1"]);
}

//! The first screen while a real etcd has lost its quorum, and the cost of the vote that ends that.

use quorate_harness::board::Board;
use quorate_harness::browser::Browser;
use quorate_tests::binary;
use quorate_tests::etcd_stage::Stage;

use super::pages::screenshot;
use super::{assert_has, id};

/// Checks that the verdict, with its start and its command, needs no scrolling on a phone or a desktop.
fn assert_outage_is_first(browser: &mut Browser, cluster: &str, name: &str) {
    let headline = format!("{cluster} is not serving");
    browser.wait_for_text(&id("verdict"), &headline);
    browser.wait_for_text(&id("verdict"), "n2 and n3");
    browser.wait_for_text("#verdicts code", &format!("quorate declare-dead {cluster}"));
    browser.wait_for_text("#verdicts time", " ago");
    assert_has(browser.eval("document.title").as_str().expect("a title"), &[&headline]);
    for (width, height) in [(390, 844), (1280, 800)] {
        browser.resize(width, height);
        let bottom = "document.querySelector('#verdicts .command').getBoundingClientRect().bottom";
        assert_eq!(browser.eval(&format!("{bottom} <= innerHeight")), true, "{width}");
        assert_eq!(browser.eval("document.documentElement.scrollWidth"), width);
        screenshot(browser, &format!("{name}-{width}"));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs chromium and etcd"]
async fn the_first_screen_says_what_is_down_and_a_vote_shows_its_cost() {
    let mut stage = Stage::start(2_000).await;
    let (root, cluster) = (stage.deployment.root.clone(), stage.deployment.cluster.to_string());
    let config = root.join("config.toml");
    let board = Board::serve(&binary::quorate(), &config, &[], &root.join("board.log"));
    let mut browser = Browser::start(&root);
    browser.open(&board.url("/"));
    browser.wait_for_text(&id("verdict"), &format!("{cluster} is serving"));

    // The page stays open, so the verdict and the title arrive as updates.
    for member in ["n2", "n3"] {
        stage.deployment.agents.get_mut(member).expect("an agent").process.kill();
        stage.deployment.lose(member).await;
    }
    assert_outage_is_first(&mut browser, &cluster, "outage");

    let mut declare = stage.declaration("n1", &["n2", "n3"]);
    declare.push("--accept-loss=5000+unknown".to_owned());
    let proposal = stage.open(&declare).await;
    let cost = [
        "n2 (attested: powered-off), n3 (attested: powered-off)",
        "up to 5000 revisions",
        "n1 at ",
    ];
    browser.wait_for_text(&format!("#grave {}", id("cost")), "n1 at ");
    assert_has(&browser.text(&id("cost")), &cost);
    assert_has(&browser.text("#grave"), &["quorate vote approve"]);
    assert_outage_is_first(&mut browser, &cluster, "vote");
    browser.open(&board.url(&format!("/proposals/{proposal}")));
    assert_has(&browser.text(&id("cost")), &cost);
    let asked = stage.deployment.quorate("o2", &["vote", "approve", &proposal]);
    assert_eq!(asked.status.code(), Some(6), "{asked:?}");
    assert_has(&String::from_utf8_lossy(&asked.stderr), &cost);

    stage.deployment.kill_coordinators(&[2, 3]);
    browser.open(&board.url("/"));
    browser.wait_for_text(&id("mode"), "NO QUORUM");
    assert_outage_is_first(&mut browser, &cluster, "no-quorum");
    let card = browser.text("#grave");
    assert!(card.contains(cost[0]) && !card.contains("quorate vote"), "{card}");
    assert_eq!(browser.take_errors(), [""; 0]);
}

//! The pages as an operator sees them, from a vote to its outcome, and under every browser setting.
//!
//! With `QUORATE_SCREENSHOTS=DIR`, the test saves the pages that it visits there.

use std::path::Path;

use quorate_harness::board::Board;
use quorate_harness::browser::{Browser, OTHER_HOST};
use quorate_tests::deployment::Options;
use quorate_tests::settings::Budgets;
use serde_json::json;

use super::{Site, assert_has, id};

const MARKUP: &str = "<script>window.ran=1</script>";

pub(super) fn screenshot(browser: &mut Browser, name: &str) {
    if let Some(folder) = std::env::var_os("QUORATE_SCREENSHOTS") {
        browser.screenshot(&Path::new(&folder).join(format!("{name}.png")));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs chromium"]
async fn an_operator_follows_a_decision_in_any_browser_setting() {
    let budgets = Budgets::OneGlobal { period_ms: 3_600_000 };
    let mut site = Site::start(Options { budgets, ..Options::of(3) }).await;
    let (board, mut browser) = (site.board(&[]), site.browser());
    browser.open(&board.url("/"));
    browser.wait_for_text(&id("mode"), "AUTOMATIC");
    assert_has(&browser.text("main"), &["No remediation in effect", "k = 2 of 3: crash-safe"]);
    browser.wait_for_text("#coordinators", "can lose 1 more");

    vote_by_the_shown_command(&site, &mut browser);
    // The page stays open: everything below arrives as an update.
    let second = site.propose(MARKUP, &format!("Jürgen says {MARKUP}"));
    site.run("o2", &format!("vote approve {second} --confirm"));
    site.run("o3", "automation pause --reason CHG-1234 --for 2h");
    site.deployment.members.get_mut("n3").expect("n3").kill();
    browser.wait_for_text(&id("mode"), "PAUSED by o3");
    browser.wait_for_text(&id("waiting-for"), "Next allowed in ");
    browser.wait_for_text(&id("next-allowed"), "Next allowed in ");
    browser.wait_for_text(&id("tile"), "down");
    assert!(browser.text(&id("tile")).starts_with("n3"), "problems come first");
    assert_has(
        &browser.text(&id("proposal")),
        &[&format!("halt {MARKUP}"), "Jürgen says <script>"],
    );
    assert_eq!(browser.eval("window.ran ?? document.scripts.length - 1"), 0);
    let countdown =
        format!("document.querySelector('{} time span').textContent", id("next-allowed"));
    browser.eval("document.getElementById('pause').click()");
    browser.wait_for_text(&id("connection"), "Updates are paused");
    let before = browser.eval(&countdown);
    browser.wait(&format!("{countdown} !== {before}"));

    follow_the_links(&site, &board, &mut browser);
    without_sight_or_mouse(&board, &mut browser);
    without_a_pin(&site, &mut browser);
    assert_eq!(browser.take_errors(), [""; 0]);
    browser.eval("document.body.append(Object.assign(document.createElement('script'), { text: 'window.ran = 1' }))");
    assert!(browser.eval("window.ran").is_null(), "the policy blocks inline scripts");

    browser.call("Emulation.setScriptExecutionDisabled", json!({ "value": true }));
    browser.open(&board.url("/"));
    let page = browser.text("body");
    assert_has(
        &page,
        &["PAUSED by o3", "halt service:s1", "effective", "Next allowed in ", "down"],
    );
    assert_eq!(browser.text(&id("badge")), "✔ verified on this host");
    assert!(!page.contains("Copy") && !page.contains("verified"), "{page}");
}

/// Opens decision 1, and runs the command that the board shows for the missing vote.
fn vote_by_the_shown_command(site: &Site, browser: &mut Browser) {
    let hold = site.deployment.root.join("effects-n1.hold");
    std::fs::write(&hold, "").expect("a file");
    site.propose("service:s1", "the indexer corrupts blocks");
    browser.wait_for_text(&id("proposal"), "Approvals: 1, needed: 2");
    assert_has(&browser.text(&id("proposal")), &["o2, o3", "Expires\nin "]);
    screenshot(browser, "vote");
    let commands = browser.text(&format!("{} code", id("proposal")));
    let command = commands.lines().next().and_then(|line| line.strip_prefix("quorate "));
    site.run("o1", &format!("{} --confirm", command.expect("a command")));
    browser.wait_for_text(&id("action"), "n1: claimed");
    assert_has(&browser.text(&id("action")), &["halt service:s1", "Fencing token 1.1", "Deadline"]);
    assert_eq!(browser.badge(&site.cluster, "1.1"), "verified");
    screenshot(browser, "action");
    std::fs::remove_file(hold).expect("the file");
    browser.wait_for_text(&id("decision"), "effective");
}

fn click(browser: &mut Browser, selector: &str) {
    browser.eval(&format!(
        "window.isLeft = true; document.querySelector({}).click()",
        json!(selector)
    ));
    browser.wait("!window.isLeft && 'ready' in document.body.dataset");
}

fn follow_the_links(site: &Site, board: &Board, browser: &mut Browser) {
    browser.open(&board.url("/log"));
    assert_eq!(browser.badge(&site.cluster, "1.1"), "verified");
    screenshot(browser, "log");
    browser.eval("document.querySelector('[name=q]').value = 'CORRUPTS indexer'");
    click(browser, "[role=search] button");
    assert_eq!(browser.text(&format!("{} .token", id("entry"))), "#1");
    click(browser, &format!("{} a", id("entry")));
    assert_eq!(browser.text(&id("vote")).matches("✔ verified").count(), 2);
    assert_has(
        &browser.text(&id("timeline")),
        &["o1, o2 approved", "Certified", "Started by n1", "effective"],
    );
    screenshot(browser, "entry");
    let acknowledge = browser.text(&format!("#entry {} code", id("command")));
    site.run("o3", acknowledge.strip_prefix("quorate ").expect("a command"));
    browser.wait_for_text(&id("timeline"), "Acknowledged by o3");
    click(browser, "a[href^='/proposals/']");
    assert_has(&browser.text("main"), &["the indexer corrupts blocks", "Decided with token 1.1"]);
    click(browser, "a[href^='/incidents/']");
    assert_has(&browser.text(&id("timeline")), &["Decided with token 1.1", "Outcome: effective"]);
    screenshot(browser, "incident");
}

/// Returns the lowest WCAG contrast ratio of any visible text.
const CONTRAST: &str = r"(() => {
  const canvas = new OffscreenCanvas(1, 1).getContext('2d', { willReadFrequently: true });
  const light = (colour) => {
    canvas.fillStyle = colour;
    canvas.fillRect(0, 0, 1, 1);
    const [r, g, b] = [...canvas.getImageData(0, 0, 1, 1).data].map((it) => ((it / 255 + 0.055) / 1.055) ** 2.4);
    return 0.2126 * r + 0.7152 * g + 0.0722 * b + 0.05;
  };
  const behind = (it) => /^rgba.*, 0[)]$/.test(getComputedStyle(it).backgroundColor)
    ? behind(it.parentElement) : getComputedStyle(it).backgroundColor;
  const shown = [...document.querySelectorAll('body *')].filter((it) => it.innerText?.trim());
  const ratios = shown.map((it) => light(getComputedStyle(it).color) / light(behind(it)));
  return Math.min(...ratios.map((it) => Math.max(it, 1 / it)));
})()";

/// Phone width, dark mode, reduced motion, no colours, and the keyboard alone.
fn without_sight_or_mouse(board: &Board, browser: &mut Browser) {
    let words =
        "[...new Set(document.body.innerText.match(/[a-z✔✖▲●○]{3,}|[✔✖▲●○]/gi))].sort().join(' ')";
    for path in ["/log/1", "/log", "/members", "/incidents", "/drills", "/help", "/"] {
        browser.open(&board.url(path));
        browser.wait("'ready' in document.body.dataset");
        browser.eval("document.getElementById('pause').click()");
        let wide = browser.eval(words);
        browser.resize(360, 740);
        assert_eq!(browser.eval("document.documentElement.scrollWidth"), 360, "{path}");
        assert_eq!(browser.eval(words), wide, "{path}");
        browser.resize(1280, 900);
    }
    let wide = browser.eval(words);
    let mut backgrounds = Vec::new();
    for feature in [
        ("prefers-color-scheme", "light"),
        ("prefers-color-scheme", "dark"),
        ("prefers-reduced-motion", "reduce"),
        ("forced-colors", "active"),
    ] {
        browser.prefer(&[feature]);
        assert_eq!(browser.eval(words), wide, "{feature:?}");
        let contrast = browser.eval(CONTRAST);
        assert!(contrast.as_f64() >= Some(4.5), "{feature:?}: {contrast}");
        assert_eq!(browser.eval("document.getAnimations().length"), 0);
        backgrounds.push(browser.eval("getComputedStyle(document.body).backgroundColor"));
        screenshot(browser, feature.1);
    }
    assert_ne!(backgrounds[0], backgrounds[1]);
    browser.prefer(&[]);
    let have_signs = "[...document.querySelectorAll('.chip, .badge')].every((it) => /^[✔✖▲●○] \\w/.test(it.innerText))";
    assert_eq!(browser.eval(have_signs), true);

    let controls = "[...document.querySelectorAll('a, button, summary')]";
    browser.eval(&format!("{controls}[0].focus()"));
    for at in 1..browser.eval(&format!("{controls}.length")).as_u64().expect("a count") {
        press(browser, "Tab", 9, "");
        let is_marked = "getComputedStyle(document.activeElement).outlineStyle === 'solid'";
        assert_eq!(
            browser.eval(&format!("{controls}[{at}] === document.activeElement && {is_marked}")),
            true
        );
    }
    browser.eval("document.getElementById('pause').focus()");
    press(browser, "Enter", 13, "\r");
    browser.wait("document.getElementById('lost').hidden");
    browser.eval("document.querySelector('[data-copy]').focus()");
    browser.eval("navigator.clipboard.writeText = async (text) => { window.copied = text }");
    press(browser, "Enter", 13, "\r");
    assert!(browser.wait("window.copied").as_str().is_some_and(|it| it.starts_with("quorate ")));
    browser.resize(360, 740);
    screenshot(browser, "phone");
    browser.resize(1280, 900);
}

fn press(browser: &mut Browser, key: &str, code: u32, text: &str) {
    for kind in ["keyDown", "keyUp"] {
        let event =
            json!({ "type": kind, "key": key, "windowsVirtualKeyCode": code, "text": text });
        browser.call("Input.dispatchKeyEvent", event);
    }
}

/// Without a pin nothing is green, and the pages work under an allowed name.
fn without_a_pin(site: &Site, browser: &mut Browser) {
    let board = site.unpinned_board(&["--allow-host", OTHER_HOST]);
    browser.open(&board.url("/").replace("127.0.0.1", OTHER_HOST));
    assert_eq!(browser.badge(&site.cluster, "1.1"), "unverified");
    assert_has(&browser.text("main"), &["halt service:s1", "PAUSED by o3"]);
    // Chromium notes that it ignores the opener policy there.
    assert!(browser.take_errors().iter().all(|error| error.contains("Cross-Origin-Opener-Policy")));
}

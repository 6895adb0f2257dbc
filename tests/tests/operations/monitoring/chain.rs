//! From a dead member to a resolved alert, with real Redis, Prometheus, Alertmanager and Chromium,
//! and the shipped rules and configurations. Only the receiver of notifications is a fake.

use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;

use axum::http::StatusCode;
use quorate_harness::board::Board;
use quorate_harness::browser::Browser;
use quorate_harness::deployment::Deployment;
use quorate_harness::ports;
use quorate_harness::process::{Daemon, isolated};
use quorate_harness::redis::Guarded;
use quorate_tests::binary;
use serde_json::Value;
use tokio::runtime::Runtime;
use tokio::sync::watch;

use super::prometheus::Prometheus;
use super::{add_sink, connect, eventually, exchange, shipped, stdout};

#[derive(Default)]
struct Inbox {
    is_open: bool,
    /// Each event, and whether it was accepted.
    events: Vec<(Value, bool)>,
}

/// A fake webhook receiver, which answers 503 until it is opened.
struct Receiver {
    inbox: Arc<watch::Sender<Inbox>>,
    url: String,
    _runtime: Runtime,
}

impl Receiver {
    fn start() -> Self {
        let (runtime, inbox) =
            (Runtime::new().expect("a runtime"), Arc::<watch::Sender<Inbox>>::default());
        let listener =
            runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).expect("a port");
        let url = format!("http://{}/", listener.local_addr().expect("an address"));
        let shared = Arc::clone(&inbox);
        let receive = move |body: String| async move {
            let (event, is_open) =
                (serde_json::from_str(&body).expect("JSON"), shared.borrow().is_open);
            shared.send_modify(|inbox| inbox.events.push((event, is_open)));
            if is_open { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }
        };
        let router = axum::Router::new().route("/", axum::routing::post(receive));
        runtime.spawn(async { axum::serve(listener, router).await });
        Self { inbox, url, _runtime: runtime }
    }

    /// Waits for an event of a type that was accepted, or refused.
    #[track_caller]
    fn event(&self, kind: &str, was_accepted: bool) -> Value {
        eventually(|| {
            let events = self.inbox.borrow().events.clone();
            let found = events.iter().find(|it| it.0["type"] == kind && it.1 == was_accepted);
            found.map(|it| it.0.clone()).ok_or_else(|| format!("no {kind} in {events:?}"))
        })
    }
}

fn alertmanager(deployment: &Deployment, folder: &Path, port: u16) -> Daemon {
    let token = deployment.path("coordinator-1/alertmanager.token");
    std::fs::copy(token, folder.join("alertmanager.token")).expect("init wrote a token");
    let place = folder.parent().expect("a parent");
    // Debian renames the program.
    let start = |program| {
        let mut command = Command::new(program);
        command.current_dir(place).arg("--config.file=monitoring/alertmanager.yml");
        command.args(["--storage.path=alertmanager", "--cluster.listen-address="]);
        command.arg(format!("--web.listen-address=127.0.0.1:{port}"));
        Daemon::spawn(&mut command, &place.join("alertmanager.log")).ok()
    };
    ["prometheus-alertmanager", "alertmanager"].into_iter().find_map(start).expect("Alertmanager")
}

/// Polls `look` until its text does not contain `words`.
#[track_caller]
fn until_gone(words: &str, mut look: impl FnMut() -> Result<String, String>) {
    eventually(|| look().and_then(|text| if text.contains(words) { Err(text) } else { Ok(()) }));
}

#[test]
#[ignore = "needs redis-server, Prometheus, Alertmanager and Chromium, and takes two minutes"]
fn a_dead_member_is_restarted_through_an_alert_although_the_leader_dies() {
    let (place, quorate) = (tempfile::tempdir().expect("a directory"), binary::quorate());
    let playbook =
        format!("--playbook={}", shipped("deploy/playbooks/s35-node-crash.toml").display());
    // Otherwise the agents restart the member before any alert fires.
    let manual = ["QUORATE__AUTOMATION=off"];
    let mut redis = Guarded::start_with(&quorate, place.path(), &manual, &[&playbook]);
    let receiver = Receiver::start();
    add_sink(&mut redis.deployment, &format!("type = \"webhook\"\nurl = \"{}\"", receiver.url));
    let port = ports::block(1);
    let prometheus = Prometheus::start(&redis.deployment, place.path(), Some(port));
    let _alertmanager = alertmanager(&redis.deployment, &prometheus.folder, port);

    redis.kill("n2");
    prometheus.expect(r#"ALERTS{alertstate="firing", quorate_target="n2"}"#, 1);

    // The leader dies after its notification was refused. Its successor delivers the same one.
    let refused = receiver.event("quorate.draft.opened", false);
    let status = || redis.deployment.json(&["status"]);
    let leader: usize = eventually(|| {
        let status = status();
        let id = status["leaderId"].as_str().and_then(|id| id.parse().ok());
        id.filter(|id| *id != 0).ok_or(status.to_string())
    });
    redis.deployment.kill_coordinator(leader);
    receiver.inbox.send_modify(|inbox| inbox.is_open = true);
    let opened = receiver.event("quorate.draft.opened", true);
    assert_eq!(opened["id"], refused["id"]);
    let decisions = redis.deployment.json(&["decision", "list"]);
    assert_eq!(decisions["decisions"], serde_json::json!([]), "an alert executes nothing");
    assert!(!redis.serves("n2"));

    let command = opened["data"]["command"].as_str().expect("a command");
    let config = redis.deployment.path("config.toml");
    let mut shell = isolated("sh");
    shell.args(["-c", &format!("quorate() {{ \"$PROGRAM\" \"$@\"; }}; {command}")]);
    shell.env("PROGRAM", &quorate).env("QUORATE_CONFIG", &config).env_remove("QUORATE_CONTEXT");
    stdout(shell.stdin(Stdio::null()));
    eventually(|| redis.serves("n2").ok_or(redis.deployment.agent_log("n2")));

    let board = Board::serve(&quorate, &config, &[], &place.path().join("board.log"));
    let mut browser = Browser::start(place.path());
    browser.open(&board.url("/"));
    assert_eq!(browser.badge("cache", "1.1"), "verified");
    drop(browser);

    prometheus.expect(r#"ALERTS{alertname="GuardedMemberDown"}"#, 0);
    until_gone("GuardedMemberDown", || Ok(exchange(connect(port)?, "/api/v2/alerts")?.1));
    receiver.event("quorate.draft.closed", true);
    assert_eq!(redis.deployment.json(&["draft", "list"])["drafts"], serde_json::json!([]));
    prometheus.expect(r#"quorate_outcomes_total{verdict="effective"} == 1"#, 2);
    prometheus
        .expect("quorate_notifications_pending + quorate_notifications_dropped_total == 0", 2);

    let events = receiver.inbox.borrow().events.clone();
    for (event, _) in &events {
        let is_delivered = events.iter().any(|it| it.1 && it.0["id"] == event["id"]);
        assert!(is_delivered, "{event} was lost");
        assert!(event["type"] != opened["type"] || event["id"] == opened["id"], "a second draft");
    }
}

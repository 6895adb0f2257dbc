//! Each service's format and retries, and deliveries across a change of leader.

use std::process::Command;
use std::time::Duration;

use base64ct::{Base64, Encoding as _};
use ed25519_dalek::{Signature, VerifyingKey};
use quorate_attest::charter::Version;
use quorate_tests::deployment::{Deployment, Options};
use quorate_tests::manual::transcript;
use quorate_tests::wait;
use serde_json::{Value, json};

use super::fake::{Delivery, FakeSink, HANG};
use super::{
    WITHIN, alert, command_of, configure, json_of, metrics, paste, post, run, secret, webhook,
};

const STARTS: &str = "2026-01-31T06:16:09.026733599Z";
const MARKUP: &str = "<!channel> <@U1> *bold* <https://example.org|click> @here \u{1b}[31m";

fn assert_signed(request: &Delivery, public_key: &str) {
    let header = |name: &str| request.headers[name].to_str().expect("text");
    let decode = |text: &str, prefix| {
        Base64::decode_vec(text.trim().strip_prefix(prefix).expect("a prefix")).expect("base64")
    };
    let key = VerifyingKey::try_from(&decode(public_key, "whpk_")[..]).expect("a key");
    let first = header("webhook-signature").split(' ').next().expect("a signature");
    let signature = Signature::from_slice(&decode(first, "v1a,"));
    let signed =
        format!("{}.{}.{}", header("webhook-id"), header("webhook-timestamp"), request.text);
    key.verify_strict(signed.as_bytes(), &signature.expect("64 bytes")).expect("it verifies");
    assert_eq!(request.json["id"], header("webhook-id"));
}

fn deliveries(deployment: &Deployment, kind: &str) -> Vec<Value> {
    let all = json_of(deployment, "quorate notify list")["notifications"].clone();
    let found = all.as_array().into_iter().flatten().find(|one| one["type"] == kind);
    found.and_then(|one| one["deliveries"].as_array().cloned()).unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_service_gets_its_format_while_another_sink_hangs() {
    let (mut deployment, fake) = (Options::of(3).build(), FakeSink::start().await);
    let hook = fake.tls_url(&deployment.coordinators[&1].folder, "/hook").await;
    secret(&deployment, "slack.url", &format!("{}\r\n", fake.url("/slack/s3cret")));
    secret(&deployment, "pagerduty.key", "0123456789abcdef0123456789abcdef\n");
    let tables = format!(
        "{}ca = \"ca.pem\"\n{}\
         [notify.sinks.chat]\ntype = \"slack\"\nurl_file = \"slack.url\"\n\
         [notify.sinks.pager]\ntype = \"pagerduty\"\nrouting_key_file = \"pagerduty.key\"\nurl = \"{}\"\n\
         [notify.sinks.script]\ntype = \"exec\"\ncommand = [\"/bin/sh\", \"-c\", \"cat >> ../events\"]\n\
         {}topics = [\"action\"]\n",
        webhook("hook", &hook),
        webhook("dead", &fake.url("/dead")),
        fake.url("/v2/enqueue"),
        webhook("failures", &fake.url("/failures")),
    );
    configure(&deployment, &tables);
    fake.answer("/dead", &[HANG]);
    fake.answer("/slack/s3cret", &[429, 200]);
    fake.answer("/v2/enqueue", &[500, 202]);
    deployment.start_coordinators();
    deployment.certified(1).await;
    let zero = "quorate_notification_attempts_total{sink=\"pager\",result=\"failed\"} 0";
    assert!(metrics(&deployment, 2).await.contains(zero));

    let labels = json!({"alertname": "Down", "quorate_target": "n2"});
    assert_eq!(post(&deployment, 1, &alert("firing", &labels, STARTS, MARKUP)).await.0, 200);
    let event = fake.event("quorate.draft.opened").await;
    assert_signed(
        &fake.received("/hook")[0],
        &run(&deployment, "o1", "quorate key show --webhook"),
    );
    assert_eq!(event["source"], deployment.charter.statement.origin.to_string());

    let slack = fake.first("/slack/s3cret", |it| it.status == 200).await;
    let throttled = &fake.received("/slack/s3cret")[0];
    assert!(slack.at - throttled.at >= Duration::from_secs(3), "Retry-After is honoured");
    let literal = |at: usize| {
        let block = &slack.json["blocks"][at];
        let element = &block["elements"][0]["elements"][0];
        assert!(block["type"] == "rich_text" && element["type"] == "text", "{block}");
        element["text"].as_str().expect("text")
    };
    assert_eq!(literal(1), command_of(&event));
    assert!(literal(2).contains("<!channel> <@U1> *bold*") && !literal(2).contains('\u{1b}'));
    assert!(slack.json["mrkdwn"] == false && !slack.json["text"].to_string().contains('<'));

    let trigger = fake.first("/v2/enqueue", |it| it.status == 202).await.json;
    assert_eq!(trigger["routing_key"], "0123456789abcdef0123456789abcdef");
    assert_eq!(trigger["event_action"], "trigger");
    assert_eq!(trigger["payload"]["custom_details"]["command"], command_of(&event));
    assert_eq!(post(&deployment, 2, &alert("resolved", &labels, STARTS, "")).await.0, 200);
    let resolve = fake.first("/v2/enqueue", |it| it.json["event_action"] == "resolve").await.json;
    assert_eq!(resolve["dedup_key"], trigger["dedup_key"]);

    let written = || std::fs::read_to_string(deployment.root.join("events")).unwrap_or_default();
    wait::until_true("the program ran", WITHIN, || written().contains("draft.closed")).await;
    let first = written().lines().next().map(serde_json::from_str::<Value>);
    assert_eq!(first.expect("a line").expect("JSON"), event);
    assert!(fake.received("/failures").is_empty());
    assert!(run(&deployment, "o1", "quorate notify list --undelivered").contains("dead: pending"));

    let report = deployment.quorate("o1", &["doctor", "-o", "json"]).stdout;
    let report: Value = serde_json::from_slice(&report).expect("JSON");
    let agree = |it: &Value| it["check"] == "sinks" && it["result"] == "passed";
    assert!(report["findings"].as_array().expect("findings").iter().any(agree), "{report}");
    assert_eq!(report["sinks"].as_array().map(Vec::len), Some(3), "{report}");
    assert!(report["sinks"][2]["sinks"].to_string().contains("chat"), "{report}");
    assert!(!report.to_string().contains("s3cret"), "{report}");
    run(&deployment, "o1", "quorate notify test chat");
    assert_eq!(
        fake.received("/slack/s3cret").iter().filter(|it| it.text.contains("test by")).count(),
        3
    );
    let tested = paste(&deployment, "o1", "quorate notify test dead --coordinator 2");
    assert_eq!(tested.status.code(), Some(3), "{tested:?}");
    let shown = run(&deployment, "o1", "quorate notify list -o json") + &deployment.logs();
    assert!(!shown.contains("s3cret") && !shown.contains("0123456789abcdef0"), "{shown}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_test_opens_one_alert_and_resolves_it() {
    let (mut deployment, fake) = (Options::of(3).build(), FakeSink::start().await);
    secret(&deployment, "pagerduty.key", "fake");
    let sink = "[notify.sinks.pager]\ntype = \"pagerduty\"\nrouting_key_file = \"pagerduty.key\"";
    configure(&deployment, &format!("{sink}\nurl = \"{}\"", fake.url("/pager")));
    deployment.start_coordinators();
    deployment.certified(1).await;
    run(&deployment, "o1", "quorate notify test");
    wait::until_true("every test has ended", WITHIN, || fake.received("/pager").len() == 6).await;
    let all = fake.received("/pager");
    let key = format!("{}/test", deployment.network);
    assert!(all.iter().all(|it| it.json["dedup_key"] == key), "{all:#?}");
    assert!(all[0].json["event_action"] == "trigger" && all[5].json["event_action"] == "resolve");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_test_goes_on_after_a_coordinator_that_lacks_the_sink() {
    let (mut deployment, fake) = (Options::of(3).build(), FakeSink::start().await);
    let first = deployment.coordinators[&1].folder.join("coordinator.toml");
    let without_sink = std::fs::read(&first).expect("a configuration");
    configure(&deployment, &webhook("hook", &fake.url("/hook")));
    std::fs::write(first, without_sink).expect("written");
    deployment.start_coordinators();
    deployment.certified(1).await;
    let tested = paste(&deployment, "o1", "quorate notify test");
    let page = String::from_utf8_lossy(&tested.stdout);
    assert_eq!(tested.status.code(), Some(3), "{tested:?}");
    assert_eq!(page.matches("it has no such sink").count(), 1, "{page}");
    assert_eq!(page.matches("delivered").count(), 2, "{page}");
}

/// `QUORATE_PYTHON` names the interpreter, if it is not `python3`.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Python with standardwebhooks"]
async fn the_reference_library_verifies_a_webhook_and_refuses_a_changed_one() {
    const VERIFY: &str = "import json, sys\nfrom standardwebhooks import Webhook\n\
        print(Webhook(sys.argv[1]).verify(sys.argv[2], json.loads(sys.argv[3]))['type'])";
    let (mut deployment, fake) = (Options::of(3).build(), FakeSink::start().await);
    let shared = format!("whsec_{}", Base64::encode_string(b"quorate test secret, do not use!"));
    secret(&deployment, "hook.secret", &format!("{shared}\n"));
    configure(&deployment, &(webhook("hook", &fake.url("/hook")) + "secret_file = 'hook.secret'"));
    deployment.start_coordinators();
    deployment.certified(1).await;
    run(&deployment, "o1", "quorate notify test --coordinator 1");
    let request = fake.first("/hook", |_| true).await;
    assert_signed(&request, &run(&deployment, "o1", "quorate key show --webhook"));

    let names = ["webhook-id", "webhook-timestamp", "webhook-signature"];
    let headers = names.map(|name| (name, request.headers[name].to_str().expect("text")));
    let headers = Value::from_iter(headers).to_string();
    let python = std::env::var("QUORATE_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let verify = |body: &str| {
        let arguments = ["-c", VERIFY, shared.as_str(), body, headers.as_str()];
        transcript(&Command::new(&python).args(arguments).output().expect("Python runs"))
    };
    assert_eq!(verify(&request.text).trim(), "quorate.test");
    assert!(verify(&request.text.replace("test by", "sent by")).contains("No matching signature"));
}

#[tokio::test(flavor = "multi_thread")]
async fn refusals_are_retried_or_given_up_and_counted() {
    let (mut deployment, fake) = (Options::of(3).build(), FakeSink::start().await);
    let untrusted = fake.tls_url(&deployment.coordinators[&1].folder, "/untrusted").await;
    let other = Options::of(3).build();
    secret(&deployment, "slack.url", &fake.url("/slack"));
    let tables = format!(
        "{}{}{}ca = {:?}\n[notify.sinks.a]\ntype = \"slack\"\nurl_file = \"slack.url\"\n\
         [notify.sinks.e]\ntype = \"exec\"\ncommand = [\"/bin/sh\", \"-c\", \"echo oh no >&2; exit 7\"]\n",
        webhook("b", &fake.url("/gone")),
        webhook("c", &fake.url("/moved")),
        webhook("d", &untrusted),
        other.root.join("ca.pem"),
    );
    configure(&deployment, &tables);
    for (path, status) in [("/slack", 404), ("/gone", 410), ("/moved", 307)] {
        fake.answer(path, &[status]);
    }
    deployment.start_coordinators();
    deployment.certified(1).await;
    let labels = json!({"alertname": "Down", "quorate_target": "n2"});
    post(&deployment, 1, &alert("firing", &labels, STARTS, "")).await;
    let all = wait::until("every sink was tried", WITHIN, async || {
        let all = deliveries(&deployment, "quorate.draft.opened");
        (all.len() == 5 && all.iter().all(|it| it["error"] != "")).then_some(all)
    })
    .await;
    let expected = [
        ("FAILED", "HTTP 404"),
        ("FAILED", "HTTP 410: the sink is disabled"),
        ("PENDING", "HTTP 307"),
        ("PENDING", "certificate"),
        ("PENDING", "exit status: 7"),
    ];
    for (delivery, (state, error)) in all.iter().zip(expected) {
        assert_eq!(delivery["state"], format!("DELIVERY_STATE_{state}"));
        assert!(delivery["error"].to_string().contains(error), "{delivery}");
    }
    assert!(fake.received("/redirected").is_empty() && fake.received("/untrusted").is_empty());
    assert!(run(&deployment, "o1", "quorate status").contains("never delivered to a"));
    let counted = "quorate_notifications_dropped_total{sink=\"b\"} 1";
    wait::until("it is counted", WITHIN, async || {
        metrics(&deployment, 3).await.contains(counted).then_some(())
    })
    .await;
    let tested = paste(&deployment, "o1", "quorate notify test e --coordinator 1");
    assert!(
        String::from_utf8_lossy(&tested.stdout).contains("exit status: 7: oh no"),
        "{tested:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn killing_the_leader_loses_no_notification() {
    let (mut deployment, fake) = (Options::of(3).build(), FakeSink::start().await);
    configure(&deployment, &webhook("hook", &fake.url("/hook")));
    fake.answer("/hook", &[HANG]);
    deployment.start_coordinators();
    deployment.certified(1).await;
    let labels = json!({"alertname": "Down", "quorate_target": "n2"});
    post(&deployment, 1, &alert("firing", &labels, STARTS, "")).await;
    let in_flight = fake.first("/hook", |_| true).await;
    // The draft is gone, so only the outbox knows of it. The next one may not be enqueued yet.
    post(&deployment, 1, &alert("resolved", &labels, STARTS, "")).await;
    post(&deployment, 1, &alert("firing", &json!({"quorate_target": "n3"}), STARTS, "")).await;
    let leader = deployment.leader().await;
    deployment.kill_coordinators(&[leader]);
    fake.answer("/hook", &[200]);

    let again = fake.first("/hook", |it| it.status == 200 && it.text == in_flight.text).await;
    assert_signed(&again, &run(&deployment, "o1", "quorate key show --webhook 2> /dev/null"));
    fake.event("quorate.draft.closed").await;
    fake.first("/hook", |it| it.status == 200 && it.text.contains("member:n3")).await;
    let closed = fake.first("/hook", |it| it.json["type"] == "quorate.draft.closed").await;
    assert!(again.at < closed.at, "a topic keeps its order");
}

#[tokio::test(flavor = "multi_thread")]
async fn version_1_asks_for_the_upgrade_and_pages_outages_without_an_outbox() {
    let options = Options { rules: Version::V1, ..Options::of(3) };
    let (mut deployment, fake) = (options.build(), FakeSink::start().await);
    configure(&deployment, &webhook("hook", &fake.url("/hook")));
    super::start(&mut deployment).await;
    let firing = alert("firing", &json!({"quorate_target": "n2"}), STARTS, "");
    let (status, why) = post(&deployment, 1, &firing).await;
    assert!(status == 409 && why.contains("quorate upgrade"), "{status} {why}");
    assert!(run(&deployment, "o1", "quorate notify list").contains("rules version 1"));

    let request = fake.event("quorate.alarm.raised").await;
    assert_eq!(
        (command_of(&request), &request["subject"]),
        ("quorate upgrade", &json!("alarm/upgrade"))
    );
    assert!(request.to_string().contains("nothing is decided"), "{request}");

    let serves = || super::paste(&deployment, "o1", "quorate status --check").status.success();
    wait::until_true("the cluster serves", WITHIN, serves).await;
    for lost in ["n2", "n3"] {
        deployment.members.get_mut(lost).expect("a member").kill();
    }
    let page = fake.event("quorate.outage.opened").await;
    assert!(page["data"]["details"]["sent-by"].is_null(), "the leader has a quorum: {page}");
    for lost in ["n2", "n3"] {
        deployment.start_member(lost);
    }
    assert_eq!(fake.event("quorate.recovery.closed").await["subject"], page["subject"]);
}

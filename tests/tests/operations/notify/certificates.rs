//! The page before certificates expire, from coordinators that each have a webhook key of their own.

use quorate_ops::files::notify::Secrets;
use quorate_tests::client;
use quorate_tests::deployment::{Deployment, Options};
use quorate_tests::wait;
use rustix::process::Signal;
use serde_json::Value;

use super::fake::FakeSink;
use super::{WITHIN, configure, paste, run, secret, webhook};

const HOSTS: &str = "alarm/certificates/hosts";
const OPERATORS: &str = "alarm/certificates/operators";

/// Replaces a certificate. It is backdated by an hour, so one of 12 minutes is in its last quarter.
fn renew(deployment: &Deployment, folder: &str, validity: &str) {
    let root = deployment.root.display();
    let renew =
        format!("cd {root} && quorate tls renew {folder} --authority . --valid-for {validity}");
    run(deployment, "o1", &renew);
}

async fn event(fake: &FakeSink, topic: &str, kind: &str, severity: &str) -> Value {
    let is_it = |event: &Value| {
        event["subject"] == topic
            && event["type"] == format!("quorate.certificate.{kind}")
            && event["data"]["severity"] == severity
    };
    fake.first("/hook", |it| is_it(&it.json)).await.json["data"].take()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expiry_is_paged_with_rising_severity_until_the_renewal() {
    let (mut deployment, fake) = (Options::of(3).build(), FakeSink::start().await);
    secret(&deployment, "pager.key", "fake");
    let pager = format!(
        "[notify.sinks.pager]\ntype = 'pagerduty'\nrouting_key_file = 'pager.key'\nurl = '{}'\n",
        fake.url("/pager")
    );
    configure(&deployment, &(webhook("hook", &fake.url("/hook")) + &pager));
    renew(&deployment, "agent-n2 operators/o3", "14m");
    deployment.start_coordinators();
    deployment.certified(1).await;
    run(&deployment, "o3", "quorate doctor || true");
    for id in deployment.coordinators.keys() {
        let agent = deployment.agent_party("n2");
        client::check_in(&agent.client, *id, Default::default()).await.expect("taken");
    }
    let first = event(&fake, HOSTS, "expiring", "p3").await;
    assert_eq!(
        (&first["details"]["names"], &first["command"]),
        (&"agent/n2".into(), &"quorate apply".into())
    );
    assert!(
        first["summary"].as_str().is_some_and(|it| it.contains("`sudo quorate up`")),
        "{first}"
    );
    assert_eq!(event(&fake, OPERATORS, "expiring", "p3").await["details"]["names"], "operator/o3");

    // Coordinators remember those who do not connect again.
    for one in deployment.coordinators.values() {
        let saved = || std::fs::read_to_string(one.folder.join("data/certificates"));
        let has_both = || saved().is_ok_and(|it| it.contains("/o3") && it.contains("agent/n2"));
        wait::until_true("the dates are saved", WITHIN, has_both).await;
    }
    deployment.kill_coordinators(&[1, 2, 3]);
    deployment.start_coordinators();
    let leader = deployment.leader().await;

    // A follower keeps its connections when it reloads.
    let follower = leader % 3 + 1;
    let reload = |validity| {
        renew(&deployment, &format!("coordinator-{follower}"), validity);
        deployment.coordinators[&follower].process.signal(Signal::HUP);
    };
    let is_ready = || paste(&deployment, "o1", "quorate notify test hook").status.success();
    wait::until_true("every coordinator serves", WITHIN, is_ready).await;
    reload("3m");
    let urgent = event(&fake, HOSTS, "expiring", "p1").await;
    assert_eq!(urgent["details"]["names"], format!("coordinator/{follower} agent/n2"));
    assert!(
        fake.received("/hook").iter().all(|it| it.json["type"] != "quorate.certificate.closed")
    );

    renew(&deployment, "agent-n2 operators/o3", "365d");
    let agent = deployment.agent_party("n2");
    client::check_in(&agent.client, leader, Default::default()).await.expect("taken");
    run(&deployment, "o3", "quorate status");
    event(&fake, OPERATORS, "closed", "p3").await;
    reload("365d");
    event(&fake, HOSTS, "closed", "p1").await;
    for (action, stage) in
        [("trigger", "p3"), ("trigger", "p1"), ("resolve", "p3"), ("resolve", "p1")]
    {
        let key = format!("{}/{HOSTS}/{stage}", deployment.network);
        fake.first("/pager", |it| it.json["event_action"] == action && it.json["dedup_key"] == key)
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn coordinators_with_keys_and_tokens_of_their_own_agree() {
    let (mut deployment, fake) = (Options::of(3).build(), FakeSink::start().await);
    configure(&deployment, &webhook("hook", &fake.url("/hook")));
    for one in deployment.coordinators.values() {
        for name in ["webhook.pem", "alertmanager.token"] {
            std::fs::remove_file(one.folder.join(name)).expect("init wrote it");
        }
        Secrets::generate().and_then(|it| it.write(&one.folder)).expect("new secrets");
    }
    deployment.start_coordinators();
    deployment.certified(1).await;
    let is_tested = || paste(&deployment, "o1", "quorate notify test").status.success();
    wait::until_true("every coordinator delivers", WITHIN, is_tested).await;
    let report = run(&deployment, "o1", "quorate doctor --all || true");
    assert!(report.contains("they all notify the same sinks"), "{report}");
    assert_eq!(run(&deployment, "o1", "quorate key show --webhook").matches("whpk_").count(), 3);

    let token = |id| {
        let path = deployment.coordinators[&id].folder.join("alertmanager.token");
        std::fs::read_to_string(path).expect("a token").trim().to_owned()
    };
    let body = super::alert("firing", &serde_json::json!({}), "2026-01-01T00:00:00Z", "");
    for (to, of, is_accepted) in [(1, 1, true), (2, 2, true), (2, 1, false)] {
        let post = super::https(&deployment, None).post(super::url(
            &deployment,
            to,
            "/api/v1/alertmanager",
        ));
        let (status, text) =
            super::answer(post.bearer_auth(token(of)).body(body.to_string())).await;
        assert_eq!(status, if is_accepted { 200 } else { 401 }, "{text}");
    }
}

//! Alertmanager's webhook, and the drafts that it opens.

use futures::future::join_all;
use quorate_tests::deployment::{Deployment, Options};
use quorate_tests::wait;
use serde_json::{Value, json};

use super::fake::FakeSink;
use super::{
    WITHIN, alert, answer, by_hand, command_of, configure, https, json_of, metrics, paste, post,
    run, token, url, webhook,
};

const STARTS: &str = "2026-01-31T06:16:09Z";

fn drafts(deployment: &Deployment) -> Vec<Value> {
    json_of(deployment, "quorate draft list")["drafts"].as_array().expect("a list").clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_alert_executes_nothing_until_the_notified_command_is_run() {
    let (folder, fake) = (tempfile::tempdir().expect("a folder"), FakeSink::start().await);
    let playbooks = vec![by_hand(folder.path(), "")];
    let mut deployment = Options { playbooks, ..Options::of(3) }.build();
    configure(&deployment, &webhook("hook", &fake.url("/hook")));
    super::start(&mut deployment).await;
    deployment.member_answers("n2", WITHIN).await;
    deployment.members.get_mut("n2").expect("a member").kill();

    let labels = json!({"alertname": "Down", "quorate_target": "member:n2"});
    let firing = alert("firing", &labels, STARTS, "--help $(reboot) 'n2' läuft nicht");
    let answers = join_all((0..9).map(|at| post(&deployment, at % 3 + 1, &firing))).await;
    assert!(answers.iter().all(|(status, _)| *status == 200), "{answers:?}");
    let event = fake.event("quorate.draft.opened").await;
    let command = command_of(&event);
    let [draft] = &drafts(&deployment)[..] else { panic!("not one draft") };
    assert!(draft["command"] == command && draft["state"] == "DRAFT_STATE_OPEN", "{draft}");
    assert!(run(&deployment, "o1", "quorate status").contains(command));

    // It is no proposal, and nothing has happened.
    let vote = format!("quorate vote approve {}", draft["id"]);
    assert!(!paste(&deployment, "o1", &vote).status.success());
    run(&deployment, "o1", &format!("{command} --dry-run || true"));
    assert_eq!(json_of(&deployment, "quorate proposal list")["proposals"], json!([]));
    assert_eq!(json_of(&deployment, "quorate status")["logSize"], "1");
    assert_eq!(deployment.members["n2"].starts(), 1);

    run(&deployment, "o1", command);
    run(&deployment, "o2", &format!("{command} || true"));
    let is_done = || drafts(&deployment)[0]["state"] == "DRAFT_STATE_DONE";
    wait::until_true("the restart is effective", WITHIN, is_done).await;
    assert!(run(&deployment, "o3", command).contains("nothing to approve"));
    assert_eq!(deployment.members["n2"].starts(), 2);
    let proposals = json_of(&deployment, "quorate proposal list")["proposals"].clone();
    assert_eq!(proposals.as_array().map(Vec::len), Some(1), "{proposals}");
    run(&deployment, "o1", command_of(&fake.event("quorate.draft.proposed").await));

    post(&deployment, 2, &alert("resolved", &labels, STARTS, "")).await;
    post(&deployment, 3, &firing).await;
    assert!(drafts(&deployment).is_empty(), "a late post reopens nothing");
    run(&deployment, "o1", command_of(&fake.event("quorate.draft.closed").await));
    assert_eq!(paste(&deployment, "o1", command).status.code(), Some(7));
}

#[tokio::test(flavor = "multi_thread")]
async fn posts_get_the_status_codes_that_alertmanager_needs() {
    let mut deployment = Options::of(3).build();
    deployment.start_coordinators();
    deployment.certified(1).await;
    let firing = |labels: Value| alert("firing", &labels, STARTS, "");
    let good = firing(json!({"quorate_target": "n1"}));
    let (root, network) = (deployment.root.display(), &deployment.network);
    let issue = format!(
        "cd {root} && quorate tls renew am --name {network}/alertmanager/main --authority ."
    );
    run(&deployment, "o1", &issue);
    let route = url(&deployment, 1, "/api/v1/alertmanager");
    for (identity, bearer, expected) in [
        (None, None, 401),
        (None, Some("0123456789abcdef"), 401),
        (Some("reader"), None, 403),
        (Some("operators/o1"), None, 403),
    ] {
        let client = https(&deployment, identity.map(|it| deployment.root.join(it)).as_deref());
        let request = client.post(&route).body(good.to_string());
        let request = bearer.into_iter().fold(request, |request, it| request.bearer_auth(it));
        assert_eq!(answer(request).await.0, expected, "{identity:?} {bearer:?}");
    }
    let many = json!({"version": "4", "alerts": vec![json!({}); 1_001]});
    let large = json!({"version": "4", "alerts": [], "padding": "x".repeat(1 << 20)});
    for bad in
        [json!("text"), json!({"version": "4"}), json!({"version": "5", "alerts": []}), many, large]
    {
        assert_eq!(post(&deployment, 1, &bad).await.0, 400);
    }
    for (labels, said) in [
        (json!({"alertname": "QuorateNoLeader", "quorate_target": "n1"}), "\"ignored\":1"),
        (json!({"alertname": "DiskFull"}), "\"ignored\":1"),
        (json!({"quorate_target": "n9"}), "the charter has: n1 n2 n3"),
        (json!({"quorate_target": "n1", "quorate_cluster": "web"}), "quorate_cluster is web"),
        (json!({"quorate_playbook": "s99"}), "quorate_playbook is s99"),
    ] {
        let (status, body) = post(&deployment, 1, &firing(labels)).await;
        assert!(status == 200 && body.contains(said), "{status} {body}");
    }
    let invalid = "quorate_alertmanager_alerts_total{result=\"invalid\"} 3";
    assert!(metrics(&deployment, 1).await.contains(invalid));
    assert!(drafts(&deployment).is_empty());

    let certified = https(&deployment, Some(&deployment.root.join("am")));
    wait::until("a certificate is accepted", WITHIN, async || {
        (answer(certified.post(&route).body(good.to_string())).await.0 == 200).then_some(())
    })
    .await;
    let id = drafts(&deployment)[0]["id"].clone();
    let refused = paste(&deployment, "o1", &format!("quorate draft approve {id}"));
    assert!(String::from_utf8_lossy(&refused.stderr).contains("--playbook FILE"), "{refused:?}");
    run(&deployment, "o1", &format!("quorate draft list {id} && quorate draft dismiss {id}"));
    post(&deployment, 2, &good).await;
    assert!(drafts(&deployment).is_empty(), "it stays dismissed");

    deployment.kill_coordinators(&[2, 3]);
    let request = https(&deployment, None).post(&route).bearer_auth(token(&deployment));
    assert_eq!(answer(request.body(good.to_string())).await.0, 503);
}

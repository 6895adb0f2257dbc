//! Each kind of event, and the command that it carries.

use quorate_attest::log_time::Span;
use quorate_tests::deployment::{Adapter, Options};
use quorate_tests::manual::assert_has;
use quorate_tests::{settings, wait};
use serde_json::json;

use super::fake::{Delivery, FakeSink, HANG};
use super::{
    WITHIN, alert, by_hand, command_of, configure, json_of, paste, post, run, secret, shipped,
    webhook,
};

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_restart_and_its_recovery_time_are_notified() {
    let (folder, fake) = (tempfile::tempdir().expect("a folder"), FakeSink::start().await);
    let playbooks = vec![by_hand(folder.path(), "\n[rto]\ntarget = \"1h\"\nmax = \"2h\"\n")];
    let mut deployment = Options { playbooks, ..Options::of(3) }.build();
    configure(
        &deployment,
        &(webhook("hook", &fake.url("/hook")) + &webhook("dead", &fake.url("/dead"))),
    );
    fake.answer("/dead", &[HANG]);
    settings::edit(&deployment.agents["n2"].folder.join("agent.toml"), |table| {
        settings::sub(table, "member_process").insert("command".into(), vec!["/bin/false"].into());
    });
    super::start(&mut deployment).await;
    deployment.member_answers("n2", WITHIN).await;
    deployment.members.get_mut("n2").expect("a member").kill();
    // By the alert, the outage began long before the first decision.
    let labels = json!({"quorate_target": "n2", "quorate_playbook": "s35"});
    post(&deployment, 1, &alert("firing", &labels, "2020-01-01T00:00:00Z", "")).await;
    run(&deployment, "o1", command_of(&fake.event("quorate.draft.opened").await));

    let overdue = fake.event("quorate.recovery.overdue").await;
    assert_eq!(overdue["data"]["since"], "2020-01-01T00:00:00Z");
    let place = "an operator's machine, with QUORATE_CONFIG set to that \
                 operator's config.toml";
    let details =
        json!({"asks-person": "true", "run-on": place, "target": "member:n2", "timer": "rto-max"});
    assert_eq!(overdue["data"]["details"], details);
    run(&deployment, "o1", command_of(&overdue));
    let failed = fake.event("quorate.action.failed").await;
    assert_eq!(failed["data"]["details"]["target"], "member:n2", "{failed}");
    assert!(run(&deployment, "o1", command_of(&failed)).contains("dead: pending"));
    run(&deployment, "o1", "quorate decision ack 1 --comment seen");
    assert_eq!(fake.event("quorate.action.closed").await["subject"], failed["subject"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a minute: it waits for an action to be stuck"]
async fn a_missing_vote_and_a_stuck_action_are_notified() {
    let start = Some(Span::from_secs(25));
    let options = Options { adapter: Adapter::Counted, start, ..Options::of(3) };
    let (mut deployment, fake) = (options.build(), FakeSink::start().await);
    configure(&deployment, &webhook("hook", &fake.url("/hook")));
    let hold = deployment.root.join("effects-n1.hold");
    std::fs::write(&hold, "").expect("written");
    super::start(&mut deployment).await;
    run(
        &deployment,
        "o1",
        "quorate proposal create halt member:n1 --reason 'x <b>' --approve --confirm",
    );
    let needed = fake.event("quorate.vote.needed").await;
    let details = &needed["data"]["details"];
    assert!(details["missing"] == "o2 o3" && details["reason"] == "x <b>", "{needed}");
    run(&deployment, "o2", command_of(&needed));
    drop(paste(&deployment, "o3", command_of(&needed)));
    run(&deployment, "o1", command_of(&fake.event("quorate.proposal.approved").await));
    run(&deployment, "o1", command_of(&fake.event("quorate.action.stuck").await));
    std::fs::remove_file(hold).expect("removed");
    run(&deployment, "o1", command_of(&fake.event("quorate.action.closed").await));
    let closed = fake.event("quorate.proposal.closed").await;
    let outcome = closed["data"]["details"]["outcome"].as_str().expect("an outcome");
    assert!(run(&deployment, "o1", command_of(&closed)).contains("halt"), "{closed}");
    assert!(closed["data"]["summary"].to_string().contains(&format!("/1: {outcome}")), "{closed}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn a_lost_quorum_pages_and_its_declaration_can_be_vetoed() {
    let playbooks = vec![shipped("e1-etcd-quorum-lost.toml")];
    let options = Options { adapter: Adapter::Etcd, playbooks, ..Options::of(3) };
    let (mut deployment, fake) = (options.build(), FakeSink::start().await);
    secret(&deployment, "pagerduty.key", "fake");
    let tables = format!(
        "[notify]\nrecovery_time_ms = 20000\n{}\
         [notify.sinks.pager]\ntype = \"pagerduty\"\nrouting_key_file = \"pagerduty.key\"\nurl = \"{}\"\n",
        webhook("hook", &fake.url("/hook")),
        fake.url("/pager"),
    );
    configure(&deployment, &tables);
    deployment.start_etcd().await;
    wait::until_true("all members are up", WITHIN, || {
        let status = json_of(&deployment, "quorate status");
        status.to_string().matches("\"health\":\"MEMBER_STATE_UP\"").count() == 3
    })
    .await;
    for lost in ["n2", "n3"] {
        deployment.agents.get_mut(lost).expect("an agent").process.kill();
        deployment.lose(lost).await;
    }
    // Nobody has proposed anything.
    let page = fake.event("quorate.outage.opened").await;
    assert_eq!(command_of(&page), format!("quorate declare-dead {}", deployment.cluster));
    assert_eq!(fake.event("quorate.recovery.overdue").await["subject"], page["subject"]);
    let advises = || run(&deployment, "o1", "quorate status").contains("declare-dead");
    wait::until_true("status leads to a declaration", WITHIN, advises).await;

    let labels = json!({"alertname": "NoQuorum", "quorate_playbook": "e1"});
    post(&deployment, 1, &alert("firing", &labels, "2026-01-01T00:00:00Z", "")).await;
    let draft = fake.event("quorate.draft.opened").await;
    // Without a terminal, an irreversible step names the flags that confirm it.
    let confirm = |operator: &str, command: &str| {
        let refused = paste(&deployment, operator, command);
        let said = String::from_utf8_lossy(&refused.stderr);
        assert_eq!(refused.status.code(), Some(6), "{said}");
        let flags = said.lines().find_map(|line| line.split_once("; add ")).expect("flags").1;
        run(&deployment, operator, &format!("{command} {flags}"));
    };
    confirm("o1", command_of(&draft));
    let needed = fake.event("quorate.vote.needed").await;
    assert_eq!(needed["data"]["details"]["survivor"], "n1", "{needed}");
    confirm("o2", command_of(&draft));
    let window = fake.event("quorate.veto.opened").await;
    assert_eq!(window["data"]["details"]["missing"], "o3", "{window}");
    run(&deployment, "o3", command_of(&window));
    let closed = fake.event("quorate.proposal.closed").await;
    assert!(run(&deployment, "o1", command_of(&closed)).contains("vetoed"));
    assert_eq!(closed["data"]["details"]["outcome"], "vetoed");

    // The outage's alert stays open. The vote and the veto window each open and resolve another.
    let class = |it: &Delivery| it.json["payload"]["class"].clone();
    fake.first("/pager", |it| class(it) == "quorate.proposal.closed").await;
    let pager = fake.received("/pager");
    let key = format!("{}/{}", deployment.network, page["subject"].as_str().expect("a topic"));
    let actions = |key: &str| {
        let own = pager.iter().filter(|it| it.json["dedup_key"] == key);
        let mut actions = Vec::from_iter(own.filter_map(|it| it.json["event_action"].as_str()));
        actions.dedup();
        actions.join(" ")
    };
    assert_eq!(actions(&key), "trigger", "{pager:#?}");
    for kind in ["quorate.vote.needed", "quorate.veto.opened"] {
        let request = &pager.iter().find(|it| class(it) == kind).expect("it was sent").json;
        assert_eq!(actions(request["dedup_key"].as_str().expect("a key")), "trigger resolve");
        let summary = &request["payload"]["summary"];
        assert_has(&summary.to_string(), &["is not serving", "survivor n1", "data loss"]);
    }
}

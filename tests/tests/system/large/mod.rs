//! Clusters of more than 16 members, as `quorate init` writes them.

mod scripted;

use std::time::Duration;

use quorate_attest::certificate::verify_certificate;
use quorate_attest::charter::Version;
use quorate_attest::log_time::Span;
use quorate_attest::text::Statement as _;
use quorate_proto::pb::v1::{DecisionState, ListFactsRequest, ProposalState};
use quorate_tests::client::now;
use quorate_tests::deployment::{Adapter, Deployment, Options, Pace, SafetyWaits};
use quorate_tests::log::WholeLog;
use quorate_tests::{settings, wait};
use serde_json::Value;

/// How long one step may take on a busy machine.
const WITHIN: Duration = Duration::from_secs(180);

/// Returns a fully qualified name of the greatest length, 63 bytes. Names sort by `id`.
fn qualified(id: usize) -> String {
    format!("validator-{id:03}.rack-07.eu-central-1.mainnet.consensus.example.io")
}

fn options(members: usize) -> Options {
    Options { members, member_name: qualified, pace: Pace::AsInit, ..Options::of(3) }
}

/// Starts the coordinators. All agents share one address here, which they do not in a real deployment, and
/// one processor, so elections wait longer.
async fn start_coordinators(deployment: &mut Deployment) {
    for coordinator in deployment.coordinators.values() {
        settings::edit(&coordinator.folder.join("coordinator.toml"), |table| {
            settings::sub(table, "limits").insert("connections_per_address".into(), 1_024.into());
            let raft = settings::sub(table, "raft");
            for (key, ms) in
                [("heartbeat_ms", 500), ("election_min_ms", 3_000), ("election_max_ms", 4_000)]
            {
                raft.insert(key.to_owned(), ms.into());
            }
        });
    }
    deployment.start_coordinators();
    deployment.leader().await;
    deployment.certified(1).await;
}

/// Runs a command as an operator, with the confirmation that it asks for. Returns its answer or error.
fn confirmed(deployment: &Deployment, operator: &str, words: &[&str]) -> Result<Value, String> {
    let run = |flags: &str| {
        let all = words.iter().copied().chain(["-o", "json"]).chain(flags.split_whitespace());
        let output = deployment.quorate(operator, &all.collect::<Vec<_>>());
        if output.status.success() {
            return Ok(serde_json::from_slice(&output.stdout).expect("JSON"));
        }
        Err(String::from_utf8_lossy(&output.stderr).into_owned())
    };
    run("").or_else(|error| match error.split_once("\"flags\":\"") {
        Some((_, rest)) => run(rest.split('"').next().unwrap_or_default()),
        None => Err(error),
    })
}

/// Opens a declaration in which the first member survives; `flags` gives those of each other member.
fn declare(deployment: &Deployment, flags: impl Fn(&str) -> Vec<String>) -> Result<Value, String> {
    let mut members = deployment.members.keys();
    let survivor = members.next().expect("a member");
    let dead: Vec<String> = members.flat_map(|member| flags(member)).collect();
    let mut words = vec!["proposal", "create", "declare-dead", "--survivor", survivor];
    words.extend(dead.iter().map(String::as_str).chain(["--reason", "the site is lost"]));
    confirmed(deployment, "o1", &words)
}

fn attested(member: &str) -> Vec<String> {
    vec![format!("--dead={member}=attest:off")]
}

/// Waits until `count` agents have reported `member` as up.
async fn seen_up(deployment: &Deployment, member: &str, count: usize) {
    let reader = deployment.operator("o1");
    wait::until(&format!("{count} agents see {member}"), WITHIN, async || {
        let request = ListFactsRequest { about: vec![member.to_owned()], ..Default::default() };
        let facts = reader.client.list_facts(request).await.ok()?.facts;
        (facts.iter().filter(|fact| fact.values == [member, "up"]).count() >= count).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_living_seventeenth_member_is_not_declared_dead() {
    let holds = SafetyWaits::Short { grace_ms: 1_000 };
    let mut deployment = Options { holds, adapter: Adapter::Counted, ..options(17) }.build();
    start_coordinators(&mut deployment).await;
    let (first, last) = (qualified(1), qualified(17));
    deployment.start_member(&first);
    deployment.start_member(&last);
    let agent = deployment.agents.get_mut(&first).expect("an agent");
    settings::edit(&agent.folder.join("agent.toml"), |table| {
        table.insert("automation".to_owned(), "off".into());
        let exec = settings::sub(settings::sub(table, "adapter"), "exec");
        exec.insert("kinds".to_owned(), vec!["declare-dead"].into());
    });
    agent.process.start();
    seen_up(&deployment, &last, 1).await;
    // On a busy host, a probe can time out between the question and its confirmation.
    let opened = wait::until("a steady number of answering members", WITHIN, async || {
        Some(declare(&deployment, attested))
            .filter(|it| !it.as_ref().is_err_and(|why| why.contains("EXPECTATION_FAILED")))
    });
    let opened = opened.await.expect("it opens, and waits");
    let id = opened["proposal"]["id"].as_str().expect("its id");
    for operator in &deployment.operators {
        // The sign of life may end it before the last vote.
        drop(confirmed(&deployment, operator, &["vote", "approve", id]));
    }
    let reader = deployment.operator("o1");
    wait::until("the sign of life stops it", WITHIN, async || {
        let shown = reader.proposal(&id.parse().expect("an id")).await.ok()??;
        let waits = format!("{:?}", shown.waiting_for);
        assert_ne!(shown.state(), ProposalState::Decided);
        let is_held = waits.contains("partition-not-death") && waits.contains(&last);
        (is_held || shown.state() == ProposalState::Superseded).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_of_seventeen_is_amended_from_version_1() {
    let mut deployment = Options { rules: Version::V1, ..options(17) }.build();
    start_coordinators(&mut deployment).await;
    let note = deployment.root.join("upgrade.note").display().to_string();
    let mut next = quorate_ops::amendment::next(&deployment.charter.statement).expect("a draft");
    next.set_version(Version::LATEST);
    std::fs::write(&note, next.text()).expect("the text");
    for operator in ["o1", "o2"] {
        let key = deployment.root.join(format!("operators/{operator}/key.pem"));
        let sign = ["sign", "--out", "-", "--key", key.to_str().expect("a path"), &note];
        std::fs::write(&note, deployment.stdout(operator, &sign)).expect("the note");
    }
    let amend = ["submit", &note];
    let refused = confirmed(&deployment, "o1", &amend).expect_err("no agent has reported");
    assert!(refused.contains(" more; upgrade and start them"), "{refused}");
    // No member runs, and 17 agents that vote on 17 restarts would overload a small machine.
    for agent in deployment.agents.values() {
        settings::edit(&agent.folder.join("agent.toml"), |table| {
            table.insert("automation".to_owned(), "off".into());
        });
    }
    deployment.start_agents();
    // An amendment whose answer timed out may be in force, and is then refused when it is repeated.
    let is_amended = || {
        drop(confirmed(&deployment, "o1", &amend));
        let shown = deployment.quorate("o1", &["charter", "show", "--next"]).stdout;
        String::from_utf8_lossy(&shown).contains(&format!("rule * version {}\n", Version::LATEST))
    };
    wait::until_true("the amendment", WITHIN, is_amended).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs 50 agents and 50 members"]
async fn the_last_member_of_fifty_is_restarted_by_real_agents() {
    let freshness = Some(Span::from_secs(60));
    let mut deployment = Options { freshness, ..options(50) }.build();
    for agent in deployment.agents.values() {
        // One machine does the work of fifty here.
        settings::edit(&agent.folder.join("agent.toml"), |table| {
            let probe = settings::sub(table, "probe");
            for (key, ms) in
                [("interval_ms", 10_000), ("timeout_ms", 5_000), ("freshness_ms", 60_000)]
            {
                probe.insert(key.to_owned(), ms.into());
            }
        });
    }
    deployment.start_members();
    let last = qualified(50);
    deployment.member_answers(&last, WITHIN).await;
    start_coordinators(&mut deployment).await;
    deployment.start_agents();
    // An idle agent does not repeat a report that the leader missed, so a majority has to do.
    seen_up(&deployment, &last, 26).await;
    deployment.crash_member(&last, WITHIN).await;

    let reader = deployment.operator("o1");
    let decision = reader.ends(&deployment.cluster, 1, DecisionState::Effective, WITHIN).await;
    assert_eq!((decision.kind.as_str(), decision.target), ("restart", format!("member:{last}")));
    let trusted = WholeLog::trusted(&deployment.charter.statement);
    verify_certificate(&decision.certificate, &trusted, now()).expect("the certificate");
    deployment.member_answers(&last, WITHIN).await;
    let starts: usize = deployment.members.values().map(|member| member.starts()).sum();
    assert_eq!((deployment.members[&last].starts(), starts), (2, 51));
}

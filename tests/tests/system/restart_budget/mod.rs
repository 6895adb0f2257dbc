//! A service that crashes after each start is restarted three times with pauses, and then escalated once (*budget*).
//! This holds with five coordinators and five agents, through the loss of the leader and an agent, and through clock
//! jumps of an hour.

mod clocks;
mod corrected;
mod redis;
mod starved;

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_attest::ladder::Rung;
use quorate_attest::leaf::Outcome;
use quorate_attest::log_time::Span;
use quorate_proto::pb::v1::{DecisionState, Incident, ListIncidentsRequest};
use quorate_proto::record::Record;
use quorate_tests::deployment::{Deployment, Options};
use quorate_tests::log::WholeLog;
use quorate_tests::process::write_executable;
use quorate_tests::{settings, wait};
use toml::Value;

/// The pause of the shipped playbook is 30 s.
const PAUSE: Span = Span::from_secs(3);
/// The window of an agent as `quorate init` writes it is 30 s.
const STABLE: Span = Span::from_secs(6);
/// The shipped playbook allows 30 minutes.
const FIRST_RESPONSE: Duration = Duration::from_secs(30);
const WITHIN: Duration = Duration::from_secs(90);
/// Longer than any pause, and than the time after which an agent may ask again.
const QUIET_TO_SEE: Duration = Duration::from_secs(8);

/// The shipped playbook with a shorter pause and first response: everything else is as operators get
/// it.
fn scaled_playbook(folder: &Path) -> PathBuf {
    let shipped = include_str!("../../../../deploy/playbooks/s35-node-crash.toml");
    let pause = format!("pause = \"{}\"", PAUSE.words());
    assert!(shipped.contains("pause = \"30s\""));
    let path = folder.join("s35-node-crash.toml");
    assert!(shipped.contains("first-response = \"30m\""));
    let scaled = shipped.replace("pause = \"30s\"", &pause);
    let response = format!("first-response = \"{}s\"", FIRST_RESPONSE.as_secs());
    let scaled = scaled.replace("first-response = \"30m\"", &response);
    std::fs::write(&path, scaled).expect("it is written");
    path
}

/// Writes a start command that records its start, runs for 29/30 of the stability window, and crashes.
fn crashing(deployment: &Deployment, member: &str) -> PathBuf {
    let program = deployment.root.join("crashing");
    let starts = deployment.root.join("crashed-starts");
    let up = STABLE.get() * 29 / 30;
    let text = format!(
        "#!/bin/sh\ndate +%s%3N >> '{}'\nsleep {}.{:03}\nexit 1\n",
        starts.display(),
        up / 1_000,
        up % 1_000
    );
    write_executable(&program, &text);
    settings::edit(&deployment.agents[member].folder.join("agent.toml"), |table| {
        let process = settings::sub(table, "member_process");
        let command = Value::Array(vec![Value::String(program.display().to_string())]);
        process.insert("command".to_owned(), command);
        let window = i64::try_from(STABLE.get()).expect("seconds");
        process.insert("stable_ms".to_owned(), Value::Integer(window));
    });
    starts
}

fn starts(file: &Path) -> Vec<u64> {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    text.lines().map(|line| line.parse().expect("milliseconds")).collect()
}

/// Returns the incidents that this coordinator shows as escalated.
async fn escalated(deployment: &Deployment, id: u64) -> Option<Vec<Incident>> {
    let request = ListIncidentsRequest { page_size: 100, ..ListIncidentsRequest::default() };
    let client = deployment.reader_of(id).client;
    let answer = client.with_deadline(Duration::from_secs(2)).list_incidents(request).await.ok()?;
    Some(answer.incidents.into_iter().filter(|one| one.escalated.is_some()).collect())
}

/// Every coordinator keeps what the executor recorded of each attempt, the one that was away too.
async fn everybody_has_the_records(deployment: &Deployment, outcomes: &[Outcome]) {
    let reports = outcomes.iter().map(|outcome| &outcome.report.statement);
    for (id, report) in deployment
        .coordinators
        .keys()
        .flat_map(|id| reports.clone().map(move |report| (id, report)))
    {
        let client = deployment.reader_of(*id).client;
        let what = format!("coordinator {id} has the record of decision {}", report.number);
        let record = wait::until(&what, WITHIN, async || {
            for digest in &report.evidence {
                if let Ok(bytes) = client.get_record(digest).await {
                    return Some(Record::from_bytes(&bytes).expect("a record"));
                }
            }
            None
        });
        record.await.check(report).expect(&what);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_crash_loop_is_started_three_times_and_escalated_once() {
    let folder = tempfile::tempdir().expect("a directory");
    let playbooks = vec![scaled_playbook(folder.path())];
    let mut deployment = Options { members: 5, playbooks, ..Options::of(5) }.build();
    let starts_of = crashing(&deployment, "n3");
    deployment.start().await;
    for name in ["n1", "n2", "n3", "n4", "n5"] {
        deployment.member_answers(name, WITHIN).await;
    }
    let crashed = std::time::Instant::now();
    deployment.crash_member("n3", WITHIN).await;

    // After the first attempt the leader is lost, and an agent that may have opened it.
    let person = deployment.operator("o1");
    let first = person.ends(&deployment.cluster, 1, DecisionState::Ineffective, WITHIN).await;
    assert_eq!((first.kind.as_str(), first.target.as_str()), ("restart", "member:n3"));
    let lost = deployment.leader().await;
    deployment.kill_coordinators(&[lost]);
    deployment.agents.get_mut("n1").expect("n1").process.kill();
    deployment.leader().await;
    let leads_in_time = crashed.elapsed() < FIRST_RESPONSE;
    deployment.agents.get_mut("n1").expect("n1").process.start();

    let third = person.ends(&deployment.cluster, 3, DecisionState::Ineffective, WITHIN).await;
    deployment.coordinators.get_mut(&lost).expect("the lost one").process.start();
    deployment.certified(third.leaf_index + 2).await;

    // Every coordinator says the same, the one that was away too.
    let mut told: Vec<Incident> = Vec::new();
    for id in deployment.coordinators.keys() {
        let what = format!("coordinator {id} says that people are asked\n{}", deployment.logs());
        let mut said = wait::until(&what, WITHIN, async || {
            escalated(&deployment, *id).await.filter(|said| !said.is_empty())
        })
        .await;
        assert_eq!(said.len(), 1, "coordinator {id}: {said:?}");
        told.append(&mut said);
    }
    let one = told.first().expect("an incident").clone();
    assert_eq!((one.severity.as_str(), one.playbook.as_str()), ("p2", "s35"));
    for other in &told {
        assert_eq!((&other.id, &other.escalated), (&one.id, &one.escalated));
    }
    let listed = deployment.stdout("o1", &["incident", "list", "--escalated", "-o", "json"]);
    assert!(String::from_utf8_lossy(&listed).contains(&one.id), "the command shows it");
    let status = deployment.stdout("o1", &["status"]);
    assert!(String::from_utf8_lossy(&status).contains("escalated"), "status shows it");

    let outcomes = three_starts_and_no_more(&deployment, &starts_of).await;
    everybody_has_the_records(&deployment, &outcomes).await;
    nobody_has_looked(&deployment, &one.id, leads_in_time).await;
    close_needs_a_sign_off(&deployment, &one.id);
}

/// Three attempts of one step, the pause between them, and nothing else however long the service is
/// down.
async fn three_starts_and_no_more(deployment: &Deployment, starts_of: &Path) -> Vec<Outcome> {
    let more = wait::until_or(QUIET_TO_SEE, async || (starts(starts_of).len() > 3).then_some(()));
    assert!(more.await.is_none(), "a fourth start: {:?}", starts(starts_of));
    let log = WholeLog::read(&deployment.operator("o1")).await;
    drop(log.verify(&deployment.charter.statement));
    let (decisions, outcomes) = (log.decisions(), log.outcomes());
    assert_eq!((decisions.len(), outcomes.len()), (3, 3), "{decisions:?}");
    for (at, (_, decision)) in decisions.iter().enumerate() {
        let rung = Rung::of(&decision.proposal).expect("it reads").expect("a rung");
        assert_eq!((rung.step, rung.attempt as usize), (1, at + 1));
        if let Some(before) = at.checked_sub(1) {
            let apart = decision.time.since(outcomes[before].time);
            assert!(apart >= PAUSE, "attempt {} came {} after the last", at + 1, apart.words());
        }
    }
    let found = starts(starts_of);
    assert_eq!(found.len(), 3, "started {found:?}");
    for pair in found.windows(2) {
        assert!(pair[1] - pair[0] >= PAUSE.get(), "starts at {found:?}");
    }
    outcomes
}

/// How often a line stands in the coordinators' logs.
fn lines(deployment: &Deployment, line: &str) -> usize {
    let logs = deployment.coordinators.values().map(|one| one.process.log_text());
    logs.map(|log| log.matches(line).count()).sum()
}

/// The escalation is logged once. When the first response is overdue, every coordinator shows that and the next
/// contact, and the leader logs one line.
async fn nobody_has_looked(deployment: &Deployment, id: &str, leads_in_time: bool) {
    let line = format!("escalated: {} {id}", deployment.cluster);
    assert_eq!(lines(deployment, &line), 1, "by whoever led\n{}", deployment.logs());
    for coordinator in deployment.coordinators.keys() {
        let what = format!("{coordinator} says that nobody has looked\n{}", deployment.logs());
        let overdue = wait::until(&what, WITHIN, async || {
            let said = escalated(deployment, *coordinator).await?;
            said.into_iter().find(|one| one.overdue == ["first-response"])
        })
        .await;
        assert_eq!(overdue.asked, ["on-call", "validator-lead"]);
        assert!(!overdue.answered);
    }
    let line = format!("overdue: {} {id} first-response", deployment.cluster);
    let what = format!("the line {line}\n{}", deployment.logs());
    // On a slow host the deadline may pass during the election, and only a leader logs it.
    if leads_in_time {
        wait::until(&what, WITHIN, async || (lines(deployment, &line) > 0).then_some(())).await;
    }
    assert!(lines(deployment, &line) <= 1, "told once\n{}", deployment.logs());
}

/// An incident that failed its checks is closed only by an operator's explicit sign-off.
fn close_needs_a_sign_off(deployment: &Deployment, id: &str) {
    let shown = deployment.stdout("o1", &["incident", "show", id, "-o", "json"]);
    let shown: serde_json::Value = serde_json::from_slice(&shown).expect("JSON");
    let checks = shown["checks"].as_array().expect("the checklist").clone();
    let standing = |name: &str| {
        let found = checks.iter().find(|one| one["check"] == name);
        found.map(|one| one["standing"].clone()).expect("a check")
    };
    assert_eq!(standing("rpc-answers"), "failed", "n3 is down: {shown}");
    assert_eq!(standing("height-grows"), "not-measured");
    let file = deployment.root.join("evidence.json");
    let charter = deployment.root.join("charter.leaf");
    let out = file.to_str().expect("UTF-8");
    let close = ["incident", "close", id, "--out", out, "--reason", "a new disk"];
    let refused = deployment.quorate("o1", &close);
    assert_eq!(refused.status.code(), Some(7), "{refused:?}");
    let why = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(why.contains("CHECKLIST_OPEN") && why.contains("height-grows"), "{why}");
    assert!(!file.exists(), "nothing is written before");
    drop(deployment.stdout("o1", &[&close[..], &["--sign-off", "all"]].concat()));
    let verified = deployment
        .stdout("o1", &["log", "verify", out, "--charter", charter.to_str().expect("UTF-8")]);
    assert!(String::from_utf8_lossy(&verified).contains(id), "its evidence is whole");
    let left = deployment.stdout("o1", &["incident", "list", "--escalated", "-o", "json"]);
    assert!(!String::from_utf8_lossy(&left).contains(id), "it is closed");
}

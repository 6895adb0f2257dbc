//! Alarms in `status`, on the board and in notifications, with real coordinators and scripted (FAKE) agents.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_attest::log_time::LogTime;
use quorate_attest::reading::{Alarm, AlarmKind, AlarmSubject, Reading, ReadingNote};
use quorate_proto::pb::v1::StreamCheckInsRequest;
use quorate_tests::client::{check_in, now};
use quorate_tests::deployment::{Deployment, Options};
use quorate_tests::manual::assert_has;
use quorate_tests::wait;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::fake::{Delivery, FakeSink};
use super::{WITHIN, answer, configure, https, json_of, metrics, run, secret, url, webhook};

const RAISED: &str = "quorate.alarm.raised";
const CLOSED: &str = "quorate.alarm.closed";

/// Agents that check in with every coordinator. One without an entry in the script is silent.
struct FakeAgents {
    script: watch::Sender<BTreeMap<&'static str, Vec<Alarm>>>,
    _tasks: JoinSet<()>,
}

impl FakeAgents {
    fn start(deployment: &Deployment) -> Self {
        let members = ["n1", "n2", "n3"];
        let quiet = members.map(|member| (member, Vec::<Alarm>::new()));
        let (script, mut tasks) = (watch::Sender::new(BTreeMap::from(quiet)), JoinSet::<()>::new());
        for member in members {
            for &id in deployment.coordinators.keys() {
                let (agent, script) = (deployment.agent_party(member), script.subscribe());
                let origin = deployment.charter.statement.origin.clone();
                let names = (origin, deployment.cluster.clone(), agent.name.clone());
                tasks.spawn(async move {
                    loop {
                        tokio::time::sleep(Duration::from_millis(500)).await;
                        let alarms = script.borrow().get(member).cloned();
                        let Some(alarms) = alarms else { continue };
                        // The others have left n3 behind, so the verdict denies a stall that it reports.
                        let own = Reading::at(Some(if member == "n3" { 6 } else { 7 }));
                        let mut note = ReadingNote::new(names.clone(), now(), own);
                        note.reading.alarms = alarms;
                        let reading = agent.signer().signed(note.bounded()).to_bytes();
                        let request = StreamCheckInsRequest { reading, ..Default::default() };
                        // A coordinator may be down.
                        drop(check_in(&agent.client, id, request).await);
                    }
                });
            }
        }
        Self { script, _tasks: tasks }
    }

    fn report(&self, member: &'static str, alarms: &[Alarm]) {
        self.script.send_modify(|script| drop(script.insert(member, alarms.to_vec())));
    }

    fn silence(&self, member: &str) {
        self.script.send_modify(|script| drop(script.remove(member)));
    }
}

/// Builds an alarm whose start is the same in every episode.
fn alarm(kind: AlarmKind, subject: AlarmSubject, text: &str) -> Alarm {
    let mut alarm = Alarm::new(kind, subject, text);
    alarm.since = LogTime::new(1_767_225_600_000).ok();
    alarm
}

fn member(name: &str) -> AlarmSubject {
    AlarmSubject::Member(name.parse().expect("a member"))
}

async fn start() -> (Deployment, FakeSink, FakeAgents) {
    let (mut deployment, fake) = (Options::of(3).build(), FakeSink::start().await);
    secret(&deployment, "pagerduty.key", "0123456789abcdef0123456789abcdef\n");
    let tables = format!(
        "{}{}topics = [\"action\"]\n\
         [notify.sinks.pager]\ntype = \"pagerduty\"\nrouting_key_file = \"pagerduty.key\"\nurl = \"{}\"\n",
        webhook("hook", &fake.url("/hook")),
        webhook("failures", &fake.url("/failures")),
        fake.url("/pager"),
    );
    configure(&deployment, &tables);
    deployment.start_coordinators();
    deployment.certified(1).await;
    let agents = FakeAgents::start(&deployment);
    (deployment, fake, agents)
}

/// Waits until the alarms in `status` have this many reports in all, and returns them.
async fn until_reports(deployment: &Deployment, count: usize) -> Vec<Value> {
    wait::until(&format!("{count} reports"), WITHIN, async || {
        let status = json_of(deployment, "quorate status");
        let alarms = status["readings"][0]["agentAlarms"].as_array()?.clone();
        let reports = alarms.iter().filter_map(|it| it["reports"].as_object()).flatten().count();
        (reports == count).then_some(alarms)
    })
    .await
}

/// Returns the outbox's events of this type, the newest first.
fn listed(deployment: &Deployment, kind: &str) -> Vec<Value> {
    let listed = json_of(deployment, "quorate notify list");
    let all = listed["notifications"].as_array().expect("a list");
    all.iter().filter(|it| it["type"] == kind).cloned().collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: it restarts the coordinators and waits for an episode to end"]
async fn a_stall_pages_once_across_agents_and_leaders_and_again_in_its_next_episode() {
    let (mut deployment, fake, agents) = start().await;
    let stalled = |text: &str| [alarm(AlarmKind::Stalled, AlarmSubject::Cluster, text)];
    agents.report("n1", &stalled("n3 is missing; start it"));
    let first = fake.event(RAISED).await;
    assert_eq!(first["subject"], format!("alarm/{}/stalled/cluster", deployment.cluster));
    let trigger = fake.first("/pager", |it| it.json["event_action"] == "trigger").await.json;
    assert_eq!(trigger["payload"]["severity"], "critical");
    agents.report("n2", &stalled("n3 is missing"));
    agents.report("n1", &stalled("n3 is still missing"));
    assert_eq!(until_reports(&deployment, 2).await.len(), 1);

    deployment.kill_coordinators(&[1, 2, 3]);
    deployment.start_coordinators();
    deployment.leader().await;
    until_reports(&deployment, 2).await;
    assert_eq!((listed(&deployment, RAISED).len(), listed(&deployment, CLOSED).len()), (1, 0));

    agents.report("n1", &[]);
    agents.silence("n2");
    let is_resolved = |it: &Delivery| {
        it.json["event_action"] == "resolve" && it.json["dedup_key"] == trigger["dedup_key"]
    };
    fake.first("/pager", is_resolved).await;
    let pager = fake.received("/pager");
    let mut triggers = pager.iter().filter(|it| it.json["event_action"] == "trigger");
    assert!(triggers.all(|it| it.json["dedup_key"] == trigger["dedup_key"]), "{pager:#?}");
    assert!(!run(&deployment, "o1", "quorate status").contains("stalled"));

    agents.report("n2", &stalled("n3 is missing"));
    fake.first("/hook", |it| it.json["type"] == RAISED && it.json["id"] != first["id"]).await;
    assert_eq!((listed(&deployment, RAISED).len(), listed(&deployment, CLOSED).len()), (2, 1));
    assert!(fake.received("/failures").is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn alarms_are_merged_and_shown_everywhere_until_their_agents_are_silent() {
    let (deployment, fake, agents) = start().await;
    let stalled = alarm(AlarmKind::Stalled, AlarmSubject::Cluster, "<n3> is missing");
    let proposed = alarm(AlarmKind::DoubleProposal, member("n2"), "at height 7");
    let signed = alarm(AlarmKind::DoubleSign, member("n3"), "at height 8");
    agents.report("n1", &[stalled.clone(), proposed, signed]);
    agents.report("n2", &[stalled]);
    let alarms = until_reports(&deployment, 4).await;
    let severities: Vec<_> = alarms.iter().map(|it| json!([it["kind"], it["severity"]])).collect();
    let expected = json!([["stalled", "p1"], ["double-sign", "p1"], ["double-proposal", "p2"]]);
    assert_eq!(json!(severities), expected);

    let status = run(&deployment, "o1", "quorate status");
    let lines: Vec<_> = status.lines().filter(|line| line.contains("is stalled")).collect();
    assert!(lines.len() == 1 && lines[0].ends_with("reported by n1, n2."), "{status}");
    let expected = [
        "member:n3 has double-signed: at height 8. Find the second node",
        "member:n2 has sent a double proposal: at height 7. Check whether it has just restarted",
    ];
    assert_has(&status, &expected);
    let client = https(&deployment, Some(&deployment.root.join("reader")));
    for path in ["/", "/members"] {
        let board = wait::until("the board shows the alarms", WITHIN, async || {
            let (_, board) = answer(client.get(url(&deployment, 2, path))).await;
            board.contains("double-signed").then_some(board)
        });
        let board = board.await;
        assert_has(&board, &expected);
        assert!(board.contains("is stalled") && !board.contains("<n3>"), "{board}");
    }
    let series = format!(
        "quorate_cluster_alarms{{cluster=\"{}\",kind=\"stalled\",severity=\"p1\"}} 1\n",
        deployment.cluster
    );
    assert!(metrics(&deployment, 2).await.contains(&series));
    for text in expected {
        fake.first("/pager", |it| it.text.contains(text)).await;
    }

    for member in ["n1", "n2", "n3"] {
        agents.silence(member);
    }
    until_reports(&deployment, 0).await;
    assert!(listed(&deployment, CLOSED).is_empty(), "nothing shows that they have ended");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stall_that_the_verdict_denies_is_neither_announced_nor_listed() {
    let (deployment, fake, agents) = start().await;
    wait::until_true("the cluster serves", WITHIN, || {
        json_of(&deployment, "quorate status")["readings"][0]["verdict"]["state"]
            == "SERVICE_STATE_SERVING"
    })
    .await;
    let lie = alarm(AlarmKind::Stalled, AlarmSubject::Cluster, "a lie");
    agents.report("n3", &[lie, alarm(AlarmKind::DoubleSign, member("n2"), "at height 5")]);
    fake.event(RAISED).await;
    // This outlasts the wait of a stall's alarm for the verdict.
    tokio::time::sleep(Duration::from_secs(6)).await;
    assert_eq!(listed(&deployment, RAISED).len(), 1);
    assert_eq!(until_reports(&deployment, 1).await[0]["kind"], "double-sign");
    assert!(!metrics(&deployment, 2).await.contains("kind=\"stalled\""));
}

#[tokio::test(flavor = "multi_thread")]
async fn one_agent_opens_few_episodes_and_holds_back_no_alarm_of_another() {
    let (deployment, fake, agents) = start().await;
    let foreign = |key: u32| {
        let subject = AlarmSubject::Validator(format!("k{key}").parse().expect("a word"));
        alarm(AlarmKind::DoubleSign, subject, "invented")
    };
    let announced = async |suffix: &str| {
        let is_wanted = |subject: &str| subject.ends_with(suffix);
        fake.first("/hook", |it| it.json["subject"].as_str().is_some_and(is_wanted)).await.json
    };
    agents.report("n1", &(10..18).map(foreign).collect::<Vec<_>>());
    announced("validator:k11").await;
    let mut rotated: Vec<_> = (20..27).map(foreign).collect();
    rotated.push(alarm(AlarmKind::DoubleSign, member("n3"), "at height 8"));
    agents.report("n1", &rotated);
    assert_eq!(announced("member:n3").await["data"]["severity"], "p1");
    assert_eq!(listed(&deployment, RAISED).len(), 3);

    agents.report("n2", &[foreign(26), foreign(30)]);
    assert_eq!(announced("validator:k26").await["data"]["details"]["reported-by"], "n1, n2");
    announced("validator:k30").await;
    assert_eq!(listed(&deployment, RAISED).len(), 5);
    assert_eq!(until_reports(&deployment, 10).await.len(), 9, "status shows them all");
}

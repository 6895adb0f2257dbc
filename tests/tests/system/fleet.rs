//! Charters at and past their limits, in real deployments. Members that a test adds to the charter
//! have keys but no process.

use std::process::Output;

use quorate_attest::charter::{AgentLine, Charter, ClusterLine, MemberLine, Version};
use quorate_attest::key::{NoteSigner, SecretKey};
use quorate_attest::leaf::CharterPart;
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement as _;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::pb::v1::{
    AmendCharterRequest, GetStatusRequest, ListChartersRequest, ListFactsRequest, View,
};
use quorate_tests::client::{random, reason};
use quorate_tests::deployment::{Adapter, Deployment, Options};
use quorate_tests::log::WholeLog;
use quorate_tests::scenario::{WITHIN, carry_out, halt};
use quorate_tests::{binary, wait};

fn counted(rules: Version) -> Deployment {
    Options { adapter: Adapter::Counted, rules, ..Options::of(3) }.build()
}

fn host(cluster: &str, at: usize) -> String {
    format!("validator-{at:03}.{cluster}.eu-central-1.prod.example.org")
}

/// Adds `count` members with observers to `cluster`, which is created if the charter lacks it.
fn grow(charter: &mut Charter, cluster: &str, count: usize) {
    let name = cluster.parse().expect("a cluster");
    let first = charter.members(&name).count();
    if first == 0 {
        charter.cluster.push(ClusterLine { name: name.clone(), ..charter.cluster[0].clone() });
    }
    for id in (first..first + count).map(|at| host(cluster, at)) {
        let key_name = format!("{}/agent/{id}", charter.origin.network).parse().expect("a name");
        let key =
            NoteSigner::new(key_name, SecretKey::from_seed(random::<32>().into())).vkey().clone();
        let line =
            MemberLine { cluster: name.clone(), member: id.parse().expect("an id"), domain: None };
        let (cluster, member) = (name.clone(), line.member.clone());
        charter.agent.push(AgentLine { cluster, member, key, mode: charter.agent[0].mode });
        charter.member.push(line);
    }
}

fn signed(deployment: &Deployment, charter: Charter) -> Signed<Charter> {
    let sign = |id: &String| deployment.operator(id).signer().sign(&charter);
    let lines = deployment.operators.iter().map(sign).collect();
    Signed::new(charter, lines)
}

/// Changes the founding charter before anything has started.
fn refound(deployment: &mut Deployment, change: impl FnOnce(&mut Charter)) {
    let mut charter = deployment.charter.statement.clone();
    change(&mut charter);
    deployment.charter = signed(deployment, charter);
    let coordinators = deployment.coordinators.values().map(|one| &one.folder);
    let agents = deployment.agents.values().map(|one| &one.folder);
    for folder in coordinators.chain(agents).chain([&deployment.root]) {
        std::fs::write(folder.join("charter.leaf"), deployment.charter.to_bytes())
            .expect("written");
    }
}

fn next(deployment: &Deployment) -> Charter {
    let text =
        String::from_utf8(deployment.stdout("o1", &["charter", "show", "--next"])).expect("a text");
    Charter::parse(&text).expect("a charter")
}

fn file(deployment: &Deployment, name: &str, bytes: impl AsRef<[u8]>) -> String {
    let path = deployment.root.join(name);
    std::fs::write(&path, bytes).expect("written");
    path.display().to_string()
}

/// Signs and submits `charter` with the commands of the manual. Returns the first that fails.
fn amend(deployment: &mut Deployment, charter: Charter) -> Result<(), Output> {
    let succeeds = |output: Output| if output.status.success() { Ok(output) } else { Err(output) };
    let mut note = file(deployment, "next.charter", charter.text());
    for id in ["o1", "o2"] {
        let key = deployment.root.join("operators").join(id).join("key.pem").display().to_string();
        let output =
            succeeds(deployment.quorate(id, &["sign", "--out", "-", "--key", &key, &note]))?;
        note = file(deployment, &format!("{id}.note"), output.stdout);
    }
    let confirm = format!("--confirm={}", deployment.network);
    let arguments = ["submit", &note, &confirm, "--timeout", "60s"];
    succeeds(deployment.quorate("o1", &arguments))?;
    deployment.charter.statement = charter;
    Ok(())
}

fn assert_names(refused: &Output, limit: &str) {
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && said.contains(limit), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes a minute"]
async fn a_fleet_of_100_clusters_and_1000_agents_starts_decides_and_is_amended() {
    let mut deployment = counted(Version::LATEST);
    refound(&mut deployment, |charter| {
        grow(charter, "chain", 200);
        (0..98).for_each(|at| grow(charter, &format!("db{at}"), if at < 13 { 9 } else { 8 }));
    });
    let founding = deployment.charter.statement.clone();
    assert_eq!((founding.cluster.len(), founding.agent.len()), (100, 1_000));
    deployment.start().await;
    carry_out(&deployment, "service:a", "n1").await;

    let mut charter = next(&deployment);
    grow(&mut charter, "added", 200);
    amend(&mut deployment, charter).expect("the amendment");
    // Coordinators and an agent come back with both charters on their disks.
    deployment.kill_coordinators(&[1, 2, 3]);
    deployment.agents.get_mut("n2").expect("n2").process.kill();
    deployment.start_coordinators();
    deployment.agents.get_mut("n2").expect("n2").process.start();
    deployment.leader().await;
    let (_, number) = carry_out(&deployment, "service:b", "n2").await;

    let reader = deployment.operator("o1");
    let status = reader.client.get_status(GetStatusRequest::default()).await.expect("a status");
    assert_eq!(status.clusters.iter().map(|it| it.members.len()).sum::<usize>(), 1_200);
    assert_eq!(status.alarms, []);
    let log = WholeLog::read(&reader).await;
    assert!(log.leaves.iter().all(|entry| entry.len() <= 65_535));
    assert!(log.leaves.iter().filter_map(|entry| CharterPart::of(entry)).count() > 10);

    let shown = deployment.stdout("o1", &["charter", "show", "--epoch", "1", "--note"]);
    assert_eq!(shown, std::fs::read(deployment.root.join("charter.leaf")).expect("the file"));
    let first = file(&deployment, "1.charter", shown);
    let second =
        file(&deployment, "2.charter", deployment.stdout("o1", &["charter", "show", "--note"]));
    let export = file(&deployment, "log.txt", deployment.stdout("o1", &["log", "export"]));
    let decision = format!("{}/{number}", deployment.cluster);
    let certificate = deployment.stdout("o1", &["decision", "certificate", &decision]);
    let certificate = file(&deployment, "2.tlog-proof", certificate);
    for (proof, charter) in [(&export, &first), (&certificate, &second)] {
        drop(binary::stdout_of(&["log", "verify", proof, "--charter", charter], None));
    }

    let mut charter = next(&deployment);
    grow(&mut charter, "chain", 1);
    let note = signed(&deployment, charter.clone()).to_bytes();
    assert_names(
        &amend(&mut deployment, charter).expect_err("201"),
        "`members-per-cluster` is 200",
    );
    let request = AmendCharterRequest { note, ..AmendCharterRequest::default() };
    let refused = reader.client.amend_charter(request).await.expect_err("201");
    assert!(refused.to_string().contains("`members-per-cluster` is 200"), "{refused}");
}

#[test]
fn init_writes_200_fully_qualified_members_and_refuses_201_by_the_limits_name() {
    let directory = tempfile::tempdir().expect("a directory");
    let init = |count: usize| {
        let members: Vec<_> = (0..count).map(|at| host("chain", at)).collect();
        let root = directory.path().join(count.to_string());
        let (path, members) = (root.display().to_string(), members.join(","));
        let arguments = [
            "init",
            &path,
            "--network",
            "example.org/prod",
            "--cluster",
            "chain",
            "--members",
            &members,
        ];
        (binary::run(&arguments, None), root)
    };
    let (written, root) = init(200);
    assert!(written.status.success(), "{}", String::from_utf8_lossy(&written.stderr));
    let charter = quorate_tests::settings::read_charter(&root.join("charter.leaf"));
    assert_eq!(charter.statement.agent.len(), 200);
    let (refused, root) = init(201);
    assert_names(&refused, "`members-per-cluster` is 200");
    assert!(!root.exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_version_1_cluster_past_its_limit_raises_an_alarm_until_its_upgrade() {
    let mut deployment = counted(Version::V1);
    refound(&mut deployment, |charter| grow(charter, "chain", 17));
    deployment.start().await;
    let status = |deployment: &Deployment| {
        String::from_utf8(deployment.quorate("o1", &["status"]).stdout).expect("a text")
    };
    let shown = status(&deployment);
    for words in ["charter-limit", "chain has 17 members", "quorate upgrade"] {
        assert!(shown.contains(words), "{shown}");
    }
    let lost = Vec::from_iter((0..17).map(|at| format!("agent/{}", host("chain", at)))).join(",");
    let upgrade = ["upgrade", "--lost", &lost, &format!("--confirm={}", deployment.network)];
    for operator in ["o1", "o2"] {
        let mut said = String::new();
        let signed = wait::until_or(WITHIN, async || {
            let output = deployment.quorate(operator, &upgrade);
            said = quorate_tests::manual::transcript(&output);
            output.status.success().then_some(())
        });
        assert!(signed.await.is_some(), "{said}");
    }
    assert!(!status(&deployment).contains("charter-limit"));
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_end_their_pages_by_bytes_and_lose_nothing() {
    let mut deployment = counted(Version::LATEST);
    refound(&mut deployment, |charter| {
        let mut line = charter.rule[0].clone();
        line.value = "x".repeat(200).parse().expect("a word");
        for at in 0..1_900 {
            line.rule = format!("padding-{at:055}").parse().expect("a label");
            charter.rule.push(line.clone());
        }
    });
    deployment.start().await;
    let client = deployment.operator("o1").patient_client;
    let mut request = ListFactsRequest { page_size: 1, ..ListFactsRequest::default() };
    let facts = wait::until("every agent has reported", WITHIN, async || {
        client.list_facts(request.clone()).await.ok().filter(|all| all.notes.len() == 3)
    });
    let agents: std::collections::BTreeSet<_> =
        facts.await.facts.into_iter().map(|fact| fact.agent).collect();
    assert_eq!(agents.len(), 3, "one page for each");
    request.page_token = "00".to_owned();
    let refused = client.list_facts(request).await.expect_err("a foreign token");
    assert_eq!(reason(&refused), Some(ErrorCode::PageTokenInvalid));
    deployment.agents.values_mut().for_each(|agent| agent.process.kill());

    let mut charter = deployment.charter.statement.clone();
    for _ in 0..8 {
        charter.previous = Some(charter.id());
        charter.epoch = charter.epoch.next().expect("an epoch");
        let note = signed(&deployment, charter.clone()).to_bytes();
        let request = AmendCharterRequest { note, ..AmendCharterRequest::default() };
        client.amend_charter(request).await.expect("an amendment");
    }
    drop(deployment.stdout("o1", &["charter", "show", "--epoch", "9"]));
    let mut request = ListChartersRequest { view: View::Full.into(), ..Default::default() };
    let mut pages = Vec::new();
    while pages.is_empty() || !request.page_token.is_empty() {
        let page = client.list_charters(request.clone()).await.expect("a page");
        pages.push(page.charters.iter().map(|it| it.epoch).collect::<Vec<_>>());
        request.page_token = page.next_page_token;
    }
    assert!(pages.len() > 1 && pages.concat().into_iter().eq(1..=9), "{pages:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ninth_proposal_is_refused_with_the_reason_that_the_manual_states() {
    let mut deployment = counted(Version::LATEST);
    deployment.start_coordinators();
    deployment.certified(1).await;
    let proposer = deployment.operator("o1");
    let open = async |at| {
        let proposal = halt(&deployment, &proposer, &format!("service:{at}"), "n1");
        proposer.open_proposal(&proposal).await
    };
    for at in 0..8 {
        open(at).await.expect("it opens");
    }
    let refused = reason(&open(8).await.expect_err("the ninth")).expect("a reason");
    let row = format!("| open proposals of a proposer | 8 | `{}`", refused.reason());
    assert!(include_str!("../../../docs/reference/limits.md").contains(&row), "{row}");
    let listed = deployment.quorate("o1", &["proposal", "list", "--limit", "3"]);
    assert!(String::from_utf8_lossy(&listed.stderr).contains("raise --limit"));
}

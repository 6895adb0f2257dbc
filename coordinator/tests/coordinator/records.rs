//! Records of executed decisions at a real coordinator: from whom they are taken, of what, how many,
//! and that the very bytes are there after a restart.

use crate::support::{
    Deployment, now,
    steps::{certificate, first_decision, reason, stop_all},
    until,
};
use quorate_attest::{
    agent_statement::{Answer, Effect, Report},
    id::Digest,
    leaf::{Decision, Leaf},
    log_time::LogTime,
    number::DecisionNumber,
    proof::TlogProof,
};
use quorate_platform::identity::Role;
use quorate_proto::{
    client::{CallError, Client},
    error_code::ErrorCode,
    pb::v1::ReportRequest,
    record::{Format, RECORD_BYTES_MAX, Record},
};

const WITNESS: &str = "quorate-witness/v1\npid absent\n";
const AFTER: &str = "quorate-witness/v1\npid value 7\n";

/// What the agent beside n1 keeps of the decision in `certificate`.
fn record(certificate: &[u8]) -> (Record, Decision) {
    let proof = TlogProof::parse(certificate).unwrap();
    let Leaf::Decision(decision) = Leaf::parse(proof.entry().unwrap()).unwrap() else {
        panic!("no decision")
    };
    let proposal = &decision.proposal;
    let time = now();
    let record = Record {
        format: Format,
        cluster: decision.cluster.clone(),
        token: decision.token(),
        kind: proposal.kind,
        target: proposal.target.clone(),
        proposal: proposal.id(),
        incident: proposal.incident.clone(),
        rung: None,
        agent: proposal.executor[0].clone(),
        executors: proposal.executor.clone(),
        voters: Vec::new(),
        certificate: String::from_utf8(certificate.to_vec()).unwrap(),
        witness_before: WITNESS.to_owned(),
        witness_after: Some(AFTER.to_owned()),
        answer: Answer::Applied,
        effect: Effect::Effective,
        decided: decision.time,
        started: Some(time),
        finished: time,
        rto: None,
        notes: Vec::new(),
    };
    (record, decision)
}

fn report(record: &Record, decision: &Decision) -> Report {
    let mut evidence = vec![Digest::of(AFTER.as_bytes()), record.digest().unwrap()];
    evidence.sort_unstable();
    Report {
        origin: decision.origin.clone(),
        epoch: decision.epoch,
        cluster: decision.cluster.clone(),
        number: decision.number,
        proposal: record.proposal,
        agent: record.agent.clone(),
        answer: record.answer,
        effect: record.effect,
        witness: Digest::of(WITNESS.as_bytes()),
        evidence,
        started: record.started,
        finished: record.finished,
    }
}

async fn put(client: &Client, record: &Record) -> Result<(), CallError> {
    client.put_record(1, record.to_bytes().unwrap()).await.map(drop)
}

async fn refuses_what_is_not_its_own(deployment: &Deployment, good: &Record) {
    // Neither another agent, nor an operator, nor for another agent.
    let (n1, ana) =
        (deployment.client(Role::Agent, "n1"), deployment.client(Role::Operator, "ana"));
    let n2 = deployment.client(Role::Agent, "n2");
    assert_eq!(reason(put(&n2, good).await), ErrorCode::NotYours);
    assert_eq!(reason(put(&ana, good).await), ErrorCode::RoleNotAllowed);
    let n2_name = deployment.agents["n2"].vkey().name().clone();
    let foreign = Record { agent: n2_name, ..good.clone() };
    assert_eq!(reason(put(&n1, &foreign).await), ErrorCode::NotYours);
    assert_eq!(reason(put(&n2, &foreign).await), ErrorCode::NotYours, "it is no executor");
    // Neither garbage, nor too large, nor of what this log does not say.
    for garbage in [b"".to_vec(), b"{}".to_vec(), vec![b'x'; RECORD_BYTES_MAX]] {
        assert_eq!(reason(n1.put_record(1, garbage).await), ErrorCode::Malformed);
    }
    let mut spaced = good.to_bytes().unwrap();
    spaced.push(b' ');
    assert_eq!(reason(n1.put_record(1, spaced).await), ErrorCode::Malformed);
    assert_eq!(
        reason(n1.put_record(1, vec![b'x'; RECORD_BYTES_MAX + 1]).await),
        ErrorCode::Malformed
    );
    assert!(n1.put_record(1, vec![b'x'; 2 * RECORD_BYTES_MAX]).await.is_err());
    let elsewhere = good.certificate.replacen("index 1\n", "index 900\n", 1);
    assert_ne!(elsewhere, good.certificate);
    let unknown = Record { certificate: elsewhere, ..good.clone() };
    assert_eq!(reason(put(&n1, &unknown).await), ErrorCode::UnknownDecision);
    let charter = good.certificate.replacen("index 1\n", "index 0\n", 1);
    let other = Record { certificate: charter, ..good.clone() };
    assert_eq!(reason(put(&n1, &other).await), ErrorCode::Malformed);
    let number = DecisionNumber::new(good.token.number.get() + 1).unwrap();
    let mut next = good.clone();
    next.token.number = number;
    assert_eq!(reason(put(&n1, &next).await), ErrorCode::Malformed);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_record_is_accepted_only_from_its_executor_and_survives_a_restart() {
    let deployment = Deployment::new(3, 0);
    let mut running = deployment.start_all().await;
    let ana = deployment.client(Role::Operator, "ana");
    let decided = first_decision(&deployment, &ana).await;
    let certificate = certificate(&ana, decided.leaf_index).await;
    let (good, decision) = record(&certificate);
    let n1 = deployment.client(Role::Agent, "n1");
    until("coordinator 1 has the leaf", || async {
        (running[&1].handle().leaves().size().get() > decided.leaf_index).then_some(())
    })
    .await;

    refuses_what_is_not_its_own(&deployment, &good).await;

    // Nobody has it, and nobody's report names it.
    let digest = good.digest().unwrap();
    assert_eq!(reason(ana.get_record(&digest).await), ErrorCode::UnknownRecord);
    let told = n1.put_record(1, good.to_bytes().unwrap()).await.unwrap();
    assert_eq!(told.digest, digest.to_string());
    put(&n1, &good).await.unwrap();

    // Four of one agent and decision, and the same again; no fifth.
    for day in 1..=3 {
        let finished = LogTime::new(good.finished.get() + day * 86_400_000).unwrap();
        put(&n1, &Record { finished, ..good.clone() }).await.unwrap();
    }
    let fifth = Record { notes: vec!["a fifth".to_owned()], ..good.clone() };
    assert_eq!(reason(put(&n1, &fifth).await), ErrorCode::RecordConflict);
    put(&n1, &good).await.unwrap();

    // The bytes, also to a reader, and from a client that asks everybody: two do not have it.
    let reader = deployment.client(Role::Reader, "eve");
    assert_eq!(reader.get_record(&digest).await.unwrap(), good.to_bytes().unwrap());
    let first = running.remove(&1).unwrap();
    first.shutdown().await;
    running.insert(1, deployment.start(1).await);
    running[&1].ready().await;
    let kept = deployment.client_of(Role::Agent, "n2", [1]).get_record(&digest).await.unwrap();
    let kept = Record::from_bytes(&kept).unwrap();
    assert_eq!(kept, good);

    // Once the report is in the log, who does not have the record says whose host does.
    let signed = deployment.agents["n1"].signed(report(&good, &decision));
    kept.check(&signed.statement).unwrap();
    let note = signed.to_bytes();
    n1.report(ReportRequest { note, ..Default::default() }).await.unwrap();
    let second = deployment.client_of(Role::Operator, "ana", [2]);
    let refused = until("coordinator 2 knows the report", || async {
        let refused = second.get_record(&digest).await.err()?;
        refused.problem().is_some_and(|problem| problem.fact("agent").is_some()).then_some(refused)
    })
    .await;
    let problem = refused.problem().unwrap();
    assert_eq!(problem.code(), ErrorCode::UnknownRecord);
    assert_eq!(problem.fact("agent"), Some(good.agent.as_str()));
    assert!(problem.message().contains("evidence/east/1-"), "{}", problem.message());
    stop_all(running).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_stop_at_the_quota_and_the_report_still_passes() {
    let deployment = Deployment::new(3, 0);
    let running = deployment.start_all().await;
    let ana = deployment.client(Role::Operator, "ana");
    let decided = first_decision(&deployment, &ana).await;
    let certificate = certificate(&ana, decided.leaf_index).await;
    let (good, decision) = record(&certificate);
    stop_all(running).await;
    // As many records as the quota allows, as far as the file system says: it is all one hole.
    let folder = deployment.folder(1).join("data/records");
    std::fs::create_dir_all(&folder).unwrap();
    let many = std::fs::File::create(folder.join("many.json")).unwrap();
    many.set_len(4 << 30).unwrap();
    let running = deployment.start_all().await;
    let n1 = deployment.client(Role::Agent, "n1");
    assert_eq!(reason(put(&n1, &good).await), ErrorCode::StoreQuota);
    let note = deployment.agents["n1"].signed(report(&good, &decision)).to_bytes();
    n1.report(ReportRequest { note, ..Default::default() }).await.unwrap();
    stop_all(running).await;
}

//! An agent's record is written before the report that names it, and sent until every coordinator has it. Also covers a
//! record that cannot be written.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::sync::Arc;

use crate::common::decided_action::{DecidedAction, outcome};
use crate::common::name;
use crate::common::stage::Behaviour;
use crate::common::world::CLUSTER;
use quorate_attest::agent_statement::{Answer, Effect, Report};
use quorate_attest::id::Digest;
use quorate_attest::leaf::Leaf;
use quorate_attest::log_time::Span;
use quorate_attest::number::Epoch;
use quorate_attest::operator_statement::{Act, ActKind};
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_node::execute::record::Uploader;
use quorate_node::execute::report::Round;
use quorate_node::journal::Phase;
use quorate_node::playbook::Playbook;
use quorate_proto::record::{NOTES_BYTES_MAX, Record};

const SHIPPED: &str = include_str!("../../../deploy/playbooks/s35-node-crash.toml");

/// A playbook that ships, with a promise.
fn playbook() -> Playbook {
    let text = format!("{SHIPPED}\n[rto]\ntarget = \"1s\"\nmax = \"60s\"\n");
    Playbook::parse(&text).expect("a playbook")
}

/// Its first attempt, at n1.
fn laddered(action: Behaviour) -> DecidedAction {
    DecidedAction::following(action, &playbook())
}

fn file(action: &DecidedAction, name: &str) -> PathBuf {
    action.directory.path().join("evidence").join(CLUSTER).join(name)
}

fn kept(action: &DecidedAction) -> Record {
    let bytes = fs::read(file(action, "1-restart.json")).expect("the record is there");
    let record = Record::from_bytes(&bytes).expect("a record");
    assert_eq!(record.digest().expect("a digest"), Digest::of(&bytes));
    record
}

fn courier(action: &DecidedAction) -> Uploader {
    let executor = &action.stage.executor;
    let (records, journal) = (executor.records.clone(), executor.journal.clone());
    Uploader::new(name("n1"), records, journal, Arc::clone(&executor.quorum))
}

async fn told_to(action: &DecidedAction) -> Vec<u64> {
    let mut told: Vec<u64> =
        action.stand_in.0.lock().await.records.iter().map(|(id, _)| *id).collect();
    told.sort_unstable();
    told
}

#[tokio::test]
async fn a_report_names_its_record_and_agrees_with_it() {
    let action = DecidedAction::new(Behaviour::Works);
    assert_eq!(outcome(action.execute().await), (Answer::Applied, Effect::Effective));
    let record = kept(&action);
    let report = action.report(1).await.statement;
    record.check(&report).expect("of that report");
    assert!(report.names_record());
    assert_eq!(report.evidence.len(), 2, "the measurement after, and the record");
    assert_eq!(record.certificate.as_bytes(), action.world.certificate(action.index));
    assert!(record.witness_before.contains("effects value 0"), "{}", record.witness_before);
    assert!(record.witness_after.as_ref().expect("measured").contains("effects value 1"));
    let verdict = "verify: 0 to 1; data loss not measured; the cluster's service was not checked";
    assert_eq!(record.notes, ["execute: one line", verdict]);
    let voters: Vec<&str> = record.voters.iter().map(|name| name.as_str()).collect();
    assert!(voters.iter().any(|name| name.ends_with("/operator/ana")), "{voters:?}");
    assert!(voters.iter().any(|name| name.ends_with("/agent/n2")), "{voters:?}");
    assert_eq!((record.rung, record.rto), (None, None));
    let mode =
        fs::metadata(file(&action, "1-restart.json")).expect("metadata").permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
}

#[tokio::test]
async fn the_record_holds_the_playbook_step_and_its_recovery_times() {
    let action = laddered(Behaviour::Works);
    assert_eq!(outcome(action.execute().await), (Answer::Applied, Effect::Effective));
    let record = kept(&action);
    let rung = record.rung.clone().expect("a rung");
    let playbook = playbook();
    assert_eq!((&rung.playbook, rung.step, rung.attempt), (&playbook.id, 1, 1));
    let (rto, promised) = (record.rto.clone().expect("promised"), playbook.rto.expect("it does"));
    assert_eq!(rto.target, record.decided.saturating_add(promised.target));
    assert_eq!(rto.max, record.decided.saturating_add(promised.max));
    assert!(rto.met && promised.max > Span::ZERO);
    record.check(&action.report(1).await.statement).expect("of that report");
}

#[tokio::test]
async fn a_refusal_is_recorded_too_and_an_open_outcome_is_not() {
    let action = DecidedAction::new(Behaviour::NotNeeded);
    assert_eq!(outcome(action.execute().await), (Answer::RefusedPrecondition, Effect::None));
    let (record, report) = (kept(&action), action.report(1).await.statement);
    record.check(&report).expect("of that report");
    assert!(report.names_record() && record.witness_after.is_none());
    assert!(record.notes[0].starts_with("not started: needed"), "{:?}", record.notes);
    let action = DecidedAction::new(Behaviour::Dark);
    assert_eq!(outcome(action.execute().await).1, Effect::Inconclusive);
    assert!(!file(&action, "1-restart.json").exists(), "it binds nothing yet");
    assert!(!action.report(1).await.statement.names_record());
}

#[tokio::test]
async fn an_outcome_probed_after_a_crash_is_recorded_and_the_partial_file_is_kept() {
    let mut action = DecidedAction::new(Behaviour::Works);
    action.cut_off_after_start().await;
    // As if the crash had come between the record and `done`.
    fs::create_dir_all(file(&action, "")).expect("a folder");
    fs::write(file(&action, "1-restart.json"), "what a crash left").expect("write");
    let action = action.restarted();
    assert_eq!(outcome(action.execute().await), (Answer::Failed, Effect::Ineffective));
    kept(&action).check(&action.report(1).await.statement).expect("the new one");
    let digest = Digest::of(b"what a crash left").to_string();
    let beside = format!("1-restart.{}.json", &digest["sha256:".len()..][..16]);
    assert_eq!(fs::read(file(&action, &beside)).expect("kept"), b"what a crash left");
    // It is no record, and nobody is told of it.
    assert_eq!(courier(&action).send_pending().await.expect("a round"), Round::AllDelivered);
    assert_eq!(told_to(&action).await, [1, 2, 3]);
}

#[tokio::test]
async fn a_reissue_that_is_answered_from_the_journal_has_a_record_of_its_own() {
    let mut action = DecidedAction::new(Behaviour::Works);
    assert_eq!(outcome(action.execute().await).1, Effect::Effective);
    action.reissued(1).await;
    assert_eq!(outcome(action.execute().await).1, Effect::Effective);
    let bytes = fs::read(file(&action, "2-restart.json")).expect("the record is there");
    let (again, report) =
        (Record::from_bytes(&bytes).expect("one"), action.report(2).await.statement);
    again.check(&report).expect("of that report");
    assert_eq!(again.witness_after, kept(&action).witness_after);
    assert_ne!(again.certificate, kept(&action).certificate);
    // Without the first record nobody knows any more what was measured, and the report says less.
    fs::remove_file(file(&action, "1-restart.json")).expect("gone");
    fs::remove_file(file(&action, "2-restart.json")).expect("gone");
    action.reissued(2).await;
    assert_eq!(outcome(action.execute().await).1, Effect::Effective);
    let report = action.report(3).await.statement;
    assert!(!report.names_record() && report.evidence.is_empty());
    assert_eq!(action.phase(3).await, Some(Phase::Done));
}

#[tokio::test]
async fn an_unrecordable_outcome_is_still_reported_and_its_incident_stays_unverified() {
    let mut action = laddered(Behaviour::Works);
    // A file stands where the folder would be; a mode would not stop root.
    fs::write(action.directory.path().join("evidence"), "in the way").expect("write");
    assert_eq!(outcome(action.execute().await), (Answer::Applied, Effect::Effective));
    let signed: Signed<Report> = action.report(1).await;
    let report = &signed.statement;
    assert!(!report.names_record());
    assert_eq!(report.evidence.len(), 1, "the measurement after is still there");
    // Its leaf frees the slot, and the incident waits for an operator.
    action.world.outcome(&signed);
    assert!(action.world.history.cluster(&cluster()).expect("known").slot().is_none());
    let incident = |action: &DecidedAction| {
        let known = action.world.history.incidents().next();
        known.map(|(_, _, incident)| incident.clone())
    };
    assert!(incident(&action).expect("it is there").unverified.is_some());
    action.world.advance(Span::from_secs(100_000));
    for kind in [ActKind::ResetBreaker, ActKind::Close] {
        assert!(incident(&action).is_some(), "before {kind}");
        action.world.append(&Leaf::Act(act(&action, kind)));
    }
    assert!(incident(&action).is_none(), "closed by an operator");
}

fn cluster() -> quorate_attest::id::ClusterId {
    CLUSTER.parse().expect("a cluster")
}

fn act(action: &DecidedAction, act: ActKind) -> Signed<Act> {
    let (subject, evidence) = match act {
        ActKind::Close => ("incident-1", vec![Digest::of(b"its evidence file")]),
        ActKind::Ack | ActKind::ResetBreaker | ActKind::Enrol => ("member:n1", Vec::new()),
    };
    let act = Act {
        origin: action.world.origin(),
        epoch: Epoch::MIN,
        cluster: cluster(),
        act,
        subject: subject.parse().expect("a word"),
        evidence,
        reason: "looked at".parse().expect("a sentence"),
        expires: action.world.now.saturating_add(Span::from_secs(60)),
        nonce: quorate_attest::id::Nonce::from_bytes([7; 16]),
    };
    let line = crate::common::world::note_signer("operator", "ana").sign(&act);
    Signed::new(act, vec![line])
}

#[tokio::test]
async fn oversized_notes_are_truncated_and_the_record_is_kept() {
    let action = DecidedAction::new(Behaviour::Talks);
    assert_eq!(outcome(action.execute().await), (Answer::Applied, Effect::Effective));
    let record = kept(&action);
    record.check(&action.report(1).await.statement).expect("of that report");
    assert!(record.notes[0].ends_with("… (cut)"));
    assert!(record.notes[0].len() <= NOTES_BYTES_MAX);
}

#[tokio::test]
async fn a_record_is_uploaded_until_every_coordinator_has_it_even_after_a_restart() {
    let action = DecidedAction::new(Behaviour::Works);
    outcome(action.execute().await);
    let bytes = fs::read(file(&action, "1-restart.json")).expect("the record is there");
    let mut first = courier(&action);
    action.stand_in.0.lock().await.deaf = vec![2, 3];
    assert_eq!(first.send_pending().await.expect("a round"), Round::SomePending);
    action.stand_in.0.lock().await.deaf = vec![3];
    assert_eq!(first.send_pending().await.expect("a round"), Round::SomePending);
    assert_eq!(told_to(&action).await, [1, 2], "who has it is not asked again");
    assert!(!file(&action, "1-restart.json.sent").exists());
    // A restart forgets who has it, not that somebody lacks it.
    drop(first);
    let action = action.restarted();
    action.stand_in.0.lock().await.deaf.clear();
    assert_eq!(courier(&action).send_pending().await.expect("a round"), Round::AllDelivered);
    assert_eq!(told_to(&action).await, [1, 1, 2, 2, 3]);
    assert!(file(&action, "1-restart.json.sent").exists());
    assert_eq!(courier(&action).send_pending().await.expect("a round"), Round::AllDelivered);
    let told = action.stand_in.0.lock().await;
    assert_eq!(told.records.len(), 5, "nothing more");
    assert!(told.records.iter().all(|(_, told)| *told == bytes), "byte for byte");
}

/// As in another life of the log: the same number under another token.
#[tokio::test]
async fn a_new_record_with_the_name_of_a_sent_one_is_uploaded_too() {
    let action = DecidedAction::new(Behaviour::Works);
    outcome(action.execute().await);
    assert_eq!(courier(&action).send_pending().await.expect("a round"), Round::AllDelivered);
    let first = fs::read(file(&action, "1-restart.json")).expect("the record is there");
    let next = Record { token: "2.1".parse().expect("a token"), ..kept(&action) };
    action.stage.executor.records.write(&next).expect("written");
    let digest = Digest::of(&first).to_string();
    let aside = format!("1-restart.{}.json", &digest["sha256:".len()..][..16]);
    assert_eq!(fs::read(file(&action, &aside)).expect("kept"), first);
    assert!(file(&action, &format!("{aside}.sent")).exists(), "its mark goes with it");
    assert!(!file(&action, "1-restart.json.sent").exists());
    assert_eq!(courier(&action).send_pending().await.expect("a round"), Round::AllDelivered);
    assert_eq!(told_to(&action).await, [1, 1, 2, 2, 3, 3]);
    let bytes = next.to_bytes().expect("bytes");
    let told = action.stand_in.0.lock().await;
    assert!(told.records[3..].iter().all(|(_, told)| *told == bytes), "the new one");
}

#[tokio::test]
async fn a_record_that_a_coordinator_defers_does_not_delay_the_others() {
    let mut action = DecidedAction::new(Behaviour::Works);
    outcome(action.execute().await);
    action.reissued(1).await;
    outcome(action.execute().await);
    let mut courier = courier(&action);
    action.stand_in.0.lock().await.unknown = vec![1];
    assert_eq!(courier.send_pending().await.expect("a round"), Round::SomePending);
    assert_eq!(told_to(&action).await, [1, 2, 3]);
    let sent = |name: &str| file(&action, &format!("{name}.sent")).exists();
    assert_eq!((sent("1-restart.json"), sent("2-restart.json")), (false, true));
    action.stand_in.0.lock().await.unknown.clear();
    assert_eq!(courier.send_pending().await.expect("a round"), Round::AllDelivered);
    assert_eq!(told_to(&action).await, [1, 1, 2, 2, 3, 3]);
    assert!(sent("1-restart.json"));
}

#[tokio::test]
async fn unreported_records_and_those_of_other_agents_are_not_uploaded() {
    let action = DecidedAction::new(Behaviour::Works);
    outcome(action.execute().await);
    let record = kept(&action);
    fs::remove_file(file(&action, "1-restart.json")).expect("gone");
    let unnamed = Record { notes: Vec::new(), ..record.clone() };
    let foreign = Record { agent: name("n2"), token: "1.9".parse().expect("a token"), ..record };
    for (as_name, record) in [("1-restart.00.json", unnamed), ("9-restart.json", foreign)] {
        fs::write(file(&action, as_name), record.to_bytes().expect("bytes")).expect("write");
    }
    fs::write(file(&action, "8-restart.json"), "{}").expect("write");
    assert_eq!(courier(&action).send_pending().await.expect("a round"), Round::AllDelivered);
    assert_eq!(told_to(&action).await, [0_u64; 0]);
    let names = fs::read_dir(file(&action, "")).expect("a folder").count();
    assert_eq!(names, 3, "nothing is marked as sent");
}

#[tokio::test]
async fn the_executor_records_a_rollback_too() {
    let mut action =
        DecidedAction::of(Behaviour::Harms, Kind::BanPeer, "peer:x", &["n1"], &["ttl-ms 600000"]);
    assert_eq!(outcome(action.execute().await).1, Effect::Harmful);
    let harmful = action.report(1).await;
    assert!(harmful.statement.names_record());
    action.world.outcome(&harmful);
    action.reissued(1).await;
    action.stand_in.0.lock().await.before.clear();
    assert_eq!(outcome(action.execute().await).1, Effect::Effective);
    let bytes = fs::read(file(&action, "2-ban-peer.json")).expect("the record is there");
    let record = Record::from_bytes(&bytes).expect("one");
    record.check(&action.report(2).await.statement).expect("of that report");
    assert!(file(&action, "1-ban-peer.json").exists());
}

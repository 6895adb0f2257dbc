//! `declare-dead` of `inferadb-ledger` against the fake on a disk: in the traps' tests a naive
//! adapter would say success.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::remediation::Kind;
use quorate_harness::process::write_executable;
use quorate_node::adapters::{Adapters, PrepareRefused, Prepared};
use quorate_node::execute::{Deadlines, Settled};
use quorate_node::gate::{Permits, Refusal, Start};
use quorate_node::journal::Phase;
use quorate_node::witness::Measure;
use quorate_proto::foreign::ledger::HealthCheckRequest;
use quorate_proto::foreign::ledger::health_service_client::HealthServiceClient;

use super::ledger_disk::lay;
use super::ledger_ruin::{RESTS, Ruin, armed, built, kept, long, prepared, tips, unmet};
use crate::common::adapter::{SOON, order, try_prepare};
use crate::common::booth::{Ask, Booth, decision_at, wait_out};
use crate::common::eventually;
use crate::common::scene::{Play, Stage};
use crate::common::stand_in::StandIn;
use crate::common::world as logged;

#[tokio::test(flavor = "multi_thread")]
async fn a_reseat_gives_the_survivor_its_majority_with_everything_it_had() {
    let ruin = Ruin::new(RESTS).await;
    let action = ruin.action(|param| (!param.starts_with("node-id")).then(|| param.to_owned()));
    let old = ruin.survivor.supervisor.find();
    let (_, before, order, effect) = kept(&ruin, "", &action).await;
    assert_eq!(effect, Effect::Effective);
    assert!(before.preconditions.iter().any(|one| one.fact.contains("2 of 1/10")), "the loss");
    assert_eq!(ruin.survivor.supervisor.find(), old, "a restart would empty it");
    let copy = order.proposal.to_string();
    let copy = ruin.base.path().join("forensic").join(copy.rsplit(':').next().expect("an id"));
    assert!(copy.join("data/raft.db").is_file() && copy.join("data/snapshots").is_dir());
    assert_eq!(ruin.world.lock().await.leader, 0, "nothing leads yet, and it is whole");

    let adapter = ruin.beside("n2", &Permits::default(), "");
    let before = prepared(&*adapter, &action).await;
    assert_eq!(before.unmet(), None, "{before:?}");
    let done = adapter.execute(&before, &long()).await;
    assert_eq!(done.answer, Answer::Applied, "{done:?}");
    let verdict = adapter.verify(&before, SOON).await;
    assert_eq!(verdict.effect, Effect::Effective, "{verdict:?}");
    assert_eq!(verdict.after.get("members:n1"), &Measure::Value("1 2".into()), "3 has left");
    assert_eq!(verdict.after.get("members:n2"), &Measure::Value("1 2".into()));
    assert_eq!(fs::read_to_string(ruin.seat.data.join("node_id")).expect("an id"), "2");
    assert_ne!(verdict.after.get("tip:1/10:n1"), verdict.after.get("tip:1/10:n2"), "a stale root");
    // Measured again, the write is the same one.
    let again = adapter.verify(&before, SOON).await;
    assert_eq!(again.effect, Effect::Effective, "{again:?}");
    assert_eq!(ruin.world.lock().await.written.len(), 1);
    // A second start on what is no empty directory any more is refused.
    let again = adapter.execute(&before, &long()).await;
    assert_eq!(again.answer, Answer::RefusedPrecondition, "{again:?}");
    assert_eq!((ruin.survivor.starts(), ruin.seat.starts()), (1, 1));
}

/// The seat's gate knows the directory that was filled under its re-admission, and no other.
#[tokio::test(flavor = "multi_thread")]
async fn the_gate_lets_the_seat_in_and_keeps_the_old_disk_out() {
    let ruin = Ruin::new(RESTS).await;
    let action = ruin.reseat();
    let (.., effect) = kept(&ruin, "", &action).await;
    assert_eq!(effect, Effect::Effective);
    let adapter = ruin.beside("n2", &Permits::default(), "");
    let before = prepared(&*adapter, &action).await;
    let done = adapter.execute(&before, &long()).await;
    assert_eq!(done.answer, Answer::Applied, "{done:?}");
    let seat = ruin.seat.supervisor.find().expect("it runs");
    ruin.seat.supervisor.stop(seat).await.expect("stopped");

    let mut world = logged::World::new();
    let directory = format!("directory {}", ruin.seat.data.display());
    let mut params = vec!["method reseat", "survivor n1", "member n2", "host host-7", &directory];
    params.extend(["dead n2 attest:x", "dead n3 attest:x", "dead n4 attest:x"]);
    params.extend(["identity n2 -", "identity n3 -", "identity n4 -"]);
    let index = world.declare_as(&["n1", "n2"], &params);
    world.now = decision_at(&world, index).0.not_before;
    let gate = format!("directory = {:?}\nhost = \"host-7\"\n", ruin.seat.data);
    let booth = Booth::open(&world, "n2", &gate).await;
    let allowed = booth.decide(Ask::Ordinary).await.expect("the seat may start");
    assert_eq!(allowed.start, Start::Ordinary);
    fs::rename(&ruin.seat.data, ruin.base.path().join("aside")).expect("moved");
    lay(&ruin.seat.data, 2, &[1, 2, 3], &tips());
    let refused = booth.decide(Ask::Ordinary).await.expect_err("the old disk");
    assert!(matches!(refused, Refusal::NotReadmittedHere { .. }), "{refused}");
}

/// The ledger reports HEALTHY even when it is empty, so its health page proves nothing.
#[tokio::test(flavor = "multi_thread")]
async fn lost_vaults_are_harmful_despite_a_healthy_status_and_the_copy_is_restored() {
    let ruin = Ruin::new(RESTS).await;
    let disk = fs::read(ruin.survivor.data.join("state.db")).expect("a state");
    let procedure = ruin.procedure("rm data/raft.db");
    let (adapter, before, order, effect) = kept(&ruin, &procedure, &ruin.exec()).await;
    assert_eq!(effect, Effect::Harmful);
    let url = format!("http://127.0.0.1:{}", ruin.ports[0]);
    let channel = tonic::transport::Endpoint::from_shared(url).expect("a URL").connect().await;
    let mut naive = HealthServiceClient::new(channel.expect("connected"));
    let health = naive.check(HealthCheckRequest::default()).await.expect("an answer");
    assert_eq!(health.into_inner().status, 1, "the naive answer: HEALTHY");
    let back = adapter.rollback(&before, &order).await;
    assert_eq!(back.answer, Answer::Applied, "{back:?}");
    let verdict = adapter.verify_rollback(&before, &order.proposal, SOON).await;
    assert_eq!(verdict.effect, Effect::Effective, "the way back is measured: {verdict:?}");
    assert_eq!(fs::read(ruin.survivor.data.join("state.db")).expect("a state"), disk);
    assert!(ruin.survivor.supervisor.find().is_none(), "it is left stopped");
}

/// A procedure that only adds `--single`, and says that it worked.
#[tokio::test(flavor = "multi_thread")]
async fn a_custom_procedure_is_verified_by_the_witness_and_not_by_its_answer() {
    for (leads, wanted) in [(false, Effect::Ineffective), (true, Effect::Effective)] {
        let ruin = Ruin::new(RESTS).await;
        let home = ruin.base.path().join("n1");
        // A version that keeps its data at a start; version A is harmed by any procedure.
        ruin.world.lock().await.started.clear();
        // What it does right: the members' file says one member. The flag alone is ignored.
        let extra = ruin.procedure(if leads { "printf '1\\n' > data/raft.db" } else { "true" });
        let (adapter, before, order, effect) = kept(&ruin, &extra, &ruin.exec()).await;
        assert_eq!(effect, wanted);
        // Whether it was taken back is not asked of the ledger, least of all by a write.
        ruin.world.lock().await.written.clear();
        let back = adapter.verify_rollback(&before, &order.proposal, SOON).await;
        assert_eq!(back.effect, Effect::Ineffective, "{back:?}");
        assert_eq!(ruin.world.lock().await.written.len(), 0);
        assert!(fs::read_to_string(home.join("asked")).expect("a document").contains("execute"));
        assert!(ruin.base.path().join("forensic").read_dir().expect("a copy").next().is_some());
        if let Some(running) = ruin.survivor.supervisor.find() {
            ruin.survivor.supervisor.kill(running).await.expect("killed");
        }
    }
    let ruin = Ruin::new(RESTS).await;
    let adapter = ruin.beside("n1", &Permits::default(), "");
    let action = ruin.action(|param| Some(param.replace("method reseat", "method exec")));
    let refused = try_prepare(&*adapter, &action).await.expect_err("none is configured");
    assert!(refused.to_string().contains("procedure"), "{refused}");
    let adapter = ruin.beside("n1", &Permits::default(), &ruin.procedure(""));
    assert_eq!(unmet(&prepared(&*adapter, &action).await), "stop-keeps-data");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_method_single_is_refused_with_an_alternative() {
    let ruin = Ruin::new(RESTS).await;
    let adapter = ruin.beside("n1", &Permits::default(), "");
    for (method, word) in [
        ("single", "ignored"),
        ("restore", "restore-backup"),
        ("force-new-cluster", "not a ledger method"),
    ] {
        let action =
            ruin.action(|param| Some(param.replace("method reseat", &format!("method {method}"))));
        let refused = try_prepare(&*adapter, &action).await.expect_err("no method");
        assert!(matches!(refused, PrepareRefused::ParamRefused { .. }), "{refused}");
        assert!(refused.to_string().contains(word), "{refused}");
        assert!(refused.to_string().contains("method=reseat"), "what to take instead: {refused}");
    }
}

/// `LeaveCluster` would say success for 99.
#[tokio::test(flavor = "multi_thread")]
async fn a_declaration_with_an_unmet_precondition_is_refused_and_stops_nothing() {
    let mut ruin = Ruin::new(RESTS).await;
    let (permits, _armed) = armed();
    let adapter = ruin.beside("n1", &permits, "");
    let other = ruin.action(|param| Some(param.replace("node-id n3 3", "node-id n3 99")));
    assert_eq!(unmet(&prepared(&*adapter, &other).await), "ids-known");
    let less = ruin.action(|param| Some(param.replace("height n1 1/10:5", "height n1 1/10:6")));
    assert_eq!(unmet(&prepared(&*adapter, &less).await), "longest");
    let good = prepared(&*adapter, &ruin.reseat()).await;
    // A process that is stopped accepts, answers nothing, and may go on.
    let frozen = std::net::TcpListener::bind(("127.0.0.1", ruin.ports[2])).expect("bind");
    assert_eq!(unmet(&prepared(&*adapter, &ruin.reseat()).await), "silent:n3");
    let done = adapter.execute(&good, &long()).await;
    assert_eq!(done.answer, Answer::RefusedPrecondition, "asked again before the stop: {done:?}");
    drop(frozen);
    ruin.world.lock().await.version_b = true;
    let b = prepared(&*adapter, &ruin.reseat()).await;
    assert_eq!(unmet(&b), "reseat-measured");
    let fact = &b.unmet().expect("it is unmet").fact;
    assert!(fact.contains("version B") && fact.contains("method=exec"), "{fact}");
    ruin.world.lock().await.version_b = false;
    // The seat's agent looks at its own place too.
    let seat = ruin.beside("n2", &Permits::default(), "");
    assert_eq!(unmet(&prepared(&*seat, &ruin.reseat()).await), "");
    fs::create_dir_all(&ruin.seat.data).expect("a directory");
    fs::write(ruin.seat.data.join("raft.db"), "1\n2\n3\n").expect("an old disk");
    assert_eq!(unmet(&prepared(&*seat, &ruin.reseat()).await), "contents");
    let elsewhere = ruin.action(|param| Some(param.replace("host host-7", "host host-8")));
    assert_eq!(unmet(&prepared(&*seat, &elsewhere).await), "host");
    assert_eq!((ruin.survivor.starts(), ruin.seat.starts()), (1, 0));
    ruin.survivor.process.stop_grace_ms = 10_000;
    let table = ruin.table(&ruin.survivor.data, "");
    let refused = built(&table, "n1", &ruin.survivor, &permits).expect_err("too short a grace");
    assert!(refused.contains("stop_grace_ms") && refused.contains("10000"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_survivor_that_does_not_stop_in_time_is_unknown_and_nothing_is_started() {
    let ruin = Ruin::new(("trap '' TERM", "while :; do sleep 0.1; done")).await;
    let (permits, _armed) = armed();
    let adapter = ruin.beside("n1", &permits, &ruin.procedure(""));
    let before = prepared(&*adapter, &ruin.exec()).await;
    let done = adapter.execute(&before, &order(Duration::from_secs(2))).await;
    assert_eq!(done.answer, Answer::Unknown, "{done:?}");
    let verdict = adapter.verify(&before, SOON).await;
    assert_eq!(verdict.effect, Effect::Ineffective, "{verdict:?}");
    assert_eq!(ruin.survivor.starts(), 1);
    let copies = fs::read_dir(ruin.base.path().join("forensic")).expect("a place for copies");
    assert_eq!(copies.count(), 0);
}

/// A survivor's part that is cut off once the process is gone, so that nothing starts it.
async fn cut_off() -> (Ruin, Prepared) {
    let slow = ("trap 'sleep 0.3; exit 0' TERM", "while :; do sleep 0.05; done");
    let ruin = Ruin::new(slow).await;
    let (permits, _armed) = armed();
    // The procedure never reaches the start, however late the cut comes.
    let adapter = ruin.beside("n1", &permits, &ruin.procedure("exec sleep 120"));
    let before = prepared(&*adapter, &ruin.exec()).await;
    let order = long();
    tokio::select! {
        done = adapter.execute(&before, &order) => panic!("it was to be cut off: {done:?}"),
        () = eventually("it stops", || ruin.survivor.supervisor.find().is_none()) => {}
    }
    (ruin, before)
}

/// The agent dies somewhere in its part; what comes after it only measures.
#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_declaration_is_only_measured_afterwards() {
    let (ruin, before) = cut_off().await;
    let after = ruin.beside("n1", &Permits::default(), "");
    let verdict = after.verify(&before, SOON).await;
    assert_eq!(verdict.effect, Effect::Ineffective, "{verdict:?}");
    assert_eq!(ruin.survivor.starts(), 1);
    // Cut off after the start, which has emptied it.
    ruin.survivor.supervisor.start().await.expect("started");
    ruin.answers(1).await;
    let verdict = after.verify(&before, SOON).await;
    assert_eq!(verdict.effect, Effect::Harmful, "{verdict:?}");
    assert!(verdict.difference.contains("emptied"), "{verdict:?}");
}

/// A procedure that is cut off with its agent: the agent that comes after it measures, and runs nothing.
#[tokio::test(flavor = "multi_thread")]
async fn a_declaration_that_was_cut_off_is_never_begun_again() {
    let ruin = Ruin::new(RESTS).await;
    let runs = ruin.base.path().join("runs");
    let program = ruin.base.path().join("procedure");
    write_executable(
        &program,
        &format!("#!/bin/sh\necho run >> {}\nexec sleep 600\n", runs.display()),
    );
    let extra = format!("procedure = [{program:?}]\n");
    let mut world = logged::World::new();
    let params =
        ["method exec", "allow-restart yes", "survivor n1", "dead n2 attest:x", "dead n3 attest:x"];
    let params = params.into_iter().chain(["dead n4 attest:x"]);
    let params = params.chain(["identity n2 -", "identity n3 -", "identity n4 -"]);
    let index = world.declare_as(&["n1"], &params.collect::<Vec<_>>());
    wait_out(&mut world, index);
    let (certificate, memory) = (world.certificate(index), StandIn::default());
    let agent = || {
        let quorum = Arc::new(memory.clone());
        let mut stage = Stage::new(ruin.base.path(), &world, Play::Works, quorum);
        stage.executor.deadlines =
            Deadlines { measure: SOON, execute: Duration::from_secs(60), verify: SOON };
        let adapter = ruin.beside("n1", &stage.executor.permits, &extra);
        stage.executor.adapters = Adapters::none().with(adapter);
        stage
    };
    let first = agent();
    {
        let mut acting = std::pin::pin!(first.executor.carry_out(&certificate));
        tokio::select! {
            settled = &mut acting => panic!("it was to be cut off: {settled:?}"),
            () = eventually("it runs", || fs::read(&runs).is_ok_and(|said| !said.is_empty())) => {}
        }
    }
    first.close();
    let second = agent();
    let settled = second.executor.carry_out(&certificate).await.expect("no halt");
    let Settled::Reported(outcome) = settled else { panic!("it reports: {settled:?}") };
    // It is stopped: what was unknown is settled by looking.
    assert_eq!((outcome.answer, outcome.effect), (Answer::Failed, Effect::Ineffective));
    let again = second.executor.carry_out(&certificate).await.expect("no halt");
    assert!(matches!(again, Settled::Known(Phase::Done)), "{again:?}");
    assert_eq!(fs::read_to_string(&runs).expect("a run").lines().count(), 1);
    assert_eq!(ruin.survivor.starts(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sampled_read_or_an_issue_that_was_not_there_before_is_harm() {
    for damages in [true, false] {
        let ruin = Ruin::new(RESTS).await;
        let (permits, _armed) = armed();
        let adapter = ruin.beside("n1", &permits, "");
        let before = prepared(&*adapter, &ruin.reseat()).await;
        assert_eq!(adapter.execute(&before, &long()).await.answer, Answer::Applied);
        {
            let mut world = ruin.world.lock().await;
            if damages {
                world.damaged.insert((1, 11));
            } else {
                world.entities.clear();
            }
        }
        let verdict = adapter.verify(&before, SOON).await;
        assert_eq!(verdict.effect, Effect::Harmful, "{verdict:?}");
        let words = if damages { "state_divergence" } else { "order/7" };
        assert!(verdict.difference.contains(words), "{verdict:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_adapter_describes_its_kinds_and_its_gaps() {
    let ruin = Ruin::new(RESTS).await;
    let said = ruin.beside("n1", &Permits::default(), "").describe();
    assert!(said.kinds.contains(&Kind::DeclareDead) && said.judges.contains(&Kind::DeclareDead));
    for gap in ["version A only", "procedure", "does not answer"] {
        assert!(said.gaps.iter().any(|one| one.contains(gap)), "{gap}: {:?}", said.gaps);
    }
}

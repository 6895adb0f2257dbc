//! `declare-dead` of `inferadb-ledger` against the fake on a disk: in the traps' tests a naive
//! adapter would say success.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::remediation::Kind;
use quorate_harness::process::write_executable;
use quorate_node::action::witness::Measure;
use quorate_node::action::{Permits, PrepareRefused, Prepared};
use quorate_node::adapters::Adapters;
use quorate_node::execute::{Deadlines, Settled};
use quorate_node::gate::{Refusal, Start};
use quorate_node::journal::Phase;
use quorate_proto::foreign::ledger::HealthCheckRequest;
use quorate_proto::foreign::ledger::health_service_client::HealthServiceClient;

use super::ledger_dead_cluster::{
    DeadCluster, RESTS, armed, built, kept, long, prepared, tips, unmet,
};
use super::ledger_disk::lay;
use crate::common::adapter::{SOON, order, try_prepare};
use crate::common::stage::{Behaviour, Stage};
use crate::common::stand_in::StandIn;
use crate::common::test_gate::{GateMode, TestGate, decision_at, wait_out};
use crate::common::{eventually, world as logged};

#[tokio::test(flavor = "multi_thread")]
async fn a_reseat_restores_the_survivors_majority_and_keeps_its_data() {
    let dead = DeadCluster::new(RESTS).await;
    let action = dead.action(|param| (!param.starts_with("node-id")).then(|| param.to_owned()));
    let old = dead.survivor.supervisor.find();
    let (_, before, order, effect) = kept(&dead, "", &action).await;
    assert_eq!(effect, Effect::Effective);
    assert!(before.preconditions.iter().any(|one| one.fact.contains("2 of 1/10")), "the loss");
    assert_eq!(dead.survivor.supervisor.find(), old, "a restart would empty it");
    let copy = order.proposal.to_string();
    let copy = dead.base.path().join("forensic").join(copy.rsplit(':').next().expect("an id"));
    assert!(copy.join("data/raft.db").is_file() && copy.join("data/snapshots").is_dir());
    assert_eq!(dead.world.lock().await.leader, 0, "nothing leads yet, and it is whole");

    let adapter = dead.beside("n2", &Permits::default(), "");
    let before = prepared(&*adapter, &action).await;
    assert_eq!(before.unmet(), None, "{before:?}");
    let done = adapter.execute(&before, &long()).await;
    assert_eq!(done.answer, Answer::Applied, "{done:?}");
    let verdict = adapter.verify(&before, SOON).await;
    assert_eq!(verdict.effect, Effect::Effective, "{verdict:?}");
    assert_eq!(verdict.after.get("members:n1"), &Measure::Value("1 2".into()), "3 has left");
    assert_eq!(verdict.after.get("members:n2"), &Measure::Value("1 2".into()));
    assert_eq!(fs::read_to_string(dead.seat.data.join("node_id")).expect("an id"), "2");
    assert_ne!(verdict.after.get("tip:1/10:n1"), verdict.after.get("tip:1/10:n2"), "a stale root");
    // Measured again, the write is the same one.
    let again = adapter.verify(&before, SOON).await;
    assert_eq!(again.effect, Effect::Effective, "{again:?}");
    assert_eq!(dead.world.lock().await.written.len(), 1);
    // A second start on what is no empty directory any more is refused.
    let again = adapter.execute(&before, &long()).await;
    assert_eq!(again.answer, Answer::RefusedPrecondition, "{again:?}");
    assert_eq!((dead.survivor.starts(), dead.seat.starts()), (1, 1));
}

/// The seat's gate knows the directory that was filled under its re-admission, and no other.
#[tokio::test(flavor = "multi_thread")]
async fn the_gate_admits_the_new_seat_and_refuses_the_old_disk() {
    let dead = DeadCluster::new(RESTS).await;
    let action = dead.reseat();
    let (.., effect) = kept(&dead, "", &action).await;
    assert_eq!(effect, Effect::Effective);
    let adapter = dead.beside("n2", &Permits::default(), "");
    let before = prepared(&*adapter, &action).await;
    let done = adapter.execute(&before, &long()).await;
    assert_eq!(done.answer, Answer::Applied, "{done:?}");
    let seat = dead.seat.supervisor.find().expect("it runs");
    dead.seat.supervisor.stop(seat).await.expect("stopped");

    let mut world = logged::World::new();
    let directory = format!("directory {}", dead.seat.data.display());
    let mut params = vec!["method reseat", "survivor n1", "member n2", "host host-7", &directory];
    params.extend(["dead n2 attest:x", "dead n3 attest:x", "dead n4 attest:x"]);
    params.extend(["identity n2 -", "identity n3 -", "identity n4 -"]);
    let index = world.declare_as(&["n1", "n2"], &params);
    world.now = decision_at(&world, index).0.not_before;
    let table = format!("directory = {:?}\nhost = \"host-7\"\n", dead.seat.data);
    let gate = TestGate::open(&world, "n2", &table).await;
    let allowed = gate.decide(GateMode::Ordinary).await.expect("the seat may start");
    assert_eq!(allowed.start, Start::Ordinary);
    fs::rename(&dead.seat.data, dead.base.path().join("aside")).expect("moved");
    lay(&dead.seat.data, 2, &[1, 2, 3], &tips());
    let refused = gate.decide(GateMode::Ordinary).await.expect_err("the old disk");
    assert!(matches!(refused, Refusal::NotReadmittedHere { .. }), "{refused}");
}

/// The ledger reports HEALTHY even when it is empty, so its health page proves nothing.
#[tokio::test(flavor = "multi_thread")]
async fn lost_vaults_are_harmful_despite_a_healthy_status_and_the_copy_is_restored() {
    let dead = DeadCluster::new(RESTS).await;
    let disk = fs::read(dead.survivor.data.join("state.db")).expect("a state");
    let procedure = dead.procedure("rm data/raft.db");
    let (adapter, before, order, effect) = kept(&dead, &procedure, &dead.exec()).await;
    assert_eq!(effect, Effect::Harmful);
    let url = format!("http://127.0.0.1:{}", dead.ports[0]);
    let channel = tonic::transport::Endpoint::from_shared(url).expect("a URL").connect().await;
    let mut naive = HealthServiceClient::new(channel.expect("connected"));
    let health = naive.check(HealthCheckRequest::default()).await.expect("an answer");
    assert_eq!(health.into_inner().status, 1, "the naive answer: HEALTHY");
    let back = adapter.rollback(&before, &order).await;
    assert_eq!(back.answer, Answer::Applied, "{back:?}");
    let verdict = adapter.verify_rollback(&before, &order.proposal, SOON).await;
    assert_eq!(verdict.effect, Effect::Effective, "the way back is measured: {verdict:?}");
    assert_eq!(fs::read(dead.survivor.data.join("state.db")).expect("a state"), disk);
    assert!(dead.survivor.supervisor.find().is_none(), "it is left stopped");
}

/// A procedure that only adds `--single`, and says that it worked.
#[tokio::test(flavor = "multi_thread")]
async fn a_custom_procedure_is_verified_by_the_witness_and_not_by_its_answer() {
    for (leads, wanted) in [(false, Effect::Ineffective), (true, Effect::Effective)] {
        let dead = DeadCluster::new(RESTS).await;
        let home = dead.base.path().join("n1");
        // A version that keeps its data at a start; version A is harmed by any procedure.
        dead.world.lock().await.started.clear();
        // What it does right: the members' file says one member. The flag alone is ignored.
        let extra = dead.procedure(if leads { "printf '1\\n' > data/raft.db" } else { "true" });
        let (adapter, before, order, effect) = kept(&dead, &extra, &dead.exec()).await;
        assert_eq!(effect, wanted);
        // Whether it was taken back is not asked of the ledger, least of all by a write.
        dead.world.lock().await.written.clear();
        let back = adapter.verify_rollback(&before, &order.proposal, SOON).await;
        assert_eq!(back.effect, Effect::Ineffective, "{back:?}");
        assert_eq!(dead.world.lock().await.written.len(), 0);
        assert!(fs::read_to_string(home.join("asked")).expect("a document").contains("execute"));
        assert!(dead.base.path().join("forensic").read_dir().expect("a copy").next().is_some());
        if let Some(running) = dead.survivor.supervisor.find() {
            dead.survivor.supervisor.kill(running).await.expect("killed");
        }
    }
    let dead = DeadCluster::new(RESTS).await;
    let adapter = dead.beside("n1", &Permits::default(), "");
    let action = dead.action(|param| Some(param.replace("method reseat", "method exec")));
    let refused = try_prepare(&*adapter, &action).await.expect_err("none is configured");
    assert!(refused.to_string().contains("procedure"), "{refused}");
    let adapter = dead.beside("n1", &Permits::default(), &dead.procedure(""));
    assert_eq!(unmet(&prepared(&*adapter, &action).await), "stop-keeps-data");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_method_single_is_refused_with_an_alternative() {
    let dead = DeadCluster::new(RESTS).await;
    let adapter = dead.beside("n1", &Permits::default(), "");
    for (method, word) in [
        ("single", "ignored"),
        ("restore", "restore-backup"),
        ("force-new-cluster", "not a ledger method"),
    ] {
        let action =
            dead.action(|param| Some(param.replace("method reseat", &format!("method {method}"))));
        let refused = try_prepare(&*adapter, &action).await.expect_err("no method");
        assert!(matches!(refused, PrepareRefused::ParamRefused { .. }), "{refused}");
        assert!(refused.to_string().contains(word), "{refused}");
        assert!(refused.to_string().contains("method=reseat"), "what to take instead: {refused}");
    }
}

/// `LeaveCluster` would say success for 99.
#[tokio::test(flavor = "multi_thread")]
async fn a_declaration_with_an_unmet_precondition_is_refused_and_stops_nothing() {
    let mut dead = DeadCluster::new(RESTS).await;
    let (permits, _armed) = armed();
    let adapter = dead.beside("n1", &permits, "");
    let other = dead.action(|param| Some(param.replace("node-id n3 3", "node-id n3 99")));
    assert_eq!(unmet(&prepared(&*adapter, &other).await), "ids-known");
    let less = dead.action(|param| Some(param.replace("height n1 1/10:5", "height n1 1/10:6")));
    assert_eq!(unmet(&prepared(&*adapter, &less).await), "longest");
    let good = prepared(&*adapter, &dead.reseat()).await;
    // A process that is stopped accepts, answers nothing, and may go on.
    let frozen = std::net::TcpListener::bind(("127.0.0.1", dead.ports[2])).expect("bind");
    assert_eq!(unmet(&prepared(&*adapter, &dead.reseat()).await), "silent:n3");
    let done = adapter.execute(&good, &long()).await;
    assert_eq!(done.answer, Answer::RefusedPrecondition, "asked again before the stop: {done:?}");
    drop(frozen);
    dead.world.lock().await.version_b = true;
    let b = prepared(&*adapter, &dead.reseat()).await;
    assert_eq!(unmet(&b), "reseat-measured");
    let fact = &b.unmet().expect("it is unmet").fact;
    assert!(fact.contains("version B") && fact.contains("method=exec"), "{fact}");
    dead.world.lock().await.version_b = false;
    // The seat's agent looks at its own place too.
    let seat = dead.beside("n2", &Permits::default(), "");
    assert_eq!(unmet(&prepared(&*seat, &dead.reseat()).await), "");
    fs::create_dir_all(&dead.seat.data).expect("a directory");
    fs::write(dead.seat.data.join("raft.db"), "1\n2\n3\n").expect("an old disk");
    assert_eq!(unmet(&prepared(&*seat, &dead.reseat()).await), "contents");
    let elsewhere = dead.action(|param| Some(param.replace("host host-7", "host host-8")));
    assert_eq!(unmet(&prepared(&*seat, &elsewhere).await), "host");
    assert_eq!((dead.survivor.starts(), dead.seat.starts()), (1, 0));
    dead.survivor.process.stop_grace_ms = 10_000;
    let table = dead.table(&dead.survivor.data, "");
    let refused = built(&table, "n1", &dead.survivor, &permits).expect_err("too short a grace");
    assert!(refused.contains("stop_grace_ms") && refused.contains("10000"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_survivor_that_does_not_stop_in_time_is_unknown_and_nothing_is_started() {
    let dead = DeadCluster::new(("trap '' TERM", "while :; do sleep 0.1; done")).await;
    let (permits, _armed) = armed();
    let adapter = dead.beside("n1", &permits, &dead.procedure(""));
    let before = prepared(&*adapter, &dead.exec()).await;
    let done = adapter.execute(&before, &order(Duration::from_secs(2))).await;
    assert_eq!(done.answer, Answer::Unknown, "{done:?}");
    let verdict = adapter.verify(&before, SOON).await;
    assert_eq!(verdict.effect, Effect::Ineffective, "{verdict:?}");
    assert_eq!(dead.survivor.starts(), 1);
    let copies = fs::read_dir(dead.base.path().join("forensic")).expect("a place for copies");
    assert_eq!(copies.count(), 0);
}

/// A survivor's part that is cut off once the process is gone, so that nothing starts it.
async fn cut_off() -> (DeadCluster, Prepared) {
    let slow = ("trap 'sleep 0.3; exit 0' TERM", "while :; do sleep 0.05; done");
    let dead = DeadCluster::new(slow).await;
    let (permits, _armed) = armed();
    // The procedure never reaches the start, however late the cut comes.
    let adapter = dead.beside("n1", &permits, &dead.procedure("exec sleep 120"));
    let before = prepared(&*adapter, &dead.exec()).await;
    let order = long();
    tokio::select! {
        done = adapter.execute(&before, &order) => panic!("it was to be cut off: {done:?}"),
        () = eventually("it stops", || dead.survivor.supervisor.find().is_none()) => {}
    }
    (dead, before)
}

/// The agent dies somewhere in its part; what comes after it only measures.
#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_declaration_is_only_measured_afterwards() {
    let (dead, before) = cut_off().await;
    let after = dead.beside("n1", &Permits::default(), "");
    let verdict = after.verify(&before, SOON).await;
    assert_eq!(verdict.effect, Effect::Ineffective, "{verdict:?}");
    assert_eq!(dead.survivor.starts(), 1);
    // Cut off after the start, which has emptied it.
    dead.survivor.supervisor.start().await.expect("started");
    dead.answers(1).await;
    let verdict = after.verify(&before, SOON).await;
    assert_eq!(verdict.effect, Effect::Harmful, "{verdict:?}");
    assert!(verdict.difference.contains("emptied"), "{verdict:?}");
}

/// A procedure that is cut off with its agent: the agent that comes after it measures, and runs nothing.
#[tokio::test(flavor = "multi_thread")]
async fn a_declaration_that_was_cut_off_is_never_begun_again() {
    let dead = DeadCluster::new(RESTS).await;
    let runs = dead.base.path().join("runs");
    let program = dead.base.path().join("procedure");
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
        let mut stage = Stage::new(dead.base.path(), &world, Behaviour::Works, quorum);
        stage.executor.deadlines =
            Deadlines { measure: SOON, execute: Duration::from_secs(60), verify: SOON };
        let adapter = dead.beside("n1", &stage.executor.permits, &extra);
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
    assert_eq!(dead.survivor.starts(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_sampled_read_or_a_new_issue_is_harmful() {
    for damages in [true, false] {
        let dead = DeadCluster::new(RESTS).await;
        let (permits, _armed) = armed();
        let adapter = dead.beside("n1", &permits, "");
        let before = prepared(&*adapter, &dead.reseat()).await;
        assert_eq!(adapter.execute(&before, &long()).await.answer, Answer::Applied);
        {
            let mut world = dead.world.lock().await;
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
    let dead = DeadCluster::new(RESTS).await;
    let said = dead.beside("n1", &Permits::default(), "").describe();
    assert!(said.kinds.contains(&Kind::DeclareDead) && said.judges.contains(&Kind::DeclareDead));
    for gap in ["version A only", "procedure", "does not answer"] {
        assert!(said.gaps.iter().any(|one| one.contains(gap)), "{gap}: {:?}", said.gaps);
    }
}

//! `declare-dead` of `inferadb-ledger` against the fake on a disk: in the traps' tests a naive
//! adapter would say success.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::remediation::Kind;
use quorate_harness::process::write_executable;
use quorate_member::primitive::PrepareRefused;
use quorate_member::primitive::witness::Measure;
use quorate_node::action::plan::plan_of;
use quorate_node::action::{Permits, Prepared};
use quorate_node::adapters::Adapters;
use quorate_node::execute::{Deadlines, Settled};
use quorate_node::journal::Phase;
use quorate_proto::foreign::ledger::HealthCheckRequest;
use quorate_proto::foreign::ledger::health_service_client::HealthServiceClient;

use super::ledger::Version;
use super::ledger_dead_cluster::{DeadCluster, RESTS, built, kept, long, prepared, unmet};
use crate::common::adapter::{SOON, try_prepare};
use crate::common::stage::{Behaviour, Stage};
use crate::common::stand_in::StandIn;
use crate::common::test_gate::wait_out;
use crate::common::{eventually, world as logged};

#[tokio::test(flavor = "multi_thread")]
async fn the_survivor_becomes_the_only_voter_and_keeps_its_data() {
    let dead = DeadCluster::new(Version::A2, RESTS).await;
    // It refuses `GetTip` until it has a leader, and then reports a root that it did not have.
    dead.world.lock().await.unapplied = 3;
    dead.world.lock().await.stale.insert((1, (1, 11)));
    let action = dead.action(|param| (!param.starts_with("node-id")).then(|| param.to_owned()));
    let (adapter, before, order, effect) = kept(&dead, "", &action).await;
    assert_eq!(effect, Effect::Effective);
    assert!(before.preconditions.iter().any(|one| one.fact.contains("2 of 1/10")), "the loss");
    let copy = order.proposal.to_string();
    let copy = dead.base.path().join("forensic").join(copy.rsplit(':').next().expect("an id"));
    let members = fs::read_to_string(copy.join("data/global/raft.db")).expect("a copy");
    assert_eq!(members, "1\n2\n3\n");
    // Measured again, the write is the same one, and another root at one height is no loss.
    dead.world.lock().await.stale.clear();
    let again = adapter.verify(&before, SOON * 3).await;
    assert_eq!(again.effect, Effect::Effective, "{again:?}");
    assert_eq!(again.after.get("members:n1"), &Measure::Value("1".into()));
    assert_eq!(again.after.get("position:n1"), &Measure::Value("19".into()));
    assert_eq!(dead.world.lock().await.written.len(), 1);
    let again = adapter.execute(&before, &long()).await;
    assert_eq!(again.answer, Answer::RefusedPrecondition, "{again:?}");
    assert_eq!(dead.survivor.starts(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_preflight_has_the_position_the_loss_and_a_log_that_no_new_node_can_get() {
    let dead = DeadCluster::new(Version::A2, RESTS).await;
    dead.world.lock().await.logs.insert(1, 5_000);
    let (survivor, action) = (dead.beside("n1", &Permits::default(), ""), dead.declaration());
    let plan = plan_of(&"inferadb-ledger".parse().expect("a name"), &action);
    let preflight = survivor.preflight(&action, &plan, SOON).await.expect("a preflight");
    assert_eq!((preflight.position, survivor.roles().position(SOON).await), (Some(15), Some(15)));
    for words in ["n3 had 2 more blocks of vault 1/10", "snapshots hold no keys"] {
        assert!(preflight.warnings.iter().any(|one| one.contains(words)), "{preflight:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn blocks_that_the_survivor_lacks_or_does_not_show_count_as_lost() {
    let dead = DeadCluster::new(Version::A2, RESTS).await;
    let (survivor, action) = (dead.beside("n1", &Permits::default(), ""), dead.declaration());
    let plan = plan_of(&"inferadb-ledger".parse().expect("a name"), &action);
    dead.world.lock().await.skipped.extend([(1, (1, 11), 2), (1, (1, 11), 3)]);
    for (unapplied, kept) in [(3, 0), (0, 13), (3, 13)] {
        dead.world.lock().await.unapplied = unapplied;
        let preflight = survivor.preflight(&action, &plan, SOON).await.expect("a preflight");
        assert_eq!(preflight.position, Some(kept));
        let words = format!("{} of its blocks count as lost", 15 - kept);
        assert!(preflight.warnings.iter().any(|one| one.contains(&words)), "{preflight:?}");
    }
    // Blocks that came with a few log entries came without a snapshot, so they need not be shown. A jump of the
    // log also casts doubt on the unread ones just before it.
    for (log, height, kept) in [(9, 8, 16), (2_000, 20, 13)] {
        let mut world = dead.world.lock().await;
        world.logs.insert(1, log);
        world.tips.entry(1).or_default().insert((1, 10), (height, 9));
        drop(world);
        let preflight = survivor.preflight(&action, &plan, SOON).await.expect("a preflight");
        assert_eq!(preflight.position, Some(kept));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_survivor_that_starts_with_less_than_was_voted_on_gets_no_quorum() {
    let loses = r#"[ -e "$0.lose" ] && sed -i 's/^1 10 5/1 10 2/' "${0%/*}/data/global/state.db""#;
    let dead = DeadCluster::new(Version::A2, (loses, RESTS.1)).await;
    fs::write(dead.base.path().join("n1/ledger.lose"), "").expect("a file");
    let (permits, _armed) = dead.armed().await;
    let adapter = dead.beside("n1", &permits, "");
    let before = prepared(&*adapter, &dead.declaration()).await;
    let done = adapter.execute(&before, &crate::common::adapter::order(SOON)).await;
    assert!(done.detail.contains("was at 5 and is at 2"), "{done:?}");
    assert_eq!(adapter.verify(&before, SOON).await.effect, Effect::Harmful);
    let world = dead.world.lock().await;
    assert_eq!((world.calls, world.leader), (0, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entry_that_is_dropped_with_success_is_ineffective() {
    let dead = DeadCluster::new(Version::A2, RESTS).await;
    dead.world.lock().await.only_says = true;
    assert_eq!(kept(&dead, "", &dead.declaration()).await.3, Effect::Ineffective);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_version_that_cannot_be_recovered_is_named_and_never_stopped() {
    let dead = DeadCluster::new(Version::A, RESTS).await;
    let (permits, _armed) = dead.armed().await;
    let (adapter, running) = (dead.beside("n1", &permits, ""), dead.survivor.supervisor.find());
    for version in [Version::A, Version::A3, Version::B] {
        dead.world.lock().await.version = version;
        let before = prepared(&*adapter, &dead.declaration()).await;
        assert_eq!(unmet(&before), "recoverable");
        let (fact, words) = (&before.unmet().expect("it is unmet").fact, "cannot be recovered");
        assert!(fact.contains(&format!("version {version:?} ")) && fact.contains(words), "{fact}");
        assert!(fact.contains("method=exec"), "{fact}");
        assert_eq!(adapter.execute(&before, &long()).await.answer, Answer::RefusedPrecondition);
        let limits = adapter.roles().reader.expect("a reader").limits(SOON).await;
        assert!(format!("{limits:?}").contains(words), "{limits:?}");
    }
    assert_eq!(dead.survivor.supervisor.find(), running);
    dead.world.lock().await.version = Version::A2;
    assert!(adapter.roles().reader.expect("a reader").limits(SOON).await.is_empty());
}

/// The ledger reports HEALTHY even when it is empty, so its health page proves nothing.
#[tokio::test(flavor = "multi_thread")]
async fn lost_vaults_are_harmful_despite_a_healthy_status_and_the_copy_is_restored() {
    let dead = DeadCluster::new(Version::A, RESTS).await;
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
        // Version A is harmed by any procedure.
        let dead = DeadCluster::new(Version::A2, RESTS).await;
        let home = dead.base.path().join("n1");
        // What it does right: the members' file says one member. The flag alone is ignored.
        let extra =
            dead.procedure(if leads { "printf '1\\n' > data/global/raft.db" } else { "true" });
        let (adapter, before, order, effect) = kept(&dead, &extra, &dead.exec()).await;
        assert_eq!(effect, wanted);
        // Whether it was taken back is not asked of the ledger, least of all by a write.
        dead.world.lock().await.written.clear();
        let back = adapter.verify_rollback(&before, &order.proposal, SOON).await;
        assert_eq!(back.effect, Effect::Harmful, "it still runs: {back:?}");
        assert_eq!(dead.world.lock().await.written.len(), 0);
        assert!(fs::read_to_string(home.join("asked")).expect("a document").contains("execute"));
        assert!(dead.base.path().join("forensic").read_dir().expect("a copy").next().is_some());
        if let Some(running) = dead.survivor.supervisor.find() {
            dead.survivor.supervisor.kill(running).await.expect("killed");
        }
    }
    let dead = DeadCluster::new(Version::A, RESTS).await;
    let adapter = dead.beside("n1", &Permits::default(), "");
    let action = dead.action(|param| Some(param.replace("method sole-voter", "method exec")));
    let refused = try_prepare(&*adapter, &action).await.expect_err("none is configured");
    assert!(refused.to_string().contains("procedure"), "{refused}");
    let adapter = dead.beside("n1", &Permits::default(), &dead.procedure(""));
    assert_eq!(unmet(&prepared(&*adapter, &action).await), "stop-keeps-data");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_method_single_is_refused_with_an_alternative() {
    let dead = DeadCluster::new(Version::A, RESTS).await;
    let adapter = dead.beside("n1", &Permits::default(), "");
    for (method, word) in [
        ("single", "ignored"),
        ("reseat", "replaced"),
        ("restore", "restore-backup"),
        ("force-new-cluster", "not a ledger method"),
    ] {
        let action = dead
            .action(|param| Some(param.replace("method sole-voter", &format!("method {method}"))));
        let refused = try_prepare(&*adapter, &action).await.expect_err("no method");
        assert!(matches!(refused, PrepareRefused::ParamRefused { .. }), "{refused}");
        assert!(refused.to_string().contains(word), "{refused}");
        assert!(
            refused.to_string().contains("method=sole-voter"),
            "what to take instead: {refused}"
        );
    }
}

/// `LeaveCluster` would say success for 99.
#[tokio::test(flavor = "multi_thread")]
async fn a_declaration_with_an_unmet_precondition_is_refused_and_stops_nothing() {
    let mut dead = DeadCluster::new(Version::A2, RESTS).await;
    let (permits, _armed) = dead.armed().await;
    let adapter = dead.beside("n1", &permits, "");
    let other = dead.action(|param| Some(param.replace("node-id n3 3", "node-id n3 99")));
    assert_eq!(unmet(&prepared(&*adapter, &other).await), "ids-known");
    let less = dead.action(|param| Some(param.replace("height n1 1/10:5", "height n1 1/10:6")));
    assert_eq!(unmet(&prepared(&*adapter, &less).await), "longest");
    let good = prepared(&*adapter, &dead.declaration()).await;
    // A process that is stopped accepts, answers nothing, and may go on.
    let frozen = std::net::TcpListener::bind(("127.0.0.1", dead.ports[2])).expect("bind");
    assert_eq!(unmet(&prepared(&*adapter, &dead.declaration()).await), "silent:n3");
    let done = adapter.execute(&good, &long()).await;
    assert_eq!(done.answer, Answer::RefusedPrecondition, "asked again before the stop: {done:?}");
    drop(frozen);
    assert_eq!(dead.survivor.starts(), 1);
    dead.survivor.process.stop_grace_ms = 10_000;
    let table = dead.table(&dead.survivor.data, "");
    let refused = built(&table, "n1", &dead.survivor, &permits).expect_err("too short a grace");
    assert!(refused.contains("stop_grace_ms") && refused.contains("10000"), "{refused}");
}

/// Without a quorum, the Ledger takes 50 s to stop.
#[tokio::test(flavor = "multi_thread")]
async fn a_survivor_that_does_not_stop_in_time_is_killed_before_it_is_copied() {
    let slow = ("trap '' TERM", "while :; do sleep 0.1; done");
    let dead = DeadCluster::new(Version::A2, slow).await;
    let old = dead.survivor.supervisor.find();
    assert_eq!(kept(&dead, "", &dead.declaration()).await.3, Effect::Effective);
    assert_ne!(dead.survivor.supervisor.find(), old);
}

/// A declaration that is cut off once the process is gone, so that nothing starts it.
async fn cut_off() -> (DeadCluster, Prepared) {
    let slow = ("trap 'sleep 0.3; exit 0' TERM", "while :; do sleep 0.05; done");
    let dead = DeadCluster::new(Version::A, slow).await;
    let (permits, _armed) = dead.armed().await;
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
    let dead = DeadCluster::new(Version::A, RESTS).await;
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
async fn a_failed_sampled_read_other_entities_or_a_new_issue_are_harmful() {
    for words in ["state_divergence", "order/7", "other entities"] {
        let dead = DeadCluster::new(Version::A2, RESTS).await;
        let (adapter, before, _, effect) = kept(&dead, "", &dead.declaration()).await;
        assert_eq!(effect, Effect::Effective);
        let mut world = dead.world.lock().await;
        match words {
            "state_divergence" => drop(world.damaged.insert((1, 11))),
            "order/7" => world.entities.clear(),
            _ => drop(world.entities.entry(1).or_default().insert(((1, 11), "a".into()), vec![1])),
        }
        drop(world);
        let verdict = adapter.verify(&before, SOON).await;
        assert_eq!(verdict.effect, Effect::Harmful, "{verdict:?}");
        assert!(verdict.difference.contains(words), "{verdict:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_adapter_describes_its_kinds_and_its_gaps() {
    let dead = DeadCluster::new(Version::A, RESTS).await;
    let said = dead.beside("n1", &Permits::default(), "").describe();
    assert!(said.kinds.contains(&Kind::DeclareDead) && said.judges.contains(&Kind::DeclareDead));
    for gap in ["version A2 only", "procedure", "does not answer"] {
        assert!(said.gaps.iter().any(|one| one.contains(gap)), "{gap}: {:?}", said.gaps);
    }
}

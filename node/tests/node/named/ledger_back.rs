//! The rollback of a ledger's `declare-dead` is never reported as done unless it was.

use std::fs;

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::remediation::Kind;
use quorate_node::action::{Adapter, Order, Permits, Prepared};

use super::ledger::Version;
use super::ledger_dead_cluster::{DeadCluster, RESTS, kept, long, prepared};
use crate::common::adapter::{SOON, action_with};

async fn measured(adapter: &dyn Adapter, before: &Prepared, order: &Order) -> Effect {
    adapter.verify_rollback(before, &order.proposal, SOON).await.effect
}

/// The agent dies on the rollback: before the stop, and between the two renames.
#[tokio::test(flavor = "multi_thread")]
async fn rollback_is_not_effective_if_the_survivor_runs_or_has_no_data() {
    let dead = DeadCluster::new(Version::A, RESTS).await;
    let data = &dead.survivor.data;
    let disk = fs::read(data.join("state.db")).expect("a state");
    let (adapter, before, order, effect) = kept(&dead, &dead.procedure(""), &dead.exec()).await;
    assert_eq!(effect, Effect::Harmful, "version A empties its state at the start");
    assert_eq!(measured(&*adapter, &before, &order).await, Effect::Harmful, "it runs");
    let running = dead.survivor.supervisor.find().expect("it runs");
    dead.survivor.supervisor.stop(running).await.expect("stopped");
    fs::write(data.join("state.db"), "1 10 6 9\n").expect("it had grown");
    assert_eq!(measured(&*adapter, &before, &order).await, Effect::Ineffective, "not the copy");
    let copies = fs::read_dir(dead.base.path().join("forensic")).expect("copies");
    let copy = copies.map(|entry| entry.expect("a copy").file_name()).next().expect("a copy");
    let aside = format!("data.refuted-{}", copy.to_string_lossy());
    fs::rename(data, data.with_file_name(aside)).expect("the first rename");
    assert_eq!(measured(&*adapter, &before, &order).await, Effect::Ineffective, "no data");
    let back = adapter.rollback(&before, &order).await;
    assert_eq!(back.answer, Answer::Applied, "the next try puts it back: {back:?}");
    assert_eq!(measured(&*adapter, &before, &order).await, Effect::Effective);
    assert_eq!(fs::read(data.join("state.db")).expect("a state"), disk);
    // Without the copy nothing shows that it is back.
    fs::remove_dir_all(dead.base.path().join("forensic")).expect("gone");
    assert_eq!(measured(&*adapter, &before, &order).await, Effect::Ineffective);
    assert_eq!(dead.survivor.starts(), 2);
}

/// Returns what the last release has journalled for a `reseat` with n2 as its seat.
async fn started_reseat(dead: &DeadCluster, adapter: &dyn Adapter) -> Prepared {
    let mut params = vec!["method reseat", "survivor n1", "member n2", "host h", "directory /d"];
    params.extend(["dead n2 attest:burnt", "dead n3 attest:burnt"]);
    let action = action_with(Kind::DeclareDead, "cluster:demo", &params);
    Prepared { action, preconditions: Vec::new(), ..prepared(adapter, &dead.declaration()).await }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reseat_that_the_last_release_started_is_measured_and_never_stops_the_survivor() {
    let dead = DeadCluster::new(Version::A, RESTS).await;
    let both = ["n1", "n2"].map(|member| dead.beside(member, &Permits::default(), ""));
    let (before, running) =
        (started_reseat(&dead, &*both[0]).await, dead.survivor.supervisor.find());
    let all_are = async |effect: Effect, words: &str| {
        for adapter in &both {
            let verdict = adapter.verify(&before, SOON).await;
            assert!(verdict.effect == effect && verdict.difference.contains(words), "{verdict:?}");
        }
    };
    all_are(Effect::Ineffective, "finishes no reseat").await;
    dead.start_second().await;
    all_are(Effect::Ineffective, "dead ids are still members").await;
    for members in dead.world.lock().await.members.values_mut() {
        members.remove(&3);
    }
    all_are(Effect::Effective, "takes writes").await;
    // Harm would roll the seat back, which now has the only data.
    dead.world.lock().await.empty(1);
    all_are(Effect::Ineffective, "emptied").await;

    let order = long();
    assert_eq!(measured(&*both[1], &before, &order).await, Effect::Ineffective, "the seat runs");
    for adapter in both.iter().chain(&both) {
        assert_eq!(adapter.rollback(&before, &order).await.answer, Answer::Applied);
        assert_eq!(measured(&**adapter, &before, &order).await, Effect::Effective);
    }
    assert_eq!((dead.survivor.supervisor.find(), dead.second.supervisor.find()), (running, None));
}

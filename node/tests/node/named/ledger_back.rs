//! The rollback of a ledger's `declare-dead` is never reported as done unless it was.

use std::fs;

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_node::action::{Adapter, Order, Permits, Prepared};

use super::ledger_dead_cluster::{DeadCluster, RESTS, kept, long, prepared};
use crate::common::adapter::SOON;

async fn measured(adapter: &dyn Adapter, before: &Prepared, order: &Order) -> Effect {
    adapter.verify_rollback(before, &order.proposal, SOON).await.effect
}

/// The agent dies on the rollback: before the stop, and between the two renames.
#[tokio::test(flavor = "multi_thread")]
async fn rollback_is_ineffective_if_the_survivor_runs_or_has_no_data() {
    let dead = DeadCluster::new(RESTS).await;
    let data = &dead.survivor.data;
    let disk = fs::read(data.join("state.db")).expect("a state");
    let (adapter, before, order, effect) = kept(&dead, &dead.procedure(""), &dead.exec()).await;
    assert_eq!(effect, Effect::Harmful, "version A empties its state at the start");
    assert_eq!(measured(&*adapter, &before, &order).await, Effect::Ineffective, "it runs");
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
    // Without the copy nobody can tell.
    fs::remove_dir_all(dead.base.path().join("forensic")).expect("gone");
    assert_eq!(measured(&*adapter, &before, &order).await, Effect::Inconclusive);
    assert_eq!(dead.survivor.starts(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_is_ineffective_if_the_seat_runs_or_its_directory_remains() {
    let dead = DeadCluster::new(RESTS).await;
    let action = dead.reseat();
    let (.., effect) = kept(&dead, "", &action).await;
    assert_eq!(effect, Effect::Effective);
    let adapter = dead.beside("n2", &Permits::default(), "");
    let before = prepared(&*adapter, &action).await;
    let order = long();
    let done = adapter.execute(&before, &order).await;
    assert_eq!(done.answer, Answer::Applied, "{done:?}");
    assert_eq!(measured(&*adapter, &before, &order).await, Effect::Ineffective, "it runs");
    let running = dead.seat.supervisor.find().expect("it runs");
    dead.seat.supervisor.stop(running).await.expect("stopped");
    assert_eq!(measured(&*adapter, &before, &order).await, Effect::Ineffective, "it is there");
    for _ in 0..2 {
        let back = adapter.rollback(&before, &order).await;
        assert_eq!(back.answer, Answer::Applied, "{back:?}");
        assert_eq!(measured(&*adapter, &before, &order).await, Effect::Effective);
        assert!(!dead.seat.data.exists());
    }
}

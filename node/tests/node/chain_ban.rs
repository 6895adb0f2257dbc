//! The verdict on a ban beside a FAKE chain, and the rollback of a harmful one.

use std::sync::Arc;
use std::time::Duration;

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::leaf::Leaf;
use quorate_attest::number::LeafIndex;
use quorate_node::adapters::Adapters;
use quorate_node::execute::undo::Retries;
use quorate_node::execute::{Settled, undo};

use crate::common::decided_action::{DecidedAction, outcome};
use crate::common::eventually;
use crate::common::fake_chain::{AfterBan, FakeChain};
use crate::common::world::World;
use crate::resume::over_with;

const HARMFUL: (Answer, Effect) = (Answer::Applied, Effect::Harmful);
const EFFECTIVE: (Answer, Effect) = (Answer::Applied, Effect::Effective);

fn beside(mut ban: DecidedAction, after_ban: AfterBan) -> DecidedAction {
    let chain = FakeChain::new(ban.stage.target.clone(), after_ban);
    ban.stage.executor.adapters = Adapters::none().with(Arc::new(chain));
    ban.stage.executor.deadlines.verify = Duration::from_secs(120);
    ban
}

/// Executes the decision, and checks its outcome and what that says.
async fn assert_ends(ban: &DecidedAction, wanted: (Answer, Effect), said: &str) {
    let Settled::Reported(found) = ban.execute().await else { panic!("no report") };
    let notes = found.told.notes.join("; ");
    assert_eq!((found.answer, found.effect), wanted, "{notes}");
    assert!(notes.contains(said), "expected {said:?} in {notes:?}");
}

/// Orders the rollback of the ban in leaf `index`.
fn roll_back(world: &mut World, index: LeafIndex) -> LeafIndex {
    let leaf = Leaf::parse(&world.leaves[usize::try_from(index.get()).expect("an index")]);
    let Ok(Leaf::Decision(ban)) = leaf else { panic!("no decision") };
    world.decide(&ban.proposal, Some(ban.number))
}

#[tokio::test]
async fn a_ban_is_effective_once_the_chain_goes_on_without_its_target() {
    let ban = beside(DecidedAction::ban_of_n4(), AfterBan::GoesOn);
    assert_ends(&ban, EFFECTIVE, "member:n4 has not been seen voting since block 101").await;
}

#[tokio::test]
async fn a_ban_that_stops_the_chain_is_harmful_and_rolled_back() {
    let mut ban = beside(DecidedAction::ban_of_n4(), AfterBan::Stops);
    assert_ends(&ban, HARMFUL, "the chain has stopped at height 101").await;
    let report = ban.report(1).await;
    ban.world.outcome(&report);
    ban.index = roll_back(&mut ban.world, ban.index);
    ban.believe();
    assert_eq!(outcome(ban.execute().await), EFFECTIVE);
    assert_eq!(ban.stage.target.count(), 0);
}

#[tokio::test]
async fn a_relayed_ban_is_ineffective_and_names_the_relays_also_after_a_restart() {
    let ban = beside(DecidedAction::ban_of_n4(), AfterBan::Relayed);
    tokio::select! {
        settled = ban.execute() => panic!("the other executors get their time: {settled:?}"),
        () = eventually("the ban is applied", || ban.stage.target.count() == 1) => {}
    }
    let ban = beside(ban.restarted(), AfterBan::Relayed);
    let in_place = (Answer::AlreadyApplied, Effect::Ineffective);
    assert_ends(&ban, in_place, "this node's peers without the ban are 192.0.2.9, n3").await;
    assert_eq!(ban.stage.target.count(), 1);
}

#[tokio::test]
async fn a_dead_node_alone_is_no_harm() {
    let mut ban = beside(DecidedAction::ban_of_n4(), AfterBan::NodeDies);
    ban.stage.executor.deadlines.verify = Duration::from_secs(3);
    assert_ends(&ban, (Answer::Applied, Effect::Inconclusive), "start that node").await;
}

#[tokio::test]
async fn another_executors_report_of_harm_ends_the_wait_and_lifts_the_ban_here() {
    let mut ban = beside(DecidedAction::ban_of_n4(), AfterBan::NodeDies);
    let DecidedAction { world, stage, index, .. } = &mut ban;
    let (stage, certificate) = (&*stage, world.certificate(*index));
    let harm = async {
        eventually("the ban is applied", || stage.target.count() == 1).await;
        over_with(world, 1, *index, "n2", HARMFUL);
        *index = roll_back(world, *index);
        stage.view.send_replace(world.trust().view());
    };
    let (settled, ()) = tokio::join!(stage.executor.carry_out(&certificate), harm);
    let Ok(Settled::Reported(found)) = settled else { panic!("no report") };
    assert_eq!(found.effect, Effect::Inconclusive);
    assert!(found.told.notes.concat().contains("no longer awaits"), "{found:?}");
    ban.believe();
    assert_eq!(outcome(ban.execute().await), EFFECTIVE);
    assert_eq!(ban.stage.target.count(), 0);
}

#[tokio::test]
async fn an_executor_that_never_applied_a_harmful_ban_confirms_that_it_lacks_it() {
    let mut ban = DecidedAction::ban_of_n4();
    over_with(&mut ban.world, 1, ban.index, "n2", HARMFUL);
    ban.index = roll_back(&mut ban.world, ban.index);
    ban.believe();
    assert_ends(&ban, (Answer::AlreadyApplied, Effect::Effective), "not applied here").await;
}

#[tokio::test]
async fn a_harmful_ban_is_undone_at_once_where_no_rollback_can_be_ordered() {
    let mut ban = DecidedAction::ban_of_n4();
    assert_eq!(outcome(ban.execute().await), EFFECTIVE);
    over_with(&mut ban.world, 1, ban.index, "n1", EFFECTIVE);
    ban.world.amend();
    for (has_harmed, bans) in [(false, 1), (true, 0)] {
        if has_harmed {
            over_with(&mut ban.world, 1, ban.index, "n2", HARMFUL);
        }
        ban.believe();
        undo::run_due(&ban.stage.executor, &mut Retries::default()).await.expect("no halt");
        assert_eq!(ban.stage.target.count(), bans);
    }
}

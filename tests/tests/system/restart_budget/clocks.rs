//! The same while wall clocks jump by an hour: the leader's forwards, the next leader's back, and one
//! agent's each way. Two wrong clocks of five, at the coordinators and at the agents.

use quorate_attest::log_time::Span;
use quorate_proto::pb::v1::DecisionState;
use quorate_tests::deployment::{Deployment, Options};
use quorate_tests::wait;
use quorate_tests::wall_clock::WallClock;

use super::{WITHIN, crashing, escalated, scaled_playbook, three_starts_and_no_more};

const HOUR: Span = Span::from_secs(3_600);

/// The leader's clock jumps; whether it leads any more is not asked.
async fn jump(deployment: &Deployment, clocks: &[WallClock], to: impl Fn(&WallClock)) -> u64 {
    let leader = deployment.leader().await;
    let at = deployment.coordinators.keys().position(|id| *id == leader).expect("it is one");
    to(&clocks[at]);
    leader
}

/// Regression: a leader whose clock was ahead could not write, and led for as long as a client read.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Debian's libfaketime; minutes: who leads with a wrong clock proposes nothing for 30 s"]
async fn clocks_that_jump_by_an_hour_open_no_budget_and_escalate_once() {
    let folder = tempfile::tempdir().expect("a directory");
    let playbooks = vec![scaled_playbook(folder.path())];
    let mut deployment = Options { members: 5, playbooks, ..Options::of(5) }.build();
    let starts_of = crashing(&deployment, "n3");
    let processes = deployment.coordinators.values_mut().map(|one| &mut one.process);
    let clocks: Vec<WallClock> = processes.map(WallClock::of).collect();
    let agents = ["n1", "n2"]
        .map(|name| WallClock::of(&mut deployment.agents.get_mut(name).expect("an agent").process));
    deployment.start().await;
    for name in ["n1", "n2", "n3", "n4", "n5"] {
        deployment.member_answers(name, WITHIN).await;
    }
    deployment.crash_member("n3", WITHIN).await;

    let person = deployment.operator("o1");
    let ended = async |number: u64| {
        let limit = 3 * WITHIN;
        person.ends(&deployment.cluster, number, DecisionState::Ineffective, limit).await
    };
    ended(1).await;
    let fast = jump(&deployment, &clocks, |clock| clock.ahead(HOUR)).await;
    agents[0].ahead(HOUR);
    ended(2).await;
    let slow = jump(&deployment, &clocks, |clock| clock.behind(HOUR)).await;
    agents[1].behind(HOUR);
    let third = ended(3).await;

    for right in deployment.coordinators.keys().filter(|id| ![fast, slow].contains(id)) {
        let what = format!("coordinator {right} says that people are asked\n{}", deployment.logs());
        let said = wait::until(&what, WITHIN, async || {
            escalated(&deployment, *right).await.filter(|said| !said.is_empty())
        });
        assert_eq!(said.await.len(), 1);
    }
    // Right again: what was missed is not made up for.
    clocks.iter().chain(&agents).for_each(WallClock::right);
    deployment.certified(third.leaf_index + 2).await;
    let outcomes = three_starts_and_no_more(&deployment, &starts_of).await;
    // The log's time is no single clock's.
    let took = outcomes[2].time.since(outcomes[0].time);
    assert!(took < HOUR, "{} between the first and the third", took.words());
}

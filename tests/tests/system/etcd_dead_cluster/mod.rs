//! A dead etcd cluster is restarted exactly once (*single-effect*, *one-survivor*, *dead-stays-dead*).
//!
//! Three real etcd members under load, each behind its gate; three coordinators, three agents. Two
//! members are killed and their directories deleted. Agents suspect; the dead's own agents sign that
//! they hold them, or operators attest; operators sign; the survivor claims and starts with
//! `--force-new-cluster` through its gate, two fresh members join, the load goes on. The coordinators'
//! leader is killed at a random step of each run.
//!
//! `QUORATE_E1_RUNS=100` runs it a hundred times; `QUORATE_TEST_SEED` repeats one.

mod added_by_hand;
mod by_hand;
mod negative;
mod own_time;
mod rejoin;
mod survivors;

use std::time::Duration;

use quorate_member::primitive::witness::Measure;
use quorate_tests::etcd_stage::{Stage, Times, WITHIN};
use quorate_tests::seed::Seed;
use quorate_tests::{etcd, journals};

/// Runs without a flag.
const RUNS: u64 = 20;
/// How long silence lasts before it counts.
const GRACE_MS: u64 = 2_000;
/// This charter's delay of a declaration: grace, `max-age` and twice the skew.
const HOLDS_MS: u64 = GRACE_MS + 4_000 + 2 * 500;
/// Runs side by side: they wait more than they compute.
const BESIDE: u64 = 2;

/// When the leader of the coordinators is killed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    Lost,
    Suspected,
    Opened,
    FirstVote,
    Approved,
    Decided,
    Effective,
    FirstJoined,
}

const STEPS: [Step; 8] = [
    Step::Lost,
    Step::Suspected,
    Step::Opened,
    Step::FirstVote,
    Step::Approved,
    Step::Decided,
    Step::Effective,
    Step::FirstJoined,
];

/// The evidence that the dead members stay down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DeathProof {
    /// Two operators say so.
    Attested,
    /// Their own agents hold them and sign so.
    Stopped,
}

struct Run {
    stage: Stage,
    kill_at: Step,
    how: DeathProof,
    seed: Seed,
}

impl Run {
    async fn reached(&mut self, step: Step, what: &'static str) {
        self.stage.note(what);
        if step == self.kill_at {
            if step == Step::Decided {
                // Anywhere between the decision and its effect.
                let after = Duration::from_millis(self.seed.below(7_000));
                tokio::time::sleep(after).await;
            }
            self.stage.kill_leader().await;
        }
    }

    /// From the loss to three members again.
    async fn go(&mut self) {
        self.stage.clock_starts();
        for name in ["n2", "n3"] {
            self.stage.deployment.lose(name).await;
        }
        self.reached(Step::Lost, "two members lost").await;
        self.stage.suspected(&["n2", "n3"]).await;
        self.reached(Step::Suspected, "suspected").await;
        let before = self.stage.entries("n1").await;

        let mut declare = match self.how {
            DeathProof::Attested => self.stage.declaration("n1", &["n2", "n3"]),
            DeathProof::Stopped => {
                let mut dead = Vec::new();
                for name in ["n2", "n3"] {
                    let digest = self.stage.hold(name).await;
                    dead.push((name.to_owned(), format!("stop:{digest}")));
                }
                self.stage.declaration_by("n1", &dead)
            }
        };
        let confirm = self.stage.irreversible(1);
        declare.extend(confirm.iter().cloned());
        let id = self.stage.open(&declare).await;
        self.reached(Step::Opened, "declaration opened").await;
        self.stage.approve("o1", &id, &confirm).await;
        self.reached(Step::FirstVote, "first vote").await;
        self.stage.approve("o2", &id, &confirm).await;
        self.reached(Step::Approved, "two operators approved").await;
        let number = self.stage.decided(&id).await;
        self.reached(Step::Decided, "decided").await;
        drop(self.stage.effective(number).await);
        self.reached(Step::Effective, "effective").await;
        self.stage.load.goes_on(5, WITHIN).await;
        self.stage.note("load goes on");

        let after = self.stage.entries("n1").await;
        assert!(
            !before.is_empty() && before.is_subset(&after),
            "every key that was there before is there"
        );
        self.stage.join("n4", "n1", &["n1", "n4"]).await;
        self.reached(Step::FirstJoined, "first fresh member").await;
        self.stage.join("n5", "n1", &["n1", "n4", "n5"]).await;
        self.stage.note("second fresh member");
        self.stage.load.goes_on(20, WITHIN).await;
        let url = self.stage.url("n5");
        let members = etcd::members(&url).await.expect("the members by the newest one");
        let voters = members.iter().filter(|member| !member.is_learner).count();
        assert_eq!((members.len(), voters), (3, 3), "{members:?}");
        self.witnessed().await;
    }

    /// Checks that a member which joined since has the data of the witness in the agent's journal.
    async fn witnessed(&mut self) {
        let agent = self.stage.deployment.agents.get_mut("n1").expect("n1");
        agent.process.kill();
        let cluster = self.stage.deployment.cluster.clone();
        let entries = journals::entries(&agent.folder, &agent.name, &cluster);
        let declared: Vec<_> = entries
            .iter()
            .filter(|entry| entry.started.is_some())
            .filter_map(|entry| entry.prepared.as_ref())
            .filter(|prepared| prepared.action.kind.as_str() == "declare-dead")
            .collect();
        let [prepared] = declared.as_slice() else { panic!("started: {declared:?}") };
        let number = |name: &str| match prepared.witness.get(name) {
            Measure::Value(value) => value.parse::<i64>().expect("a number"),
            none @ (Measure::Absent | Measure::Unreachable) => panic!("{name}: {none}"),
        };
        // The witness's own revision is compacted, because the declaration has raised it.
        let newest = self.stage.held("n5", None).await;
        assert!(newest.revision > number("revision") && newest.keys > number("keys"), "{newest:?}");
        assert_eq!(self.stage.held("n1", Some(newest.revision)).await, newest);
    }
}

async fn run(at: u64, number: u64) -> Times {
    let mut seed = Seed::fixed(number.wrapping_add(at));
    let kill_at = STEPS[usize::try_from(seed.below(STEPS.len() as u64)).expect("few steps")];
    let how = if at.is_multiple_of(2) { DeathProof::Attested } else { DeathProof::Stopped };
    let mut run = Run { stage: Stage::start(GRACE_MS).await, kill_at, how, seed };
    run.go().await;
    let (consumed, flagged) = run.stage.started_alone();
    assert_eq!((consumed, flagged), (1, 1), "starts alone: in the journals, by the gates");
    let Stage { load, times, .. } = run.stage;
    let acknowledged = load.acknowledged();
    load.end().await;
    let last = times.last().map_or(0, |(_, at)| at.as_millis());
    eprintln!(
        "run {at}: {how:?}; leader killed at {kill_at:?}; {last} ms in all, {acknowledged} writes"
    );
    times
}

#[test]
#[ignore = "needs etcd-server and some minutes"]
fn a_dead_cluster_is_restarted_exactly_once_whenever_a_leader_dies() {
    if !etcd::is_installed("etcd_dead_cluster") {
        return;
    }
    let given = std::env::var("QUORATE_E1_RUNS").ok().and_then(|text| text.parse().ok());
    let runs: u64 = given.unwrap_or(RUNS);
    let seed = Seed::of_this_run("etcd_dead_cluster").number();
    let side = |beside: u64| {
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Runtime::new().expect("a runtime");
            let mine = (0..runs).filter(|at| at % BESIDE == beside);
            mine.map(|at| runtime.block_on(run(at, seed))).collect::<Vec<_>>()
        })
    };
    let sides: Vec<_> = (0..BESIDE.min(runs)).map(side).collect();
    let mut all = Vec::new();
    for side in sides {
        all.extend(side.join().expect("every run holds"));
    }
    assert_eq!(all.len() as u64, runs);
    eprintln!(
        "evidence dead-cluster: In all {runs} runs, exactly one member started alone and no acknowledged key was lost."
    );
    print_times(&all);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let by_hand = runtime.block_on(by_hand::measured());
    let holds = "the grace, a head's age and twice the skew, which are the charter's";
    eprintln!("in it {HOLDS_MS} ms of holds: {holds}");
    eprintln!("by hand, stop to first write: {} ms", by_hand.as_millis());
    let own = runtime.block_on(own_time::measured());
    eprintln!("by Quorate, grace and veto zero, nobody killed: {own}");
}

/// The median of each step, from the loss on and since the step before.
fn print_times(all: &[Times]) {
    let Some(first) = all.first() else { return };
    let median = |of: &dyn Fn(&Times) -> Duration| {
        let mut times: Vec<Duration> = all.iter().map(of).collect();
        times.sort();
        times[times.len() / 2].as_millis()
    };
    for (at, (what, _)) in first.iter().enumerate() {
        let total = median(&|times| times[at].1);
        let step = median(&|times| match at.checked_sub(1) {
            Some(before) => times[at].1.saturating_sub(times[before].1),
            None => times[at].1,
        });
        eprintln!("  {what:24} {total:>6} ms after the loss, {step:>6} ms since the step before");
    }
}

//! A declaration as it is executed: executor, journal, adapter, gatekeeper and gate together, on
//! the survivor's machine, on a copy of its disk, and under an agent that is not the survivor's.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::remediation::Kind;
use quorate_member::host::clock::Clock;
use quorate_member::primitive::witness::Witness;
use quorate_member::primitive::{
    Action, ConditionResult, Observation, Precondition, PrepareRefused,
};
use quorate_node::action::{
    Adapter, Assessment, Case, Description, Execution, MeasuredEffect, Order, Permits, Prepared,
};
use quorate_node::adapters::Adapters;
use quorate_node::execute::Settled;
use quorate_node::gate::{Allowed, Gatekeeper, GatekeeperContext, Start};
use quorate_node::journal::Phase;
use tokio_util::sync::CancellationToken;

use crate::common::stage::{Behaviour, Stage};
use crate::common::stand_in::StandIn;
use crate::common::test_gate::{GateMode, TestGate, declared, who};
use crate::common::world::World;

/// An adapter as a system with a survivor has it: it offers, and starts the member behind its gate.
#[derive(Debug, Clone)]
struct SurvivorAdapter {
    permits: Permits,
    gate: Arc<TestGate>,
    starts: Arc<std::sync::atomic::AtomicUsize>,
    /// Somebody starts it alone without asking any gate, as soon as it is to be executed.
    by_hand: bool,
    /// The execution ends at this step with this answer, and the member cannot be measured.
    fault: Option<(Step, Answer)>,
}

#[derive(Debug, Clone, Copy)]
enum Step {
    Copy,
    Repair,
}

#[async_trait]
impl Adapter for SurvivorAdapter {
    fn describe(&self) -> Description {
        let kinds = vec![Kind::DeclareDead];
        Description { system: "alone".into(), kinds, judges: Vec::new(), gaps: Vec::new() }
    }

    async fn probe(&self, _: &Action, _: Duration) -> Observation {
        Observation { signals: std::collections::BTreeMap::new() }
    }

    async fn assess(&self, _: Case<'_>) -> Result<Assessment, PrepareRefused> {
        Ok(Assessment::new(
            Witness::default(),
            vec![Precondition {
                name: "there".into(),
                held: ConditionResult::Yes,
                fact: "always".into(),
            }],
        ))
    }

    async fn execute(&self, _: &Prepared, order: &Order) -> Execution {
        if self.by_hand {
            self.starts.fetch_add(1, std::sync::atomic::Ordering::SeqCst);
            return Execution::new(Answer::Unknown, "somebody was faster");
        }
        if let Some((Step::Copy, answer)) = self.fault {
            return Execution::new(answer, "too slow");
        }
        let permission = match self.permits.offer(order.token, order.deadline) {
            Ok(permission) => permission,
            Err(refused) => {
                return Execution::new(Answer::RefusedPrecondition, refused.to_string());
            }
        };
        let decided = self.gate.decide(GateMode::Alone).await;
        if matches!(decided, Ok(Allowed { start: Start::Alone(_), .. })) {
            self.starts.fetch_add(1, std::sync::atomic::Ordering::SeqCst);
        }
        if let Some((Step::Repair, answer)) = self.fault {
            return Execution::new(answer, "too slow");
        }
        if permission.withdraw() {
            Execution::new(Answer::Applied, "it starts alone")
        } else {
            Execution::new(Answer::Failed, "nobody took it")
        }
    }

    async fn verify(&self, _: &Prepared, _: Duration) -> MeasuredEffect {
        let started = self.starts.load(std::sync::atomic::Ordering::SeqCst) == 1;
        let effect = if started { Effect::Effective } else { Effect::Ineffective };
        let effect = if self.fault.is_some() { Effect::Inconclusive } else { effect };
        MeasuredEffect { effect, after: Witness::default(), difference: String::new() }
    }

    fn starts_alone(&self, _action: &Action) -> bool {
        true
    }

    async fn rollback(&self, _: &Prepared, _: &Order) -> Execution {
        Execution::new(Answer::RefusedPrecondition, "none")
    }
}

/// One agent with its executor, gatekeeper and gate, on its own disk or a copy of another's.
struct Machine {
    stage: Stage,
    starts: Arc<std::sync::atomic::AtomicUsize>,
    stop: CancellationToken,
    adapter: SurvivorAdapter,
}

impl Machine {
    async fn new(directory: &std::path::Path, world: &World, stand_in: &StandIn) -> Self {
        let mut stage = Stage::new(directory, world, Behaviour::Works, Arc::new(stand_in.clone()));
        let gate = Arc::new(TestGate::new(world, "n1", ""));
        let now = world.now;
        let desk = GatekeeperContext {
            who: who("n1"),
            journal: stage.executor.journal.clone(),
            permits: stage.executor.permits.clone(),
            clock: Clock::new(move || now),
        };
        let view = stage.view.subscribe();
        let keeper = Gatekeeper::bind(desk, gate.data(), view).expect("a socket");
        let stop = CancellationToken::new();
        drop(tokio::spawn(keeper.run(stop.clone())));
        let starts = Arc::default();
        let adapter = SurvivorAdapter {
            permits: stage.executor.permits.clone(),
            gate,
            starts: Arc::clone(&starts),
            by_hand: false,
            fault: None,
        };
        stage.executor.adapters = Adapters::none().with(Arc::new(adapter.clone()));
        Self { stage, starts, stop, adapter }
    }

    fn count(&self) -> usize {
        self.starts.load(std::sync::atomic::Ordering::SeqCst)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_declaration_starts_its_survivor_alone_and_never_a_clone_of_its_disk() {
    let (world, index) = declared("n1", "n1");
    let stand_in = StandIn::default();
    let (own, clone) = (tempfile::tempdir().expect("own"), tempfile::tempdir().expect("clone"));
    // The disk is copied before anything has begun.
    Stage::new(own.path(), &world, Behaviour::Works, Arc::new(stand_in.clone())).close();
    fs::copy(own.path().join("journal.redb"), clone.path().join("journal.redb")).expect("a copy");
    let certificate = world.certificate(index);
    let machine = Machine::new(own.path(), &world, &stand_in).await;
    // Certified just now: a gate that has not seen it may be fresh, however old its leaf is.
    let late = world.certificate_since(index, world.now);
    let settled = machine.stage.executor.carry_out(&late).await.expect("no halt");
    assert!(matches!(settled, Settled::Waits(_)), "{settled:?}");
    let settled = machine.stage.executor.carry_out(&certificate).await.expect("no halt");
    let Settled::Reported(outcome) = settled else { panic!("it reports: {settled:?}") };
    assert_eq!((outcome.answer, outcome.effect), (Answer::Applied, Effect::Effective));
    assert_eq!(machine.count(), 1);
    // The same order again, to the same agent: the journal answers.
    let again = machine.stage.executor.carry_out(&certificate).await.expect("no halt");
    assert!(matches!(again, Settled::Known(Phase::Done)), "{again:?}");
    assert_eq!(machine.count(), 1);
    // The clone has the certificate, the socket, the gate and the witness: and no confirmed claim.
    let cloned = Machine::new(clone.path(), &world, &stand_in).await;
    let settled = cloned.stage.executor.carry_out(&certificate).await.expect("no halt");
    let acted =
        matches!(&settled, Settled::Reported(outcome) if outcome.effect == Effect::Effective);
    assert!(!acted, "{settled:?}");
    assert_eq!(cloned.count(), 0);
    machine.stop.cancel();
    cloned.stop.cancel();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_declaration_with_a_silent_survivor_ends_only_if_its_permission_is_unused() {
    for (step, answer, effect) in [
        (Step::Copy, Answer::Failed, Effect::Ineffective),
        (Step::Copy, Answer::Unknown, Effect::Inconclusive),
        (Step::Repair, Answer::Failed, Effect::Inconclusive),
    ] {
        let (world, index) = declared("n1", "n1");
        let stand_in = StandIn::default();
        let directory = tempfile::tempdir().expect("directory");
        let mut machine = Machine::new(directory.path(), &world, &stand_in).await;
        let faulty = SurvivorAdapter { fault: Some((step, answer)), ..machine.adapter.clone() };
        machine.stage.executor.adapters = Adapters::none().with(Arc::new(faulty));
        let certificate = world.certificate(index);
        let settled = machine.stage.executor.carry_out(&certificate).await.expect("no halt");
        let Settled::Reported(outcome) = settled else { panic!("it reports: {settled:?}") };
        assert_eq!((outcome.answer, outcome.effect), (answer, effect), "{step:?}");
        let notes = outcome.told.notes.join("; ");
        assert!(notes.contains("too slow"), "{notes}");
        assert_eq!(notes.contains("quorate declare-dead"), effect == Effect::Ineffective);
        machine.stop.cancel();
    }
}

/// What can be measured of a survivor that somebody started by hand is what a declaration looks like. Only the
/// journal tells them apart: no gate took the permission.
#[tokio::test(flavor = "multi_thread")]
async fn a_survivor_started_by_hand_is_never_reported_effective() {
    let (world, index) = declared("n1", "n1");
    let stand_in = StandIn::default();
    let directory = tempfile::tempdir().expect("directory");
    let mut machine = Machine::new(directory.path(), &world, &stand_in).await;
    let by_hand = SurvivorAdapter { by_hand: true, ..machine.adapter.clone() };
    machine.stage.executor.adapters = Adapters::none().with(Arc::new(by_hand));
    let certificate = world.certificate(index);
    let settled = machine.stage.executor.carry_out(&certificate).await.expect("no halt");
    let Settled::Reported(outcome) = settled else { panic!("it reports: {settled:?}") };
    assert_eq!((outcome.answer, outcome.effect), (Answer::Unknown, Effect::Inconclusive));
    assert_eq!(machine.count(), 1);
    machine.stop.cancel();
}

//! The adapter of a FAKE system. It does what it is told, so only Quorate prevents a second writer.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::declaration::Readmission;
use quorate_attest::history::Readmitted;
use quorate_attest::number::FencingToken;
use quorate_attest::remediation::Kind;
use quorate_member::host::Place;
use quorate_member::primitive::witness::{Measure, Witness};
use quorate_member::primitive::{
    Action, ConditionResult, Observation, Precondition, PrepareRefused,
};
use quorate_node::action::{
    Adapter, Assessment, Case, Description, Execution, MeasuredEffect, Order, Permits, Prepared,
};
use tokio::sync::{mpsc, oneshot};

use super::Step;
use super::world::{Host, SurvivorOutcome, World};

const KINDS: [Kind; 5] =
    [Kind::DeclareDead, Kind::Readmit, Kind::Failover, Kind::IsolateMember, Kind::UnisolateMember];

/// The time for which the permission to start alone is offered.
const OFFERED: Duration = Duration::from_secs(4);
const POLL: Duration = Duration::from_millis(40);

/// An action for the system.
pub(super) struct Request {
    action: Action,
    token: FencingToken,
    permits: Permits,
    reply: oneshot::Sender<Step>,
}

/// The adapter. It must be `Send`, so it passes its calls to [`serve`].
#[derive(Debug)]
pub(super) struct System {
    requests: mpsc::Sender<Request>,
    permits: Permits,
    has_worked: AtomicBool,
}

impl System {
    pub(super) const fn new(requests: mpsc::Sender<Request>, permits: Permits) -> Self {
        Self { requests, permits, has_worked: AtomicBool::new(false) }
    }

    async fn call(&self, action: Action, token: FencingToken) -> Step {
        let (reply, replied) = oneshot::channel();
        let request = Request { action, token, permits: self.permits.clone(), reply };
        self.requests.send(request).await.map_err(|why| why.to_string())?;
        replied.await.map_err(|why| why.to_string())?
    }
}

fn witness(state: &str) -> Witness {
    Witness::default().with("state", Measure::Value(state.to_owned()))
}

#[async_trait]
impl Adapter for System {
    fn describe(&self) -> Description {
        let (kinds, judges, gaps) = (KINDS.to_vec(), KINDS.to_vec(), Vec::new());
        Description { system: "simulated".into(), kinds, judges, gaps }
    }

    async fn probe(&self, _: &Action, _: Duration) -> Observation {
        Observation { signals: BTreeMap::new() }
    }

    async fn assess(&self, _: Case<'_>) -> Result<Assessment, PrepareRefused> {
        let needed = Precondition {
            name: "needed".into(),
            held: ConditionResult::Yes,
            fact: "always".into(),
        };
        Ok(Assessment::new(witness("before"), vec![needed]))
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        let done = self.call(prepared.action.clone(), order.token).await;
        self.has_worked.store(done.is_ok(), Ordering::Relaxed);
        match done {
            Ok(()) => Execution::new(Answer::Applied, "done"),
            Err(why) => Execution::new(Answer::Failed, why),
        }
    }

    async fn verify(&self, _: &Prepared, _: Duration) -> MeasuredEffect {
        let has_worked = self.has_worked.load(Ordering::Relaxed);
        let effect = if has_worked { Effect::Effective } else { Effect::Ineffective };
        MeasuredEffect { effect, after: witness("after"), difference: "as executed".into() }
    }

    async fn rollback(&self, _: &Prepared, _: &Order) -> Execution {
        Execution::new(Answer::RefusedPrecondition, "nothing is rolled back")
    }
}

/// Executes the calls of the adapter on `host`.
pub(super) async fn serve(world: &World, host: &Host, mut requests: mpsc::Receiver<Request>) {
    while let Some(Request { action, token, permits, reply }) = requests.recv().await {
        host.await_gate().await;
        world.stage.note(&host.name, format_args!("{token}: {} {}", action.kind, action.target));
        world.execute(token);
        let done = if action.kind == Kind::DeclareDead {
            start_alone(world, host, &permits, token).await
        } else if action.kind == Kind::Readmit {
            rejoin(world, host, &action, token)
        } else {
            fence(world, host, &action).await
        };
        if let Err(why) = &done {
            world.stage.note(&host.name, format_args!("{token} fails: {why}"));
        }
        drop(reply.send(done));
    }
}

/// Isolates the target or lets it return. A failover also promotes the member on `host`.
async fn fence(world: &World, host: &Host, action: &Action) -> Step {
    let target = world.host(action.target.as_str().trim_start_matches("member:"));
    if action.kind == Kind::UnisolateMember {
        let has_successor = world.writers().iter().any(|name| *name != host.name);
        host.disk.borrow().iter().filter(|_| has_successor).for_each(|it| it.is_primary.set(false));
        world.isolated.borrow_mut().remove(target.member);
        return Ok(());
    }
    target.await_gate().await;
    world.isolated.borrow_mut().insert(target.member);
    if target.name == host.name {
        host.runs.set(false);
    } else {
        target.power_off().await;
    }
    if action.kind == Kind::Failover {
        host.disk.borrow().as_ref().ok_or("it has no data")?.is_primary.set(true);
        world.check_one_writer();
    }
    Ok(())
}

/// Marks the empty directory, and fills it with a standby's data.
fn rejoin(world: &World, host: &Host, action: &Action, token: FencingToken) -> Step {
    let word = |key| action.param(key).and_then(|it| it.parse().ok()).expect("a parameter");
    let member = host.member.parse().expect("a member");
    let place = Readmission { member, host: word("host"), directory: word("directory") };
    let marked =
        Place::look(&host.place()).and_then(|it| it.mark(Some(&Readmitted { place, token })));
    marked.map_err(|why| why.to_string())?;
    world.add_disk(host);
    Ok(())
}

/// Restarts the survivor as the only member, if its gate accepts the certificate.
async fn start_alone(world: &World, host: &Host, permits: &Permits, token: FencingToken) -> Step {
    let disk = host.disk.borrow().clone().ok_or("it has no data")?;
    world.declare(&disk);
    host.runs.set(false);
    if world.fate.get() == SurvivorOutcome::FailsBeforeStart {
        return Err("it does not start".to_owned());
    }
    let permission = permits.offer(token, OFFERED).map_err(|why| why.to_string())?;
    host.next_start.set(Duration::ZERO);
    while host.next_start.get().is_zero() {
        tokio::time::sleep(POLL).await;
    }
    if !permission.withdraw() || !host.runs.get() {
        return Err("its gate allows no start alone".to_owned());
    }
    if world.fate.get() == SurvivorOutcome::FailsAfterStart {
        host.runs.set(false);
        return Err("it has crashed".to_owned());
    }
    Ok(())
}

//! The adapter of a FAKE system that needs a first and a cold start. It does what it is told.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::reading::Reading;
use quorate_attest::remediation::Kind;
use quorate_attest::start::StartKind;
use quorate_member::primitive::starts::{StartProfile, StartStep, Starts};
use quorate_member::primitive::witness::{Measure, Witness};
use quorate_member::primitive::{
    Action, ConditionResult, DiskError, DiskRead, MemberReader, Observation, Precondition,
    PrepareRefused,
};
use quorate_node::action::role::Roles;
use quorate_node::action::{
    Adapter, Assessment, Case, Description, Execution, MeasuredEffect, Order, Permits, Prepared,
};
use tokio::time::sleep;

use crate::sim::fake_member::{FakeMember, FakeMembers};

const KINDS: [Kind; 2] = [Kind::DeclareDead, Kind::IsolateMember];
/// The time for which the permission to start alone is offered.
const OFFERED: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(100);

/// One agent's access to its member.
#[derive(Debug)]
pub struct FakeSystem {
    member: String,
    members: FakeMembers,
    permits: Permits,
    has_worked: AtomicBool,
}

impl FakeSystem {
    /// Creates the adapter of the agent beside `member`.
    #[must_use]
    pub fn new(member: &str, members: &FakeMembers, permits: &Permits) -> Self {
        let (member, members, permits) = (member.to_owned(), members.clone(), permits.clone());
        Self { member, members, permits, has_worked: AtomicBool::new(false) }
    }

    fn own(&self) -> FakeMember {
        self.members.with(&self.member, |it| it.clone())
    }

    /// Has the manager start the member, and waits for the gate.
    async fn start(&self) {
        self.members.with(&self.member, |it| it.is_pending = true);
        while self.own().is_pending {
            sleep(POLL).await;
        }
    }
}

fn witness(state: &str) -> Witness {
    Witness::default().with("state", Measure::Value(state.to_owned()))
}

fn reading(member: &FakeMember) -> Reading {
    let (position, serves) = (Some(member.position), Some(member.serves()));
    let history = (member.position > 0).then(|| "own".parse().expect("a word"));
    Reading { history, participating: serves, serving: serves, ..Reading::at(position) }
}

#[async_trait]
impl Adapter for FakeSystem {
    fn describe(&self) -> Description {
        let (kinds, judges, gaps) = (KINDS.to_vec(), KINDS.to_vec(), Vec::new());
        Description { system: "simulated".into(), kinds, judges, gaps }
    }

    fn roles(&self) -> Roles<'_> {
        Roles { reader: Some(self), starts: Some(self), ..Roles::default() }
    }

    async fn probe(&self, _: &Action, _: Duration) -> Observation {
        Observation { signals: BTreeMap::new() }
    }

    async fn assess(&self, _: Case<'_>) -> Result<Assessment, PrepareRefused> {
        let (name, fact) = ("needed".into(), "always".into());
        let needed = Precondition { name, held: ConditionResult::Yes, fact };
        Ok(Assessment::new(witness("before"), vec![needed]))
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        let _act = self.members.act(&self.member, "a decided action");
        // An isolation is left to the gate, and to the agent's care for a member that is shut out.
        let mut has_worked = prepared.action.kind == Kind::IsolateMember;
        if !has_worked && let Ok(permission) = self.permits.offer(order.token, OFFERED) {
            self.start().await;
            has_worked = permission.withdraw() && self.own().serves();
        }
        self.has_worked.store(has_worked, Ordering::Relaxed);
        Execution::new(if has_worked { Answer::Applied } else { Answer::Failed }, "as told")
    }

    async fn verify(&self, _: &Prepared, _: Duration) -> MeasuredEffect {
        let has_worked = self.has_worked.load(Ordering::Relaxed) || self.own().serves();
        let effect = if has_worked { Effect::Effective } else { Effect::Ineffective };
        MeasuredEffect { effect, after: witness("after"), difference: "as executed".into() }
    }

    async fn rollback(&self, _: &Prepared, _: &Order) -> Execution {
        Execution::new(Answer::RefusedPrecondition, "nothing is rolled back")
    }
}

#[async_trait]
impl MemberReader for FakeSystem {
    async fn read_running(&self, deadline: Duration) -> Result<Reading, String> {
        let own = self.own();
        if own.process.ok_or("it is stopped")?.hangs {
            sleep(deadline).await;
            return Err("it does not answer".to_owned());
        }
        Ok(reading(&own))
    }

    async fn read_disk(&self, of: DiskRead<'_>, _: Duration) -> Result<Reading, DiskError> {
        if !of.is_own() {
            return Err(DiskError::Unsupported(None));
        }
        let own = self.own();
        if own.process.is_some() { Err(DiskError::InUse(None)) } else { Ok(reading(&own)) }
    }
}

#[async_trait]
impl Starts for FakeSystem {
    fn profile(&self) -> StartProfile {
        StartProfile { needs: StartKind::ALL.to_vec(), ..StartProfile::default() }
    }

    async fn perform(&self, _: StartStep<'_>) -> Result<(), String> {
        let _act = self.members.act(&self.member, "a start after the survivor");
        self.start().await;
        self.own().process.map(drop).ok_or_else(|| "its gate is closed".to_owned())
    }
}

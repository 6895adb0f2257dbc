//! The guarded system, whose members count each remediation.
//!
//! Like a real one, it is unreliable: an action may fail, report an effect that it did not have, or have one without a
//! response.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::remediation::Kind;
use quorate_member::primitive::cluster::ClusterView;
use quorate_member::primitive::witness::{Measure, Witness};
use quorate_member::primitive::{
    Action, ConditionResult, Observation, Precondition, PrepareRefused,
};
use quorate_node::action::role::Roles;
use quorate_node::action::{
    Adapter, Assessment, Case, Description, Execution, MeasuredEffect, Order, Prepared,
};
use tokio::sync::Mutex;

use crate::seed::Seed;

/// The target of the one `run` that every host has.
pub const SCRIPT: &str = "action:deploy";

/// An agent's action on the guarded system.
#[derive(Debug, Clone)]
pub struct Activity {
    /// Who.
    pub agent: String,
    /// The number of the decision.
    pub number: u64,
    /// The id of the proposal.
    pub proposal: String,
    /// What.
    pub what: ActivityKind,
}

/// The moments of an action that others can see.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ActivityKind {
    /// It begins.
    Started,
    /// The system has changed.
    Effect,
    /// Its effect is known, and the agent is done with it.
    Ended,
    /// Its time is over, and the agent takes it back.
    Undone,
    /// The agent applies a ban outside the slot.
    Reapplied,
}

/// One agent's access to the system. Clones share it, and it outlives the agent.
#[derive(Debug, Clone)]
pub struct GuardedSystem {
    agent: String,
    activities: Sender<Activity>,
    state: Arc<Mutex<State>>,
    /// Kinds that always succeed, besides those that every run has.
    reliable: &'static [Kind],
    /// Each member with the version that it runs.
    versions: &'static [(&'static str, &'static str)],
}

#[derive(Debug)]
struct State {
    chance: Seed,
    /// How often each target was changed.
    changes: BTreeMap<String, u64>,
    /// The action that was started last.
    last: Option<(u64, String)>,
}

impl GuardedSystem {
    /// The system as the agent beside one of its members sees it.
    #[must_use]
    pub fn new(agent: &str, activities: Sender<Activity>, chance: Seed) -> Self {
        let state = State { chance, changes: BTreeMap::new(), last: None };
        let state = Arc::new(Mutex::new(state));
        Self { agent: agent.to_owned(), activities, state, reliable: &[], versions: &[] }
    }

    /// Lets it execute declarations and rejoins too. They always succeed.
    #[must_use]
    pub fn recoverable(self) -> Self {
        Self { reliable: &[Kind::DeclareDead, Kind::Readmit], ..self }
    }

    /// Has its members run different versions, as during a rolling upgrade.
    #[must_use]
    pub fn upgrading(self) -> Self {
        Self { versions: &[("n1", "1.0"), ("n2", "2.0")], ..self }
    }

    /// Draws how an action goes: the lowest numbers are the failures.
    async fn luck(&self, action: &Action, limit: u64) -> u64 {
        if self.reliable.contains(&action.kind) { limit - 1 } else { self.below(limit).await }
    }

    async fn below(&self, limit: u64) -> u64 {
        self.state.lock().await.chance.below(limit)
    }

    async fn measured(&self, action: &Action) -> Witness {
        let state = self.state.lock().await;
        let changes = state.changes.get(action.target.as_str()).copied().unwrap_or_default();
        Witness::default().with("changes", Measure::Value(changes.to_string()))
    }

    fn tell(&self, (number, proposal): (u64, String), what: ActivityKind) {
        let activity = Activity { agent: self.agent.clone(), number, proposal, what };
        self.activities.send(activity).expect("the stage outlives everybody on it");
    }

    async fn pause(&self, most_ms: u64) {
        let pause = self.below(most_ms).await;
        tokio::time::sleep(Duration::from_millis(pause)).await;
    }
}

#[async_trait]
impl Adapter for GuardedSystem {
    fn describe(&self) -> Description {
        let mut kinds = vec![
            Kind::Restart,
            Kind::CleanDisk,
            Kind::BanPeer,
            Kind::Halt,
            Kind::Resync,
            Kind::Run,
        ];
        kinds.extend(self.reliable);
        let judges = self.reliable.to_vec();
        Description { system: "simulated".into(), kinds, judges, gaps: Vec::new() }
    }

    fn actions(&self) -> Vec<String> {
        vec![SCRIPT.to_owned()]
    }

    async fn probe(&self, _: &Action, _: Duration) -> Observation {
        Observation { signals: BTreeMap::new() }
    }

    async fn assess(&self, case: Case<'_>) -> Result<Assessment, PrepareRefused> {
        self.pause(100).await;
        let held = if self.luck(case.action, 12).await == 0 {
            ConditionResult::No
        } else {
            ConditionResult::Yes
        };
        let needed = Precondition { name: "needed".into(), held, fact: "as it looks".into() };
        Ok(Assessment::new(self.measured(case.action).await, vec![needed]))
    }

    fn roles(&self) -> Roles<'_> {
        Roles { cluster: Some(self), ..Roles::default() }
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        let of = (order.token.number.get(), order.proposal.to_string());
        self.state.lock().await.last = Some(of.clone());
        self.tell(of.clone(), ActivityKind::Started);
        self.pause(600).await;
        let mood = self.luck(&prepared.action, 10).await;
        if mood == 0 {
            return Execution::new(Answer::Failed, "it refuses");
        }
        if mood != 1 {
            let target = prepared.action.target.to_string();
            *self.state.lock().await.changes.entry(target).or_default() += 1;
            self.tell(of, ActivityKind::Effect);
        }
        self.pause(600).await;
        let answer = if mood == 2 { Answer::Unknown } else { Answer::Applied };
        Execution::new(answer, "it says so")
    }

    async fn reapply(&self, prepared: &Prepared, order: &Order) -> Execution {
        self.tell((order.token.number.get(), order.proposal.to_string()), ActivityKind::Reapplied);
        self.pause(300).await;
        let target = prepared.action.target.to_string();
        *self.state.lock().await.changes.entry(target).or_default() += 1;
        Execution::new(Answer::Applied, "it is banned")
    }

    async fn verify(&self, prepared: &Prepared, _: Duration) -> MeasuredEffect {
        self.pause(300).await;
        let after = self.measured(&prepared.action).await;
        let effect = match self.luck(&prepared.action, 10).await {
            0 => Effect::Inconclusive,
            _ if after != prepared.witness => Effect::Effective,
            _ => Effect::Ineffective,
        };
        let last = self.state.lock().await.last.clone();
        if let Some(of) = last.filter(|_| effect != Effect::Inconclusive) {
            self.tell(of, ActivityKind::Ended);
        }
        MeasuredEffect { effect, after, difference: "as counted".into() }
    }

    /// Nothing here does harm, so nothing is rolled back: this is a ban whose time is over.
    async fn rollback(&self, _: &Prepared, order: &Order) -> Execution {
        self.tell((order.token.number.get(), order.proposal.to_string()), ActivityKind::Undone);
        self.pause(300).await;
        if self.below(5).await == 0 {
            return Execution::new(Answer::Failed, "it refuses");
        }
        Execution::new(Answer::Applied, "it is as it was")
    }
}

#[async_trait]
impl ClusterView for GuardedSystem {
    async fn versions(&self, _: Duration) -> BTreeMap<String, Option<String>> {
        self.versions.iter().map(|(member, it)| ((*member).into(), Some((*it).into()))).collect()
    }
}

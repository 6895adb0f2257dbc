//! `qfs`: a QFS storage engine, through a program that is attached to the live engine, such as
//! `deploy/qfs/bridge.py`.
//!
//! The program gets one JSON object (`op`, `action`, `target`, `params`, and for an effect
//! `proposal_id`, `token`, `deadline_ms`) and answers one. For `probe` that is the engine's state:
//!
//! ```json
//! {"engine": "live", "epoch": 4, "min_active": 3, "halted": ["writes"],
//!  "nodes": {"n1": {"status": "active", "eligible": true}},
//!  "counts": {"objects": 9, "held": {"n1": 5}, "copies": [0, 0, 0, 9],
//!             "scan": {"damaged": 1, "newly_damaged": 1, "examples": ["o:1"]}},
//!  "registry": {"age_ms": 10, "nodes": 5},
//!  "telemetry": {"age_ms": 10, "nodes": 5, "schema_version": "v1.0", "telemetry_hash": "64 digits"},
//!  "replay": {"replayed": 9, "total": 9, "hash": "state hash", "differs_at": "first event",
//!             "lacks": 0, "promoted": false}}
//! ```
//!
//! `scan` is needed only if the request has `"scan": true`. Instead of `counts`, a program for a
//! small engine may list `"shards": {"s1": ["n1", "n2"]}` and `"objects": {"o:1": "digest"}`.
//!
//! For `execute` and `rollback` it is `{"answer": .., "detail": ..}`. The program measures and
//! acts; the adapter decides the verdict. The engine's own isolation moves no shard and its proofs
//! are constants, so the verdict rests on the shard map, the eligible set and digests of the bytes.

mod conditions;
mod contents;
pub(super) mod init;
mod judge;
pub(super) mod profile;
mod reading;
mod state;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::agent_statement::Answer;
use quorate_attest::remediation::Kind;
use serde::Deserialize;
use serde_json::{Value, json};

use self::conditions::conditions;
use self::judge::judge;
use self::reading::OwnNode;
use self::state::{State, Status};
use crate::action::role::Roles;
use crate::action::{
    Action, Adapter, Description, Execution, MeasuredEffect, Observation, Order, Parameter,
    Parameters, Plan, Precondition, Preflight, PrepareRefused, Prepared,
};
use crate::host::program::{CallFailed, Output, Program};
use crate::member::site::Site;
use crate::remediations::table::{AdapterConfigError, Table};

pub(crate) const PARAMETERS: Parameters = Parameters {
    kinds: &KINDS,
    known: &[
        Parameter::required(Kind::AdvanceEpoch, "epoch", "the epoch to advance to, the next one"),
        Parameter::optional(Kind::AdvanceEpoch, "forced", "yes: use the last good snapshots"),
        Parameter::required(Kind::Replay, "expected", "the state hash the replay must end with"),
        Parameter::required(Kind::PromoteReplay, "state-hash", "the hash of the finished replay"),
    ],
    // The engine's own program gets every parameter.
    hands_on: true,
};

const KINDS: [Kind; 6] = [
    Kind::IsolateMember,
    Kind::UnisolateMember,
    Kind::AdvanceEpoch,
    Kind::Redistribute,
    Kind::Replay,
    Kind::PromoteReplay,
];

/// The engine: the table `[adapter.qfs]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct QfsConfig {
    /// The program that is attached to the live engine, and its arguments. No shell is involved.
    command: Vec<String>,
    directory: Option<PathBuf>,
    /// Milliseconds after which a registry or telemetry snapshot is stale.
    #[serde(default = "crate::host::number::<300_000>")]
    snapshot_ms: u64,
    /// Whether the program executes `promote-replay`.
    #[serde(default)]
    promotes: bool,
}

pub(crate) fn build(site: &Site<'_>, table: Table) -> Result<Arc<dyn Adapter>, AdapterConfigError> {
    let config: QfsConfig = table.clone().read()?;
    if config.command.is_empty() {
        return Err(table.refuse("command", "[]", "it names no program"));
    }
    let directory = config.directory.as_deref().map(|directory| site.path(directory));
    let program = Program { directory, ..Program::new(config.command) };
    table.note_program("command", &program);
    let kinds = KINDS.into_iter().filter(|kind| config.promotes || *kind != Kind::PromoteReplay);
    let (kinds, snapshot_ms) = (kinds.collect(), config.snapshot_ms);
    Ok(Arc::new(QfsAdapter { program, kinds, snapshot_ms, own: OwnNode::of(site, &table) }))
}

#[derive(Debug)]
struct QfsAdapter {
    program: Program,
    kinds: Vec<Kind>,
    snapshot_ms: u64,
    own: OwnNode,
}

#[derive(Deserialize)]
struct Response {
    answer: String,
    #[serde(default)]
    detail: String,
}

fn member(action: &Action) -> &str {
    action.target.as_str().strip_prefix("member:").unwrap_or("")
}

fn epoch(action: &Action) -> Result<u64, PrepareRefused> {
    action.number("epoch", .., "a number is needed")
}

impl QfsAdapter {
    fn input(&self, op: &str, action: &Action, order: Option<&Order>) -> Value {
        let params: Vec<String> = action.params.iter().map(ToString::to_string).collect();
        let mut input = json!({
            "op": op, "action": action.kind.as_str(), "target": action.target.as_str(),
            "params": params,
        });
        if let Some(order) = order {
            input["proposal_id"] = Value::String(order.proposal.to_string());
            input["token"] = Value::String(order.token.to_string());
            input["deadline_ms"] =
                json!(u64::try_from(order.deadline.as_millis()).unwrap_or(u64::MAX));
        }
        input
    }

    async fn state(&self, action: &Action, deadline: Duration) -> Result<State, String> {
        self.ask(&self.input("probe", action, None), deadline).await
    }

    /// Returns the state after a scan of all content, which takes time in proportion to the data.
    async fn scanned(&self, action: &Action, deadline: Duration) -> Result<State, String> {
        let mut input = self.input("probe", action, None);
        input["scan"] = Value::Bool(true);
        self.ask(&input, deadline).await
    }

    async fn ask(&self, input: &Value, deadline: Duration) -> Result<State, String> {
        let output = self.program.with_input(input.to_string()).ask(deadline).await;
        let answer = output.and_then(Output::answer).map_err(|failure| {
            if matches!(failure, CallFailed::TooLong { .. }) {
                return format!("{failure}; report `counts`, as the shipped bridge.py does");
            }
            failure.to_string()
        })?;
        serde_json::from_slice(&answer).map_err(|e| format!("the engine's state: {e}"))
    }

    async fn act(&self, op: &str, prepared: &Prepared, order: &Order) -> Execution {
        let program =
            self.program.with_input(self.input(op, &prepared.action, Some(order)).to_string());
        let output = program.run(Some(&order.proposal), order.deadline, &order.stop).await;
        self.own.forget();
        let answered = match output.and_then(Output::answer) {
            Ok(answer) => serde_json::from_slice::<Response>(&answer).map_err(|e| e.to_string()),
            Err(failure) if failure.nothing_ran() => {
                return Execution::failed(failure);
            }
            Err(failure) => Err(failure.to_string()),
        };
        match answered.map(|said| (said.answer.parse::<Answer>(), said)) {
            Ok((Ok(answer), said)) => Execution::new(answer, said.detail),
            Ok((Err(_), said)) => {
                Execution::unknown(format!("the answer {:?} is not valid", said.answer))
            }
            Err(why) => Execution::unknown(why),
        }
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl Adapter for QfsAdapter {
    fn describe(&self) -> Description {
        let gaps = [
            "the engine moves no shard: an isolated node holds its copies until they are redistributed",
            "storage proofs are constants and are not requested",
            "the engine's own log omits content and status changes; a replay needs the bridge's journal",
            "without a live engine behind the program every action is refused",
        ];
        Description::judging("qfs storage engine", &self.kinds, &gaps)
    }

    fn roles(&self) -> Roles<'_> {
        Roles { reader: Some(self), ..Roles::default() }
    }

    async fn probe(&self, action: &Action, deadline: Duration) -> Observation {
        let witness = self.state(action, deadline).await.map(|state| state.witness());
        Observation::of(&witness.unwrap_or_default())
    }

    async fn prepare(
        &self,
        action: &Action,
        plan: &Plan,
        deadline: Duration,
    ) -> Result<Prepared, PrepareRefused> {
        if !self.kinds.contains(&action.kind) {
            return Err(PrepareRefused::KindUnknown { kind: action.kind });
        }
        if action.kind == Kind::Replay && action.param("expected").is_none() {
            let why = "the hash to compare with is fixed before the replay starts";
            return Err(action.refuse_param("expected", why));
        }
        let state = self.state(action, deadline).await;
        let state = state.map_err(PrepareRefused::no_witness)?;
        let preconditions = conditions(action, &state, self.snapshot_ms)?;
        let witness = state.witness();
        Ok(Prepared { action: action.clone(), plan: plan.clone(), witness, preconditions })
    }

    async fn preflight(
        &self,
        action: &Action,
        plan: &Plan,
        deadline: Duration,
    ) -> Result<Preflight, PrepareRefused> {
        let prepared = self.prepare(action, plan, deadline).await?;
        let mut preflight = Preflight::new(prepared.preconditions);
        if let (Kind::PromoteReplay, Some(state)) = (action.kind, State::of(&prepared.witness)) {
            self.own.add_promotion(&state, &mut preflight);
        }
        Ok(preflight)
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        let checked = self.state(&prepared.action, order.deadline).await.and_then(|now| {
            let all = conditions(&prepared.action, &now, self.snapshot_ms);
            Precondition::require(&all.map_err(|why| why.to_string())?)
        });
        if let Err(why) = checked {
            return Execution::refused(why);
        }
        self.act("execute", prepared, order).await
    }

    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        let before = State::of(&prepared.witness);
        let now = self.scanned(&prepared.action, deadline).await;
        let (before, now) = match (before, now) {
            (Some(before), Ok(now)) => (before, now),
            (None, _) => return MeasuredEffect::unmeasured("the witness cannot be read"),
            (_, Err(why)) => return MeasuredEffect::unmeasured(why),
        };
        let (effect, difference) = judge(&prepared.action, &before, &now);
        MeasuredEffect { effect, after: now.witness(), difference }
    }

    async fn rollback(&self, prepared: &Prepared, order: &Order) -> Execution {
        if prepared.action.kind != Kind::IsolateMember {
            let why = "an epoch cannot be rolled back, and the other actions have no rollback";
            return Execution::refused(why);
        }
        // This only restores: a node that operators revoked meanwhile stays revoked.
        let now = match self.state(&prepared.action, order.deadline).await {
            Ok(now) => now,
            Err(why) => return Execution::refused(why),
        };
        match now.status(member(&prepared.action)) {
            Some(Status::Inactive) => self.act("rollback", prepared, order).await,
            Some(Status::Active) => Execution::new(Answer::AlreadyApplied, "it is active"),
            Some(Status::Revoked) | None => {
                Execution::refused(now.standing(member(&prepared.action)))
            }
        }
    }
}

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
//! acts; the agent decides the verdict. The engine's own isolation moves no shard and its proofs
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

use quorate_attest::remediation::Kind;
use quorate_member::host::program::{CallFailed, Output, Program};
use quorate_member::primitive::cluster::ClusterView;
use quorate_member::primitive::operation::{
    Comparison, Examined, Found, Operations, OwnActions, Undo, Watch,
};
use quorate_member::primitive::step::{Done, Step, StepError};
use quorate_member::primitive::system::System;
use quorate_member::primitive::{
    Action, Observation, Parameter, Parameters, PrepareRefused, Witness,
};
use quorate_member::site::Site;
use quorate_member::table::{AdapterConfigError, Table};
use serde::Deserialize;
use serde_json::{Value, json};

use self::conditions::conditions;
use self::judge::judge;
use self::reading::OwnNode;
use self::state::{State, Status};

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

const GAPS: &[&str] = &[
    "the engine moves no shard: an isolated node holds its copies until they are redistributed",
    "storage proofs are constants and are not requested",
    "the engine's own log omits content and status changes; a replay needs the bridge's journal",
    "without a live engine behind the program every action is refused",
];

/// The engine: the table `[adapter.qfs]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct QfsConfig {
    /// The program that is attached to the live engine, and its arguments. No shell is involved.
    command: Vec<String>,
    directory: Option<PathBuf>,
    /// Milliseconds after which a registry or telemetry snapshot is stale.
    #[serde(default = "quorate_member::host::number::<300_000>")]
    snapshot_ms: u64,
    /// Whether the program executes `promote-replay`.
    #[serde(default)]
    promotes: bool,
}

pub(crate) fn build(site: &Site<'_>, table: Table) -> Result<System, AdapterConfigError> {
    let config: QfsConfig = table.clone().read()?;
    if config.command.is_empty() {
        return Err(table.refuse("command", "[]", "it names no program"));
    }
    let directory = config.directory.as_deref().map(|directory| site.path(directory));
    let program = Program { directory, ..Program::new(config.command) };
    table.note_program("command", &program);
    let kinds = KINDS.into_iter().filter(|kind| config.promotes || *kind != Kind::PromoteReplay);
    let (snapshot_ms, own) = (config.snapshot_ms, OwnNode::of(site, &table));
    let engine = Arc::new(QfsAdapter { program, snapshot_ms, own });
    let actions = OwnActions {
        system: engine.clone(),
        kinds: kinds.collect(),
        reversible: &[Kind::IsolateMember],
        no_rollback: "an epoch cannot be rolled back, and the other actions have no rollback",
        goes_on: false,
    };
    Ok(System {
        name: "qfs storage engine",
        gaps: GAPS,
        reader: Some(engine.clone()),
        cluster: Some(engine),
        actions: Some(actions),
        ..System::default()
    })
}

#[derive(Debug)]
struct QfsAdapter {
    program: Program,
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

fn request(op: &str, action: &Action) -> Value {
    let params: Vec<String> = action.params.iter().map(ToString::to_string).collect();
    json!({
        "op": op, "action": action.kind.as_str(), "target": action.target.as_str(),
        "params": params,
    })
}

impl QfsAdapter {
    async fn state(&self, action: &Action, deadline: Duration) -> Result<State, String> {
        self.ask(&request("probe", action), deadline).await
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

    async fn act(&self, op: &str, action: &Action, step: &Step) -> Result<Done, StepError> {
        let (mut input, left) = (request(op, action), step.left());
        input["proposal_id"] = json!(step.tag.to_string());
        input["token"] = json!(step.token);
        input["deadline_ms"] = json!(u64::try_from(left.as_millis()).unwrap_or(u64::MAX));
        let program = self.program.with_input(input.to_string());
        let output = program.run(Some(&step.tag), left, &step.stop).await;
        self.own.forget();
        let said = output.and_then(Output::answer).map_err(|failure| {
            let error = if failure.nothing_ran() { StepError::Failed } else { StepError::Unknown };
            error(failure.to_string())
        })?;
        let said = serde_json::from_slice(&said).map_err(|e| StepError::Unknown(e.to_string()));
        let Response { answer, detail } = said?;
        match answer.as_str() {
            "applied" => Ok(Done::Changed(detail)),
            "already-applied" => Ok(Done::Already(detail)),
            "refused-stale-fence" => Err(StepError::Superseded(detail)),
            "refused-precondition" => Err(StepError::Refused(detail)),
            "failed" => Err(StepError::Failed(detail)),
            "unknown" => Err(StepError::Unknown(detail)),
            _ => Err(StepError::Unknown(format!("the answer {answer:?} is not valid"))),
        }
    }
}

#[quorate_macros::async_impl]
impl ClusterView for QfsAdapter {
    async fn signals(&self, action: &Action, deadline: Duration) -> Option<Observation> {
        let witness = self.state(action, deadline).await.map(|state| state.witness());
        Some(Observation::of(&witness.unwrap_or_default()))
    }
}

#[quorate_macros::async_impl]
impl Operations for QfsAdapter {
    async fn examine(
        &self,
        action: &Action,
        _before: Option<&Witness>,
        deadline: Duration,
    ) -> Result<Examined, PrepareRefused> {
        if action.kind == Kind::Replay && action.param("expected").is_none() {
            let why = "the hash to compare with is fixed before the replay starts";
            return Err(action.refuse_param("expected", why));
        }
        let state = self.state(action, deadline).await.map_err(PrepareRefused::no_witness)?;
        let mut found =
            Examined::new(state.witness(), conditions(action, &state, self.snapshot_ms)?);
        if action.kind == Kind::PromoteReplay {
            self.own.add_promotion(&state, &mut found.preflight);
        }
        Ok(found)
    }

    async fn perform(&self, action: &Action, _: &Witness, step: &Step) -> Result<Done, StepError> {
        self.act("execute", action, step).await
    }

    async fn compare(&self, action: &Action, before: &Witness, watch: &mut Watch) -> Comparison {
        // The engine answers after its change, and a scan takes time in proportion to the data.
        watch.patience = Duration::ZERO;
        let mut scan = request("probe", action);
        scan["scan"] = Value::Bool(true);
        match (State::of(before), self.ask(&scan, watch.deadline).await) {
            (Some(before), Ok(now)) => judge(action, &before, &now).with(now.witness()),
            (None, _) => Found::Unknown("the witness cannot be read".to_owned()).into(),
            (_, Err(why)) => Found::Unknown(why).into(),
        }
    }

    /// Ends an isolation. This only restores: a node that operators revoked meanwhile stays revoked.
    async fn undo(&self, action: &Action, what: Undo<'_>) -> Result<Done, StepError> {
        let Undo::Change(step) = what else {
            self.own.forget();
            return Ok(Done::Already(String::new()));
        };
        let now = self.state(action, step.left()).await.map_err(StepError::Refused)?;
        match now.status(member(action)) {
            Some(Status::Inactive) => self.act("rollback", action, step).await,
            Some(Status::Active) => Ok(Done::Already("it is active".to_owned())),
            Some(Status::Revoked) | None => Err(StepError::Refused(now.standing(member(action)))),
        }
    }
}

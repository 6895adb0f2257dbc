//! The `exec` adapter: one JSON document in, one JSON document out, through an operator's program.
//!
//! `docs/reference/actions.md` has the protocol. A program's *effective* counts only if the signals that it
//! promised to change have changed. The adapters `http` and `jsonrpc` send the same documents to a server
//! ([`http`](super::http)).

mod caller;
mod changes;
mod document;
mod reading;
mod start_alone;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::id::ProposalId;
use quorate_attest::remediation::Kind;
use quorate_member::host::program::{CallFailed, Program};
use quorate_member::primitive::cluster::Detector;
use quorate_member::primitive::{
    Action, Finding, MemberReader, Observation, Precondition, Preflight, PrepareRefused, Witness,
};
use quorate_member::table::Table;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use thiserror::Error;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub(crate) use self::caller::Caller;
use self::changes::Subject;
use self::document::{
    ExecuteJson, FindJson, FindingJson, OrderJson, PositionJson, PreconditionJson, PrepareJson,
    ProbeJson, Request, VerifyJson, request, untargeted, witness_json, witness_of,
};
use crate::action::role::Position;
use crate::action::role::Roles;
use crate::action::{
    Adapter, Assessment, Built, Case, Description, Execution, MeasuredEffect, Order, Prepared,
};
use crate::remediations::site::AgentSite;

/// The time limit of a configured program's `prepare`, just under the agent's limit for a whole preflight.
const PREPARE_MAX: Duration = Duration::from_secs(115);

/// The table `[adapter.exec]`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ExecTable {
    command: Vec<String>,
    kinds: Vec<String>,
    #[serde(default)]
    finds: Vec<String>,
    directory: Option<PathBuf>,
    /// Whether the program answers the call `position`.
    #[serde(default)]
    position: bool,
    /// Whether it answers `read` and `read_disk`.
    #[serde(default)]
    readings: bool,
    /// Lets the agent execute `declare-dead` through the gate.
    start_alone: Option<start_alone::StartAloneTable>,
}

pub(crate) fn build(site: &AgentSite<'_>, table: Table) -> Built {
    let ExecTable { command, kinds, finds, directory, position, readings, start_alone } =
        table.clone().read()?;
    if command.is_empty() {
        return Err(table.refuse("command", "[]", "it names no program"));
    }
    let directory = directory.as_deref().map(|directory| site.path(directory));
    let program = Program { directory, ..Program::new(command) };
    table.note_program("command", &program);
    let adapter = ExecAdapter::by(Caller::Program(program), &kinds, &finds);
    let adapter =
        adapter.map_err(|refused| table.refuse("kinds", &refused.word, refused.to_string()))?;
    let adapter = ExecAdapter { has_position: position, ..adapter.configured(readings) };
    match start_alone {
        Some(config) => start_alone::build(site, &table, &config, adapter),
        None => Ok(Arc::new(adapter)),
    }
}

/// An adapter that delegates to a program or server that speaks JSON.
#[derive(Debug, Clone)]
pub struct ExecAdapter {
    caller: Caller,
    kinds: Vec<Kind>,
    finds: Vec<Kind>,
    has_position: bool,
    has_readings: bool,
    /// The time that `prepare` gets even if its caller's deadline is shorter.
    prepare_time: Duration,
}

impl ExecAdapter {
    /// Creates the adapter.
    pub fn new(command: Vec<String>, kinds: &[String]) -> Result<Self, UnknownKind> {
        Self::by(Caller::Program(Program::new(command)), kinds, &[])
    }

    /// An adapter of these kinds that `caller` answers for.
    pub(crate) fn by(
        caller: Caller,
        kinds: &[String],
        finds: &[String],
    ) -> Result<Self, UnknownKind> {
        let read = |word: &String| word.parse().map_err(|_| UnknownKind { word: word.clone() });
        let kinds: Vec<Kind> = kinds.iter().map(read).collect::<Result<_, _>>()?;
        let finds = finds.iter().map(|word| {
            let kind = read(word)?;
            kinds.contains(&kind).then_some(kind).ok_or(UnknownKind { word: word.clone() })
        });
        let finds = finds.collect::<Result<_, _>>()?;
        Ok(Self {
            caller,
            kinds,
            finds,
            has_position: false,
            has_readings: false,
            prepare_time: Duration::ZERO,
        })
    }

    /// Returns it as an agent runs it. The agent's deadlines suit a probe, but `prepare` may have to read
    /// a disk. A caller that cannot wait, such as a voter, drops the call, which kills the program.
    pub(crate) fn configured(self, has_readings: bool) -> Self {
        Self { has_readings, prepare_time: PREPARE_MAX, ..self }
    }

    async fn call<T: DeserializeOwned>(
        &self,
        request: &Request<'_>,
        proposal: Option<&ProposalId>,
        deadline: Duration,
        stop: &CancellationToken,
    ) -> Result<T, CallFailed> {
        let document = serde_json::to_value(request)?;
        let answer = self.caller.call((request.call, &document), proposal, deadline, stop).await?;
        Ok(serde_json::from_slice(&answer)?)
    }

    async fn ask<T: DeserializeOwned>(
        &self,
        request: &Request<'_>,
        deadline: Duration,
    ) -> Result<T, CallFailed> {
        self.call(request, None, deadline, &CancellationToken::new()).await
    }

    /// Calls `prepare`, and returns the witness and everything else that the program measured.
    async fn measure(
        &self,
        action: &Action,
        deadline: Duration,
    ) -> Result<(Witness, Preflight), PrepareRefused> {
        if !self.kinds.contains(&action.kind) {
            return Err(PrepareRefused::KindUnknown { kind: action.kind });
        }
        let request = request("prepare", action);
        let answered = self
            .ask::<PrepareJson>(&request, deadline.max(self.prepare_time))
            .await
            .map_err(PrepareRefused::no_witness)?;
        let witness = witness_of(answered.witness);
        let changes =
            changes::promised(&answered.changes, &witness).map_err(PrepareRefused::no_witness)?;
        let mut preconditions: Vec<Precondition> =
            answered.preconditions.into_iter().map(PreconditionJson::read).collect();
        let kept = answered.kept.filter(|_| self.has_readings).map(reading::parse).transpose();
        let kept = kept.map_err(PrepareRefused::no_witness)?;
        // A program that measured nothing gets no precondition, so the action is not executed.
        if !preconditions.is_empty() {
            preconditions.push(changes);
        }
        let preflight = Preflight {
            preconditions,
            free_bytes: answered.free_bytes,
            needed_bytes: answered.needed_bytes,
            estimate: answered.estimate_ms.map(Duration::from_millis),
            position: answered.position,
            replaces_data: kept.is_some() && replaces_data(action),
            kept,
            warnings: answered.warnings,
            ..Preflight::default()
        };
        Ok((witness, preflight))
    }

    /// A refusal says that nothing was done. If what the program was to change is not as it was, it is
    /// *failed*, and measured like everything that ran.
    async fn refused(&self, refused: Execution, prepared: &Prepared, rest: Duration) -> Execution {
        let mut request = request("verify", &prepared.action);
        request.witness = Some(witness_json(&prepared.witness));
        let measured = self.ask::<VerifyJson>(&request, rest).await;
        let after = measured.map(|answered| witness_of(answered.witness));
        if after.is_ok_and(|after| changes::none_of_them(prepared, &after)) {
            return refused;
        }
        let why = format!(
            "the program answered {}, but may have acted: {}",
            refused.answer, refused.detail
        );
        Execution::failed(why)
    }

    /// Asks the program what is so now, and holds it against what it had promised.
    async fn measured(
        &self,
        action: &Action,
        before: (&Witness, &[Precondition]),
        measured: Subject,
        deadline: Duration,
    ) -> MeasuredEffect {
        let mut request = request("verify", action);
        request.witness = Some(witness_json(before.0));
        let answered = match self.ask::<VerifyJson>(&request, deadline).await {
            Ok(answered) => answered,
            Err(failure) => return MeasuredEffect::unmeasured(failure),
        };
        let after = witness_of(answered.witness);
        let (effect, difference) = match answered.effect.parse::<Effect>() {
            Ok(Effect::Effective) => changes::shown(before, &after, measured, answered.difference),
            Ok(effect) if effect != Effect::Unmeasured => (effect, answered.difference),
            Ok(_) | Err(_) => {
                (Effect::Inconclusive, format!("the effect {:?} is not valid", answered.effect))
            }
        };
        MeasuredEffect { effect, after, difference }
    }

    async fn act(&self, call: &'static str, prepared: &Prepared, order: &Order) -> Execution {
        let mut request = request(call, &prepared.action);
        request.witness = Some(witness_json(&prepared.witness));
        request.order = Some(OrderJson {
            proposal: order.proposal.to_string(),
            token: order.token.to_string(),
            deadline_ms: u64::try_from(order.deadline.as_millis()).unwrap_or(u64::MAX),
        });
        let proposal = Some(&order.proposal);
        match self.call::<ExecuteJson>(&request, proposal, order.deadline, &order.stop).await {
            Ok(answered) => match answered.answer.parse::<Answer>() {
                Ok(answer) => Execution::new(answer, answered.detail),
                Err(_) => {
                    Execution::unknown(format!("the answer {:?} is not valid", answered.answer))
                }
            },
            Err(failure) if failure.nothing_ran() => Execution::failed(failure),
            Err(failure) => Execution::unknown(failure),
        }
    }
}

/// Returns whether `action` puts other data in the place of its member's own.
fn replaces_data(action: &Action) -> bool {
    let keeps_a_members_data = [Kind::DeclareDead, Kind::Failover, Kind::ActivateRegion];
    action.param("backup").is_some() || !keeps_a_members_data.contains(&action.kind)
}

/// A kind that does not exist.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{word:?} is not a kind of remediation")]
pub struct UnknownKind {
    /// The word of the configuration.
    pub word: String,
}

#[quorate_macros::async_impl]
impl Adapter for ExecAdapter {
    fn describe(&self) -> Description {
        let system = self.caller.name();
        let mut gaps = vec!["effects that the program does not measure are not verified".into()];
        gaps.extend(self.caller.gap());
        // A program's statement about a peer is an accusation, not evidence.
        let judges = self.kinds.iter().copied().filter(|kind| *kind != Kind::BanPeer).collect();
        Description { system, kinds: self.kinds.clone(), judges, gaps }
    }

    fn is_built_in(&self, _action: &Action) -> bool {
        false
    }

    fn goes_on(&self, _kind: Kind) -> bool {
        self.caller.goes_on()
    }

    fn roles(&self) -> Roles<'_> {
        let reader = self.has_readings.then_some::<&dyn MemberReader>(self);
        let position = self.has_position.then_some::<&dyn Position>(self);
        Roles { position, detector: Some(self), reader, ..Roles::default() }
    }

    async fn probe(&self, action: &Action, deadline: Duration) -> Observation {
        let request = request("probe", action);
        let answered = self.ask::<ProbeJson>(&request, deadline).await;
        Observation::of(&answered.map(|it| witness_of(it.signals)).unwrap_or_default())
    }

    async fn assess(&self, case: Case<'_>) -> Result<Assessment, PrepareRefused> {
        self.measure(case.action, case.deadline).await.map(Into::into)
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        let begun = Instant::now();
        let execution = self.act("execute", prepared, order).await;
        let rest = order.deadline.saturating_sub(begun.elapsed());
        match execution.answer {
            Answer::RefusedPrecondition | Answer::RefusedStaleFence => {
                self.refused(execution, prepared, rest).await
            }
            Answer::Applied | Answer::AlreadyApplied | Answer::Failed | Answer::Unknown => {
                execution
            }
        }
    }

    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        let before = (&prepared.witness, &*prepared.preconditions);
        self.measured(&prepared.action, before, Subject::Effect, deadline).await
    }

    async fn verify_rollback(
        &self,
        prepared: &Prepared,
        _: &ProposalId,
        deadline: Duration,
    ) -> MeasuredEffect {
        let before = (&prepared.witness, &*prepared.preconditions);
        self.measured(&prepared.action, before, Subject::Rollback, deadline).await
    }

    async fn rollback(&self, prepared: &Prepared, order: &Order) -> Execution {
        self.act("rollback", prepared, order).await
    }
}

#[quorate_macros::async_impl]
impl Position for ExecAdapter {
    async fn position(&self, deadline: Duration) -> Option<u64> {
        let request = untargeted("position", Kind::DeclareDead);
        self.ask::<PositionJson>(&request, deadline).await.ok()?.position
    }
}

#[quorate_macros::async_impl]
impl Detector for ExecAdapter {
    async fn find(&self, kind: Kind, deadline: Duration) -> Vec<Finding> {
        if !self.finds.contains(&kind) {
            return Vec::new();
        }
        let request = untargeted("find", kind);
        match self.ask::<FindJson>(&request, deadline).await {
            Ok(found) => found.findings.into_iter().filter_map(FindingJson::read).collect(),
            Err(failure) => {
                tracing::debug!(%failure, "found nothing");
                Vec::new()
            }
        }
    }
}

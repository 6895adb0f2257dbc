//! Applies the restrictions in force that are missing: the agent was away, or its host or the guarded
//! system lost them in a restart.
//!
//! Like an undo, this happens outside the slot: only while the slot is free, under a fresh head, and
//! after enough coordinators have confirmed that the log has nothing newer (*single-effect*). A
//! restriction keeps its original expiry, and a ban's undo is armed before the effect. The host's owner
//! must allow it, as for its execution (*consent*).

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::history::ClusterHistory;
use quorate_attest::id::{ProposalId, Word};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::number::FencingToken;
use quorate_attest::remediation::Kind;
use quorate_member::primitive::Action;
use quorate_platform::resolve;
use quorate_systems as systems;
use tokio_util::sync::CancellationToken;

use super::Halt;
use super::undo::confirmed_view;
use crate::action::{Adapter, Order, Plan, Prepared, plan_of};
use crate::execute::Executor;
use crate::journal::{ArmedUndo, Entry, JournalError};
use crate::log::trust::{DURATION_PARAMS, View};

/// The interval between two checks of one restriction.
const INTERVAL: Span = Span::from_secs(15);
const NO_ANSWER: &str = "the adapter does not answer";
const NOT_MEASURED: &str = "another journal imposed it, so this one cannot tell whether it is in \
                            place; propose it again";

/// The last check of each restriction in force.
#[derive(Debug, Default)]
pub struct Checks(BTreeMap<ProposalId, Check>);

#[derive(Debug)]
struct Check {
    at: LogTime,
    failure: Option<String>,
    /// The measurement from before it was last applied, against which its effect shows.
    before: Option<Prepared>,
}

/// A restriction that this agent keeps in force.
pub(super) struct Duty<'a> {
    pub(super) token: FencingToken,
    pub(super) proposal: ProposalId,
    pub(super) action: &'a Action,
    expires: Option<LogTime>,
    /// Whether the log shows that this agent has imposed it. A ban's armed undo shows that instead.
    was_applied: bool,
}

impl Duty<'_> {
    fn is_ban(&self) -> bool {
        self.action.kind == Kind::BanPeer
    }
}

impl Checks {
    /// Returns whether no restriction is being checked.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn last(&self, duty: &Duty<'_>) -> Option<LogTime> {
        self.0.get(&duty.proposal).map(|check| check.at)
    }

    /// Records a check, and logs a new failure.
    fn note(&mut self, duty: &Duty<'_>, at: LogTime, failure: Option<String>) {
        let check =
            self.0.entry(duty.proposal).or_insert(Check { at, failure: None, before: None });
        if let Some(why) = failure.as_ref().filter(|_| failure != check.failure) {
            tracing::warn!(token = %duty.token, why, "cannot enforce a restriction; retrying");
        }
        (check.at, check.failure) = (at, failure);
    }
}

/// Checks the restriction that has waited longest, and applies it if it is missing. One per call keeps
/// a slow adapter from delaying decisions. Call it from the task that executes them.
pub async fn check_next(executor: &Executor, checks: &mut Checks) -> Result<(), Halt> {
    let (view, now) = (executor.view.borrow().clone(), executor.clock.now());
    let Some(duties) = to_enforce(executor, &view, now) else { return Ok(()) };
    let mut last = std::mem::take(&mut checks.0);
    checks.0 = duties.iter().filter_map(|it| last.remove_entry(&it.proposal)).collect();
    let oldest = duties.iter().min_by_key(|it| checks.last(it));
    let due = oldest.filter(|it| checks.last(it).is_none_or(|at| now.distance(at) >= INTERVAL));
    let line = view.history().and_then(|history| history.charter().cluster(&executor.cluster));
    let (Some(duty), Some(line)) = (due, line) else { return Ok(()) };
    let Ok(adapter) = executor.adapters.named_by(&line.adapter, duty.action.kind) else {
        checks.note(duty, now, None);
        return Ok(());
    };
    // One reading of a list settles all bans on it, which spares a rate-limited API.
    let bans = Vec::from_iter(duties.iter().filter(|it| it.is_ban() && duty.is_ban()));
    let targets: Vec<Word> = bans.iter().map(|ban| ban.action.target.clone()).collect();
    let deadline = executor.deadlines.measure;
    let listed = match adapter.roles().bans.filter(|_| duty.is_ban()) {
        Some(list) => resolve::timeout(deadline * 2, list.listed(&targets, deadline)).await,
        None => Ok(Ok(Vec::new())),
    };
    let listed = listed.unwrap_or_else(|_| Err(NO_ANSWER.to_owned()));
    let is_open = |ban: &Duty<'_>| listed.as_ref().is_ok_and(|it| !it.contains(&ban.action.target));
    for settled in bans.iter().filter(|ban| !is_open(ban)) {
        checks.note(settled, executor.clock.now(), listed.as_ref().err().cloned());
    }
    if is_open(duty) {
        let plan = plan_of(&line.adapter, duty.action);
        let mut before = checks.0.get_mut(&duty.proposal).and_then(|it| it.before.take());
        let failure = check(executor, &*adapter, (duty, &plan), &mut before).await?.err();
        checks.note(duty, executor.clock.now(), failure);
        checks.0.entry(duty.proposal).and_modify(|it| it.before = before);
    }
    Ok(())
}

/// Returns whether `entry` imposed a restriction that is in force. The journal must then keep its
/// measurement.
pub(super) fn is_in_force(view: &View, entry: &Entry, now: LogTime) -> bool {
    view.imposed().in_force(&entry.cluster, now).any(|it| it.proposal == entry.proposal)
}

/// Returns the restrictions that this agent keeps in force; `None` if the log cannot tell now. Among the
/// bans, it leaves out one of its own member and those that it found harmful.
fn to_enforce<'a>(executor: &'a Executor, view: &'a View, now: LogTime) -> Option<Vec<Duty<'a>>> {
    let (history, cluster) = (view.history()?, &executor.cluster);
    let is_busy = history.cluster(cluster).and_then(ClusterHistory::slot).is_some();
    // A restored log may hold a restriction that was lifted.
    let is_in_doubt = view.alarm().is_some() || !view.differences().is_empty();
    if is_busy || is_in_doubt || !view.is_fresh(now) {
        return None;
    }
    let charter = history.charter();
    let own = &charter.agent(&executor.name)?.member;
    let bans = view.bans().in_force(cluster, now).into_iter().filter(|ban| {
        charter.member_named(cluster, &ban.action.target).as_ref() != Some(own)
            && !ban.was_harmful_for(&executor.name)
    });
    let bans = bans.map(|ban| Duty {
        token: ban.token,
        proposal: ban.proposal,
        action: &ban.action,
        expires: Some(ban.expires),
        was_applied: false,
    });
    let system = systems::profile(charter.cluster(cluster)?.adapter.as_str());
    let is_shared = system.is_some_and(|system| system.shared_engine.is_some());
    let others = view.imposed().in_force(cluster, now).filter_map(|it| {
        let was_applied = it.agents.contains(&executor.name);
        // Any agent reaches a shared engine, but only the first one would lift a timed isolation.
        let stands_in = is_shared && it.action.kind == Kind::IsolateMember && it.expires.is_none();
        let (token, proposal, action, expires) = (it.token, it.proposal, &it.action, it.expires);
        (was_applied || stands_in).then_some(Duty { token, proposal, action, expires, was_applied })
    });
    Some(bans.chain(others).collect())
}

/// Checks one restriction. The inner error is the reason why it is not enforced.
async fn check(
    executor: &Executor,
    adapter: &dyn Adapter,
    (duty, plan): (&Duty<'_>, &Plan),
    before: &mut Option<Prepared>,
) -> Result<Result<(), String>, Halt> {
    let proposal = duty.proposal;
    if before.is_none() && duty.was_applied {
        let first = executor.journal.with(move |journal| {
            let mut started = journal.entries().filter(|it| it.started.is_some());
            started.find(|it| it.proposal == proposal)?.prepared.clone()
        });
        *before = first.await?;
    }
    let measure = executor.deadlines.measure;
    let prepared =
        match resolve::timeout(measure * 2, adapter.prepare(duty.action, plan, measure)).await {
            Ok(Ok(prepared)) => prepared,
            Ok(Err(refused)) => return Ok(Err(refused.to_string())),
            Err(_) => return Ok(Err(NO_ANSWER.to_owned())),
        };
    // This is the usual case: a precondition fails because the restriction is in place.
    if prepared.why_not().is_some() {
        return Ok(Ok(()));
    }
    // A program's effect shows only as a change, so it would look lost against a measurement of now.
    if before.is_none() && duty.was_applied && !adapter.is_built_in(duty.action) {
        return Ok(Err(NOT_MEASURED.to_owned()));
    }
    let armed = executor
        .journal
        .with(move |journal| journal.undos().find(|undo| undo.proposal == proposal).cloned());
    let armed = armed.await?;
    let applied = armed.as_ref().map(|undo| &undo.prepared).or(before.as_ref());
    if let Some(applied) = applied.or((!duty.is_ban()).then_some(&prepared))
        && !is_gone(adapter, applied, measure).await
    {
        return Ok(Ok(()));
    }
    let was_applied = duty.was_applied || armed.is_some();
    if let Err(why) = Box::pin(executor.allows_again(duty, was_applied)).await {
        return Ok(Err(why));
    }
    let Some(view) = confirmed_view(executor).await else {
        return Ok(Err("too few coordinators confirm the newest head".to_owned()));
    };
    let now = executor.clock.now();
    let duties = to_enforce(executor, &view, now).unwrap_or_default();
    if duties.iter().all(|other| other.proposal != proposal) {
        return Ok(Ok(()));
    }
    if let Some(due) = duty.expires.filter(|_| duty.is_ban() && armed.is_none()) {
        let (cluster, prepared) = (executor.cluster.clone(), prepared.clone());
        let undo = ArmedUndo { cluster, token: duty.token, proposal, due, prepared };
        let written = executor.journal.with(move |journal| journal.arm(&undo)).await?;
        written.map_err(JournalError::from)?;
    }
    *before = (!duty.is_ban()).then(|| prepared.clone());
    Ok(apply(adapter, duty, (prepared, now), executor.deadlines.execute).await)
}

/// Returns whether a restriction that was applied has measurably lost its effect. A program's
/// preconditions alone do not show that.
async fn is_gone(adapter: &dyn Adapter, applied: &Prepared, deadline: Duration) -> bool {
    let verdict = resolve::timeout(deadline * 2, adapter.verify(applied, deadline)).await;
    verdict.is_ok_and(|verdict| verdict.effect == Effect::Ineffective)
}

/// Applies a restriction for the time that is left of it.
async fn apply(
    adapter: &dyn Adapter,
    duty: &Duty<'_>,
    (mut prepared, now): (Prepared, LogTime),
    deadline: Duration,
) -> Result<(), String> {
    let left = duty.expires.map(|at| at.since(now).get());
    let params = prepared.action.params.iter_mut();
    for (param, left) in params.filter(|it| DURATION_PARAMS.contains(&it.key.as_str())).zip(left) {
        param.value = left.to_string().parse().map_err(|_| format!("{left} is not a duration"))?;
    }
    let (proposal, token, stop) = (duty.proposal, duty.token, CancellationToken::new());
    let order = Order { proposal, token, deadline, copy: Duration::ZERO, stop };
    let applying = adapter.reapply(&prepared, &order);
    let execution = tokio::time::timeout(deadline.saturating_mul(2), applying).await;
    let execution = execution.map_err(|_| NO_ANSWER.to_owned())?;
    let Action { kind, target, .. } = duty.action;
    if execution.answer == Answer::Applied {
        tracing::info!(%token, %kind, %target, left_ms = left, "applied a missing restriction");
    } else if execution.answer != Answer::AlreadyApplied {
        return Err(format!("{}: {}", execution.answer, execution.detail));
    }
    Ok(())
}

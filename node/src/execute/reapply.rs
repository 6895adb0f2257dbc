//! Applies the bans in force that this host lacks: the agent was away, or the host lost them in a reboot.
//!
//! Like an undo, this happens outside the slot: only while the slot is free, under a fresh head, and
//! after enough coordinators have confirmed that the log has nothing newer (*single-effect*). The ban
//! keeps its original expiry, and its undo is armed before the effect. The host's owner must allow
//! the ban, as for its execution (*consent*).

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::history::ClusterHistory;
use quorate_attest::id::{ProposalId, Word};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::proposal::TTL_PARAM;
use quorate_attest::remediation::Kind;
use quorate_platform::resolve;
use tokio_util::sync::CancellationToken;

use super::Halt;
use super::undo::confirmed_view;
use crate::action::{Adapter, Order, Plan, Prepared, plan_of};
use crate::execute::Executor;
use crate::journal::{ArmedUndo, JournalError};
use crate::log::trust::{BanDecision, View};

/// The interval between two checks of one ban.
const INTERVAL: Span = Span::from_secs(15);
const NO_ANSWER: &str = "the adapter does not answer";

/// The last check of each ban in force.
#[derive(Debug, Default)]
pub struct Checks(BTreeMap<ProposalId, Check>);

#[derive(Debug)]
struct Check {
    at: LogTime,
    failure: Option<String>,
}

impl Checks {
    fn last(&self, ban: &BanDecision) -> Option<LogTime> {
        self.0.get(&ban.proposal).map(|check| check.at)
    }

    /// Records a check, and logs a new failure.
    fn note(&mut self, ban: &BanDecision, at: LogTime, failure: Option<String>) {
        let before = self.0.remove(&ban.proposal).and_then(|check| check.failure);
        if let Some(why) = failure.as_ref().filter(|_| failure != before) {
            tracing::warn!(token = %ban.token, why, "cannot enforce a ban on this host; retrying");
        }
        self.0.insert(ban.proposal, Check { at, failure });
    }
}

/// Checks the ban that has waited longest, and applies it if this host lacks it. One ban per call keeps
/// a slow adapter from delaying decisions. Call it from the task that executes them.
pub async fn check_next(executor: &Executor, checks: &mut Checks) -> Result<(), Halt> {
    let (view, now) = (executor.view.borrow().clone(), executor.clock.now());
    let Some(bans) = to_enforce(executor, &view, now) else { return Ok(()) };
    let mut last = std::mem::take(&mut checks.0);
    checks.0 = bans.iter().filter_map(|ban| last.remove_entry(&ban.proposal)).collect();
    let oldest = bans.iter().copied().min_by_key(|ban| checks.last(ban));
    let due = oldest.filter(|ban| checks.last(ban).is_none_or(|at| now.distance(at) >= INTERVAL));
    let line = view.history().and_then(|history| history.charter().cluster(&executor.cluster));
    let (Some(ban), Some(line)) = (due, line) else { return Ok(()) };
    let Ok(adapter) = executor.adapters.named_by(&line.adapter, Kind::BanPeer) else {
        return Ok(());
    };
    // One reading of a list settles all bans on it, which spares a rate-limited API.
    let targets: Vec<Word> = bans.iter().map(|ban| ban.action.target.clone()).collect();
    let deadline = executor.deadlines.measure;
    let listed = match adapter.roles().bans {
        Some(list) => resolve::timeout(deadline * 2, list.listed(&targets, deadline)).await,
        None => Ok(Ok(Vec::new())),
    };
    let listed = listed.unwrap_or_else(|_| Err(NO_ANSWER.to_owned()));
    let is_open =
        |ban: &BanDecision| listed.as_ref().is_ok_and(|it| !it.contains(&ban.action.target));
    for settled in bans.iter().filter(|ban| !is_open(ban)) {
        checks.note(settled, executor.clock.now(), listed.as_ref().err().cloned());
    }
    if is_open(ban) {
        let plan = plan_of(&line.adapter, &ban.action);
        let failure = check(executor, &*adapter, ban, &plan).await?.err();
        checks.note(ban, executor.clock.now(), failure);
    }
    Ok(())
}

/// Returns the bans in force, except one of the agent's own member and those that it found harmful; `None`
/// if the log cannot tell now.
fn to_enforce<'a>(
    executor: &Executor,
    view: &'a View,
    now: LogTime,
) -> Option<Vec<&'a BanDecision>> {
    let (history, cluster) = (view.history()?, &executor.cluster);
    let is_busy = history.cluster(cluster).and_then(ClusterHistory::slot).is_some();
    // A restored log may hold a ban that was lifted.
    let is_in_doubt = view.alarm().is_some() || !view.differences().is_empty();
    if is_busy || is_in_doubt || !view.is_fresh(now) {
        return None;
    }
    let own = &history.charter().agent(&executor.name)?.member;
    let mut bans = view.bans().in_force(cluster, now);
    bans.retain(|ban| {
        history.charter().member_named(cluster, &ban.action.target).as_ref() != Some(own)
            && !ban.was_harmful_for(&executor.name)
    });
    Some(bans)
}

/// Checks one ban. The inner error is the reason why it is not enforced.
async fn check(
    executor: &Executor,
    adapter: &dyn Adapter,
    ban: &BanDecision,
    plan: &Plan,
) -> Result<Result<(), String>, Halt> {
    let measure = executor.deadlines.measure;
    let prepared =
        match resolve::timeout(measure * 2, adapter.prepare(&ban.action, plan, measure)).await {
            Ok(Ok(prepared)) => prepared,
            Ok(Err(refused)) => return Ok(Err(refused.to_string())),
            Err(_) => return Ok(Err(NO_ANSWER.to_owned())),
        };
    // This is the usual case: a precondition fails because the target is banned already.
    if prepared.why_not().is_some() {
        return Ok(Ok(()));
    }
    let proposal = ban.proposal;
    let armed = executor
        .journal
        .with(move |journal| journal.undos().find(|undo| undo.proposal == proposal).cloned());
    let armed = armed.await?;
    if let Some(undo) = &armed
        && !is_gone(adapter, &undo.prepared, measure).await
    {
        return Ok(Ok(()));
    }
    if let Err(why) = Box::pin(executor.allows_ban_again(ban, armed.is_some())).await {
        return Ok(Err(why));
    }
    let Some(view) = confirmed_view(executor).await else {
        return Ok(Err("too few coordinators confirm the newest head".to_owned()));
    };
    let now = executor.clock.now();
    let bans = to_enforce(executor, &view, now).unwrap_or_default();
    if bans.iter().all(|other| other.proposal != proposal) {
        return Ok(Ok(()));
    }
    if armed.is_none() {
        let (cluster, prepared) = (executor.cluster.clone(), prepared.clone());
        let undo = ArmedUndo { cluster, token: ban.token, proposal, due: ban.expires, prepared };
        let written = executor.journal.with(move |journal| journal.arm(&undo)).await?;
        written.map_err(JournalError::from)?;
    }
    Ok(apply(adapter, ban, (prepared, now), executor.deadlines.execute).await)
}

/// Returns whether a ban that this agent applied has measurably lost its effect. A program's
/// preconditions alone do not show that.
async fn is_gone(adapter: &dyn Adapter, applied: &Prepared, deadline: Duration) -> bool {
    let verdict = resolve::timeout(deadline * 2, adapter.verify(applied, deadline)).await;
    verdict.is_ok_and(|verdict| verdict.effect == Effect::Ineffective)
}

/// Applies `ban` for the time that is left of it.
async fn apply(
    adapter: &dyn Adapter,
    ban: &BanDecision,
    (mut prepared, now): (Prepared, LogTime),
    deadline: Duration,
) -> Result<(), String> {
    let left = ban.expires.since(now).get();
    for param in prepared.action.params.iter_mut().filter(|it| it.key.as_str() == TTL_PARAM) {
        param.value = left.to_string().parse().map_err(|_| format!("{left} is not a duration"))?;
    }
    let (proposal, token, stop) = (ban.proposal, ban.token, CancellationToken::new());
    let order = Order { proposal, token, deadline, copy: Duration::ZERO, stop };
    let applying = adapter.reapply(&prepared, &order);
    let execution = tokio::time::timeout(deadline.saturating_mul(2), applying).await;
    let execution = execution.map_err(|_| NO_ANSWER.to_owned())?;
    if !matches!(execution.answer, Answer::Applied | Answer::AlreadyApplied) {
        return Err(format!("{}: {}", execution.answer, execution.detail));
    }
    let peer = &ban.action.target;
    tracing::info!(%token, %peer, left_ms = left, "applied a ban that this host lacked");
    Ok(())
}

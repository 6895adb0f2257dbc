//! The verdict on the whole cluster, which can only make an adapter's verdict worse (*honest-outcome*).
//!
//! An action is effective only if at most one member writes, the cluster serves if it did or was to,
//! and the loss is within the voted one. Every verdict states the loss, or that it was not measured.

mod ban;
mod baseline;
mod judge;
mod restart;

use std::time::Duration;

use quorate_attest::agent_statement::Effect;
use quorate_attest::charter::Charter;
use quorate_attest::declaration::Declaration;
use quorate_attest::history::Orders;
use quorate_attest::id::MemberId;
use quorate_attest::log_time::LogTime;
use quorate_attest::proposal::Proposal;
use quorate_member::primitive::{Action, Witness};
use tokio::time::Instant;

pub(super) use self::ban::is_enforced;
pub(super) use self::baseline::Baseline;
use self::baseline::LIVE;
use self::judge::{Findings, Judge};
use super::{Executor, VerifiedDecision};
use crate::action::{MeasuredEffect, fencing};

/// The time that a cluster gets to settle: to elect a leader, or for a follower to connect.
const SETTLE: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(200);
const POLL_PER_MEMBER: Duration = Duration::from_millis(20);

/// Returns the time that the verdict on the cluster may add to an action with this witness.
pub(super) fn time_to_judge(witness: &Witness) -> Duration {
    Baseline::read(witness).map_or(Duration::ZERO, |_| SETTLE)
}

impl Executor {
    /// Adds the state of the cluster to the adapter's `verdict` on an action that had ended by `since`.
    pub(super) async fn judge_cluster(
        &self,
        (order, witness): (&VerifiedDecision, &Witness),
        verdict: MeasuredEffect,
        since: LogTime,
    ) -> MeasuredEffect {
        let (view, readings) = (self.view.borrow().clone(), self.readings());
        let history = view.history().filter(|_| order.orders == Orders::Action);
        let own = history.and_then(|it| Some((it, &it.charter().agent(&self.name)?.member)));
        let Some(((history, own), before)) = own.zip(Baseline::read(witness)) else {
            return Findings::default().add_to(verdict, false);
        };
        let (charter, proposal) = (history.charter(), &order.decision().proposal);
        let ended = ended_by(charter, proposal, &order.action);
        let has_worked = verdict.effect == Effect::Effective;
        let adapter = self.adapters.of(proposal.kind);
        let begins_history =
            adapter.is_ok_and(|it| it.roles().starts.is_some_and(|it| it.profile().begins_history));
        let judge = Judge {
            readings: &readings,
            charter,
            proposal,
            own,
            before,
            ended,
            has_worked,
            begins_history,
        };
        let since = if judge.needs_new_readings() { since } else { LogTime::MIN };
        // An action that may still take effect has no final verdict to make worse.
        let goes_on = self.adapters.of(proposal.kind).is_ok_and(|it| it.goes_on(proposal.kind));
        let may_worsen = has_worked || verdict.effect == Effect::Ineffective && !goes_on;
        // Every agent of a large cluster may be an executor, and each fetches all readings.
        let members = u32::try_from(charter.members(&self.cluster).count()).unwrap_or(u32::MAX);
        let pause = POLL.max(POLL_PER_MEMBER.saturating_mul(members));
        let (began, mut findings, mut answering) = (Instant::now(), None, Vec::new());
        loop {
            let left = SETTLE.saturating_sub(began.elapsed());
            let mut is_awaited = true;
            if let Ok(Ok(mut all)) = tokio::time::timeout(left, readings.fetch(history)).await {
                all.current_since(since.max(all.now().saturating_sub(LIVE)));
                is_awaited = judge.awaits(&all, began.elapsed());
                let left = SETTLE.saturating_sub(began.elapsed());
                match tokio::time::timeout(left, judge.answering_writers(&all)).await {
                    Ok(Some(writers)) => answering = writers,
                    // A failed call does not show that a second writer is gone.
                    Ok(None) | Err(_) => is_awaited = true,
                }
                findings = Some(judge.findings(&all, &answering));
            }
            // An outage that the action has failed to end is not waited out.
            let worsens = |(effect, _): &(Effect, String)| *effect != verdict.effect;
            let is_settled = findings.as_ref().is_some_and(|it| !it.faults.iter().any(worsens));
            if !may_worsen || is_settled && !is_awaited || began.elapsed() + pause >= SETTLE {
                break;
            }
            tokio::time::sleep(pause).await;
        }
        match findings {
            Some(findings) => findings.add_to(verdict, may_worsen),
            // The outcome stays open, and is measured again when a coordinator answers.
            None if verdict.effect == Effect::Effective => {
                let difference =
                    format!("no coordinator lists the readings; {}", verdict.difference);
                MeasuredEffect { effect: Effect::Inconclusive, difference, ..verdict }
            }
            None => Findings::default().add_to(verdict, false),
        }
    }
}

/// Returns the members that the action fences or declares dead.
pub(super) fn ended_by(charter: &Charter, proposal: &Proposal, action: &Action) -> Vec<MemberId> {
    match Declaration::of(charter, proposal) {
        Ok(Some(declaration)) => {
            let seat = declaration.readmits.as_ref().map(|seat| &seat.member);
            declaration.ended().filter(|member| Some(*member) != seat).cloned().collect()
        }
        Ok(None) | Err(_) => fencing::closed_by(action).unwrap_or_default(),
    }
}

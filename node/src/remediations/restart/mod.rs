//! The restart of a member or of a service that it depends on: one procedure for every manager.
//!
//! It compares the ids of [runs](quorate_member::status), because neither a manager's answer nor a queued
//! job proves anything, and a crash loop is up now and then too.
//!
//! 1. [`Target::condition`]: a restart is due if it is planned, or if the service does not work although
//!    its startup is over. One that answers while its manager runs nothing never gets a second process.
//! 2. [`Target::execute`] looks again, and asks the manager for another run unless one works already.
//! 3. [`Target::follow`] waits for another run, which must confirm its health throughout the stability
//!    window. One that was up for 29 of 30 seconds has not.
//! 4. [`Target::verify`] gives the verdict. A failure is harmful if the service worked before and has no
//!    run now. While the manager may still act there is no verdict (*single-effect*).
//!
//! A manager knows only that a new run answers. [`judge`] adds whether the member has its data.

pub(crate) mod adapter;
pub(crate) mod judge;
mod look;
pub(crate) mod tables;
#[cfg(test)]
mod tests;

use std::time::Duration;

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::mutant;
use quorate_attest::remediation::Kind;
use quorate_member::primitive::{Action, ConditionResult, Precondition};
use quorate_member::probe::Probe;
use quorate_member::replace::Replacement;
use quorate_member::service::Service;
use quorate_member::startup::{StartWait, Startup};
use quorate_member::status::{Status, UNNAMED};
use quorate_platform::wait::Wait;
use tokio::sync::watch;
use tokio::time::Instant;

use self::look::Look;
use crate::action::{Execution, MeasuredEffect, Order, Plan, Prepared};

/// The time limit of one probe before the stop and after the start. A hung member must not use up the deadline.
const ANSWER: Duration = Duration::from_secs(3);
/// The shortest pause between two looks within the stability window.
const LOOK_AGAIN: Duration = Duration::from_millis(200);

/// A service that this agent can restart.
#[derive(Debug)]
struct Target {
    service: Service,
    probe: Option<Probe>,
    startup: Startup,
    /// The length of the stability window: `stable_ms`.
    stable: Duration,
    /// The plan for which this process has stopped and started the service. It is the only proof where
    /// `[adapter.service] running` prints the same for every run.
    replaced: watch::Sender<Option<Plan>>,
}

/// What became of a restart.
enum Course {
    /// Another run has worked throughout the stability window.
    Stable,
    Failed(&'static str),
    /// It cannot be told yet.
    Open(&'static str),
}

impl Target {
    fn new(service: Service, probe: Option<Probe>, (start_ms, stable_ms): (u64, u64)) -> Self {
        let (startup, stable) = (Startup::new(start_ms), Duration::from_millis(stable_ms));
        Self { service, probe, startup, stable, replaced: watch::Sender::new(None) }
    }

    /// Returns whether `action` is due.
    fn condition(&self, action: &Action, now: &Look) -> Precondition {
        use ConditionResult::{No, Unknown, Yes};
        let is_planned = action.restarts_despite_answers();
        let is_stray = now.status.is_empty() && now.answers();
        let (held, why) = if is_stray && !mutant::is("restart-beside-a-stray") {
            (Unknown, format!("; {}", self.service.manager.stray_advice()))
        } else if is_planned {
            (Yes, String::new())
        } else if now.works() {
            (No, "; `quorate restart` restarts a member that works".to_owned())
        } else if action.kind == Kind::Restart && self.is_in_startup(&now.status) {
            // Only for the member: no planned restart could end a dependency's startup that hangs.
            (No, format!("; it is still starting (start_ms = {})", self.startup.limit.as_millis()))
        } else {
            (Yes, String::new())
        };
        let name = if is_planned { "process-known" } else { "not-answering" };
        Precondition::new(name, held, format!("it is {now}{why}"))
    }

    /// Returns whether the service is in its startup. Without a probe, that ends as soon as it has a run.
    fn is_in_startup(&self, status: &Status) -> bool {
        (self.probe.is_some() || status.run().is_none()) && self.startup.lasts(status)
    }

    /// Replaces the run, if that is still due.
    async fn execute(
        &self,
        prepared: &Prepared,
        order: &Order,
        is_hung: &(dyn Fn() -> bool + Sync),
    ) -> Execution {
        self.replaced.send_replace(None);
        let (begin, recheck) = (Instant::now(), ANSWER.min(order.deadline / 4));
        let now = match self.look(order.deadline, recheck).await {
            Ok(now) => now,
            Err(why) => return Execution::refused(why),
        };
        // The manager may have restarted it meanwhile, and a second restart would end a run that works.
        if now.works() && now.has_other_run_than(&prepared.witness) {
            return Execution::new(Answer::AlreadyApplied, format!("it is already {now}"));
        }
        let condition = self.condition(&prepared.action, &now);
        if !condition.holds() {
            return Execution::refused(condition.fact);
        }
        if let Err(refusal) = order.after_checks(begin.elapsed().saturating_sub(recheck)) {
            return refusal;
        }
        let manager = &self.service.manager;
        let (before, left) =
            (manager.own_process(), order.deadline.saturating_sub(begin.elapsed()));
        match order.within(left, self.service.replace(left, is_hung)).await {
            Ok(Replacement::Done(detail)) => {
                self.replaced.send_replace(Some(prepared.plan.clone()));
                Execution::applied(detail)
            }
            Ok(Replacement::Queued(detail)) => Execution::applied(detail),
            Ok(Replacement::Failed(why)) => Execution::failed(why),
            Ok(Replacement::Unknown(why)) => Execution::unknown(why),
            Err(why) => match manager.kill_successor(before).await {
                Some(killed) => Execution::unknown(format!("{why}; {killed}")),
                None => Execution::unknown(why),
            },
        }
    }

    /// Waits for another run that works, and then for the stability window. Returns the last look too.
    async fn follow(
        &self,
        prepared: &Prepared,
        deadline: Duration,
    ) -> Result<(Course, Look), String> {
        let (last, pause) = (Instant::now() + deadline, self.service.manager.pause());
        // It counts only once, because the next restart has the same plan.
        let was_replaced = self.replaced.send_replace(None).as_ref() == Some(&prepared.plan);
        let mut starting = StartWait::new(self.startup.limit, self.stable, deadline);
        loop {
            let mut now = self.look_closely().await?;
            let run = now.status.run();
            let is_replaced =
                now.has_other_run_than(&prepared.witness) || (was_replaced && run.is_some());
            let why = match (run.as_deref(), is_replaced) {
                (Some(_), true) if now.works() => {
                    if Instant::now() + self.stable > last {
                        let why = "it works, but too little time is left for the stability window";
                        return Ok((Course::Open(why), now));
                    }
                    let Some(changed) = self.change_within_window(&now).await? else {
                        return Ok((Course::Stable, now));
                    };
                    now = changed;
                    let why = "it ended or stopped answering within the stability window";
                    if now.status.run() == run || !now.status.may_have_forked() {
                        return Ok((Course::Failed(why), now));
                    }
                    why
                }
                (Some(_), true) => "it does not answer within start_ms",
                (Some(UNNAMED), false) => {
                    let why = "`running` prints nothing, so a new run cannot be told from the old";
                    return Ok((Course::Open(why), now));
                }
                (Some(_), false) => "it was not restarted",
                (None, _) => "it does not run; see its log",
            };
            let may_come = is_replaced || now.status.may_change();
            if may_come && starting.again(now.status.pid(), pause).await {
                continue;
            }
            if !now.status.is_changing() {
                return Ok((Course::Failed(why), now));
            }
            if !Wait::until(last, pause).again().await {
                return Ok((Course::Open("its manager is still restarting it"), now));
            }
        }
    }

    /// Watches the stability window, and returns the first look that differs from `first`.
    async fn change_within_window(&self, first: &Look) -> Result<Option<Look>, String> {
        let window = Wait::at_most(self.stable, self.service.manager.pause().max(LOOK_AGAIN));
        while window.again().await {
            let now = self.look_closely().await?;
            if now.witness() != first.witness() {
                return Ok(Some(now));
            }
        }
        Ok(None)
    }

    /// Returns the verdict on the restart.
    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        let (course, mut now) = match Box::pin(self.follow(prepared, deadline)).await {
            Ok(followed) => followed,
            Err(why) => return MeasuredEffect::unmeasured(why),
        };
        let (effect, why) = match course {
            Course::Stable => (Effect::Effective, "another run has lasted".to_owned()),
            Course::Open(why) => (Effect::Inconclusive, why.to_owned()),
            Course::Failed(why) => {
                // The run may have ended during the last probe.
                now.status = self.service.manager.status().await.unwrap_or(now.status);
                let is_lost = now.worked_in(&prepared.witness) && now.status.run().is_none();
                if is_lost && !mutant::is("lost-member-is-no-harm") {
                    (Effect::Harmful, format!("it worked before and is gone: {why}"))
                } else {
                    (Effect::Ineffective, why.to_owned())
                }
            }
        };
        MeasuredEffect { effect, after: now.witness(), difference: format!("{why}; it is {now}") }
    }
}

//! The work loop: orders, ended decisions, due undos, and stopping a dead member.
//!
//! One task does everything that touches the member, so these never overlap (*single-effect*).
//! Another task sends reports.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use quorate_attest::declaration::{Declaration, How};
use quorate_attest::history::{History, Orders, Slot};
use quorate_attest::number::FencingToken;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::start::StartKind;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::reapply::{self, Checks};
use super::report::{Reporter, Round};
use super::undo::{self, Retries};
use crate::execute::{Executor, Halt, Settled};
use crate::gate::grounds::Statements;
use crate::gate::stopper::Stopper;
use crate::host::hold::{Hold, Stage, Standstill};
use crate::journal::{Entry, JournalError, JournalHalt, Phase};
use crate::log::quorum::{Offered, Quorum};
use crate::log::trust::{DecisionStatus, View};

/// How often it looks again at what waits for time.
const TICK: Duration = Duration::from_millis(500);
/// How often forgotten things are swept out.
const SWEEP: Duration = Duration::from_secs(600);
/// How long the reporter waits after a round that left something.
const RESEND_MIN: Duration = Duration::from_millis(500);
/// The longest it waits.
const RESEND_MAX: Duration = Duration::from_secs(10);

/// How long until an outcome that stays open is probed again, or a refusal asked again.
const PROBE_AGAIN: Duration = Duration::from_secs(5);
/// The time that an action may still take after the agent was asked to stop.
const REST: Duration = Duration::from_secs(5);

const HELD_FOR_ANOTHER: &str = "its member is held stopped for a start or declaration that is open";

/// When the same order is looked at again, and what was said about it already.
#[derive(Debug, Default)]
struct Pace {
    again: Option<(FencingToken, Instant)>,
    said: BTreeSet<(FencingToken, String)>,
    /// The first certificate of an order: what waits for others to know of it counts from there.
    first: Option<(FencingToken, Offered)>,
    /// The value of `View::served` at the last attempt.
    served: u64,
}

impl Pace {
    fn may_ask(&self, token: FencingToken) -> bool {
        self.again.is_none_or(|(of, at)| of != token || Instant::now() >= at)
    }

    /// Said once, not at every tick.
    fn say(&mut self, quorum: &dyn Quorum, token: FencingToken, why: String) {
        quorum.explain(token.number, &why);
        if !self.said.contains(&(token, why.clone())) {
            tracing::warn!(%token, why, "not started");
            self.said.insert((token, why));
        }
    }
}

/// The reason why the worker stopped.
#[derive(Debug, thiserror::Error)]
pub enum WorkHalt {
    /// Keeping the member stopped.
    #[error(transparent)]
    Stopper(#[from] JournalHalt),
    /// Executing or undoing.
    #[error(transparent)]
    Executor(#[from] Halt),
}

/// The one task that touches the member.
pub struct Worker {
    /// Executes decisions.
    pub executor: Executor,
    /// Stops the own member once it is tombstoned or held.
    pub stopper: Stopper,
    /// Wakes the reporter.
    pub done: mpsc::Sender<()>,
}

impl Worker {
    /// Works until `stop`.
    pub async fn run(self, stop: CancellationToken) -> Result<(), WorkHalt> {
        let mut view = self.executor.view.clone();
        let mut tick = tokio::time::interval(TICK);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut sweep = tokio::time::interval(SWEEP);
        let mut pace = Pace::default();
        let (mut retries, mut checks) = (Retries::default(), Checks::default());
        loop {
            tokio::select! {
                () = stop.cancelled() => return Ok(()),
                _ = sweep.tick() => self.sweep().await?,
                _ = tick.tick() => {}
                changed = view.changed() => if changed.is_err() { return Ok(()) },
            }
            let mut doing = pin!(self.once(&mut pace, &mut retries, &mut checks));
            tokio::select! {
                done = &mut doing => done?,
                () = stop.cancelled() => {
                    // Time to come to an end; what does not is dropped, and probed at the next start.
                    return tokio::time::timeout(REST, doing).await.unwrap_or(Ok(()));
                }
            }
        }
    }

    async fn once(
        &self,
        pace: &mut Pace,
        retries: &mut Retries,
        checks: &mut Checks,
    ) -> Result<(), WorkHalt> {
        let view = self.executor.view.borrow().clone();
        let held = self.stopper.check(&view, self.executor.stops_for_log(&view)).await?;
        self.executor.close_ended().await?;
        // By the same view: in a newer one the member may be readmitted, with its hold still to end.
        if let Some(slot) = self.order(&view) {
            // A survivor may be waiting only for one more coordinator to show the decision.
            let served = view.served().get();
            if pace.may_ask(slot.token) || (pace.first.is_some() && served > pace.served) {
                pace.served = served;
                self.carry_out(&slot, held, pace).await?;
            }
        } else {
            *pace = Pace::default();
        }
        undo::run_due(&self.executor, retries).await?;
        reapply::check_next(&self.executor, checks).await?;
        Ok(())
    }

    /// The decision in the slot, if this agent's answer is awaited and nothing contradicts the log.
    fn order(&self, view: &View) -> Option<Slot> {
        let order = view.order_for(&self.executor.cluster, &self.executor.name);
        order.filter(|_| view.alarm().is_none()).cloned()
    }

    async fn carry_out(&self, slot: &Slot, held: bool, pace: &mut Pace) -> Result<(), WorkHalt> {
        let (cluster, token) = (self.executor.cluster.clone(), slot.token);
        // A decision that the journal has settled needs no certificate; the reporter sends any pending report.
        let phase = self
            .executor
            .journal
            .with(move |journal| journal.entry(&cluster, token).map(|entry| entry.phase));
        let phase = phase.await.map_err(Halt::from)?;
        if phase.is_some_and(Phase::is_final) {
            return Ok(());
        }
        // A started action is only probed, and one of an older epoch or of old rules only declined.
        let view = self.executor.view.borrow().clone();
        let is_declined = view.history().map(History::epoch) != Some(slot.epoch)
            || view.is_upgrade_pending() && slot.orders == Orders::Action;
        let may_start = !phase.is_some_and(Phase::is_under_way) && !is_declined;
        // That proposal waits for the slot, and the hold for the proposal.
        let is_in_the_way = held && may_start && self.is_held_for_another(slot).await?;
        let obstacle = is_in_the_way.then_some(HELD_FOR_ANOTHER);
        if held && may_start && !is_in_the_way {
            let is_for_start = self
                .executor
                .journal
                .with(|journal| journal.held().is_some_and(Hold::is_for_start));
            let ends = is_for_start.await.map_err(Halt::from)?
                || matches!(*self.stopper.standstill.borrow(), Standstill::Releasing(_));
            let why = if ends {
                "its member's hold ends by itself once the coordinators confirm the release"
            } else {
                "its member is held stopped: `quorate agent release`"
            };
            pace.say(&*self.executor.quorum, token, why.to_owned());
            return Ok(());
        }
        if may_start && let Some(why) = self.unexpired_statements(slot).await {
            pace.say(&*self.executor.quorum, token, why);
            return Ok(());
        }
        let number = slot.token.number;
        let first = pace.first.take().filter(|(of, _)| *of == token);
        let offered = match first {
            Some((_, offered)) => Ok(offered),
            None => self.executor.quorum.certificate(&self.executor.cluster, number).await,
        };
        let settled = match offered {
            Ok(offered) => {
                let settled = self.executor.carry_out_unless(&offered.bytes, obstacle).await?;
                if matches!(settled, Settled::Disbelieved(_)) {
                    self.executor.quorum.avoid(offered.by);
                }
                // One that was not taken is asked for anew.
                pace.first = matches!(settled, Settled::Waits(_)).then_some((token, offered));
                settled
            }
            Err(asked) => Settled::Waits(asked.to_string()),
        };
        let again = match settled {
            Settled::Reported(outcome) => {
                tracing::info!(%token, answer = %outcome.answer, effect = %outcome.effect, "reported");
                let _woken = self.done.try_send(());
                PROBE_AGAIN
            }
            Settled::Known(_) | Settled::Abandoned => PROBE_AGAIN,
            Settled::Waits(why) | Settled::Disbelieved(why) => {
                pace.say(&*self.executor.quorum, token, why);
                TICK
            }
            Settled::NotTaken(why) | Settled::RolledBack(why) => {
                pace.say(&*self.executor.quorum, token, why);
                PROBE_AGAIN
            }
            Settled::Fenced(refused) => {
                pace.say(&*self.executor.quorum, token, refused.to_string());
                PROBE_AGAIN
            }
        };
        pace.again = Some((token, Instant::now() + again));
        Ok(())
    }

    /// Returns whether an open start or declaration rests on the hold, and `slot` has another action.
    async fn is_held_for_another(&self, slot: &Slot) -> Result<bool, Halt> {
        let Executor { journal, quorum, cluster, view, .. } = &self.executor;
        // These declare members dead themselves, or undo harm, so they wait instead.
        if matches!(slot.kind, Kind::DeclareDead | Kind::RestoreBackup)
            || slot.orders == Orders::Rollback
        {
            return Ok(false);
        }
        let hold = journal.with(|journal| journal.held().cloned()).await?;
        let hold = hold.filter(|hold| hold.stage == Stage::Holding);
        let view = view.borrow().clone();
        let (Some(hold), Some(history)) = (hold, view.history()) else { return Ok(false) };
        let stop = (self.stopper.member.clone(), How::Stop(hold.digest()));
        let rests_on_hold = |proposal: &Proposal| {
            Declaration::hows(proposal).any(|how| how == stop)
                || hold.is_for_start() && StartKind::of(history.charter(), proposal).is_some()
        };
        let open = quorum.proposals(cluster).await;
        Ok(open.is_ok_and(|open| open.iter().any(|it| rests_on_hold(&it.proposal))))
    }

    /// Says why a declaration cannot begin while a member could still start on a peer statement
    /// given here. Its tombstones prevent new ones, and normally its preflight has waited already.
    async fn unexpired_statements(&self, slot: &Slot) -> Option<String> {
        let view = self.executor.view.borrow().clone();
        let history = view.history().filter(|history| history.charter().is_v2())?;
        let survivor = history.cluster(&self.executor.cluster)?.standing.survivor.as_ref()?;
        if slot.kind != Kind::DeclareDead && survivor.token != slot.token {
            return None;
        }
        let statements = Statements::new(&self.stopper.data_dir);
        match quorate_platform::blocking::run(move || statements.remaining()).await {
            Ok(Ok(remaining)) if remaining.is_zero() => None,
            Ok(Ok(_)) => Some("a peer statement given here has not expired yet".to_owned()),
            Ok(Err(why)) => Some(why.to_string()),
            Err(why) => Some(why.to_string()),
        }
    }

    async fn sweep(&self) -> Result<(), WorkHalt> {
        let now = self.executor.clock.now();
        let (view, name) = (self.executor.view.borrow().clone(), self.executor.name.clone());
        // A clock that is ahead must not make this agent forget early.
        let now = view.head().map_or(now, |head| now.min(head.as_of().to_log_time()));
        let has_ended = move |entry: &Entry| {
            view.held(&entry.into(), &name) == DecisionStatus::Ended
                && !super::reapply::is_in_force(&view, entry, now)
        };
        let swept = self.executor.journal.with(move |journal| journal.forget(now, has_ended));
        swept.await.map_err(Halt::from)?.map_err(JournalError::from).map_err(Halt::from)?;
        Ok(())
    }
}

/// Sends reports: at once when one is made, and again until all have arrived.
pub async fn report(
    reporter: Reporter,
    mut wake: mpsc::Receiver<()>,
    stop: CancellationToken,
) -> Result<(), Halt> {
    let mut pause = RESEND_MIN;
    loop {
        let round = tokio::select! {
            () = stop.cancelled() => return Ok(()),
            round = reporter.send_pending() => round?,
        };
        let again = match round {
            // Nothing is pending before the next wake-up. A report without a wake-up is found after this delay, or at
            // the next start.
            Round::AllDelivered => {
                pause = RESEND_MIN;
                RESEND_MAX
            }
            Round::SomePending => {
                pause = pause.saturating_mul(2).min(RESEND_MAX);
                pause
            }
        };
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            woken = wake.recv() => if woken.is_none() { return Ok(()) },
            () = tokio::time::sleep(again) => if round == Round::AllDelivered {
                reporter.send_unrecorded().await?;
            }
        }
    }
}

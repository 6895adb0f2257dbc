//! Carries out the intents. It decides nothing.

use futures::future::BoxFuture;
use quorate_attest::charter::Version;
use quorate_member::primitive::starts::StartStep;

use super::{Chore, Intent, Memory, Snapshot, WorkHalt, Worker};
use crate::execute::{reapply, undo};
use crate::log::trust::View;
use crate::state::hold::Hold;

impl Worker {
    /// Carries out one intent, and returns whether it has changed the hold.
    pub(super) async fn act(
        &self,
        intent: Intent,
        (view, now): (&View, &Snapshot),
        memory: &mut Memory,
    ) -> Result<bool, WorkHalt> {
        let Self { executor, stopper, done } = self;
        let (hold, order) = (now.present_hold(), now.order.as_ref().map(|order| order.token));
        match intent {
            // The round has asked them all at once.
            Intent::Ask(_) => {}
            Intent::Abandon => self.end_chore(memory, Err("it had to give way".to_owned())),
            Intent::Mark => stopper.brake.mark(view).await,
            Intent::WriteHoldFile => hold.into_iter().for_each(|hold| stopper.write_file(hold)),
            Intent::AdoptHoldFile => return Ok(stopper.replace(None, hold.cloned()).await?),
            Intent::Hold(digest) => {
                let names = (&stopper.cluster, &stopper.member);
                let new =
                    view.history().and_then(|it| Hold::for_start(names, it, digest, now.time));
                let Some(new) = new else { return Ok(false) };
                return Ok(stopper.hold_for_start(new).await?);
            }
            Intent::Advance(stage) => {
                let next = hold.map(|hold| Hold { stage, ..hold.clone() });
                return Ok(stopper.replace(hold.cloned(), next).await?);
            }
            Intent::EndHold => return Ok(stopper.end(hold.cloned()).await?),
            Intent::EndHalt => stopper.end_halt(),
            Intent::Stop { strays, then } => {
                let tracks_hosts =
                    view.history().is_some_and(|log| log.charter().version() >= Version::V3);
                // The gates are looked at first, because one could otherwise open right after the stop.
                let agent = executor.adapters.agent();
                let log = view.history().filter(|_| strays);
                let closed = log.and_then(|log| stopper.gates_closed_by(log, agent.shut_out_by()));
                let is_stopped = stopper.stop(strays, tracks_hosts, then).await;
                agent.set_shut_out_by(closed.filter(|_| is_stopped));
            }
            Intent::LetGo => stopper.brake.let_go().await,
            Intent::Publish(said) => stopper.publish(said),
            // Each question to the journal wakes its thread.
            Intent::CloseEnded if memory.is_journal_idle => {}
            Intent::CloseEnded => drop(executor.close_ended().await?),
            Intent::Wait(why) => {
                if let Some(token) = order {
                    memory.pace.say(&*executor.quorum, token, why);
                }
            }
            Intent::Execute | Intent::Decline(_) => {
                let obstacle = if let Intent::Decline(why) = intent { Some(why) } else { None };
                if let Some(token) = order
                    && executor.attempt((view, token), obstacle, &mut memory.pace).await?
                {
                    let _woken = done.try_send(());
                }
            }
            Intent::Enforce if memory.asking.is_repeating() => {}
            Intent::Enforce => {
                if !memory.is_journal_idle {
                    undo::run_due(executor, &mut memory.retries).await?;
                }
                reapply::check_next(executor, &mut memory.checks).await?;
            }
            Intent::Begin(chore) => self.begin_chore(chore, memory),
        }
        Ok(false)
    }

    fn begin_chore(&self, chore: Chore, memory: &mut Memory) {
        let (adapters, member) = (self.executor.adapters.clone(), &self.stopper.member);
        let work: BoxFuture<'static, _> = match chore.clone() {
            Chore::Follow(kind, survivor) => {
                tracing::info!(%member, %survivor, "starting the member after its cluster's {kind} start");
                memory.following.begin_attempt();
                Box::pin(async move {
                    let starts = adapters.starts().ok_or("the system has no such start")?;
                    starts.perform(StartStep::Follow(kind, &survivor)).await
                })
            }
            Chore::Relist => Box::pin(memory.relisting.begin(self)),
        };
        memory.chore = Some((chore, work));
    }

    /// Drops the chore, and records its result.
    pub(super) fn end_chore(&self, memory: &mut Memory, result: Result<(), String>) {
        let (member, failure) = (&self.stopper.member, result.err());
        match memory.chore.take().map(|(chore, _)| chore) {
            Some(Chore::Follow(..)) => {
                memory.following.end_attempt(failure.is_none());
                if let Some(why) = failure {
                    tracing::warn!(%member, why, "the member has not joined the survivor");
                }
            }
            Some(Chore::Relist) => {
                memory.relisting.end(failure.is_none());
                if let Some(why) = failure {
                    tracing::error!(why, "cannot update the member's list of members");
                }
            }
            None => {}
        }
    }
}

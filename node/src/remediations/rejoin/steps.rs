//! The steps of a rejoin, and undoing one that has failed or was cut off.

use std::time::Duration;

use quorate_attest::agent_statement::Effect;
use tokio::time::Instant;

use super::Rejoin;
use super::check::old_ids;
use super::place::{has_opened_gate, open_gate};
use crate::action::{Execution, Interruption, Order, Precondition, Prepared};
use crate::host::patience;
use crate::member::membership::{Entry, Membership, Promotion, Step, Survey};

/// The limit of one call in the check before the first step.
const CHECK: Duration = Duration::from_secs(2);
/// The time for removing a new member again. At most a quarter of an order's deadline is set aside for it.
const UNDO: Duration = Duration::from_secs(10);
/// The time by which the last comparison of the data may overrun the deadline.
const LAST_LOOK: Duration = Duration::from_secs(8);
/// The time that an interrupted member gets to show that it serves.
const SETTLE: Duration = Duration::from_secs(15);

impl Rejoin {
    /// Joins the member, or undoes the attempt.
    pub(super) async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        let begin = Instant::now();
        let mut system = self.membership(&prepared.action).await;
        let survey = self.check(&mut *system, &prepared.action, CHECK).await;
        if let Err(why) = Precondition::require(&survey.conditions()) {
            return Execution::refused(why);
        }
        let time = order.deadline - UNDO.min(order.deadline / 4);
        let end = begin + time + survey.transfer.min(order.copy);
        let joining = self.join(&mut *system, &survey, (prepared, order), end);
        let why = match order.unless_abandoned(joining).await {
            Some(Ok(found)) => return Execution::applied(found),
            Some(Err(why)) => [survey.doubts, vec![why]].concat().join("; "),
            None => Interruption::Abandoned.to_string(),
        };
        let undone = match self.system.style().promotion {
            Promotion::Unlisted => stop_unlisted(&mut *system).await.map(|()| why.clone()),
            Promotion::AfterCatchUp | Promotion::BeforeCatchUp => {
                let undone = self.undo(&mut *system, &survey.old_ids).await;
                undone.map(|()| format!("{why}; the join was undone"))
            }
        };
        match undone {
            Ok(why) => {
                Execution::failed(format!("{why}; fix the cause and propose the rejoin again"))
            }
            // The executor probes an unknown outcome, and that tries again.
            Err(left) => Execution::unknown(format!("{why}; not undone yet: {left}")),
        }
    }

    async fn join(
        &self,
        system: &mut dyn Membership,
        survey: &Survey,
        (prepared, order): (&Prepared, &Order),
        end: Instant,
    ) -> Result<String, String> {
        let step = Step { tag: &order.proposal, end };
        let data = self.make_room(system, order).await?;
        system.prepare(step).await?;
        open_gate(&self.gate, &prepared.action, order.token)
            .map_err(|why| format!("cannot mark the directory: {why}"))?;
        for id in &survey.old_ids {
            let removed = system.remove(*id, end).await;
            removed.map_err(|why| format!("cannot remove the old entry: {why}"))?;
        }
        system.add(step).await?;
        system.launch(step).await?;
        system.promote(step).await?;
        if self.system.style().promotion == Promotion::Unlisted {
            // Nothing could remove it again, so only the verdict waits for it.
            let donor = survey.donor.as_deref().unwrap_or_default();
            return Ok(format!("started through {donor} {data}"));
        }
        match tokio::time::timeout_at(end + LAST_LOOK, self.judge(system, prepared, end)).await {
            Ok((Effect::Effective, found)) => Ok(found),
            Ok((_, why)) => Err(why),
            Err(_) => Err("its data was not compared in time; raise action.execute_ms".to_owned()),
        }
    }

    /// Removes the entries that are not among the `old` ones, then stops the member and empties its
    /// directories.
    async fn undo(&self, system: &mut dyn Membership, old: &[u64]) -> Result<(), String> {
        let is_new = |entry: &Entry| !old.contains(&entry.id);
        let added = system.list().await.map(|all| Vec::from_iter(all.into_iter().filter(is_new)));
        let is_listed_voter = added.iter().flatten().any(|entry| entry.votes);
        if !is_listed_voter && !system.may_vote().await {
            // Its vote is not needed, and it must not ask to join again.
            system.service()?.kill().await?;
        }
        let end = Instant::now() + patience::for_process(UNDO, None);
        for entry in added? {
            let removed = system.remove(entry.id, end).await;
            removed.map_err(|why| format!("cannot remove the new entry: {why}"))?;
        }
        self.clear(system).await
    }

    /// Brings an interrupted rejoin to rest: a complete member runs, and any other is undone.
    pub(super) async fn settle(&self, prepared: &Prepared) -> Result<(), String> {
        if !has_opened_gate(&self.gate, prepared) {
            return Ok(());
        }
        let mut system = self.membership(&prepared.action).await;
        let (service, style) = (system.service()?, self.system.style());
        let mut staying = old_ids(&prepared.witness);
        match style.promotion {
            // It may still be copying the data.
            Promotion::Unlisted => return Ok(()),
            Promotion::BeforeCatchUp => {
                let end = Instant::now() + SETTLE.min(style.patience);
                if self.judge(&mut *system, prepared, end).await.0 == Effect::Effective {
                    return Ok(());
                }
            }
            Promotion::AfterCatchUp => {
                let listed = system.list().await;
                let is_voter = listed.as_ref().ok().map(|all| all.iter().any(|it| it.votes));
                if is_voter == Some(true) {
                    // It may have been promoted by hand while this agent was down.
                    system.note_vote()?;
                }
                if is_voter != Some(false) && system.may_vote().await {
                    if !service.is_starting_or_running().await {
                        service.start().await?;
                    }
                    return Ok(());
                }
                // A voter that is not this member is an old entry, which the witness may not name.
                // So without this list, nothing is removed.
                if listed.is_err() {
                    service.kill().await?;
                }
                staying.extend(listed?.iter().filter(|it| it.votes).map(|it| it.id));
            }
        }
        self.undo(&mut *system, &staying).await
    }
}

/// Stops a member that cannot be removed, and keeps its data. A step that reports a failure may have
/// added it all the same.
async fn stop_unlisted(system: &mut dyn Membership) -> Result<(), String> {
    if system.may_vote().await {
        return Err("it participates, and the quorum may count on it".to_owned());
    }
    system.service()?.kill().await
}

//! The steps of a rejoin, and undoing one that has failed or was cut off.

use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use quorate_attest::agent_statement::Effect;
use quorate_member::host::disk_lock::DiskLock;
use quorate_member::host::patience;
use quorate_member::membership::{Entry, Membership, Promotion, Survey};
use quorate_member::primitive::Precondition;
use quorate_member::primitive::step::Step;
use quorate_platform::file;
use tokio::time::Instant;

use super::Rejoin;
use super::check::{EACH, Surveyed, old_ids};
use super::place::{has_opened_gate, open_gate};
use crate::action::{Execution, Interruption, Order, Prepared};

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
        let (survey, mut system) = self.check(&prepared.action, EACH).await;
        if let Err(why) = Precondition::require(&survey.conditions()) {
            return Execution::refused(why);
        }
        let time = order.deadline - UNDO.min(order.deadline / 4);
        let end = begin + time + survey.transfer.min(order.copy);
        let mut has_room = false;
        let joining = async {
            let data = self.make_room(&survey, &prepared.action, order).await?;
            has_room = true;
            self.join(&mut *system, (&survey, &data), (prepared, order), end).await
        };
        // A command that reads the disk locks the data, and the stop would take it for the member.
        let joining = DiskLock::during(self.joiner.disk.as_ref(), Box::pin(joining));
        let why = match order.unless_abandoned(joining).await {
            Some(Ok(found)) => return Execution::applied(found),
            Some(Err(why)) => [survey.doubts.as_slice(), &[why]].concat().join("; "),
            None => Interruption::Abandoned.to_string(),
        };
        let undone = match self.joiner.promotion {
            Promotion::Unlisted => {
                Self::stop_unlisted(&mut *system, &survey, prepared).await.map(|()| why.clone())
            }
            // The cluster is unchanged, and undoing would delete the old data that is still here.
            Promotion::AfterCatchUp | Promotion::BeforeCatchUp if !has_room => Ok(why.clone()),
            Promotion::AfterCatchUp | Promotion::BeforeCatchUp => {
                let mut now = self.survey(&prepared.action, EACH).await.0;
                // The new survey may have found no leader, or only that of another cluster.
                if let Some(listed) = system.list_again().await {
                    now.listed = listed;
                }
                let undone = self.undo((now, system), &survey.old_ids).await;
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

    /// Joins the member, whose directory holds what `data` describes.
    async fn join(
        &self,
        system: &mut dyn Membership,
        (survey, data): (&Survey, &str),
        (prepared, order): (&Prepared, &Order),
        end: Instant,
    ) -> Result<String, String> {
        let step = Step { end, ..order.step() };
        system.prepare(&step).await?;
        open_gate(&self.gate, &prepared.action, order.token)
            .map_err(|why| format!("cannot mark the directory: {why}"))?;
        // The old entries go first. They may count towards the quorum, and etcd refuses a second member with the
        // same peer URL.
        for id in &survey.old_ids {
            let removed = system.remove(*id, end).await;
            removed.map_err(|why| format!("cannot remove the old entry: {why}"))?;
        }
        system.enter(&step).await?;
        if self.joiner.promotion == Promotion::Unlisted {
            // Nothing could remove it again, so only the verdict waits for it.
            let donor = survey.donor.as_deref().unwrap_or_default();
            return Ok(format!("started through {donor} {data}"));
        }
        let judging = self.judge(system, survey, prepared, Self::goal(prepared, end));
        match tokio::time::timeout_at(end + LAST_LOOK, judging).await {
            Ok(found) if found.effect == Effect::Effective => Ok(found.difference),
            Ok(found) => Err(found.difference),
            Err(_) => Err("its data was not compared in time; raise action.execute_ms".to_owned()),
        }
    }

    /// Removes the entries that are not among the `old` ones, then stops the member and empties its
    /// directories.
    async fn undo(&self, (now, mut system): Surveyed<'_>, old: &[u64]) -> Result<(), String> {
        let is_new = |entry: &Entry| !old.contains(&entry.id);
        let added = now.listed.clone().map(|all| Vec::from_iter(all.into_iter().filter(is_new)));
        let is_listed_voter = added.iter().flatten().any(|entry| entry.votes);
        if !is_listed_voter && !now.may_vote {
            // Its vote is not needed, and it must not ask to join again.
            now.service.clone()?.kill().await?;
        }
        let end = Instant::now() + patience::for_process(UNDO, None);
        for entry in added? {
            let removed = system.remove(entry.id, end).await;
            removed.map_err(|why| format!("cannot remove the new entry: {why}"))?;
        }
        // The data goes last. A listed voter that came back empty would have forgotten its votes and its log.
        self.clear(&now).await
    }

    /// Stops a member that cannot be removed, and keeps its data. A step that reports a failure may have
    /// added it all the same.
    async fn stop_unlisted(
        system: &mut dyn Membership,
        survey: &Survey,
        prepared: &Prepared,
    ) -> Result<(), String> {
        if system.compare(Self::goal(prepared, Instant::now())).await.may_vote {
            return Err("it participates, and the quorum may count on it".to_owned());
        }
        survey.service.clone()?.kill().await
    }

    /// Brings an interrupted rejoin to rest: a complete member runs, and any other is undone.
    pub(super) async fn settle(&self, prepared: &Prepared) -> Result<(), String> {
        if !has_opened_gate(&self.gate, prepared) {
            return Ok(());
        }
        match self.joiner.promotion {
            // It may still be copying the data.
            Promotion::Unlisted => Ok(()),
            Promotion::BeforeCatchUp => self.keep_if_it_serves(prepared).await,
            Promotion::AfterCatchUp => self.keep_if_it_votes(prepared).await,
        }
    }

    async fn keep_if_it_serves(&self, prepared: &Prepared) -> Result<(), String> {
        let (survey, mut system) = self.survey(&prepared.action, EACH).await;
        survey.service.as_ref()?;
        let goal = Self::goal(prepared, Instant::now() + SETTLE.min(self.joiner.patience));
        if self.judge(&mut *system, &survey, prepared, goal).await.effect == Effect::Effective {
            return Ok(());
        }
        self.undo(self.survey(&prepared.action, EACH).await, &old_ids(&prepared.witness)).await
    }

    async fn keep_if_it_votes(&self, prepared: &Prepared) -> Result<(), String> {
        let is_voter = |it: &Survey| Some(it.listed.as_ref().ok()?.iter().any(|entry| entry.votes));
        let (mut now, mut system) = self.survey(&prepared.action, EACH).await;
        if let (Some(true), Some(path)) = (is_voter(&now), &now.unfinished) {
            // It was promoted by hand while this agent was down.
            remove(path).map_err(|error| format!("cannot remove {}: {error}", path.display()))?;
            (now, system) = self.survey(&prepared.action, EACH).await;
        }
        let service = now.service.clone()?;
        if is_voter(&now) != Some(false) && now.may_vote {
            if !service.is_starting_or_running().await {
                service.start().await?;
            }
            return Ok(());
        }
        // A voter that is not this member is an old entry, which the witness may not name.
        let mut staying = old_ids(&prepared.witness);
        staying.extend(now.listed.iter().flatten().filter(|it| it.votes).map(|it| it.id));
        self.undo((now, system), &staying).await
    }
}

fn remove(path: &Path) -> io::Result<()> {
    fs::remove_file(path)?;
    path.parent().map_or(Ok(()), file::sync_directory)
}

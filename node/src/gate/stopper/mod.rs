//! Keeps the agent's member stopped while it is tombstoned, isolated, or held by an operator. In the
//! first two cases its data is marked too.

mod brake;
mod marker;

use std::io;
use std::path::PathBuf;

use quorate_attest::charter::Version;
use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::log_time::LogTime;
use quorate_attest::memory::{Subject, Topic};
use quorate_attest::mutant;
use tokio::sync::watch;

pub use self::brake::Brake;
pub use self::marker::Marker;
pub use crate::action::Halted;
use crate::host::held::{self, HeldFile};
use crate::host::hold::{Hold, Stage, Standstill, StopDelivery, enough, readmission};
use crate::host::stopped;
use crate::journal::{Journal, JournalFault, JournalHalt, JournalHandle};
use crate::log::trust::View;
pub use crate::member::service::Stoppable;

/// Stops this agent's member and publishes its state.
pub struct Stopper {
    /// The guarded cluster.
    pub cluster: ClusterId,
    /// The member.
    pub member: MemberId,
    /// The means of stopping it.
    pub brake: Brake,
    /// The directory of `gate.held`.
    pub data_dir: PathBuf,
    /// The journal, which has the hold.
    pub journal: JournalHandle,
    /// Notifies the monitor, which signs the fact.
    pub standstill: watch::Sender<Standstill>,
    /// The fact's delivery to the coordinators.
    pub told: watch::Receiver<Option<StopDelivery>>,
}

impl Stopper {
    /// Checks once, and returns whether a hold keeps this agent from starting actions. Unless it
    /// `stops_for_log`, only a hold stops the member, and no other stop is reported.
    pub async fn check(&self, view: &View, stops_for_log: bool) -> Result<bool, JournalHalt> {
        if stops_for_log {
            self.brake.mark(view).await;
        }
        let dead = view.history().map(|log| log.tombstoned(&self.cluster).contains(&self.member));
        // The log was restored from before the member's death or return, so it says nothing about it now.
        let is_spared = |topic| {
            view.is_outdated_about(&Subject::of(topic, &self.cluster, &self.member))
                && !mutant::is("unsettled-stops-member")
        };
        let dead = dead.filter(|_| !is_spared(Topic::Life));
        let is_dead = dead == Some(true);
        let tracks_hosts = view.history().is_some_and(|log| log.charter().version() >= Version::V3);
        let is_shut_out =
            stops_for_log && (is_dead || self.is_isolated(view) && !is_spared(Topic::Gate));
        let Some(hold) = self.adopted().await? else {
            let stopped = is_shut_out && self.brake.keeps_out(tracks_hosts).await;
            if !is_shut_out && dead == Some(false) {
                self.brake.let_go().await;
            }
            self.say(if stopped && is_dead { Standstill::Stopped(None) } else { Standstill::Free });
            return Ok(false);
        };
        match (hold.stage, dead) {
            (Stage::Releasing(since), Some(false)) => {
                self.say(Standstill::Releasing(since));
                return Ok(!self.released(&hold, since, view).await?);
            }
            // Re-admitted: what kept it down is gone. But the stop stands at the coordinators until it is
            // withdrawn, and another declaration might rest on it.
            (Stage::Buried, Some(false)) => return self.withdraw(&hold, view).await,
            // One leaf declared it dead and readmitted it, as the seat of a `reseat`, so it was never seen as dead.
            (Stage::Holding, Some(false)) if self.is_readmitted_since(&hold, view) => {
                return self.withdraw(&hold, view).await;
            }
            // A declaration came first and may rest on the stop, so that goes on.
            (Stage::Holding | Stage::Releasing(_), Some(true)) => {
                self.stage(&hold, Stage::Buried).await?;
            }
            (Stage::Holding, _) | (Stage::Buried, _) | (Stage::Releasing(_), None) => {}
        }
        // Under a mere hold, a start past the manager may be a repair. It only withdraws the stop.
        let is_so = self.gates_know()
            && if is_shut_out {
                self.brake.keeps_out(tracks_hosts).await
            } else {
                self.brake.confirms(tracks_hosts).await
            };
        let said = Standstill::Stopped(Some(hold.digest()));
        self.say(if is_so { said } else { Standstill::Free });
        Ok(!is_dead)
    }

    /// The hold of the journal, which the file repeats. A file without one in the journal is of a
    /// journal that was lost or restored: the member stays held.
    async fn adopted(&self) -> Result<Option<Hold>, JournalHalt> {
        let hold = self.journal.with(|journal| journal.held().cloned()).await?;
        let file = held::read(&self.data_dir).unwrap_or(HeldFile::Unreadable);
        match (hold, file) {
            (Some(hold), HeldFile::Held(known)) if known.text() == hold.text() => Ok(Some(hold)),
            (Some(hold), _) => {
                self.try_file("written", held::write(&self.data_dir, &hold));
                Ok(Some(hold))
            }
            (None, HeldFile::Held(hold)) => {
                let adopted = hold.clone();
                self.journal.with(move |journal| journal.hold(Some(&adopted))).await??;
                Ok(Some(hold))
            }
            (None, HeldFile::None | HeldFile::Unreadable) => Ok(None),
        }
    }

    /// Returns whether the member must stay stopped. A decision that has not started stops nothing.
    fn is_isolated(&self, view: &View) -> bool {
        let (all, cluster, member) = (view.isolations(), &self.cluster, &self.member);
        all.of(cluster, member).is_some() && all.returning(cluster, member).is_none()
    }

    fn is_readmitted_since(&self, hold: &Hold, view: &View) -> bool {
        let newest = view.history().and_then(|log| readmission(log, &self.cluster, &self.member));
        newest > hold.readmission
    }

    /// Whether every gate that starts from now on finds the hold, and none that did not is under way.
    fn gates_know(&self) -> bool {
        let there = matches!(held::read(&self.data_dir), Ok(HeldFile::Held(_)));
        there && held::nobody_starts(&self.data_dir).unwrap_or(false)
    }

    /// Ends the hold once nothing that rests on it can be certified any more: enough coordinators have
    /// the withdrawal in their replicated state, and a head that is newer than that does not bury the
    /// member. Twice the skew, since this clock may be behind by it and the cosigners' ahead.
    async fn released(
        &self,
        hold: &Hold,
        since: LogTime,
        view: &View,
    ) -> Result<bool, JournalHalt> {
        let (Some(history), Some(head)) = (view.history(), view.head()) else { return Ok(false) };
        let charter = history.charter();
        let said = Standstill::Releasing(since);
        let told =
            self.told.borrow().filter(|told| told.said == said && told.by >= enough(charter));
        let Some(told) = told else { return Ok(false) };
        let after = told.heard.saturating_add(charter.skew).saturating_add(charter.skew);
        if head.as_of() <= after.to_cosign_time() || view.alarm().is_some() {
            return Ok(false);
        }
        self.end(hold).await
    }

    /// Advances this hold, unless a newer one has replaced it in the journal.
    async fn stage(&self, hold: &Hold, stage: Stage) -> Result<(), JournalHalt> {
        let (known, next) = (hold.clone(), Hold { stage, ..hold.clone() });
        let write = move |journal: &mut Journal| {
            if journal.held() == Some(&known) { journal.hold(Some(&next)) } else { Ok(()) }
        };
        Ok(self.journal.with(write).await??)
    }

    /// Begins the release of a readmitted member. It stays held until the coordinators have the release.
    async fn withdraw(&self, hold: &Hold, view: &View) -> Result<bool, JournalHalt> {
        if let Some(head) = view.head() {
            let since = head.as_of().to_log_time();
            self.stage(hold, Stage::Releasing(since)).await?;
            self.say(Standstill::Releasing(since));
        }
        Ok(true)
    }

    /// Ends this hold, unless a newer one has replaced it; the journal's thread does this as one step. The file is
    /// removed first: the journal alone still holds the member, but a file alone would look like a hold whose journal
    /// was lost.
    async fn end(&self, hold: &Hold) -> Result<bool, JournalHalt> {
        let (ended, data_dir) = (hold.clone(), self.data_dir.clone());
        let end = move |journal: &mut Journal| {
            if journal.held() != Some(&ended) {
                return Ok(None);
            }
            if !ended.is_for_start() {
                stopped::record(&data_dir);
            }
            let removed = held::remove(&data_dir);
            if removed.is_ok() {
                journal.hold(None)?;
            }
            Ok::<_, JournalFault>(Some(removed))
        };
        let Some(removed) = self.journal.with(end).await?? else { return Ok(false) };
        if !self.try_file("removed", removed) {
            return Ok(false);
        }
        tracing::warn!(member = %hold.member, "the member's hold is released");
        self.say(Standstill::Free);
        Ok(true)
    }

    fn try_file(&self, what: &str, done: io::Result<()>) -> bool {
        if let Err(failure) = &done {
            tracing::error!(member = %self.member, %failure, "gate.held cannot be {what}");
        }
        done.is_ok()
    }

    fn say(&self, said: Standstill) {
        self.standstill.send_if_modified(|before| {
            let changed = *before != said;
            *before = said;
            changed
        });
    }
}

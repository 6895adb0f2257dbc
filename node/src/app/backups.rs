//! Takes the scheduled backups, applies retention, and reports their state.
//!
//! A backup changes nothing in the guarded system, so it takes neither the slot nor budget. It
//! yields instead: it is cancelled when a decision takes the slot, and repeated afterwards.

mod facts;
mod failures;
mod status;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::history::Slot;
use quorate_attest::id::{ClusterId, Digest, KeyName, MemberId};
use quorate_attest::remediation::Kind;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use self::facts::Recorder;
use self::failures::Failures;
pub(super) use self::status::check;
use super::Running;
use super::shared::AgentHandles;
use crate::config::Config;
use crate::consent::HostConsent;
use crate::log::link::Link;
use crate::log::quorum::Quorum;
use crate::log::trust::View;
use crate::remediations::data::{BackupError, Backups, Progress};

/// The first and the longest pause after a backup has failed.
const RETRY: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(600));
/// The interval of retention where no backups are scheduled.
const PRUNE_EVERY: Duration = Duration::from_hours(1);
/// The intervals at which the member's reading, and during a fall the store, are checked.
const WATCH_EVERY: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(60));

struct Schedule {
    backups: Backups,
    cluster: ClusterId,
    member: MemberId,
    name: KeyName,
    consent: HostConsent,
    quorum: Arc<dyn Quorum>,
    view: watch::Receiver<View>,
    recorder: Recorder,
    /// The cause to report, if the backups fail. Each round renews it.
    failure: watch::Sender<Option<String>>,
}

impl Running {
    /// Starts the schedule, if a store is configured.
    pub(super) fn schedule_backups(&mut self, config: &Config, shared: &AgentHandles, link: Link) {
        let Some(backups) = shared.adapters.backups().cloned() else { return };
        let (failure, failures) = watch::channel(None);
        let (agent, view) = (shared.adapters.agent().clone(), shared.view.clone());
        let report = status::report(backups.clone(), agent.clone(), link.clone(), failures);
        let schedule = Schedule {
            recorder: Recorder { backups: backups.clone(), agent, view, link },
            failure,
            backups,
            cluster: config.cluster.clone(),
            member: config.member.clone(),
            name: config.name.clone(),
            consent: shared.adapters.consent().clone(),
            quorum: Arc::clone(&shared.quorum),
            view: shared.view.clone(),
        };
        self.until_stopped("backups", async move {
            tokio::join!(schedule.recorder.run(), schedule.run(), report);
        });
    }
}

impl Schedule {
    async fn run(&self) {
        let mut failures = Failures::default();
        let (mut pause, every) = (RETRY.0, self.backups.every());
        let last = self.backups.last_intact().await.ok().flatten().and_then(|it| it.known_age());
        let first = every.unwrap_or(PRUNE_EVERY).saturating_sub(last.unwrap_or(Duration::MAX));
        let (mut due, mut was_early, mut is_owed) = (after(first), false, false);
        loop {
            let is_wanted = tokio::select! {
                () = sleep_until(due) => {
                    was_early = false;
                    every.is_some() || is_owed
                }
                () = Box::pin(self.fallen()), if every.is_some() && !was_early => {
                    was_early = true;
                    true
                }
                () = self.quiesced() => true,
            };
            // Without a schedule, only the retry can take or report the backup of a quiesce.
            is_owed |= is_wanted;
            self.until_slot(|slot| slot.is_none()).await;
            let was_down = self.recorder.agent.is_member_down();
            let done = tokio::select! {
                () = self.until_slot(|slot| slot.is_some()) => {
                    tracing::info!("the backup yields to a decision");
                    due = if is_wanted { Instant::now() } else { due };
                    continue;
                }
                done = Box::pin(self.round(is_wanted)) => done,
            };
            is_owed &= done.is_err();
            let is_down = was_down || self.recorder.agent.is_member_down();
            let failure = done.as_ref().err().map(ToString::to_string);
            self.failure.send_replace(failures.note(failure, is_down));
            let interval = every.unwrap_or(PRUNE_EVERY);
            (due, pause) = match done {
                Ok(()) => (after(interval), RETRY.0),
                Err(why) => {
                    tracing::warn!(%why, "the scheduled backup failed");
                    (after(pause.min(interval)), (pause * 2).min(RETRY.1))
                }
            };
        }
    }

    /// Takes a backup if it `is_wanted`, and then deletes the expired ones.
    async fn round(&self, is_wanted: bool) -> Result<(), BackupError> {
        self.recorder.record(None);
        let mut taken = Ok(());
        if is_wanted {
            taken = self.backups.take(&Progress::default()).await.map(|backup| {
                let (digest, bytes) = (backup.digest, backup.manifest.archive_bytes);
                let state = if backup.verified_ms.is_some() { "and" } else { "but not" };
                tracing::info!(%digest, bytes, "backup taken {state} verified");
            });
        }
        match self.backups.prune(self.pinned()).await {
            Ok(deleted) => {
                deleted.iter().for_each(|digest| tracing::info!(%digest, "backup expired"))
            }
            Err(why) => tracing::warn!(%why, "expired backups are not deleted"),
        }
        taken
    }

    /// Returns the backups that open proposals name. Without an answer, nothing is deleted.
    async fn pinned(&self) -> Result<BTreeSet<Digest>, BackupError> {
        let open = self.quorum.proposals(&self.cluster).await.map_err(|why| {
            BackupError::Failed(format!("cannot ask the coordinators for pinned backups: {why}"))
        })?;
        // A proposal that was just decided is no longer open, and may not be in this view yet.
        let sizes = self.quorum.log_sizes().await;
        let known = self.view.borrow().history().map(|history| history.size().get());
        if sizes.values().max().is_none_or(|newest| known.is_none_or(|known| known < *newest)) {
            return Err(BackupError::Failed("this agent's log is behind".to_owned()));
        }
        let params = open.iter().flat_map(|open| &open.proposal.param);
        let named = params.filter(|param| matches!(param.key.as_str(), "backup" | "backup-digest"));
        Ok(named.filter_map(|param| param.value.as_str().parse().ok()).collect())
    }

    /// Resolves when the member has fallen below its last backup without a decision. Only a backup holds
    /// the earlier ones, and by the scheduled one the member may have passed their position again.
    async fn fallen(&self) {
        loop {
            sleep(WATCH_EVERY.0).await;
            let own = self.recorder.agent.readings().and_then(|readings| readings.own());
            let fallen = own.filter(|it| it.highest.is_some()).and_then(|it| it.reading.position);
            let Some(position) = fallen else { continue };
            let last = self.backups.last_intact().await.ok().flatten();
            if last.is_some_and(|it| it.manifest.known_position() > Some(position)) {
                return;
            }
            sleep(WATCH_EVERY.1).await;
        }
    }

    /// Resolves when a quiesce of this member has taken the slot, and the host's owner allows it.
    async fn quiesced(&self) {
        let own = format!("member:{}", self.member);
        let is_own = |target: &str| target == own || target.starts_with("cluster:");
        let holds = |slot: Option<&Slot>| {
            slot.is_some_and(|slot| slot.kind == Kind::Quiesce && is_own(slot.target.as_str()))
        };
        loop {
            self.until_slot(&holds).await;
            let view = self.view.borrow().clone();
            let Some(log) = view.history() else { continue };
            let slot = log.cluster(&self.cluster).and_then(|it| it.slot());
            // The quiesce may be over already, which only a host without rules need not check.
            let Some(slot) = slot.filter(|slot| holds(Some(slot))) else {
                if self.consent.in_force(log.charter(), &self.name).is_none() {
                    return;
                }
                continue;
            };
            let (host, quorum) = ((log.charter(), &self.name), &*self.quorum);
            let decision = (&self.cluster, slot.token.number, slot.proposal);
            if Box::pin(self.consent.allows_decided(host, quorum, decision, Kind::Quiesce)).await {
                return;
            }
            self.until_slot(|now| now.is_none_or(|now| now.token != slot.token)).await;
        }
    }

    async fn until_slot(&self, holds: impl Fn(Option<&Slot>) -> bool + Send + Sync) {
        let mut view = self.view.clone();
        let found = view.wait_for(|view| {
            holds(view.history().and_then(|log| log.cluster(&self.cluster)?.slot()))
        });
        let is_stopping = found.await.is_err();
        if is_stopping {
            std::future::pending::<()>().await;
        }
    }
}

/// Returns the time `span` from now, but at most a year.
fn after(span: Duration) -> Instant {
    Instant::now() + span.min(Duration::from_hours(365 * 24))
}

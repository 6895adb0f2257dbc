//! Reads the agent's own member once a second, remembers the result and signs it.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use quorate_attest::history::History;
use quorate_attest::key::NoteSigner;
use quorate_attest::log_time::Span;
use quorate_attest::position::Position;
use quorate_attest::reading::data::Replication;
use quorate_attest::reading::{Reading, ReadingNote, ReadingProblem, Source};
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_member::host::patience::timeout;
use quorate_member::primitive::{DiskError, DiskRead, FileGroup};
use quorate_platform::{pace, timer};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::stamp::StampedReading;
use super::{INTERVAL, remember};
use crate::action::Adapter;
use crate::adapters::Adapters;
use crate::gate::ACCEPTED_LOG;
use crate::observe::own_health::OwnRead;
use crate::reading::{Attempt, Doubt, MemberMemory, Readings, gate_finding};

/// An unchanged reading is signed again after this time, so that every check-in of a quiet agent renews it.
const RENEW_AFTER: Span = Span::from_millis(1_500);
/// A renewal after this time is sent at once, so that a held reading stays under 7 s old.
const LATE_AFTER: Span = Span::from_millis(3_500);
/// The time that the reading of a stopped member's disk may take.
const DISK_MAX: Duration = Duration::from_secs(600);
/// The pause after a disk could not be read.
const DISK_RETRY: Duration = Duration::from_secs(60);
/// The pause between two checks whether a disk that is read only on request still has data.
const UNREAD_RETRY: Duration = Duration::from_secs(3);

/// The newest signed notes, which the check-ins carry. The position is for released programs.
#[derive(Debug, Clone, Default)]
pub(super) struct Notes {
    pub(super) reading: Option<Signed<ReadingNote>>,
    pub(super) position: Option<Signed<Position>>,
    /// Whether the reading has changed or is late, or an executor may be waiting for it.
    pub(super) is_urgent: bool,
}

impl Notes {
    /// Returns the position's and the reading's bytes, which are empty for a missing note.
    pub(super) fn to_bytes(&self) -> (Vec<u8>, Vec<u8>) {
        let position = self.position.as_ref().map(Signed::to_bytes).unwrap_or_default();
        (position, self.reading.as_ref().map(Signed::to_bytes).unwrap_or_default())
    }
}

/// The reading of the disk since the member last stopped.
#[derive(Default)]
enum Disk {
    #[default]
    Unread,
    /// Dropping the set ends the reading.
    Reading(JoinSet<Result<StampedReading, DiskError>>),
    Read(Box<StampedReading>),
    Failed {
        retry: Instant,
        why: DiskError,
    },
}

pub(super) struct Poller {
    pub(super) readings: Readings,
    pub(super) memory: watch::Sender<MemberMemory>,
    pub(super) signer: Arc<NoteSigner>,
    pub(super) adapters: Adapters,
    pub(super) data_dir: PathBuf,
    pub(super) deadline: Duration,
}

impl Poller {
    /// Runs for ever.
    pub(super) async fn run(&self, publish: watch::Sender<Notes>) {
        let kinds = [Kind::DeclareDead, Kind::RestoreBackup];
        let sources: Vec<_> =
            kinds.iter().filter_map(|kind| self.adapters.of(*kind).ok()).collect();
        let health = self.adapters.agent().own_health();
        if sources.is_empty() && self.adapters.reader().is_none() {
            return Box::pin(remember::share_health(&self.readings, health, &self.signer)).await;
        }
        tokio::join!(
            remember::save(&self.memory, &self.data_dir),
            Box::pin(remember::share(&self.memory, &self.readings, health, &self.signer)),
            Box::pin(self.poll(&sources, publish)),
        );
    }

    async fn poll(&self, sources: &[Arc<dyn Adapter>], publish: watch::Sender<Notes>) {
        let Readings { name, cluster, view, clock, .. } = &self.readings;
        let interval =
            self.adapters.reader().and_then(|reader| reader.style().interval).unwrap_or(INTERVAL);
        let mut tick = timer::every(interval);
        let (mut disk, mut was_acting) = (Disk::Unread, false);
        let (mut doubt, mut fallen) = (Doubt::default(), None);
        // The member may have run while this agent was down.
        self.memory.send_modify(|it| it.renew_finding(clock.now()));
        loop {
            tick.tick().await;
            // Taken before the reading, so that no decision is dated before data that precedes it.
            let (view, now) = (view.borrow().clone(), clock.now());
            let Some(history) = view.history() else { continue };
            let slot = history.cluster(cluster).and_then(|known| known.slot());
            let is_acting = slot.is_some_and(|slot| slot.executors.contains(name));
            self.memory.send_modify(|it| it.set_replication(self.replication(history)));
            self.memory.send_modify(|it| it.grant(self.adapters.agent().adoption()));
            self.take_acceptance(&mut fallen).await;
            let is_found = self.take_finding().await;
            let has_news = self.adapters.agent().take_disk_opened() || is_found;
            // A rejoin's last check must still see that the disk was found unreadable.
            let awaits_join = slot.is_some_and(|slot| slot.kind == Kind::Readmit)
                && self.adapters.agent().accepted_loss().is_none();
            let is_kept = matches!(disk, Disk::Read(..))
                || awaits_join
                    && !has_news
                    && matches!(disk, Disk::Failed { why: DiskError::Failed(_), .. });
            if (has_news || was_acting) && !is_acting || is_acting && !is_kept {
                disk = Disk::Unread;
            }
            was_acting = is_acting;
            let began = Instant::now();
            let attempt = self.read(sources, &mut disk, is_acting).await;
            if doubt.drops(&attempt, pace::starved_since(began)) {
                continue;
            }
            let read = match &attempt {
                Attempt::Running(reading) => OwnRead::Running(Box::new(reading.clone())),
                Attempt::Failed { why: None, .. } => OwnRead::Unknown,
                Attempt::Failed { .. } if began.elapsed() >= self.deadline / 2 => OwnRead::Late,
                Attempt::Failed { .. } | Attempt::Disk(_) => OwnRead::Failed,
            };
            self.adapters.agent().own_health().set_read(read, began);
            // This reading may have changed it, as when a primary has deleted all its data.
            self.memory.send_modify(|it| it.set_replication(self.replication(history)));
            // Such a reader still tells an empty disk, so this one holds data.
            if matches!(&disk, Disk::Failed { why: DiskError::Unsupported(_), .. }) {
                self.memory.send_modify(|it| it.record_some_data(cluster, now));
            }
            self.memory.send_modify(|it| it.record(attempt, (history, cluster, name), now));
            let memory = self.memory.borrow().clone();
            if let Some(note) = memory.note() {
                publish.send_if_modified(|notes| self.sign(note, slot.is_some(), notes));
            }
        }
    }

    fn replication(&self, history: &History) -> Replication {
        // A sole member has no better copy beside it.
        let has_peers = history.charter().members(&self.readings.cluster).count() > 1;
        let Some(reader) = self.adapters.reader().filter(|_| has_peers) else {
            return Replication::Unguarded;
        };
        let declares = self.adapters.of(Kind::DeclareDead).is_ok();
        reader.style().replication.unwrap_or(if declares {
            Replication::Quorum
        } else {
            Replication::Unguarded
        })
    }

    /// Lets the mark fall if the host's owner has accepted the disk since the member was first seen
    /// `fallen`. An earlier acceptance was given without knowing of the loss.
    async fn take_acceptance(&self, fallen: &mut Option<SystemTime>) {
        if !self.memory.borrow().has_fallen() {
            *fallen = None;
            return;
        }
        let now = SystemTime::now();
        let since = fallen.unwrap_or(now).min(now);
        *fallen = Some(since);
        let log = self.data_dir.join(ACCEPTED_LOG);
        let written = quorate_platform::blocking::run(move || log.metadata()?.modified()).await;
        if matches!(written, Ok(Ok(at)) if (since..=now).contains(&at)) {
            self.memory.send_modify(|it| it.may_fall = true);
        }
    }

    /// Takes up a new finding of the gate, and returns whether there was one.
    async fn take_finding(&self) -> bool {
        if self.memory.borrow().known().replication == Replication::Unguarded {
            return false;
        }
        let folder = self.data_dir.clone();
        let found = quorate_platform::blocking::run(move || gate_finding(&folder)).await;
        let now = self.readings.clock.now();
        self.memory.send_if_modified(|it| it.take_finding(found.ok().flatten(), now))
    }

    async fn read(
        &self,
        sources: &[Arc<dyn Adapter>],
        disk: &mut Disk,
        is_acting: bool,
    ) -> Attempt {
        let Some(reader) = self.adapters.reader() else {
            for adapter in sources {
                let asked =
                    timeout(self.deadline * 2, adapter.roles().position(self.deadline)).await;
                if let Ok(position @ Some(_)) = asked {
                    return Attempt::Running(Reading::at(position));
                }
            }
            return Attempt::Failed { why: None, is_stopped: false };
        };
        let why = match timeout(self.deadline * 2, reader.read_running(self.deadline)).await {
            Ok(Ok(mut reading)) => {
                *disk = Disk::Unread;
                self.adapters.agent().chain().borrow().add_faults(&mut reading);
                return Attempt::Running(reading);
            }
            Ok(Err(why)) => why,
            Err(_) => "the member did not answer in time".to_owned(),
        };
        let is_stopped = self.adapters.remains.is_member_stopped().await;
        // A rebooted survivor waits at its gate, and a recovery needs its position. A system with a
        // cold start is read only once nothing can start its member.
        let is_at_gate = !is_stopped
            && self.adapters.starts().is_none()
            && self.adapters.remains.is_member_at_gate().await;
        if !is_stopped && !is_at_gate {
            *disk = Disk::Unread;
        } else if !is_acting {
            self.advance(disk).await;
        }
        // Some readers decline beside a gate, which says nothing about the disk.
        if is_at_gate && matches!(disk, Disk::Failed { why: DiskError::InUse(_), .. }) {
            *disk = Disk::Unread;
        }
        let why = match disk {
            Disk::Read(taken) => return Attempt::Disk(taken.reading.clone()),
            Disk::Reading(_) | Disk::Failed { why: DiskError::Pending, .. } => {
                ReadingProblem::Pending.to_string()
            }
            // It is read after the decision. Until then a start must not take it for unreadable.
            Disk::Unread if is_stopped && self.adapters.starts().is_some() => {
                ReadingProblem::Pending.to_string()
            }
            Disk::Unread | Disk::Failed { why: DiskError::Unsupported(_), .. } => why,
            Disk::Failed { why, .. } => format!("{}: {why}", ReadingProblem::Unreadable),
        };
        Attempt::Failed { why: Some(why), is_stopped }
    }

    /// Starts the reading of the disk if it is due, and waits for it for part of an interval.
    async fn advance(&self, disk: &mut Disk) {
        if let Disk::Read(taken) = disk
            && taken.is_outdated().await
        {
            *disk = Disk::Unread;
        }
        if matches!(disk, Disk::Unread)
            || matches!(disk, Disk::Failed { retry, .. } if *retry <= Instant::now())
        {
            let (adapters, deadline) = (self.adapters.clone(), self.deadline);
            let mut task = JoinSet::new();
            task.spawn(async move {
                let reader = adapters.reader().ok_or_else(|| "no reader".to_owned())?;
                // PostgreSQL names its directory in its own table, and not in `[gate]`.
                let directory = match adapters.data_directory() {
                    Some(directory) => Some(directory.to_owned()),
                    None => reader
                        .files(FileGroup::Data, deadline)
                        .await
                        .unwrap_or_default()
                        .into_iter()
                        .next(),
                };
                let read = || {
                    StampedReading::take(directory.clone(), async {
                        let read =
                            timeout(DISK_MAX, reader.read_disk(DiskRead::Whole, DISK_MAX)).await;
                        read.map_err(|_| format!("it took more than {} s", DISK_MAX.as_secs()))?
                    })
                };
                match read().await {
                    // A start that failed at once may have had the disk open.
                    Err(DiskError::InUse(_) | DiskError::Failed(_))
                        if adapters.starts().is_some() =>
                    {
                        tokio::time::sleep(INTERVAL * 2).await;
                        read().await
                    }
                    read => read,
                }
            });
            *disk = Disk::Reading(task);
        }
        let Disk::Reading(task) = disk else { return };
        let Ok(Some(joined)) = tokio::time::timeout(INTERVAL / 2, task.join_next()).await else {
            return;
        };
        *disk = match joined.unwrap_or_else(|failure| Err(failure.to_string().into())) {
            Ok(taken) => Disk::Read(Box::new(taken)),
            Err(why @ DiskError::Pending) => {
                Disk::Failed { retry: Instant::now() + UNREAD_RETRY, why }
            }
            Err(why) => {
                tracing::debug!(%why, "cannot read the stopped member's disk");
                Disk::Failed { retry: Instant::now() + DISK_RETRY, why }
            }
        };
    }

    /// Signs `note` if it has changed or is due, which it always is while a decision holds the slot.
    fn sign(&self, note: &ReadingNote, is_urgent: bool, notes: &mut Notes) -> bool {
        let signed = notes.reading.as_ref().map(|signed| &signed.statement);
        let unchanged = signed.filter(|last| {
            (&last.origin, last.source, &last.reading) == (&note.origin, note.source, &note.reading)
        });
        let age = unchanged.map(|last| note.observed.distance(last.observed));
        if age.is_some_and(|age| age < RENEW_AFTER) && !is_urgent {
            return false;
        }
        // A note of an earlier incarnation would have every check-in refused.
        notes.position.take_if(|last| last.statement.origin != note.origin);
        let last = notes.position.as_ref().map(|last| last.statement.position);
        // That of a stopped member is not renewed, so that the coordinators replicate it.
        let is_due = note.source == Source::Running
            || note.source == Source::Disk && last != note.reading.position;
        if let Some(position) = note.reading.position.filter(|_| is_due) {
            let ReadingNote { origin, cluster, agent, observed, .. } = note.clone();
            let statement = Position { origin, cluster, agent, observed, position };
            notes.position = Some(self.signer.signed(statement));
        }
        notes.is_urgent = is_urgent || is_news(age);
        notes.reading = Some(self.signer.signed(note.clone()));
        true
    }
}

/// Returns whether a note must not wait for a quiet agent's next check-in. `age` is that of the last
/// one, if it said the same. A slow member, a starved agent or a long `interval` renews it late.
fn is_news(age: Option<Span>) -> bool {
    age.is_none_or(|age| age >= LATE_AFTER)
}

#[cfg(test)]
mod tests {
    use quorate_proto::client::CheckIns;

    use super::*;

    #[test]
    fn a_renewal_waits_for_a_quiet_check_in_only_while_the_held_reading_stays_under_7_s_old() {
        assert!(is_news(None));
        assert!(!is_news(Some(Span::from_secs(2))), "an idle member causes no further call");
        for ms in (0..10_000).step_by(50).filter(|ms| !is_news(Some(Span::from_millis(*ms)))) {
            assert!(Duration::from_millis(ms) + CheckIns::QUIET_EVERY < Duration::from_secs(7));
        }
    }
}

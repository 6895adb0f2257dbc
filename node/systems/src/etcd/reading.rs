//! The member's readings, from its API while it runs and from its disk otherwise.
//!
//! The history is the cluster id and the position is the revision. [`super::lineage`] adds the forks.
//! Only the store's revision counts as flushed, because the log does not show which transactions add one.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::id::Word;
use quorate_attest::mutant;
use quorate_attest::reading::data::LogStart;
use quorate_attest::reading::health::{Trouble, cause};
use quorate_attest::reading::{Fork, Reading, Role};
use quorate_member::primitive::{DiskError, DiskRead, FileGroup, MemberReader, Preflight, Symptom};
use quorate_member::probe::Probe;
use quorate_proto::foreign::etcd::StatusResponse;
use quorate_proto::pb::v1::{HostCheck, MemberDescription};
use tokio::time::Instant;

use super::client::{CallFailed, Contact};
use super::fault::Fault;
use super::store::Summary;
use super::trouble::Alarm;
use super::wal::Unapplied;
use super::{EtcdAdapter, POSITION, wal};

/// Returns a trouble as the sentence that older programs show.
fn sentence(trouble: &Trouble) -> String {
    format!("{}; {}", trouble.detail, trouble.cure)
}

fn no_leader() -> Option<Trouble> {
    Trouble::new(cause::NO_PEERS, "it knows no leader", "start or reconnect the other members")
}

/// Returns the name of the history of the cluster `id`, in hexadecimal.
pub(super) fn history(id: u64) -> Option<Word> {
    format!("{id:x}").parse().ok().filter(|_| id != 0)
}

#[quorate_macros::async_impl]
impl MemberReader for EtcdAdapter {
    fn covers(&self, probe: &Probe) -> bool {
        matches!(probe, Probe::Remote(remote) if remote.etcd() == Some(&self.own.server))
    }

    async fn read_running(&self, deadline: Duration) -> Result<Reading, String> {
        let end = Instant::now() + deadline.mul_f32(0.9);
        self.store.scrub.keep_up(&self.store.path);
        if let Some(reading) = Box::pin(self.unchanged_reading(deadline)).await {
            return Ok(reading);
        }
        // etcd gives no status during a commit of its store, so this revision is flushed once it answers.
        let stored = tokio::time::timeout(deadline / 10, self.store.revision()).await;
        let status = match self.own.poll_status(deadline / 2).await {
            Ok(status) => status,
            Err(failed) => return Box::pin(self.unanswered(&failed, deadline / 4)).await,
        };
        let log_start = tokio::time::timeout(deadline / 3, Box::pin(self.log_start()));
        let list =
            tokio::time::timeout(deadline / 3, Box::pin(self.refresh_list(&status, deadline / 3)));
        let (absence, log_start, _late) = tokio::join!(self.absence(&status, end), log_start, list);
        let members = self.last_listed();
        let header = status.header.unwrap_or_default();
        let leads = status.leader != 0 && status.leader == header.member_id;
        let mut revision = header.revision;
        if absence.is_none() {
            // A follower may acknowledge a write before the leader applies it.
            if leads {
                let again =
                    self.own.poll_status(end.saturating_duration_since(Instant::now())).await;
                revision = again.ok().and_then(|it| it.header).map_or(revision, |it| it.revision);
            }
            Box::pin(self.check_login(POSITION.min(end.saturating_duration_since(Instant::now()))))
                .await;
            if members.len() > 1 {
                let left = end.saturating_duration_since(Instant::now());
                let _late = tokio::time::timeout(left / 10, Box::pin(self.note_peers())).await;
            }
        }
        let alarm = Alarm::of(&status, &members);
        let mut reading = self.data_at(header.cluster_id, revision);
        reading.flushed = stored.ok().flatten().min(reading.position);
        reading.log_start = log_start.ok().flatten();
        reading.role = Some(if leads { Role::Writer } else { Role::Follower });
        reading.participating = Some(absence.is_none());
        reading.serving = match (&absence, alarm) {
            (None, None) => Some(true),
            // A slow member may still acknowledge writes.
            (Some(_), None) if status.leader != 0 && !status.is_learner => None,
            (Some(_), _) | (None, Some(_)) => Some(false),
        };
        reading.peers = self.as_peers(&members, header.member_id);
        reading.problem = absence.clone().or_else(|| alarm?.trouble()).as_ref().map(sentence);
        // An alarm is cured once for the whole cluster, so only the leader's agent advises, if it has one.
        let leader = members.iter().find(|member| member.id == status.leader);
        let advises = leads || alarm.is_some() && !Box::pin(self.has_agent(leader)).await;
        let trouble = match (absence, alarm) {
            // `diagnose` adds the peers that are out of reach.
            _ if status.leader == 0 => None,
            (Some(absence), _) => Some(absence),
            (None, Some(alarm)) if advises => Box::pin(self.cure_of(alarm, &members)).await,
            (None, _) => self.refused_login(),
        };
        reading.trouble = trouble.map(Box::new);
        self.unchanged.record(status, &reading);
        Ok(reading)
    }

    async fn diagnose(&self, symptom: Symptom, _: Duration) -> Option<Trouble> {
        match symptom {
            Symptom::Unwell => {
                if let found @ Some(_) = Box::pin(self.missing_peers()).await {
                    return found;
                }
                // The refusal may be old, and any trouble counts as a sign of life.
                let refused = self.refused_login()?;
                self.own.answers(POSITION).await.then_some(refused)
            }
            Symptom::Stopped => match Box::pin(self.damage(false)).await {
                None => Box::pin(self.removal()).await,
                found @ Some(_) => found,
            },
            Symptom::FailedStart => Box::pin(self.damage(true)).await,
        }
    }

    async fn describe(&self, deadline: Duration) -> Option<MemberDescription> {
        let StatusResponse { version, db_size, .. } = self.own.poll_status(deadline).await.ok()?;
        Some(MemberDescription { version, data_bytes: u64::try_from(db_size).ok() })
    }

    async fn limits(&self, deadline: Duration) -> Vec<HostCheck> {
        Box::pin(self.find_limits(deadline)).await
    }

    async fn files(&self, group: FileGroup, _: Duration) -> Result<Vec<PathBuf>, String> {
        Ok(match group {
            FileGroup::Data => {
                let log = self.separate_wal_dir().await;
                [self.copies.data_dir.clone()].into_iter().chain(log).collect()
            }
            FileGroup::Certificates => {
                let mut files =
                    self.settings().await.map(|it| it.certificates()).unwrap_or_default();
                files.extend(self.etcdctl.file("certificate"));
                files.sort();
                files.dedup();
                files
            }
            FileGroup::Disks | FileGroup::Signing => Vec::new(),
        })
    }

    async fn read_disk(&self, of: DiskRead<'_>, _: Duration) -> Result<Reading, DiskError> {
        match of {
            DiskRead::Whole => Ok(self.disk_reading().await?.reading),
            DiskRead::ForStart => Ok(self.disk_reading_by(wal::skim_beyond).await?.reading),
            DiskRead::Held | DiskRead::Listing(_) | DiskRead::Copy(_) | DiskRead::AnyData => {
                Err(DiskError::Unsupported(None))
            }
        }
    }
}

const SHORT_LOG: &str = "its write-ahead log ends before its store; put its newest log back, rejoin \
                         it, or rebuild it with `snapshot restore --skip-hash-check`";

/// The result of reading the store and the write-ahead log.
#[derive(Default)]
struct DiskReading {
    reading: Reading,
    is_log_unreadable: bool,
    /// The reason why the member cannot start alone on this disk.
    fatal: Option<&'static str>,
}

impl EtcdAdapter {
    async fn disk_reading(&self) -> Result<DiskReading, String> {
        self.disk_reading_by(wal::beyond).await
    }

    async fn disk_reading_by(
        &self,
        beyond: fn(&Path, u64) -> io::Result<Unapplied>,
    ) -> Result<DiskReading, String> {
        let Some(stored) = self.stored_data().await? else {
            let mut empty = Reading::at(Some(0));
            empty.role = Some(Role::Follower);
            return Ok(DiskReading { reading: empty, is_log_unreadable: false, fatal: None });
        };
        let folder = self.wal_dir().await;
        let (path, applied) = (folder.clone(), stored.applied);
        let read = tokio::task::spawn_blocking(move || beyond(&path, applied));
        let log = read.await.unwrap_or_else(|stopped| Err(io::Error::from(stopped)));
        let mut reading = self.data_on_disk(&folder, stored.revision);
        reading.role = Some(Role::Follower);
        let is_log_unreadable = log.is_err();
        let fault = match &log {
            Ok(log) => Box::pin(self.fault(&stored, &folder, log)).await,
            Err(_) => None,
        };
        let mut fatal = None;
        match log {
            // A member votes with its log, so it protects only the writes that the log holds.
            Ok(Unapplied { missing: missing @ 1.., .. })
                if fault.is_none() && !mutant::is("older-log-starts") =>
            {
                reading.position = reading.position.map(|at| at.saturating_sub(missing).max(1));
                reading.problem = Some(SHORT_LOG.to_owned());
                // After a start alone, the store would skip the entries that reuse those indexes.
                fatal = Some(SHORT_LOG);
            }
            Ok(log) => {
                // A permission or an alarm can make etcd refuse a committed write.
                let all_apply = stored.administrators.is_none() && stored.alarms.is_empty();
                let kept = if all_apply { log.committed_puts } else { 0 };
                reading.position = reading.position.map(|at| at.saturating_add(kept));
                let more = log.writes - kept;
                reading.problem = (more > 0).then(|| {
                    format!(
                        "its log has {more} more entries that may be acknowledged writes; a start \
                         with a quorum keeps them, a start alone may not"
                    )
                });
            }
            Err(error) => {
                reading.problem = Some(format!(
                    "cannot read the write-ahead log in {}: {error}; if it is damaged, choose \
                     another survivor, or else check etcd's wal-dir and the agent's permissions",
                    folder.display()
                ));
            }
        }
        if let Some(Fault { name, text, can_survive }) = fault {
            reading.history = reading.history.and_then(|id| format!("{id}-{name}").parse().ok());
            reading.forks.clear();
            reading.problem = Some(text.to_owned());
            if !can_survive {
                fatal = Some(text);
                reading.position = u64::try_from(stored.revision).ok();
            }
        }
        Ok(DiskReading { reading, is_log_unreadable, fatal })
    }

    /// Returns the fault that rules out a start alone on this disk, if it has one.
    pub(super) async fn fatal_fault(&self) -> Option<&'static str> {
        self.disk_reading().await.ok()?.fatal
    }

    /// Reads how the running member's log began.
    async fn log_start(&self) -> Option<LogStart> {
        let mut polled = Arc::clone(&self.polled_log).try_lock_owned().ok()?;
        // Finding the folder may take a call to the service manager.
        let folder = match polled.take() {
            Some(folder) => folder,
            None => self.wal_dir().await,
        };
        let read = quorate_platform::blocking::run(move || {
            let start = wal::start(&folder);
            *polled = (start.is_some() || folder.exists()).then_some(folder);
            start
        });
        read.await.ok().flatten()
    }

    /// Returns the history, forks and position of this member's data.
    fn data_at(&self, cluster: u64, revision: i64) -> Reading {
        let mut reading = Reading::at(u64::try_from(revision).ok());
        reading.history = history(cluster);
        reading.forks = self.lineage.forks_of(reading.history.as_ref());
        reading
    }

    /// Returns the same for a store at `revision` whose write-ahead log is in `log`.
    ///
    /// A snapshot that is restored with the same peers and token keeps the cluster id, but begins a new
    /// log. A leader would apply its entries to that store a second time, so it is another history.
    fn data_on_disk(&self, log: &Path, revision: i64) -> Reading {
        let mut reading = self.data_at(wal::cluster_id(log).unwrap_or(0), revision);
        reading.log_start = wal::start(log);
        let known = self.lineage.agent.remembered().map(|readings| readings.known);
        // A member that has never run under this id may be founding its cluster from the snapshot.
        let is_new = known.as_ref().is_some_and(|known| {
            known.mark.as_ref().is_none_or(|mark| mark.data.history != reading.history)
        });
        let is_restored = revision > 1 && !is_new && wal::has_had_no_leader(log);
        if is_restored && !mutant::is("restored-snapshot-keeps-history") {
            reading.history =
                reading.history.and_then(|id| format!("{id}-restored-{revision}").parse().ok());
            reading.forks.clear();
        } else if let Some(known) = known {
            known.tell_apart(&mut reading);
        }
        reading
    }

    /// Returns the data from which a start alone at `revision` goes on. The running member shows only its
    /// cluster id, so a restored snapshot becomes a fork.
    pub(super) async fn data_to_keep(&self, revision: i64) -> Reading {
        let log = self.wal_dir().await;
        let mut kept = self.data_at(wal::cluster_id(&log).unwrap_or(0), revision);
        let on_disk = self.data_on_disk(&log, revision).history;
        let restored = on_disk.filter(|it| Some(it) != kept.history.as_ref()).zip(kept.position);
        kept.forks.extend(restored.map(|(history, position)| Fork::new(history, position)));
        kept
    }

    /// Reads the store; `None` if there is none, or only that of a start which the cluster turned away.
    async fn stored_data(&self) -> Result<Option<Summary>, String> {
        if matches!(self.store.path.try_exists(), Ok(false)) {
            return Ok(None);
        }
        let stored = match self.store.summary().await {
            Ok(stored) => stored,
            Err(why) if self.store.damage(false).await.is_some() => return Err(why),
            Err(why) => {
                return Err(format!("{why}; check [adapter.etcd] data_dir and its permissions"));
            }
        };
        Ok(Some(stored).filter(|it| !it.members.is_empty() || it.revision > 1))
    }

    /// Tries the password again whenever etcd's users have changed. A reading may need no login, so a
    /// changed password would otherwise show only in a recovery.
    async fn check_login(&self, deadline: Duration) {
        if self.own.server.access().has_auth()
            && !mutant::is("changed-password-unnoticed")
            && let Ok(Some(revision)) =
                tokio::time::timeout(deadline, self.store.auth_revision()).await
        {
            self.own.note_auth_revision(revision);
        }
        self.own.try_password(deadline).await;
    }

    /// Returns why a member that answers is not part of the quorum.
    async fn absence(&self, status: &StatusResponse, end: Instant) -> Option<Trouble> {
        if status.leader == 0 {
            return no_leader();
        }
        if status.is_learner {
            return Trouble::new("learner", "it is a learner", "promote it once it has caught up");
        }
        // This read passes through the Raft loops of a majority, each of which waits for its log's disk.
        // It also fails right after the loss of a majority, until this member gives up on its leader.
        let left = end.saturating_duration_since(Instant::now());
        match self.own.catch_up(status, left).await {
            Err(failed) if failed.may_pass() => Trouble::new(
                cause::BUSY,
                "it gets no answer from a quorum in time",
                "check that the other members run and can be reached, and only if they do, every \
                 member's disk latency",
            ),
            Ok(()) | Err(_) => None,
        }
    }

    /// Reads a member that gives no status. One that was started without a quorum never does. From
    /// 3.5.28 on a status also needs a login, which needs a quorum. In both cases the store is read instead.
    async fn unanswered(&self, failed: &CallFailed, deadline: Duration) -> Result<Reading, String> {
        let next = match failed {
            CallFailed::Silent { contact: Contact::None, .. } => "start it, or check",
            CallFailed::Silent { .. }
            | CallFailed::Answered { .. }
            | CallFailed::LoginPending(_) => "check",
        };
        let why = format!(
            "cannot read etcd's status at {}: {failed}; {next} [adapter.etcd] url, tls and auth",
            self.own.server
        );
        let is_leaderless = !matches!(failed, CallFailed::Silent { .. })
            && self.own.has_leader(deadline).await == Ok(false);
        if !is_leaderless && !matches!(failed, CallFailed::Silent { contact: Contact::Stalled, .. })
        {
            return Err(why);
        }
        let Ok(Some(stored)) = self.stored_data().await else { return Err(why) };
        let mut reading = self.data_on_disk(&self.wal_dir().await, stored.revision);
        // The store of a paused member lacks its last writes, which must not look like a loss.
        let last = self.lineage.last().filter(|last| last.history == reading.history);
        reading.position = reading.position.max(last.and_then(|last| last.position));
        reading.participating = Some(false);
        if is_leaderless {
            (reading.role, reading.serving) = (Some(Role::Follower), Some(false));
            reading.problem = no_leader().as_ref().map(sentence);
            return Ok(reading);
        }
        reading.trouble = Box::pin(self.blocked_store()).await.map(Box::new);
        let silent = "it accepts connections and answers none; it waits for a quorum, or hangs";
        reading.problem = Some(reading.trouble.as_deref().map_or(silent.to_owned(), sentence));
        Ok(reading)
    }

    /// Adds the data that a start alone keeps to the survivor's preflight.
    pub(super) async fn add_kept(&self, preflight: &mut Preflight, deadline: Duration) {
        let DiskReading { reading: mut kept, is_log_unreadable, .. } =
            self.disk_reading().await.unwrap_or_default();
        // A cluster that works always has writes on their way.
        if let Some(problem) = kept.problem.take()
            && (is_log_unreadable || self.own.has_leader(POSITION.min(deadline)).await != Ok(true))
        {
            preflight.warnings.push(format!("{}: {problem}", self.member));
        }
        kept.position = kept.position.max(preflight.position);
        kept.role = Some(Role::Writer);
        preflight.kept = Some(kept);
    }
}

//! Keeps the member's mark and the record `member.shut-out` in step with the verified log.
//!
//! A start by hand passes no gate. The mark is a file in the member's data, beside which its own program refuses to
//! start. Moving the data away would leave an empty directory, on which that program could found a new cluster.
//!
//! Every check derives both from the log anew, so a crash at any point is repaired by the next one. The check
//! precedes each execution: a member is marked before it is fenced, and unmarked before it is brought back.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::log_time::LogTime;
use quorate_attest::memory::{Subject, Topic};
use quorate_attest::mutant;
use quorate_attest::number::DecisionNumber;
use quorate_attest::reading::{Reading, ReadingNote, Source};
use quorate_member::host::start_lock;
use quorate_platform::blocking;
use tokio::sync::Mutex;
use walkdir::WalkDir;

use crate::config::Config;
use crate::gate::marks::{Marks, member_directory};
use crate::log::trust::View;
use crate::state::identity::{HostIdentity, KeyStanding};
use crate::state::shut_out::ShutOut;

/// The longest wait for the member's disk. One that hangs must not delay the member's fence.
const DISK_MAX: Duration = Duration::from_secs(10);
/// The attempts to take the gates' lock, which a waiting gate holds now and then, and the pause after each.
const LOCK_ATTEMPTS: u32 = 10;
const LOCK_PAUSE: Duration = Duration::from_millis(20);

/// The state that the log asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Wanted {
    Unmarked,
    /// Another host has taken this one's place.
    Retired,
    ShutOut {
        decision: DecisionNumber,
        /// The time from which the member must not have run, if this process has verified that leaf.
        since: Option<LogTime>,
    },
}

/// Marks and unmarks this agent's member.
#[derive(Debug)]
pub struct Marker {
    cluster: ClusterId,
    member: MemberId,
    identity: HostIdentity,
    /// It stays locked while the disk hangs, so that only one thread waits.
    files: Arc<Mutex<Files>>,
}

#[derive(Debug)]
struct Files {
    marks: Marks,
    directory: Option<PathBuf>,
    agent_dir: PathBuf,
    /// Whether the mark is known to be gone, so that an ordinary day costs no access to the disk.
    is_unmarked: bool,
    /// The time of the last reading from before the member was shut out, or before this process began.
    outdated: Option<LogTime>,
    /// The last failure, so that it is not logged at every check.
    said: String,
}

impl Marker {
    /// Creates the marker of the member that `config` names.
    #[must_use]
    pub fn new(config: &Config, identity: HostIdentity) -> Self {
        let files = Files::new(Marks::of(config), member_directory(config), &config.data_dir);
        let (cluster, member) = (config.cluster.clone(), config.member.clone());
        Self { cluster, member, identity, files: Arc::new(Mutex::new(files)) }
    }

    /// Applies `view`. `own` is the agent's newest reading of its member.
    pub async fn check(&self, view: &View, own: Option<ReadingNote>) {
        let Some(wanted) = self.wanted(view) else { return };
        let Ok(mut files) = Arc::clone(&self.files).try_lock_owned() else { return };
        if wanted == Wanted::Unmarked && files.is_unmarked {
            return;
        }
        let applied = blocking::run(move || {
            let failure = files.apply(wanted, own).err().map(|why| why.to_string());
            if let Some(why) = failure.as_ref().filter(|why| **why != files.said) {
                tracing::error!(why, "the mark in the member's data does not match the log");
            }
            files.said = failure.unwrap_or_default();
        });
        if tokio::time::timeout(DISK_MAX, applied).await.is_err() {
            tracing::error!("the member's disk does not answer, so its mark is left as it is");
        }
    }

    /// Returns `None` if the mark stays as it is.
    fn wanted(&self, view: &View) -> Option<Wanted> {
        let (cluster, member, log) = (&self.cluster, &self.member, view.history()?);
        if self.identity.standing(Some(log)) == KeyStanding::Replaced {
            return Some(Wanted::Retired);
        }
        // A restored log may lack the restriction, or its end.
        let is_unsettled = |topic| view.is_outdated_about(&Subject::of(topic, cluster, member));
        // A cold start needs no mark on those that it brings back within seconds.
        let is_paused =
            log.start_under_way(cluster).is_some_and(|start| start.returning.contains(member));
        if is_paused || is_unsettled(Topic::Life) || is_unsettled(Topic::Gate) {
            return None;
        }
        let isolations = view.isolations();
        let tombstone = log.cluster(cluster).and_then(|it| it.standing.dead_members.get(member));
        let isolation = isolations
            .closed_by(cluster, member)
            .filter(|_| isolations.returning(cluster, member).is_none());
        let since = isolations.stopped_since(cluster, member);
        let since = since.map(|time| time.saturating_add(log.charter().skew));
        Some(match tombstone.copied().or(isolation) {
            Some(decision) => Wanted::ShutOut { decision, since },
            None => Wanted::Unmarked,
        })
    }
}

impl Files {
    fn new(marks: Marks, directory: Option<PathBuf>, agent_dir: &Path) -> Self {
        let agent_dir = agent_dir.to_owned();
        Self {
            marks,
            directory,
            agent_dir,
            is_unmarked: false,
            outdated: None,
            said: String::new(),
        }
    }

    fn apply(&mut self, wanted: Wanted, own: Option<ReadingNote>) -> io::Result<()> {
        self.is_unmarked = false;
        match wanted {
            Wanted::Unmarked => {
                self.outdated = None;
                // The record goes first: the member's own return must not look like a run.
                ShutOut::remove(&self.agent_dir).and(self.marks.remove())?;
                self.is_unmarked = true;
                Ok(())
            }
            Wanted::Retired => self.place(),
            // The record comes first, because a start that the mark refuses also touches files. But the
            // mark must not depend on room in the agent's directory.
            Wanted::ShutOut { decision, since } => {
                let disk = self.new_disk_reading(own);
                self.record(decision, since, disk.as_ref()).and(self.place())
            }
        }
    }

    /// Returns a reading of the stopped member's disk, unless it may predate the member's last run.
    fn new_disk_reading(&mut self, own: Option<ReadingNote>) -> Option<Reading> {
        let own = own?;
        let is_new = own.observed > *self.outdated.get_or_insert(own.observed);
        (is_new && own.source == Source::Disk).then_some(own.reading)
    }

    fn record(
        &self,
        decision: DecisionNumber,
        since: Option<LogTime>,
        disk: Option<&Reading>,
    ) -> io::Result<()> {
        let stored = ShutOut::read(&self.agent_dir).filter(|it| it.decision == decision);
        let mut record = stored.clone().unwrap_or_else(|| {
            // A host that returns may have run its member before its agent learned of the decision.
            let is_unmarked = self.marks.placed().is_none();
            ShutOut::new(
                decision,
                is_unmarked && since.is_some_and(|it| self.was_written_after(it)),
            )
        });
        disk.iter().for_each(|disk| record.follow(disk));
        record.has_run &= !mutant::is("grown-disk-unnoticed");
        if stored.as_ref() == Some(&record) { Ok(()) } else { record.write(&self.agent_dir) }
    }

    fn was_written_after(&self, time: LogTime) -> bool {
        let time = SystemTime::UNIX_EPOCH + Duration::from_millis(time.get());
        let is_members = |entry: &walkdir::DirEntry| {
            entry.path() != self.agent_dir
                && !entry.file_name().as_encoded_bytes().starts_with(b".quorate-")
        };
        let walks = self.directory.iter().map(|it| WalkDir::new(it).into_iter());
        let entries = walks.flat_map(|walk| walk.filter_entry(is_members)).flatten();
        let mut files = entries.filter(|entry| entry.file_type().is_file());
        files.any(|file| file.metadata().is_ok_and(|it| it.modified().is_ok_and(|at| at > time)))
    }

    fn place(&self) -> io::Result<()> {
        for mark in self.marks.0.iter().filter(|_| !mutant::is("shut-out-unmarked")) {
            let placed = match mark.has_data() {
                Ok(false) => mark.remove().map(drop),
                Ok(true) if mark.is_placed() => Ok(()),
                // A reader that has suspended the mark holds the lock, and puts the mark back itself.
                Ok(true) => self.exclude_starts().and_then(|lock| match lock {
                    Some(_lock) => mark.place(),
                    None => Ok(()),
                }),
                Err(why) => Err(why),
            };
            placed.map_err(|why| {
                io::Error::other(format!(
                    "cannot write {}: {why}; until the agent can, only the gate keeps the member \
                     from starting",
                    mark.path.display()
                ))
            })?;
        }
        Ok(())
    }

    fn exclude_starts(&self) -> io::Result<Option<std::fs::File>> {
        for _ in 0..LOCK_ATTEMPTS {
            if let lock @ Some(_) = start_lock::exclude_starts(&self.agent_dir)? {
                return Ok(lock);
            }
            std::thread::sleep(LOCK_PAUSE);
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use quorate_attest::log_time::Span;
    use quorate_member::host::clock::Clock;
    use quorate_member::host::mark::Mark;

    use super::*;

    /// Returns the files of a member that holds data, and the path of its mark.
    fn member(base: &Path) -> (Files, PathBuf) {
        let (data, mark) = (base.join("data"), base.join("data/mark"));
        fs::create_dir(&data).unwrap();
        fs::write(data.join("rows"), "1").unwrap();
        (Files::new(Marks(vec![Mark::at(mark.clone())]), Some(data), base), mark)
    }

    const fn shut_out(since: Option<LogTime>) -> Wanted {
        Wanted::ShutOut { decision: DecisionNumber::MIN, since }
    }

    #[test]
    fn the_mark_follows_the_log_and_leaves_an_emptied_directory_empty() {
        let base = tempfile::tempdir().unwrap();
        let (mut files, mark) = member(base.path());
        for _removed_by_hand in 0..2 {
            files.apply(shut_out(None), None).unwrap();
            fs::remove_file(&mark).unwrap();
        }
        files.apply(Wanted::Retired, None).unwrap();
        assert!(mark.exists());
        files.apply(Wanted::Unmarked, None).unwrap();
        assert!(!mark.exists() && ShutOut::read(base.path()).is_none());

        files.apply(shut_out(None), None).unwrap();
        fs::rename(base.path().join("data/rows"), base.path().join("data/.quorate-own")).unwrap();
        files.apply(shut_out(None), None).unwrap();
        assert!(!mark.exists());
    }

    #[test]
    fn no_mark_appears_under_a_reader_that_runs_the_members_program() {
        let base = tempfile::tempdir().unwrap();
        let (mut files, mark) = member(base.path());
        let reader = start_lock::exclude_starts(base.path()).unwrap();
        files.apply(shut_out(None), None).unwrap();
        assert!(reader.is_some() && !mark.exists());
    }

    #[test]
    fn a_returning_host_has_run_only_if_its_files_are_newer_than_its_fence() {
        let (now, minute) = (Clock::system().now(), Span::from_secs(60));
        for (since, has_run) in [
            (Some(now.saturating_sub(minute)), true),
            (Some(now.saturating_add(minute)), false),
            (None, false),
        ] {
            let base = tempfile::tempdir().unwrap();
            member(base.path()).0.apply(shut_out(since), None).unwrap();
            assert_eq!(ShutOut::read(base.path()).unwrap().has_run, has_run, "{since:?}");
        }
    }
}

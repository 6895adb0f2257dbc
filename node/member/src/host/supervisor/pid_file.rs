//! Pid files: the supervisor's own, `pid start`, and those of others, with the id on the first line.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::{Duration, SystemTime};
use std::{fs, io};

use quorate_platform::file::{self, Replace};

use crate::host::procfs::{self, Running};
use crate::host::start_lock;

/// Allows for file systems that keep whole seconds.
const SLACK: Duration = Duration::from_secs(1);
/// The longest wait for another start, which may have to stop the children of a crashed member.
const TURN_MAX: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct PidFile {
    pub(super) pid: i32,
    /// The start time of the process, if a supervisor wrote the file.
    pub(super) start: Option<u64>,
    /// The time from boot to the last write; `None` if the file is older than the boot.
    pub(super) written: Option<Duration>,
}

impl PidFile {
    /// Reads the file; `None` if it is missing or names no process.
    pub(super) fn read(path: &Path) -> Option<Self> {
        let text = file::read_text(path, file::LINE_BYTES_MAX).ok()?;
        let mut words = text.trim_start().lines().next()?.split_whitespace();
        let pid = words.next()?.parse().ok().filter(|pid| *pid > 1)?;
        let start = words.next().map(str::parse).transpose().ok()?;
        let modified: SystemTime = fs::metadata(path).ok()?.modified().ok()?;
        let written = modified.duration_since(procfs::boot_time()?).ok();
        words.next().is_none().then_some(Self { pid, start, written })
    }

    /// Returns the process that has the file's id now, unless the file gives another start time.
    pub(super) fn process(&self) -> Option<Running> {
        procfs::alive(self.pid).filter(|found| self.start.is_none_or(|start| start == found.start))
    }

    /// Returns whether `running` already existed when the file was written. If not, its id was reused
    /// or the wall clock has stepped forward.
    pub(super) fn postdates(&self, running: Running) -> bool {
        self.written.is_some_and(|written| running.after_boot() <= written.saturating_add(SLACK))
    }
}

/// Makes other processes' starts of this member wait while the result lives. The lock is on the folder,
/// because the file is replaced, and may be the member's own.
pub(super) async fn take_turn(path: &Path) -> Option<fs::File> {
    let folder = fs::File::open(file::parent(path)).ok()?;
    // Another program may lock a folder such as /run for good.
    let end = tokio::time::Instant::now() + TURN_MAX;
    while matches!(folder.try_lock(), Err(fs::TryLockError::WouldBlock))
        && tokio::time::Instant::now() < end
    {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Some(folder)
}

/// A file's text and modification time, to detect another writer.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Version(String, SystemTime);

/// Returns the file's version; `None` if it is missing.
pub(super) fn version(path: &Path) -> Option<Version> {
    let modified = fs::metadata(path).ok()?.modified().ok()?;
    Some(Version(file::read_text(path, file::LINE_BYTES_MAX).unwrap_or_default(), modified))
}

/// Returns whether only the member may write the file. That is so in a folder of another ordinary user,
/// to whom the member changes, and who could not replace a file of the agent's.
pub fn is_members_own(path: &Path) -> bool {
    let folder = file::parent(path);
    let own = rustix::process::geteuid().as_raw();
    // Root may start the member by hand for an agent of another user.
    let is_agents = start_lock::lock_path(folder).exists();
    fs::metadata(folder).is_ok_and(|it| it.uid() != own && it.uid() != 0) && !is_agents
}

/// Removes a record that an earlier version left in the member's own file, and that keeps it from starting.
pub(super) fn give_back(path: &Path) {
    if is_members_own(path)
        && PidFile::read(path).is_some_and(|file| file.start.is_some())
        && let Err(error) = fs::remove_file(path)
    {
        tracing::warn!(path = %path.display(), %error, "cannot remove the agent's old pid file");
    }
}

/// Returns whether the file is the member's own, or has several lines: that is a lock file, such as
/// PostgreSQL's.
pub(super) fn is_kept_by_member(path: &Path) -> bool {
    let text = file::read_text(path, file::LINE_BYTES_MAX).unwrap_or_default();
    text.trim().lines().count() > 1 || is_members_own(path)
}

/// Records `running`, unless the member keeps the file, or a daemon has written it since `before`.
pub(super) fn write(path: &Path, before: Option<&Version>, running: Running) -> io::Result<()> {
    if is_kept_by_member(path) {
        return Ok(());
    }
    // A daemon starts within the time of an fsync, so the comparison comes after it.
    let staged = &file::with_suffix(path, ".staged");
    file::replace(staged, format!("{}\n", running.text()).as_bytes(), Replace::DURABLE)?;
    // Unlike a rename, a link never replaces a file that has just appeared.
    let is_linked = before.is_none() && fs::hard_link(staged, path).is_ok();
    if !is_linked && version(path).as_ref() == before {
        fs::rename(staged, path)?;
    } else {
        fs::remove_file(staged)?;
    }
    file::sync_directory(file::parent(path))
}

/// Returns whether the process that the file names runs. `None` if that is unknown: the file is
/// missing or unreadable, it may name another process, or the process is paused and may resume.
pub fn is_running(path: &Path) -> Option<bool> {
    let file = PidFile::read(path)?;
    let Some(running) = file.process() else { return Some(false) };
    let is_named = file.start.is_some() || file.postdates(running);
    let runs = procfs::stat(running.pid).is_some_and(|stat| !stat.is_paused);
    (is_named && runs).then_some(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_a_daemon_wrote_meanwhile_is_kept() {
        let own = procfs::alive(i32::try_from(std::process::id()).unwrap()).unwrap();
        let recorded = format!("{}\n", own.text());
        for old in [None, Some(""), Some("7\n")] {
            // A daemon may have opened the file without having written its id yet.
            for daemon in [None, Some("42\n"), (old != Some("")).then_some("")] {
                let directory = tempfile::tempdir().unwrap();
                let path = &directory.path().join("pid");
                old.iter().for_each(|text| fs::write(path, text).unwrap());
                let before = version(path);
                daemon.iter().for_each(|text| fs::write(path, text).unwrap());
                write(path, before.as_ref(), own).unwrap();
                let text = file::read_text(path, file::LINE_BYTES_MAX).unwrap();
                assert_eq!(text, daemon.unwrap_or(&recorded));
                assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
            }
        }
    }
}

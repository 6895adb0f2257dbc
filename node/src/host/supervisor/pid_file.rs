//! Pid files: the supervisor's own, `pid start`, and those of others, with the id on the first line.

use std::path::Path;
use std::time::{Duration, SystemTime};
use std::{fs, io};

use quorate_proto::file::{self, Replace};

use crate::host::procfs::{self, Running};

/// Allows for file systems that keep whole seconds.
const SLACK: Duration = Duration::from_secs(1);

/// The contents of a pid file.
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

/// Records `running`. A file of several lines is kept: it is the member's own lock file, such as
/// PostgreSQL's, and the member rewrites it.
pub(super) fn write(path: &Path, running: Running) -> io::Result<()> {
    let text = file::read_text(path, file::LINE_BYTES_MAX).unwrap_or_default();
    if text.trim().lines().count() > 1 {
        return Ok(());
    }
    file::replace(path, format!("{}\n", running.text()).as_bytes(), Replace::DURABLE)
}

/// Returns whether the process that the file names runs. `None` if that is unknown: the file is
/// missing or unreadable, it may name another process, or the process is paused and may resume.
pub(crate) fn is_running(path: &Path) -> Option<bool> {
    let file = PidFile::read(path)?;
    let Some(running) = file.process() else { return Some(false) };
    let is_named = file.start.is_some() || file.postdates(running);
    let runs = procfs::stat(running.pid).is_some_and(|stat| !stat.is_paused);
    (is_named && runs).then_some(true)
}

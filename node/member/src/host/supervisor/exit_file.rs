//! `<pid file>.exit`, in which the member's parent records the wait status that only it can learn.

use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;

use quorate_platform::file;
use rustix::process::Signal;

use super::pid_file::{self, PidFile};
use crate::host::last_run::Ending;
use crate::host::procfs::Running;

/// Shells and the JVM add this to a signal's number, and exit with the sum.
const SIGNAL_CODES: i32 = 128;

/// The open file of one run, so that a late parent cannot overwrite the record of a later run.
pub(super) struct ExitFile(File);

fn beside(pid_file: &Path) -> PathBuf {
    file::with_suffix(pid_file, ".exit")
}

impl ExitFile {
    /// Begins the record of `started`. Without one, its ending will be unknown.
    pub(super) fn create(pid_file: &Path, started: Running) -> Option<Self> {
        if pid_file::is_kept_by_member(pid_file) {
            return None;
        }
        // The old file may belong to another user.
        discard(pid_file);
        let mut file = File::create_new(beside(pid_file)).ok()?;
        write!(file, "{} ", started.text()).ok()?;
        Some(Self(file))
    }

    pub(super) fn finish(mut self, status: ExitStatus) {
        if let Err(error) = writeln!(self.0, "{}", status.into_raw()) {
            tracing::warn!(%error, "cannot record the member's exit status");
        }
    }
}

/// Removes the record. The ending of its run will be unknown, even if its parent learns the status later.
pub(super) fn discard(pid_file: &Path) {
    drop(fs::remove_file(beside(pid_file)));
}

/// Returns the ending of the process that `pid_file` names, which is gone.
pub(super) fn ending(pid_file: &Path) -> Ending {
    let Some(named) = PidFile::read(pid_file) else { return Ending::Unknown };
    // A program removes its own pid file when it shuts down in order.
    if pid_file::is_kept_by_member(pid_file) {
        return Ending::Crashed;
    }
    status(pid_file, &named).map_or(Ending::Unknown, classify)
}

/// Returns the exit code of the process that `pid_file` names.
pub(super) fn exit_code(pid_file: &Path) -> Option<i32> {
    status(pid_file, &PidFile::read(pid_file)?)?.code()
}

fn status(pid_file: &Path, named: &PidFile) -> Option<ExitStatus> {
    let text = file::read_text(beside(pid_file), file::LINE_BYTES_MAX).unwrap_or_default();
    let [pid, start, status] = Vec::from_iter(text.split_whitespace())[..] else { return None };
    let is_named =
        pid == named.pid.to_string() && named.start.is_none_or(|it| start == it.to_string());
    status.parse::<i32>().ok().filter(|_| is_named).map(ExitStatus::from_raw)
}

fn classify(status: ExitStatus) -> Ending {
    let signal = status.signal().or(status.code().map(|code| code - SIGNAL_CODES));
    if status.success() || [Signal::TERM, Signal::INT].iter().any(|it| Some(it.as_raw()) == signal)
    {
        Ending::Stopped
    } else if status.code() == Some(1) {
        // Some servers answer SIGTERM with the code that most give to a fatal error.
        Ending::Unknown
    } else {
        Ending::Crashed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_tells_a_stop_from_a_crash_only_for_its_own_run() {
        let directory = tempfile::tempdir().unwrap();
        let path = &directory.path().join("pid");
        for (script, expected) in [
            ("exit 0", Ending::Stopped),
            ("kill $$", Ending::Stopped),
            ("exit 143", Ending::Stopped),
            ("exit 1", Ending::Unknown),
            ("exit 2", Ending::Crashed),
            ("kill -9 $$", Ending::Crashed),
        ] {
            fs::write(path, "7 8\n").unwrap();
            let record = ExitFile::create(path, Running { pid: 7, start: 8 }).unwrap();
            assert_eq!(ending(path), Ending::Unknown);
            record.finish(std::process::Command::new("sh").args(["-c", script]).status().unwrap());
            assert_eq!(ending(path), expected, "{script}");
            let code = script.strip_prefix("exit ").map(|it| it.parse().unwrap());
            assert_eq!(exit_code(path), code);
            fs::write(path, "7 9\n").unwrap();
            assert_eq!(ending(path), Ending::Unknown);
        }
    }
}

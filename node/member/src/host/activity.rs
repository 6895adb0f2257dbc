//! The signs that a member which does not answer still works: its files, its reads and its threads.
//!
//! Thread states and locks are visible to every user, also across containers. Open files and read
//! counters need the member's own user. Whatever cannot be read gives no sign.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, Metadata};
use std::os::unix::fs::{FileExt as _, FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_platform::{file, proc};
use walkdir::WalkDir;

use super::procfs::{self, Running};

/// The most entries of a data directory that are examined. Open files are examined besides.
const ENTRIES_MAX: usize = 20_000;
/// The least that a member reads between two samples if it works through its data.
const READ_BYTES_MIN: u64 = 1 << 20;
/// The time for which a new process with an open but silent client port may be waiting for its peers.
const JOIN_MAX: Duration = Duration::from_secs(300);
/// The looks at a member's threads that tell work in memory from its timers, and the pause before each.
const GLANCES: usize = 10;
const GLANCE_EVERY: Duration = Duration::from_millis(10);
/// The descriptors that a server may keep from its clients. etcd keeps 150.
const RESERVED_FILES: usize = 160;
/// The end of a file that tells text from data.
const TAIL_BYTES: usize = 512;
/// Parts of the paths of text logs.
const LOG_NAMES: [&str; 3] = ["log", ".err", ".out"];
/// Parts of the names of what a timer or Quorate writes, even while the member hangs.
const IDLE_NAMES: [&str; 3] = [".quorate-", "diagnostic", "stat_tmp"];

/// A file's device and inode.
type FileId = (u64, u64);

#[derive(Debug)]
struct SeenFile {
    path: PathBuf,
    version: (u64, i64, i64),
    may_be_log: bool,
}

/// The member's processes and files at one moment.
#[derive(Debug, Default)]
pub struct Sample {
    processes: Vec<Running>,
    files: BTreeMap<FileId, SeenFile>,
    /// Each process's bytes from all reads, and from storage alone, which includes mapped files.
    read: BTreeMap<i32, [u64; 2]>,
    /// Whether a signal has stopped the main process, or every process below a wrapper.
    pub is_paused: bool,
    /// Whether a thread waits for a disk, or a tracer delays its call.
    pub is_waiting: bool,
    /// The limit of open files of a process whose live connections have nearly reached it.
    pub exhausted_limit: Option<usize>,
}

impl Sample {
    /// Looks at the process `main`, at those that lock a file in `directory`, and at their descendants.
    /// The agent's own folder does not count. This call blocks.
    pub fn take(main: Option<i32>, directory: Option<&Path>, agent_dir: &Path) -> Self {
        let mut sample = Self::default();
        if let Some(directory) = directory {
            sample.add_directory(directory, agent_dir);
        }
        // The main process may be a wrapper or a container's client. A lock in the data shows the member itself.
        let roots: BTreeSet<i32> = sample.lock_holders().into_iter().chain(main).collect();
        sample.processes = descendants(&roots);
        let (mut threads, mut paused_below) = (Vec::new(), Vec::new());
        for Running { pid, .. } in sample.processes.clone() {
            sample.add_process(pid);
            let states = procfs::thread_states(pid);
            if roots.contains(&pid) {
                sample.is_paused |= states.contains(&'T');
            } else {
                paused_below.push(states.contains(&'T'));
            }
            threads.extend(states);
        }
        sample.is_paused |= !paused_below.is_empty() && !paused_below.contains(&false);
        // The first version of the cgroup freezer shows every thread as waiting.
        let waiting = threads.iter().filter(|state| matches!(state, 'D' | 't')).count();
        sample.is_waiting = waiting == 1 || (1..threads.len()).contains(&waiting);
        sample
    }

    /// Returns whether the member has read or written its data since `before`. This call blocks.
    pub fn has_worked_since(&self, before: &Self) -> bool {
        let has_read = self.read.iter().any(|(pid, now)| {
            let earlier = before.read.get(pid).unwrap_or(now);
            now.iter().zip(earlier).any(|(now, then)| now.saturating_sub(*then) >= READ_BYTES_MIN)
        });
        has_read
            || self.files.iter().any(|(id, seen)| {
                before.files.get(id).is_none_or(|earlier| earlier.version != seen.version)
                    && !(seen.may_be_log && is_text(&seen.path, seen.version.0))
            })
    }

    /// Returns whether the member has not used its disk since `before`, and neither waits for it nor
    /// computes. One whose processes or counters are hidden may be working. This call blocks.
    pub fn is_idle_since(&self, before: &Self) -> bool {
        let is_visible = !self.read.is_empty() && self.read.values().all(|it| it[0] > 0);
        let sleeps = |_: &usize| {
            std::thread::sleep(GLANCE_EVERY);
            self.processes.iter().flat_map(|it| procfs::thread_states(it.pid)).all(|it| it == 'S')
        };
        is_visible
            && !(self.is_waiting || before.is_waiting || self.has_worked_since(before))
            && (0..GLANCES).filter(sleeps).count() > GLANCES / 2
    }

    /// Returns whether a process that is younger than `age` listens on a port besides the `probed` ones.
    pub fn listens_elsewhere(&self, age: Duration, probed: &[u16]) -> bool {
        let is_open = |it: &Running| procfs::listens_at(it.pid, &|at| probed.contains(&at.port()));
        if probed.is_empty() || age.is_zero() {
            return false;
        }
        let age = if self.processes.iter().any(is_open) { age.min(JOIN_MAX) } else { age };
        let mut young = self.processes.iter().filter(|it| it.age().is_some_and(|own| own < age));
        young.any(|it| procfs::listens_at(it.pid, &|local| !probed.contains(&local.port())))
    }

    fn add_directory(&mut self, directory: &Path, agent_dir: &Path) {
        let walk = WalkDir::new(directory).min_depth(1).into_iter();
        let walk = walk.filter_entry(|it| it.path() != agent_dir && !is_idle(it.path()));
        for entry in walk.flatten().take(ENTRIES_MAX) {
            let below = entry.path().strip_prefix(directory).unwrap_or(entry.path());
            let name = below.to_string_lossy().to_lowercase();
            let may_be_log = LOG_NAMES.iter().any(|part| name.contains(part));
            if let Ok(metadata) = fs::symlink_metadata(entry.path()) {
                self.add_file(entry.into_path(), &metadata, may_be_log);
            }
        }
    }

    fn add_process(&mut self, pid: i32) {
        let mut sockets = 0;
        for path in proc::entries(format!("/proc/{pid}/fd")) {
            let (Ok(target), Ok(metadata)) = (fs::read_link(&path), path.metadata()) else {
                continue;
            };
            sockets += usize::from(metadata.file_type().is_socket());
            let is_output = matches!(proc::number::<u32>(&path), Some(1 | 2));
            let is_known = self.files.contains_key(&(metadata.dev(), metadata.ino()));
            if (is_output || !is_known) && !target.ancestors().take(2).any(is_idle) {
                self.add_file(path, &metadata, true);
            }
        }
        if let Some(limit) = proc::value(format!("/proc/{pid}/limits"), "Max open files") {
            // A hung server closes nothing, so the clients that gave up on it also fill its limit.
            self.exhausted_limit = exhausted_limit(limit, sockets)
                .filter(|_| procfs::abandoned_connections(pid) < sockets / 2)
                .or(self.exhausted_limit);
        }
        let counter = |key| proc::value(format!("/proc/{pid}/io"), key);
        self.read.insert(pid, ["rchar: ", "read_bytes: "].map(|key| counter(key).unwrap_or(0)));
    }

    fn add_file(&mut self, path: PathBuf, metadata: &Metadata, may_be_log: bool) {
        if metadata.is_file() {
            let version = (metadata.len(), metadata.mtime(), metadata.mtime_nsec());
            let seen = SeenFile { path, version, may_be_log };
            self.files.insert((metadata.dev(), metadata.ino()), seen);
        }
    }

    /// Returns the other processes that have a write lock on one of the files.
    fn lock_holders(&self) -> Vec<i32> {
        let locks = file::read_text("/proc/locks", file::SYSTEM_BYTES_MAX).unwrap_or_default();
        let holder = |line: &str| {
            let [_, _, _, "WRITE", pid, place, ..] = Vec::from_iter(line.split_whitespace())[..]
            else {
                return None;
            };
            let [major, minor, inode] = Vec::from_iter(place.split(':'))[..] else { return None };
            let [major, minor] = [major, minor].map(|it| u32::from_str_radix(it, 16).ok());
            let id: FileId = (rustix::fs::makedev(major?, minor?), inode.parse().ok()?);
            let is_other = pid != std::process::id().to_string();
            pid.parse::<i32>()
                .ok()
                .filter(|pid| *pid > 0 && is_other && self.files.contains_key(&id))
        };
        locks.lines().filter_map(holder).collect()
    }
}

/// Returns the soft `limit` of open files, if `sockets` may leave no room for a client.
fn exhausted_limit(limit: usize, sockets: usize) -> Option<usize> {
    (sockets > limit.saturating_sub(RESERVED_FILES).max(limit / 2)).then_some(limit)
}

/// Returns the living processes among `roots` and below them.
fn descendants(roots: &BTreeSet<i32>) -> Vec<Running> {
    if roots.is_empty() {
        return Vec::new();
    }
    let (mut found, mut rest): (Vec<_>, Vec<_>) =
        procfs::all().partition(|stat| roots.contains(&stat.running.pid));
    let mut next = 0;
    while let Some(parent) = found.get(next).map(|stat| stat.running.pid) {
        found.extend(rest.extract_if(.., |stat| stat.parent == parent));
        next += 1;
    }
    found.into_iter().map(|stat| stat.running).collect()
}

fn is_idle(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    IDLE_NAMES.iter().any(|part| name.contains(part))
}

/// Returns whether the file may end with text. A write-ahead log has a log's name, but binary records.
fn is_text(path: &Path, length: u64) -> bool {
    let mut tail = [0; TAIL_BYTES];
    let start = length.saturating_sub(TAIL_BYTES as u64);
    let count = File::open(path).and_then(|file| file.read_at(&mut tail, start)).unwrap_or(0);
    tail[..count].iter().all(|byte| !byte.is_ascii_control() || b"\t\n\r\x1b".contains(byte))
}

#[cfg(test)]
mod tests {
    use rustix::process::{Pid, Signal, kill_process};

    use super::*;

    #[test]
    fn data_is_work_and_a_log_is_not() {
        let data = tempfile::tempdir().unwrap();
        let take = || Sample::take(None, Some(data.path()), &data.path().join("agent"));
        for (name, content, is_work) in [
            ("snap/db.tmp", "\0\x01", true),
            ("rows.csv", "1,2\n", true),
            ("000012.log", "\0\x01", true),
            ("log/monday", "still waiting\n", false),
            ("host.err", "still waiting\n", false),
            ("diagnostic.data/metrics", "\0\x01", false),
            ("agent/journal", "\0\x01", false),
        ] {
            let (before, path) = (take(), data.path().join(name));
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, content).unwrap();
            assert_eq!(take().has_worked_since(&before), is_work, "{name}");
        }
    }

    #[test]
    fn a_member_that_computes_or_is_hidden_is_not_idle() {
        // The thread that samples this process is always running.
        let own = procfs::alive(i32::try_from(std::process::id()).unwrap()).unwrap();
        let fake = |processes, read| {
            let sample = Sample { processes, read: [(1, [read, 0])].into(), ..Sample::default() };
            sample.is_idle_since(&sample)
        };
        assert!(fake(Vec::new(), 1));
        assert!(!fake(Vec::new(), 0));
        assert!(!fake(vec![own], 1));
    }

    #[tokio::test]
    async fn a_process_shows_its_open_files_and_its_pause() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("elsewhere");
        let mut sleep = tokio::process::Command::new("sleep");
        sleep.arg("300").stdin(File::create(&path).unwrap()).kill_on_drop(true);
        let child = sleep.spawn().unwrap();
        let pid = i32::try_from(child.id().unwrap()).unwrap();
        let take = || Sample::take(Some(pid), None, folder.path());
        assert!(!take().is_paused);
        kill_process(Pid::from_raw(pid).unwrap(), Signal::STOP).unwrap();
        while !procfs::is_frozen(pid) {
            std::thread::yield_now();
        }
        let before = take();
        assert!(before.is_paused && !before.is_waiting);
        for (content, is_work) in [("a line of its log\n", false), ("\0", true)] {
            fs::write(&path, content).unwrap();
            assert_eq!(take().has_worked_since(&before), is_work);
        }
    }

    #[test]
    fn only_sockets_near_the_soft_limit_exhaust_it() {
        for (soft, sockets, expected) in
            [(1024, 874, Some(1024)), (1024, 800, None), (128, 20, None), (0, 0, None)]
        {
            assert_eq!(exhausted_limit(soft, sockets), expected, "{sockets} of {soft}");
        }
    }
}

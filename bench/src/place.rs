//! Preconditions of a run: a directory on a real disk, and enough file descriptors.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use rustix::fs::statfs;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// `statfs` of a file system in memory.
const TMPFS: u64 = 0x0102_1994;
/// The other one of Linux.
const RAMFS: u64 = 0x8584_58f6;

/// Refuses a directory in memory, where fsync is free and every ratio would be misleading.
pub fn on_a_disk(directory: &Path) -> Result<()> {
    let found = statfs(directory).with_context(|| directory.display().to_string())?;
    let kind = u64::try_from(found.f_type).unwrap_or_default();
    ensure!(
        kind != TMPFS && kind != RAMFS,
        "{} is in memory, where an fsync costs nothing: choose a disk with --dir",
        directory.display()
    );
    Ok(())
}

/// Lets this process and its children open as many files as this user may: a thousand agents have
/// three connections each.
pub fn open_many_files() -> Result<()> {
    let limit = getrlimit(Resource::Nofile);
    let all = Rlimit { current: limit.maximum, maximum: limit.maximum };
    setrlimit(Resource::Nofile, all).context("more open files")
}

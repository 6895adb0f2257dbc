//! Keeps the files of a data directory that belong to its host, such as settings, keys and logs.
//! `pg_rewind` would replace them with the primary's, and fails on those that are read-only.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::{fs, io};

use quorate_member::host::program::Program;
use quorate_member::primitive::step::Step;
use quorate_platform::file;

use super::disk::{STANDBY_SIGNAL, at, linked_directories, names};

/// The entries of a data directory that are the cluster's data, or describe its recovery.
const DATA: &str = "PG_VERSION backup_label backup_label.old backup_manifest base global lost+found \
    pg_commit_ts pg_dynshmem pg_logical pg_multixact pg_notify pg_replslot pg_serial pg_snapshots \
    pg_stat pg_stat_tmp pg_subtrans pg_tblspc pg_twophase pg_wal pg_xact postmaster.pid \
    recovery.signal standby.signal tablespace_map tablespace_map.old";

pub(super) struct HostFiles<'a> {
    data_dir: &'a Path,
    /// Exists only while it is complete and the data directory may lack the files.
    saved: PathBuf,
    /// The name of the copy while it is made or deleted.
    partial: PathBuf,
}

impl<'a> HostFiles<'a> {
    pub(super) fn new(data_dir: &'a Path, agent_dir: &Path) -> Self {
        let saved = agent_dir.join("rewind-host-files");
        Self { data_dir, partial: saved.with_extension("partial"), saved }
    }

    /// Completes a rewind that was interrupted, unless an operator has made a new standby since.
    pub(super) async fn finish_earlier(&self, step: &Step) -> Result<(), String> {
        match (self.saved.exists(), self.data_dir.join(STANDBY_SIGNAL).exists()) {
            (false, _) => Ok(()),
            (true, false) => self.put_back(step).await,
            (true, true) => self.discard().await,
        }
    }

    /// Moves the files to the agent's data directory.
    pub(super) async fn set_aside(&self, step: &Step) -> Result<(), String> {
        at(&self.partial, |path| {
            remove(path)?;
            std::os::unix::fs::DirBuilderExt::mode(&mut fs::DirBuilder::new(), 0o700).create(path)
        })
        .await?;
        copy(self.data_dir, &self.partial, step).await?;
        rename(&self.partial, &self.saved).await?;
        self.clear().await
    }

    /// Replaces the primary's files with the saved ones.
    pub(super) async fn put_back(&self, step: &Step) -> Result<(), String> {
        self.clear().await?;
        copy(&self.saved, self.data_dir, step).await?;
        self.discard().await
    }

    async fn clear(&self) -> Result<(), String> {
        at(self.data_dir, |folder| own_entries(folder)?.iter().try_for_each(|it| remove(it))).await
    }

    async fn discard(&self) -> Result<(), String> {
        at(&self.partial, remove).await?;
        rename(&self.saved, &self.partial).await?;
        at(&self.partial, remove).await
    }
}

fn own_entries(folder: &Path) -> io::Result<Vec<PathBuf>> {
    // A tablespace may lie inside the data directory.
    let targets = linked_directories(folder)?;
    let real = folder.canonicalize()?;
    let is_own = |name: &OsString| {
        !DATA.split(' ').any(|it| name == it)
            && !targets.iter().any(|target| target.starts_with(real.join(name)))
    };
    Ok(names(folder)?.into_iter().filter(is_own).map(|name| real.join(name)).collect())
}

/// Copies the host's entries durably, with their modes and links.
async fn copy(from: &Path, to: &Path, step: &Step) -> Result<(), String> {
    let entries = at(from, own_entries).await?;
    if !entries.is_empty() {
        Program::new(["cp", "-a", "--"]).args(entries).args([to]).succeeds_in(step).await?;
    }
    at(to, |folder| Ok(rustix::fs::syncfs(fs::File::open(folder)?)?)).await
}

async fn rename(from: &Path, to: &Path) -> Result<(), String> {
    let to = to.to_owned();
    at(from, move |from| {
        fs::rename(from, &to).and_then(|()| file::sync_directory(file::parent(&to)))
    })
    .await
}

fn remove(path: &Path) -> io::Result<()> {
    match path.symlink_metadata() {
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(why) => Err(why),
    }
}

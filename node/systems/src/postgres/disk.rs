//! Readings of a data directory, which need no login and none of PostgreSQL's programs.

use std::fs;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_attest::reading::data::Replication;
use quorate_attest::reading::{Reading, Role};
use quorate_member::primitive::{DiskError, DiskRead, FileGroup, MemberReader, ReaderStyle};
use quorate_member::probe::{Presence, Probe};
use quorate_member::profile::SETUP_FILE;

use super::wal::{self, WalFiles};

pub(super) const STANDBY_SIGNAL: &str = "standby.signal";

/// Runs file operations outside the runtime's threads. An error names `path`.
pub(super) async fn at<T: Send + 'static>(
    path: &Path,
    work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
) -> Result<T, String> {
    let owned = path.to_owned();
    let done = quorate_platform::blocking::run(move || work(&owned)).await;
    let done = done.map_err(|why| why.to_string())?;
    done.map_err(|why| format!("cannot use {}: {why}", path.display()))
}

/// Lists a folder; a missing one is empty.
pub(super) fn names(folder: &Path) -> io::Result<Vec<std::ffi::OsString>> {
    match fs::read_dir(folder) {
        Ok(entries) => entries.map(|entry| Ok(entry?.file_name())).collect(),
        Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(why) => Err(why),
    }
}

/// Returns the real paths of the tablespaces and of `pg_wal`. The server, too, knows them only by these links.
pub(super) fn linked_directories(data_dir: &Path) -> io::Result<Vec<PathBuf>> {
    let tablespaces = data_dir.join("pg_tblspc");
    let links = names(&tablespaces)?.into_iter().map(|name| tablespaces.join(name));
    Ok(links.chain([data_dir.join("pg_wal")]).filter_map(|it| it.canonicalize().ok()).collect())
}

/// Returns the data directory, followed by the directories that it links to.
pub(super) async fn directories(data_dir: &Path) -> Vec<PathBuf> {
    let linked = at(data_dir, linked_directories).await;
    [vec![data_dir.to_owned()], linked.unwrap_or_default()].concat()
}

/// Reads at most `length` bytes of a file. A missing one is empty.
pub(super) fn read_part(path: &Path, offset: u64, length: u64) -> io::Result<Vec<u8>> {
    let mut file = match fs::File::open(path) {
        Err(why) if why.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        opened => opened?,
    };
    file.seek(SeekFrom::Start(offset))?;
    quorate_platform::file::read_from(file.take(length), length)
}

/// Returns whether a folder with these entries holds no data.
fn is_empty(entries: &[std::ffi::OsString]) -> bool {
    entries.iter().all(|name| name == "lost+found" || name.as_encoded_bytes().starts_with(b"."))
}

/// Refuses a data directory that is missing or empty. One that this agent cannot list may hold data.
pub(super) async fn require_data(data_dir: &Path) -> Result<(), String> {
    if at(data_dir, names).await.is_ok_and(|entries| is_empty(&entries)) {
        return Err(no_data(data_dir));
    }
    Ok(())
}

/// Returns the reason not to start on an empty data directory.
pub(super) fn no_data(data_dir: &Path) -> String {
    format!(
        "{} holds no data; mount its volume, or copy the primary's data with `pg_basebackup -R` \
         or with `sh {SETUP_FILE} standby` as `quorate status` prints it, and propose this again",
        data_dir.display()
    )
}

/// Returns whether a server has run on a data directory; `None` if that cannot be listed. Every start
/// writes `postmaster.opts`, which `initdb` does not create and a base backup leaves out.
pub(super) async fn was_started(data_dir: &Path) -> Option<bool> {
    Some(at(data_dir, names).await.ok()?.iter().any(|name| name == "postmaster.opts"))
}

/// Reads the role, history and position with which a data directory or a base backup would start.
pub(super) async fn read(data_dir: &Path) -> Result<Reading, String> {
    let entries = at(data_dir, names).await?;
    if is_empty(&entries) {
        return Ok(Reading::at(Some(0)));
    }
    let mut reading = Reading::default();
    let is_standby = entries.iter().any(|name| name == STANDBY_SIGNAL);
    reading.role = Some(if is_standby { Role::Follower } else { Role::Writer });
    let mut files = WalFiles::Folder(data_dir.join("pg_wal"));
    match wal::end(&mut files).await {
        Ok(end) => {
            reading.position = Some(end.position);
            reading.history = wal::history(end.system, end.timeline);
            reading.forks = wal::forks(&mut files, end.system, end.timeline).await?;
        }
        Err(why) => reading.problem = Some(format!("{}: {why}", data_dir.display())),
    }
    Ok(reading)
}

/// The reader of an agent without `[adapter.postgres]`, which has no login.
#[derive(Debug)]
pub(super) struct DirectoryReader {
    pub(super) data_dir: PathBuf,
    pub(super) probe: Probe,
}

#[quorate_macros::async_impl]
impl MemberReader for DirectoryReader {
    async fn read_running(&self, deadline: Duration) -> Result<Reading, String> {
        if self.probe.presence(deadline).await != Presence::Somebody {
            return Err("the server accepts no connection; read its log".to_owned());
        }
        let mut reading = read(&self.data_dir).await?;
        if reading.role.is_none() {
            return Err(format!(
                "a server runs, but {} is empty; set [gate] directory to its data directory",
                self.data_dir.display()
            ));
        }
        reading.serving = (reading.role == Some(Role::Follower)).then_some(false);
        Ok(reading)
    }

    async fn files(&self, group: FileGroup, _: Duration) -> Result<Vec<PathBuf>, String> {
        Ok(if group == FileGroup::Data { directories(&self.data_dir).await } else { Vec::new() })
    }

    async fn read_disk(&self, of: DiskRead<'_>, _: Duration) -> Result<Reading, DiskError> {
        match of {
            DiskRead::Whole | DiskRead::ForStart => Ok(read(&self.data_dir).await?),
            DiskRead::Copy(folder) => Ok(read(folder).await?),
            DiskRead::Held | DiskRead::Listing(_) | DiskRead::AnyData => {
                Err(DiskError::Unsupported(None))
            }
        }
    }

    fn style(&self) -> ReaderStyle {
        ReaderStyle { replication: Some(Replication::Primary), ..ReaderStyle::default() }
    }

    async fn was_started(&self) -> Option<bool> {
        was_started(&self.data_dir).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_new_data_directory_is_told_from_one_on_which_a_server_has_run() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(was_started(&folder.path().join("missing")).await, Some(false));
        for (file, has_run) in [("PG_VERSION", false), ("postmaster.opts", true)] {
            fs::write(folder.path().join(file), "").unwrap();
            assert_eq!(was_started(folder.path()).await, Some(has_run));
        }
    }

    #[tokio::test]
    async fn a_reader_without_a_login_names_the_data_directory_first() {
        let (data, wal) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        std::os::unix::fs::symlink(wal.path(), data.path().join("pg_wal")).unwrap();
        let probe = "postgres://127.0.0.1:5432".parse().unwrap();
        let reader = DirectoryReader { data_dir: data.path().to_owned(), probe };
        let expected = [data.path().to_owned(), wal.path().canonicalize().unwrap()];
        assert_eq!(
            reader.files(FileGroup::Data, Duration::ZERO).await.unwrap_or_default(),
            expected
        );
    }

    #[tokio::test]
    async fn a_missing_or_empty_data_directory_is_refused_with_the_way_to_fill_it() {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join("lost+found")).unwrap();
        fs::write(folder.path().join(".quorate-identity"), "").unwrap();
        for empty in [folder.path().to_owned(), folder.path().join("missing")] {
            let why = require_data(&empty).await.unwrap_err();
            assert!(why.contains("sh setup-member.sh standby"), "{why}");
        }
        fs::write(folder.path().join("PG_VERSION"), "15").unwrap();
        assert_eq!(require_data(folder.path()).await, Ok(()));
    }
}

//! A file cache of the newest certified head and of each coordinator's largest head.
//!
//! Losing it is harmless: peers have the same heads, and this coordinator's own signatures are in
//! the sign-once store. After a full restart it lets coordinators detect a peer's rolled-back disk,
//! and serve certificates before the first new signature. The head of `floor`, in the same folder, is
//! no cache.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
};

use quorate_attest::{failpoint::Failpoint, head::CosignedHead};
use quorate_platform::{
    blocking,
    file::{self, Replace},
};

use super::floor;

/// The folder inside the data directory.
pub(crate) const HEADS_FOLDER: &str = "heads";
/// The largest file that is read: 64 lines and a checkpoint are far below.
const HEAD_BYTES_MAX: u64 = 64 * 1024;

/// Loads the cached heads of a stopped coordinator.
pub(crate) fn cached_heads(data_dir: &Path) -> io::Result<Vec<CosignedHead>> {
    HeadCache { folder: data_dir.join(HEADS_FOLDER), written: BTreeMap::new() }.load()
}

/// The folder with one file per head.
#[derive(Debug, Clone)]
pub(super) struct HeadCache {
    folder: PathBuf,
    written: BTreeMap<String, Vec<u8>>,
}

impl HeadCache {
    /// Opens the cache in a data directory, creating it if needed.
    pub(super) fn open(data_dir: &Path) -> io::Result<Self> {
        let folder = data_dir.join(HEADS_FOLDER);
        fs::create_dir_all(&folder)?;
        Ok(Self { folder, written: BTreeMap::new() })
    }

    /// Loads all heads, ignoring invalid files.
    pub(super) fn load(&self) -> io::Result<Vec<CosignedHead>> {
        let mut heads = Vec::new();
        for entry in fs::read_dir(&self.folder)? {
            let path = entry?.path();
            if path.ends_with(floor::FILE) {
                // `HeadFloor::open` reports an unusable file.
                heads.extend(floor::read(&path));
                continue;
            }
            let is_head = path.extension().is_some_and(|extension| extension == "head");
            if !is_head || fs::metadata(&path)?.len() > HEAD_BYTES_MAX {
                continue;
            }
            match CosignedHead::parse(&file::read(&path, HEAD_BYTES_MAX)?) {
                Ok(head) => heads.push(head),
                Err(refused) => {
                    tracing::warn!(path = %path.display(), %refused, "ignoring an invalid cached head")
                }
            }
        }
        Ok(heads)
    }

    /// Saves evidence of misbehaviour for operators. The first file under a name is kept.
    pub(super) fn evidence(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let path = self.folder.join(format!("{name}.evidence"));
        if path.exists() { Ok(()) } else { fs::write(path, bytes) }
    }

    /// Replaces what differs from what was written last.
    pub(super) async fn keep(&mut self, heads: BTreeMap<String, Vec<u8>>) -> io::Result<()> {
        for (name, bytes) in heads {
            if self.written.get(&name) == Some(&bytes) {
                continue;
            }
            let path = self.folder.join(format!("{name}.head"));
            let options = Replace::CACHE.failpoints(Failpoint::HeadToKeep, Failpoint::HeadKept);
            // A rename may wait for the file system's journal, and no heartbeat must wait with it.
            let written =
                blocking::run(move || file::replace(&path, &bytes, options).map(|()| bytes));
            let bytes = written.await??;
            self.written.insert(name, bytes);
        }
        Ok(())
    }
}

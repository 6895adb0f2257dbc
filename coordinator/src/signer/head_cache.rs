//! A file cache of the newest certified head and of each coordinator's largest head.
//!
//! Peers have the same heads, and this coordinator's own signatures are in the sign-once store. After a
//! full restart the cache lets coordinators detect a peer's rolled-back disk, and serve certificates
//! before the first new signature.
//!
//! One head is durable: the newest that was served during a declaration. A survivor that skips its wait
//! relies on this coordinator never serving a smaller one to a host that boots (*one-writer*).

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
};

use quorate_attest::{checkpoint::Checkpoint, failpoint::Failpoint, head::CosignedHead};
use quorate_proto::{
    blocking,
    file::{self, Replace},
};

/// The folder inside the data directory.
pub(crate) const HEADS_FOLDER: &str = "heads";
/// The largest file that is read: 64 lines and a checkpoint are far below.
const HEAD_BYTES_MAX: u64 = 64 * 1024;
/// The file of the durable head.
const FLOOR_FILE: &str = "floor.head";

/// Loads the cached heads of a stopped coordinator.
pub(crate) fn cached_heads(data_dir: &Path) -> io::Result<Vec<CosignedHead>> {
    HeadCache { folder: data_dir.join(HEADS_FOLDER), written: BTreeMap::new(), floor: None }.load()
}

/// The folder with one file per head.
#[derive(Debug, Clone)]
pub(super) struct HeadCache {
    folder: PathBuf,
    written: BTreeMap<String, Vec<u8>>,
    /// The checkpoint of the durable head.
    floor: Option<Checkpoint>,
}

impl HeadCache {
    /// Opens the cache in a data directory, creating it if needed.
    pub(super) fn open(data_dir: &Path) -> io::Result<Self> {
        let folder = data_dir.join(HEADS_FOLDER);
        fs::create_dir_all(&folder)?;
        let floor = file::read_optional(&folder.join(FLOOR_FILE), HEAD_BYTES_MAX)?;
        // `load` reports an invalid file.
        let floor = floor.and_then(|bytes| Some(CosignedHead::parse(&bytes).ok()?.checkpoint));
        Ok(Self { folder, written: BTreeMap::new(), floor })
    }

    /// Returns whether a certified head may be served: it is not below the durable one. If a survivor
    /// `may_rely` on it, it becomes the durable one first.
    pub(super) async fn admit(&mut self, head: &CosignedHead, may_rely: bool) -> io::Result<bool> {
        let Checkpoint { origin, size, .. } = &head.checkpoint;
        let floor = self.floor.as_ref().filter(|it| it.origin == *origin).map(|it| it.size);
        if may_rely && floor < Some(*size) {
            let (path, bytes) = (self.folder.join(FLOOR_FILE), head.to_bytes());
            blocking::run(move || file::replace(&path, &bytes, Replace::DURABLE)).await??;
            self.floor = Some(head.checkpoint.clone());
        }
        Ok(floor <= Some(*size))
    }

    /// Loads all heads, ignoring invalid files.
    pub(super) fn load(&self) -> io::Result<Vec<CosignedHead>> {
        let mut heads = Vec::new();
        for entry in fs::read_dir(&self.folder)? {
            let path = entry?.path();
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

#[cfg(test)]
mod tests {
    use quorate_attest::{
        key::{CosignSigner, SecretKey},
        log_time::CosignTime,
        merkle::{Head, leaf_hash},
        number::TreeSize,
    };
    use zeroize::Zeroizing;

    use super::*;

    fn head(incarnation: u64, size: u64) -> CosignedHead {
        let origin = format!("quorate.test/net/{incarnation}-{}", "0a".repeat(16)).parse().unwrap();
        let head = Head { size: TreeSize::new(size).unwrap(), root: leaf_hash(b"root") };
        let checkpoint = Checkpoint::new(origin, head);
        let name = "quorate.test/net/coordinator/1".parse().unwrap();
        let signer = CosignSigner::new(name, SecretKey::from_seed(Zeroizing::new([1; 32])));
        let line = signer.cosign(&checkpoint, CosignTime::new(1_790_000_000).unwrap()).to_line();
        CosignedHead { checkpoint, lines: vec![line] }
    }

    #[tokio::test]
    async fn no_head_below_one_that_a_survivor_may_rely_on_is_served_after_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let (before, declared, recovered) = (head(1, 7), head(1, 8), head(2, 5));
        for may_rely in [false, true] {
            let mut cache = HeadCache::open(folder.path()).unwrap();
            assert!(cache.admit(&declared, may_rely).await.unwrap());
            let mut restarted = HeadCache::open(folder.path()).unwrap();
            assert_eq!(restarted.admit(&before, false).await.unwrap(), !may_rely);
            assert!(restarted.admit(&declared, false).await.unwrap());
            assert!(restarted.admit(&recovered, false).await.unwrap());
        }
        assert_eq!(cached_heads(folder.path()).unwrap(), [declared]);
    }
}

//! The file `floor.head`: the newest head that this coordinator has served during a declaration.
//!
//! A survivor that skips its wait relies on this coordinator never serving a smaller one to a host that
//! boots (*one-writer*). The file holds the line `quorate-head-floor/v1`, a SHA-256 digest, and the
//! cosigned head that has this digest.

use std::{
    io,
    path::{Path, PathBuf},
};

use quorate_attest::{checkpoint::Checkpoint, head::CosignedHead, id::Digest, mutant};
use quorate_platform::{
    blocking,
    file::{self, Replace},
};

/// The file, in the folder of cached heads.
pub(super) const FILE: &str = "floor.head";
const HEADER: &str = "quorate-head-floor/v1\n";
/// The largest file that is read: 64 lines and a checkpoint are far below.
const BYTES_MAX: u64 = 64 * 1024;

/// The smallest head that a coordinator may serve.
#[derive(Debug)]
pub struct HeadFloor {
    path: PathBuf,
    saved: Option<Checkpoint>,
}

impl HeadFloor {
    /// Reads the floor in `folder`. An unusable file counts as none: it matters only within max-age of a
    /// declaration, and a recovery needs this coordinator.
    #[must_use]
    pub fn open(folder: &Path) -> Self {
        let path = folder.join(FILE);
        let saved = read(&path).unwrap_or_else(|error| {
            tracing::error!(
                %error,
                path = %path.display(),
                "cannot read the head of the last declaration; keep dead hosts off until max-age \
                 after that declaration, and delete the file"
            );
            None
        });
        Self { path, saved: saved.map(|head| head.checkpoint) }
    }

    /// Returns whether a certified head may be served. If a survivor `may_rely` on it, it becomes the
    /// floor first.
    ///
    /// # Errors
    /// The disk failed, and the head must not be served.
    pub async fn admit(&mut self, head: &CosignedHead, may_rely: bool) -> io::Result<bool> {
        let Checkpoint { origin, size, .. } = &head.checkpoint;
        let floor = self.saved.as_ref().filter(|it| it.origin == *origin).map(|it| it.size);
        if may_rely && floor < Some(*size) && !mutant::is("served-head-is-not-saved") {
            let note = head.to_bytes();
            let mut bytes = HEADER.as_bytes().to_vec();
            bytes.extend_from_slice(Digest::of(&note).as_bytes());
            bytes.extend(note);
            let path = self.path.clone();
            blocking::run(move || file::replace(&path, &bytes, Replace::DURABLE)).await??;
            self.saved = Some(head.checkpoint.clone());
        }
        Ok(floor <= Some(*size))
    }
}

/// Reads the head in the file at `path`, if there is one.
pub(super) fn read(path: &Path) -> io::Result<Option<CosignedHead>> {
    let Some(bytes) = file::read_optional(path, BYTES_MAX)? else { return Ok(None) };
    let foreign = || io::Error::other(format!("its first line is not `{}`", HEADER.trim_end()));
    let rest = bytes.strip_prefix(HEADER.as_bytes()).ok_or_else(foreign)?;
    // A damaged size that still parses could keep this coordinator from ever serving a head.
    let parts = rest.split_first_chunk::<32>();
    let whole = parts.filter(|(digest, note)| Digest::of(note).as_bytes() == *digest);
    let (_, note) = whole.ok_or_else(|| io::Error::other("it is damaged"))?;
    CosignedHead::parse(note).map(Some).map_err(|refused| io::Error::other(refused.to_string()))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use quorate_attest::number::TreeSize;

    use super::*;

    const FROZEN: &[u8] = include_bytes!("../../../tests/fixtures/head-floor-1/floor.head");

    /// Returns the frozen head with another size. The floor verifies no signature.
    fn head(size: u64) -> CosignedHead {
        let mut head = CosignedHead::parse(&FROZEN[HEADER.len() + 32..]).unwrap();
        head.checkpoint.size = TreeSize::new(size).unwrap();
        head
    }

    #[tokio::test]
    async fn no_head_below_one_that_a_survivor_may_rely_on_is_served_after_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let mut recovered = head(5);
        recovered.checkpoint.origin =
            format!("example.org/released/2-{}", "0a".repeat(16)).parse().unwrap();
        for may_rely in [false, true] {
            assert!(HeadFloor::open(folder.path()).admit(&head(8), may_rely).await.unwrap());
            let mut restarted = HeadFloor::open(folder.path());
            assert_eq!(restarted.admit(&head(7), false).await.unwrap(), !may_rely);
            assert!(restarted.admit(&head(8), false).await.unwrap());
            assert!(restarted.admit(&recovered, false).await.unwrap());
        }
        let mut unwritable = HeadFloor::open(&folder.path().join("missing"));
        unwritable.admit(&head(8), true).await.unwrap_err();
    }

    #[tokio::test]
    async fn the_frozen_floor_is_read_and_written_alike() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(FILE);
        assert!(HeadFloor::open(folder.path()).admit(&head(103), true).await.unwrap());
        assert_eq!(fs::read(&path).unwrap(), FROZEN);
        assert_eq!(read(&path).unwrap(), Some(head(103)));
    }

    #[tokio::test]
    async fn a_damaged_or_foreign_floor_counts_as_none_and_is_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(FILE);
        let mut larger = FROZEN.to_vec();
        larger[FROZEN.windows(5).position(|it| it == b"\n103\n").unwrap() + 1] = b'9';
        let damaged = [
            (&larger[..], "damaged"),
            (&FROZEN[..HEADER.len() + 5], "damaged"),
            (&b"quorate-head-floor/v9\n"[..], "quorate-head-floor/v1"),
        ];
        for (bytes, cause) in damaged {
            fs::write(&path, bytes).unwrap();
            assert!(read(&path).unwrap_err().to_string().contains(cause));
            assert!(HeadFloor::open(folder.path()).admit(&head(7), true).await.unwrap());
            assert_eq!(read(&path).unwrap(), Some(head(7)));
        }
    }
}

//! The file `floor.head`: the newest head that this coordinator has served during a declaration.
//!
//! A survivor that skips its wait relies on this coordinator never serving a smaller one to a host that
//! boots (*one-writer*).

use std::{
    io,
    path::{Path, PathBuf},
};

use quorate_attest::{checkpoint::Checkpoint, head::CosignedHead, mutant};
use quorate_platform::{
    blocking,
    state_file::{Body, Forget, Format, Header},
};

/// The file, in the folder of cached heads.
pub(super) const FILE: &str = "floor.head";
/// An unusable file counts as none: it matters only within max-age of a declaration, and a recovery needs
/// this coordinator. A damaged size that still parsed could keep it from ever serving a head.
const FORMAT: Format<CosignedHead, Forget> = Format::new(
    FILE,
    Header::BinaryChecksum("quorate-head-floor", 1),
    Body::Bytes(|head| Ok(head.to_bytes()), |note| CosignedHead::parse(note).ok()),
    "keep dead hosts off until max-age after the last declaration, and delete the file",
);

/// The smallest head that a coordinator may serve.
#[derive(Debug)]
pub struct HeadFloor {
    path: PathBuf,
    saved: Option<Checkpoint>,
}

impl HeadFloor {
    /// Reads the floor in `folder`.
    #[must_use]
    pub fn open(folder: &Path) -> Self {
        let path = folder.join(FILE);
        Self { saved: read(&path).map(|head| head.checkpoint), path }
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
            let (file, floor) = (FORMAT.at(&self.path), head.clone());
            blocking::run(move || file.write(&floor)).await??;
            self.saved = Some(head.checkpoint.clone());
        }
        Ok(floor <= Some(*size))
    }
}

/// Reads the head in the file at `path`, if there is one.
pub(super) fn read(path: &Path) -> Option<CosignedHead> {
    FORMAT.at(path).read()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use quorate_attest::number::TreeSize;
    use quorate_world::state_file::assert_frozen;

    use super::*;

    const FROZEN: &[u8] = include_bytes!("../../../tests/fixtures/head-floor-1/floor.head");

    /// Returns the frozen head with another size. The floor verifies no signature.
    fn head(size: u64) -> CosignedHead {
        let mut head = FORMAT.decode(FROZEN).unwrap();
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
        assert_eq!(assert_frozen(&FORMAT, FROZEN), head(103));
    }

    #[tokio::test]
    async fn a_damaged_or_foreign_floor_counts_as_none_and_is_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(FILE);
        let mut larger = FROZEN.to_vec();
        larger[FROZEN.windows(5).position(|it| it == b"\n103\n").unwrap() + 1] = b'9';
        for bytes in [&larger[..], &FROZEN[..27], &b"quorate-head-floor/v9\n"[..]] {
            fs::write(&path, bytes).unwrap();
            assert_eq!(read(&path), None);
            assert!(HeadFloor::open(folder.path()).admit(&head(7), true).await.unwrap());
            assert_eq!(read(&path), Some(head(7)));
        }
    }
}

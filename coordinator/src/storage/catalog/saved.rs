//! An index of the log in a file, so that a restart need not read the whole log again.
//!
//! The file is a cache that gives no authority. It is ignored unless its checksum holds and the stored
//! tree has its root.

use std::path::{Path, PathBuf};

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::{
    merkle::{Head, root_at},
    number::TreeSize,
};
use quorate_platform::{
    blocking,
    state_file::{Body, Forget, Format, Header},
};
use quorate_store::LeavesView;
use tokio::sync::watch;

use crate::{replica::handle::Handle, signer::HEADS_FOLDER};

/// The largest file that is read.
const BYTES_MAX: u64 = 256 << 20;
/// The file is written after this many new leaves.
const SAVE_LEAVES: u64 = 4_096;

/// The result of a pass over the log's first leaves.
pub(crate) trait LogIndex:
    Clone + BorshSerialize + BorshDeserialize + Send + Sync + 'static
{
    /// The name of its file.
    const FILE: &'static str;
    /// The header of that file.
    const HEADER: Header;

    /// Returns the number of leaves that it covers.
    fn size(&self) -> u64;

    /// Returns whether more leaves wait than are read in one go.
    fn is_behind(&self) -> bool;

    /// Adapts it to the process that has read it from the file.
    fn resumed(&mut self, _now_ms: u64) {}
}

pub(crate) struct IndexFile<T> {
    path: PathBuf,
    /// The index found at the start, until the tree is that large.
    found: Option<(Head, T)>,
    /// The number of leaves in the file.
    size: u64,
}

impl<T: LogIndex> IndexFile<T> {
    /// Reads the file, if there is a usable one.
    pub(crate) fn open(data_dir: &Path) -> Self {
        let path = data_dir.join(HEADS_FOLDER).join(T::FILE);
        Self { found: format().at(&path).read(), path, size: 0 }
    }

    /// Skips to the index found at the start, once the tree shows that it is of this log.
    pub(crate) fn resume(&mut self, handle: &Handle, tell: &watch::Sender<T>) {
        let size = handle.leaves().size();
        let Some((head, mut index)) = self.found.take_if(|(head, _)| head.size <= size) else {
            return;
        };
        let own = handle.leaves().view().ok().and_then(|view| head_at(&view, index.size()));
        if own == Some(head) && index.size() > tell.borrow().size() {
            index.resumed(handle.clock().now_ms());
            self.size = index.size();
            tell.send_replace(index);
        }
    }

    /// Writes the index if it has caught up and enough of it is new.
    pub(crate) async fn save(&mut self, handle: &Handle, tell: &watch::Sender<T>) {
        let is_due = |index: &T| !index.is_behind() && index.size() >= self.size + SAVE_LEAVES;
        if !is_due(&tell.borrow()) {
            return;
        }
        let index = T::clone(&tell.borrow());
        let head = handle.leaves().view().ok().and_then(|view| head_at(&view, index.size()));
        let (Some(head), file) = (head, format().at(&self.path)) else { return };
        self.size = index.size();
        if let Ok(Err(error)) = blocking::run(move || file.write(&(head, index))).await {
            tracing::warn!(%error, "cannot save the index; a restart takes longer");
        }
    }
}

fn head_at(view: &LeavesView, size: u64) -> Option<Head> {
    let size = TreeSize::new(size).ok()?;
    Some(Head { size, root: root_at(view, size).ok()? })
}

pub(crate) const fn format<T: LogIndex>() -> Format<(Head, T), Forget> {
    Format::new(T::FILE, T::HEADER, Body::BORSH, "indexing the whole log").up_to(BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use quorate_world::state_file::assert_frozen;

    use super::{super::Index, *};

    const FROZEN: &[u8] = include_bytes!("../../../../tests/fixtures/saved-state-1/catalog.index");

    #[test]
    fn the_frozen_file_is_read_and_written_the_same() {
        let (head, index) = assert_frozen(&format::<Index>(), FROZEN);
        assert_eq!((head.size.get(), index.size, index.known["east"][&65]), (5_000, 5_000, 129));
        assert_eq!(index.late[&("east".to_owned(), 1)], [4_999]);
    }
}

//! An index of the log in a file, so that a restart need not read the whole log again.
//!
//! The file is a cache that gives no authority. It is ignored unless its checksum holds and the stored
//! tree has its root.

use std::path::{Path, PathBuf};

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::{
    id::Digest,
    merkle::{Head, root_at},
    number::TreeSize,
};
use quorate_platform::{
    blocking,
    file::{self, Replace},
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
    /// The first line of that file.
    const HEADER: &'static [u8];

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
        let bytes = file::read_optional(&path, BYTES_MAX).transpose();
        let found = bytes.and_then(|bytes| {
            let found = bytes.ok().and_then(|bytes| decode::<T>(&bytes));
            if found.is_none() {
                let path = path.display();
                tracing::warn!(%path, "the saved index is unreadable; indexing the whole log");
            }
            found
        });
        Self { path, found, size: 0 }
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
        let (Some(head), path) = (head, self.path.clone()) else { return };
        self.size = index.size();
        let write = move || file::replace(&path, &encode(head, &index)?, Replace::DURABLE);
        if let Ok(Err(error)) = blocking::run(write).await {
            let path = self.path.display();
            tracing::warn!(%path, %error, "cannot save the index; a restart takes longer");
        }
    }
}

fn head_at(view: &LeavesView, size: u64) -> Option<Head> {
    let size = TreeSize::new(size).ok()?;
    Some(Head { size, root: root_at(view, size).ok()? })
}

pub(crate) fn encode<T: LogIndex>(head: Head, index: &T) -> std::io::Result<Vec<u8>> {
    let body = borsh::to_vec(&(head, index))?;
    Ok([T::HEADER, Digest::of(&body).as_bytes(), &body].concat())
}

pub(crate) fn decode<T: LogIndex>(bytes: &[u8]) -> Option<(Head, T)> {
    let (digest, body) = bytes.strip_prefix(T::HEADER)?.split_first_chunk::<32>()?;
    (Digest::of(body).as_bytes() == digest).then(|| borsh::from_slice(body).ok())?
}

#[cfg(test)]
mod tests {
    use super::{super::Index, *};

    const FROZEN: &[u8] = include_bytes!("../../../../tests/fixtures/saved-state-1/catalog.index");

    #[test]
    fn the_frozen_file_is_read_and_written_the_same() {
        let (head, index) = decode::<Index>(FROZEN).unwrap();
        assert_eq!((head.size.get(), index.size, index.known["east"][&65]), (5_000, 5_000, 129));
        assert_eq!(index.late[&("east".to_owned(), 1)], [4_999]);
        assert_eq!(encode(head, &index).unwrap(), FROZEN);
    }

    #[test]
    fn a_changed_or_missing_byte_is_noticed() {
        for at in 0..FROZEN.len() {
            let mut changed = FROZEN.to_vec();
            changed[at] ^= 1;
            assert!(
                decode::<Index>(&changed).is_none() && decode::<Index>(&FROZEN[..at]).is_none(),
                "byte {at}"
            );
        }
    }
}

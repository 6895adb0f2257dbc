//! When this agent first saw certified each amendment that shortened a max-age.
//!
//! A charter leaf carries no time, so only a head's cosignatures show when gates stopped getting heads of
//! the former charter. The times are stored after the pinned history, and only if there are any.

use std::collections::BTreeMap;

use quorate_attest::head::VerifiedHead;
use quorate_attest::history::History;
use quorate_attest::log_time::CosignTime;
use quorate_attest::number::LeafIndex;

const HEADER: &[u8] = b"quorate-amendments/v1\n";

/// POSIX seconds by which each amendment, by its leaf, was certified.
#[derive(Debug, Clone, Default)]
pub(super) struct Amendments(BTreeMap<LeafIndex, u64>);

impl Amendments {
    /// Takes the time of a verified head of `history` for the amendments that have none yet.
    pub(super) fn note(&mut self, history: &History, head: &VerifiedHead) {
        let ages = history.charter().cluster.iter().flat_map(|it| history.former_ages(&it.name));
        let since = |leaf| self.0.get(&leaf).copied().unwrap_or_else(|| head.known_by().get());
        self.0 = ages.map(|former| (former.amendment, since(former.amendment))).collect();
    }

    pub(super) fn certified(&self, amendment: LeafIndex) -> Option<CosignTime> {
        CosignTime::new(*self.0.get(&amendment)?).ok()
    }

    /// Appends the stored form to `bytes`.
    pub(super) fn write(&self, bytes: &mut Vec<u8>) -> std::io::Result<()> {
        if self.0.is_empty() {
            return Ok(());
        }
        bytes.extend(HEADER);
        borsh::to_writer(bytes, &self.0)
    }

    /// Reads what [`Self::write`] appended.
    pub(super) fn read(bytes: &[u8]) -> std::io::Result<Self> {
        match bytes.strip_prefix(HEADER) {
            Some(times) => borsh::from_slice(times).map(Self),
            None if bytes.is_empty() => Ok(Self::default()),
            None => Err(std::io::ErrorKind::InvalidData.into()),
        }
    }
}

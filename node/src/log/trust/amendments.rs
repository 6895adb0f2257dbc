//! When this agent first saw certified each amendment that shortened a max-age and, under rules version
//! 3, the newest one.
//!
//! A charter leaf carries no time, so only a head's cosignatures show when gates stopped getting heads of
//! the former charter. The times are stored after the pinned history, and only if there are any.

use std::collections::BTreeMap;

use borsh::BorshDeserialize;
use quorate_attest::head::VerifiedHead;
use quorate_attest::history::History;
use quorate_attest::id::CharterId;
use quorate_attest::log_time::CosignTime;
use quorate_attest::number::{Epoch, LeafIndex};

use super::section;

const HEADER: &[u8] = b"quorate-amendments/v1\n";
const NEWEST_HEADER: &[u8] = b"quorate-newest-amendment/v1\n";

/// POSIX seconds by which amendments were certified.
#[derive(Debug, Clone, Default)]
pub(super) struct Amendments {
    /// Those that shortened a max-age, by their leaves.
    shortening: BTreeMap<LeafIndex, u64>,
    newest: Option<(CharterId, u64)>,
}

impl Amendments {
    /// Takes the time of a verified head of `history` for the amendments that have none yet.
    pub(super) fn note(&mut self, history: &History, head: &VerifiedHead) {
        let ages = history.charter().cluster.iter().flat_map(|it| history.former_ages(&it.name));
        let seen = head.known_by().get();
        let since = |leaf| self.shortening.get(&leaf).copied().unwrap_or(seen);
        self.shortening = ages.map(|former| (former.amendment, since(former.amendment))).collect();
        let id = history.charter_id();
        let newest = self.newest.filter(|(known, _)| *known == id).unwrap_or((id, seen));
        let is_tracked = history.charter().is_v3() && history.epoch() > Epoch::MIN;
        self.newest = is_tracked.then_some(newest);
    }

    /// Returns when the charter in force was certified, unless it is the founding one.
    pub(super) fn newest(&self) -> Option<CosignTime> {
        CosignTime::new(self.newest?.1).ok()
    }

    pub(super) fn certified(&self, amendment: LeafIndex) -> Option<CosignTime> {
        CosignTime::new(*self.shortening.get(&amendment)?).ok()
    }

    /// Appends the stored form to `bytes`.
    pub(super) fn write(&self, bytes: &mut Vec<u8>) -> std::io::Result<()> {
        if let Some(newest) = &self.newest {
            bytes.extend(NEWEST_HEADER);
            borsh::to_writer(&mut *bytes, newest)?;
        }
        section::write(bytes, HEADER, &self.shortening)
    }

    /// Reads what [`Self::write`] appended.
    pub(super) fn read(mut bytes: &[u8]) -> std::io::Result<Self> {
        let mut newest = None;
        if let Some(rest) = bytes.strip_prefix(NEWEST_HEADER) {
            bytes = rest;
            newest = Some(BorshDeserialize::deserialize(&mut bytes)?);
        }
        let shortening = section::read(&mut bytes, HEADER)?;
        if !bytes.is_empty() {
            return Err(std::io::ErrorKind::InvalidData.into());
        }
        Ok(Self { shortening, newest })
    }
}

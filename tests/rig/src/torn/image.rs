//! One simulated file: its durable bytes and its unsynced writes.

use super::Chance;

/// The unit of atomic writes.
pub(super) const SECTOR: usize = 512;

/// A write that no sync has made durable yet.
#[derive(Debug, Clone)]
pub(super) enum UnsyncedWrite {
    Length(usize),
    Write(usize, Vec<u8>),
}

impl UnsyncedWrite {
    pub(super) fn apply(&self, bytes: &mut Vec<u8>) {
        match self {
            UnsyncedWrite::Length(length) => bytes.resize(*length, 0),
            UnsyncedWrite::Write(offset, data) => overwrite(bytes, *offset, data),
        }
    }

    /// Applies each sector with probability `keep_percent`; returns how many were lost. A file that
    /// grew keeps its length: what was not written there reads as zeros.
    fn tear(&self, bytes: &mut Vec<u8>, chance: &mut Chance, keep_percent: u64) -> u64 {
        match self {
            UnsyncedWrite::Length(length) => {
                if *length >= bytes.len() || chance.percent(keep_percent) {
                    bytes.resize(*length, 0);
                }
                0
            }
            UnsyncedWrite::Write(offset, data) => {
                let end = offset + data.len();
                if end > bytes.len() {
                    bytes.resize(end, 0);
                }
                let mut lost = 0;
                for (number, sector) in data.chunks(SECTOR).enumerate() {
                    if chance.percent(keep_percent) {
                        overwrite(bytes, offset + number * SECTOR, sector);
                    } else {
                        lost += 1;
                    }
                }
                lost
            }
        }
    }
}

fn overwrite(bytes: &mut Vec<u8>, offset: usize, data: &[u8]) {
    let end = offset + data.len();
    if end > bytes.len() {
        bytes.resize(end, 0);
    }
    bytes[offset..end].copy_from_slice(data);
}

/// The durable bytes of a file and what waits for its next sync.
#[derive(Debug, Clone, Default)]
pub(super) struct Image {
    pub(super) durable: Vec<u8>,
    pub(super) pending: Vec<UnsyncedWrite>,
}

impl Image {
    /// Makes all pending writes durable.
    pub(super) fn sync(&mut self) {
        for pending in std::mem::take(&mut self.pending) {
            pending.apply(&mut self.durable);
        }
    }

    /// Keeps a random part of the pending writes. Returns the number of lost sectors.
    pub(super) fn tear(&mut self, chance: &mut Chance, keep_percent: u64) -> u64 {
        let waiting = std::mem::take(&mut self.pending);
        waiting.iter().map(|pending| pending.tear(&mut self.durable, chance, keep_percent)).sum()
    }
}

//! Looks up single keys in a LevelDB folder. It takes no lock and writes nothing.
//!
//! The manifest lists the live tables. neo-go writes only by transactions, which go straight into new
//! tables, so the journal must be empty.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use quorate_member::bolt::damaged;
use quorate_member::crc::crc32c;
use quorate_platform::file;

/// The size of a block of the manifest, and of the header of a record's part in it.
const LOG_BLOCK: u64 = 32 << 10;
const LOG_HEADER: usize = 7;
/// The largest record of the manifest, and the largest block of a table.
const BYTES_MAX: usize = 64 << 20;
const FOOTER: usize = 48;
const MAGIC: u64 = 0xDB47_7524_8B80_FB57;
/// The length of the sequence number and type that follow each stored key.
const SUFFIX: usize = 8;

type Entry = (Vec<u8>, Vec<u8>);

/// The live tables by level and number, each with its lowest and its highest key.
pub(super) struct LevelDb {
    folder: PathBuf,
    tables: BTreeMap<(usize, usize), (Vec<u8>, Vec<u8>)>,
    journal: usize,
}

impl LevelDb {
    pub(super) fn open(folder: &Path) -> io::Result<Self> {
        let mut found = Self { folder: folder.to_owned(), tables: BTreeMap::new(), journal: 0 };
        let name = file::read_text(folder.join("CURRENT"), file::TEXT_BYTES_MAX)?;
        let manifest = File::open(folder.join(name.trim_end()))?;
        let (mut block, mut record) = (Vec::new(), Vec::new());
        while (&manifest).take(LOG_BLOCK).read_to_end(&mut block)? > 0 {
            let mut rest = block.as_slice();
            while let Some(&[a, b, c, d, low, high, kind]) = rest.first_chunk::<LOG_HEADER>() {
                let end = LOG_HEADER + usize::from(u16::from_le_bytes([low, high]));
                // A crash may have cut the last record off, which then never took effect.
                let Some((part, more)) = rest.split_at_checked(end) else { break };
                check([a, b, c, d], &part[LOG_HEADER - 1..])?;
                // The kinds are: whole, first, middle and last.
                if kind <= 2 {
                    record.clear();
                }
                record.extend(&part[LOG_HEADER..]);
                if record.len() > BYTES_MAX {
                    return Err(damaged("a record of its manifest is too long"));
                }
                if kind == 1 || kind == 4 {
                    found.apply(&record).ok_or_else(|| damaged("its manifest is unreadable"))?;
                }
                rest = more;
            }
            block.clear();
        }
        for entry in std::fs::read_dir(folder)? {
            let entry = entry?;
            let number =
                entry.file_name().to_str().and_then(|it| it.strip_suffix(".log")?.parse().ok());
            if number >= Some(found.journal) && entry.metadata()?.len() > 0 {
                return Err(io::Error::other("its journal holds writes; start the node once"));
            }
        }
        Ok(found)
    }

    /// Applies one record of the manifest.
    fn apply(&mut self, mut record: &[u8]) -> Option<()> {
        let rest = &mut record;
        while !rest.is_empty() {
            match number(rest)? {
                1 => _ = string(rest)?,
                2 => self.journal = number(rest)?,
                3 | 4 | 9 => _ = number(rest)?,
                5 => _ = (number(rest)?, string(rest)?),
                6 => drop(self.tables.remove(&(number(rest)?, number(rest)?))),
                7 => {
                    let (table, _size) = ((number(rest)?, number(rest)?), number(rest)?);
                    let (lowest, highest) = (split(string(rest)?)?.0, split(string(rest)?)?.0);
                    self.tables.insert(table, (lowest.to_vec(), highest.to_vec()));
                }
                _ => return None,
            }
        }
        Some(())
    }

    /// Returns the newest value of `key`.
    pub(super) fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        let mut newest = None;
        for ((_, number), (lowest, highest)) in &self.tables {
            if (lowest.as_slice()..=highest.as_slice()).contains(&key) {
                let open = |ending| File::open(self.folder.join(format!("{number:06}.{ending}")));
                newest = newest.max(find(&open("ldb").or_else(|_| open("sst"))?, key)?);
            }
        }
        // The lowest byte is 0 for a deletion.
        Ok(newest.filter(|(suffix, _)| suffix & 0xFF != 0).map(|(_, value)| value))
    }
}

/// Returns the newest entry for `key` in a table, with its suffix.
fn find(table: &File, key: &[u8]) -> io::Result<Option<(u64, Vec<u8>)>> {
    let mut footer = [0; FOOTER];
    table.read_exact_at(&mut footer, table.metadata()?.len().saturating_sub(FOOTER as u64))?;
    let mut rest = footer.strip_suffix(&MAGIC.to_le_bytes()).ok_or_else(unreadable)?;
    number(&mut rest).and(number(&mut rest)).ok_or_else(unreadable)?;
    let is_reached = |entry: &Entry| split(&entry.0).is_none_or(|(found, _)| found >= key);
    // An entry of the index is at least the last key of its block.
    for (_, handle) in block(table, rest)?.into_iter().filter(is_reached) {
        if let Some((stored, value)) = block(table, &handle)?.into_iter().find(is_reached) {
            let (found, suffix) = split(&stored).ok_or_else(unreadable)?;
            return Ok((found == key).then_some((suffix, value)));
        }
    }
    Ok(None)
}

/// Reads the entries of the block whose offset and length are in `handle`.
fn block(table: &File, mut handle: &[u8]) -> io::Result<Vec<Entry>> {
    let place = number(&mut handle).zip(number(&mut handle));
    let (offset, length) = place.filter(|it| it.1 <= BYTES_MAX).ok_or_else(unreadable)?;
    let mut bytes = vec![0; length + 5];
    table.read_exact_at(&mut bytes, offset as u64)?;
    let (checked, sum) = bytes.split_last_chunk().ok_or_else(unreadable)?;
    check(*sum, checked)?;
    let entries = match checked.split_last() {
        Some((0, plain)) => entries(plain),
        Some((1, compressed)) => snappy(compressed).and_then(|plain| entries(&plain)),
        Some(_) | None => None,
    };
    entries.ok_or_else(unreadable)
}

/// Parses a block. Each key shares a prefix with the one before, and a list of offsets ends the block.
fn entries(block: &[u8]) -> Option<Vec<Entry>> {
    let (rest, count) = block.split_last_chunk()?;
    let offsets = (u32::from_le_bytes(*count) as usize).checked_mul(4)?;
    let mut rest = rest.get(..rest.len().checked_sub(offsets)?)?;
    let (mut key, mut entries) = (Vec::new(), Vec::new());
    while !rest.is_empty() {
        let (shared, own, length) = (number(&mut rest)?, number(&mut rest)?, number(&mut rest)?);
        key.truncate(shared);
        key.extend(rest.split_off(..own)?);
        entries.push((key.clone(), rest.split_off(..length)?.to_vec()));
    }
    Some(entries)
}

/// Decompresses Snappy's block format, a sequence of literals and of copies of earlier output.
fn snappy(mut input: &[u8]) -> Option<Vec<u8>> {
    let rest = &mut input;
    let total = number(rest).filter(|total| *total <= BYTES_MAX)?;
    let mut output = Vec::with_capacity(total);
    while let Some(tag) = rest.split_off_first().map(|tag| usize::from(*tag)) {
        let mut take = |count: usize| {
            Some(rest.split_off(..count)?.iter().rfold(0, |sum, it| sum << 8 | usize::from(*it)))
        };
        let (length, distance) = match (tag & 3, tag >> 2) {
            (0, short @ ..60) => (short + 1, None),
            (0, long) => (take(long - 59)?.checked_add(1)?, None),
            (1, bits) => (4 + (bits & 7), Some((bits >> 3) << 8 | take(1)?)),
            (2, bits) => (bits + 1, Some(take(2)?)),
            (_, bits) => (bits + 1, Some(take(4)?)),
        };
        if length > total - output.len() {
            return None;
        }
        let Some(distance) = distance else {
            output.extend(rest.split_off(..length)?);
            continue;
        };
        // A copy may overlap its own output.
        for _ in 0..length {
            output.push(*output.get(output.len().checked_sub(distance)?)?);
        }
    }
    (output.len() == total).then_some(output)
}

/// Compares a stored checksum, which LevelDB rotates and offsets.
fn check(stored: [u8; 4], bytes: &[u8]) -> io::Result<()> {
    let masked = crc32c(0, bytes).rotate_right(15).wrapping_add(0xA282_EAD8);
    (masked == u32::from_le_bytes(stored))
        .then_some(())
        .ok_or_else(|| damaged("a checksum differs"))
}

fn unreadable() -> io::Error {
    damaged("a table is unreadable")
}

/// Splits a stored key into the user's key and the suffix, which is greater for a newer write.
fn split(stored: &[u8]) -> Option<(&[u8], u64)> {
    stored.split_last_chunk::<SUFFIX>().map(|(key, suffix)| (key, u64::from_le_bytes(*suffix)))
}

fn number(rest: &mut &[u8]) -> Option<usize> {
    prost::decode_length_delimiter(rest).ok()
}

fn string<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = number(rest)?;
    rest.split_off(..length)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snappy_copies_may_overlap_and_never_reach_outside_the_output() {
        assert_eq!(snappy(b"\x0B\x04ab\x09\x02\x0A\x08\x00").unwrap(), b"abababababa");
        assert_eq!(snappy(b"\x02\xF0\x01ab").unwrap(), b"ab");
        for wrong in
            [&b"\x06\x04ab\x01\x03"[..], b"\x06\x04ab\x01\x00", b"\x03\x04ab", b"\x01\x04ab"]
        {
            assert_eq!(snappy(wrong), None, "{wrong:?}");
        }
    }
}

//! Finds the end of the last complete record in `pg_wal`, and the timeline's ancestors.
//!
//! PostgreSQL has no function for it: a restarted standby knows only what it has replayed, and a
//! received position may lie inside a record. Each page states its own address, which a recycled or
//! unwritten page does not, so binary searches need only a few dozen reads.

use std::collections::BTreeMap;
use std::path::PathBuf;

use quorate_attest::id::Word;
use quorate_attest::reading::Fork;

use super::disk;
use super::session::Session;

/// The lengths of a page's header, and of that of a segment's first page.
const HEADER: u64 = 24;
const LONG_HEADER: u64 = 40;
const RECORD_HEADER: u64 = 24;
/// The length of a checkpoint record, and that of one with a further field.
const CHECKPOINT_LENGTHS: [u64; 2] = [114, 122];
/// More than the longest record with its pages' headers.
const RECORD_SPAN_MAX: u64 = 1 << 31;
const HISTORY_BYTES_MAX: u64 = 1 << 20;

/// The files of one `pg_wal`.
pub(super) enum WalFiles<'a> {
    Folder(PathBuf),
    Server(&'a mut Session),
    #[cfg(test)]
    Fake(tests::Fake),
}

impl WalFiles<'_> {
    async fn names(&mut self) -> Result<Vec<String>, String> {
        match self {
            Self::Folder(folder) => {
                let names = disk::at(folder, disk::names).await?;
                Ok(names.into_iter().filter_map(|name| name.into_string().ok()).collect())
            }
            Self::Server(session) => session.wal_names().await,
            #[cfg(test)]
            Self::Fake(fake) => Ok(fake.names()),
        }
    }

    /// Reads at most `length` bytes. A missing file is empty.
    async fn read(&mut self, name: &str, offset: u64, length: u64) -> Result<Vec<u8>, String> {
        match self {
            Self::Folder(folder) => {
                disk::at(&folder.join(name), move |path| disk::read_part(path, offset, length))
                    .await
            }
            Self::Server(session) => session.read_wal(name, offset, length).await,
            #[cfg(test)]
            Self::Fake(fake) => Ok(fake.read(name, offset, length)),
        }
    }
}

/// The end of a server's WAL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct WalEnd {
    pub(super) system: u64,
    pub(super) timeline: u32,
    pub(super) position: u64,
    /// Whether the last record is the checkpoint of an orderly shutdown.
    pub(super) is_shutdown: bool,
}

/// Returns the name of a timeline's history in readings.
pub(super) fn history(system: u64, timeline: u32) -> Option<Word> {
    format!("{system}-{timeline}").parse().ok()
}

/// Reads the ancestors of `timeline`, oldest first.
pub(super) async fn forks(
    files: &mut WalFiles<'_>,
    system: u64,
    timeline: u32,
) -> Result<Vec<Fork>, String> {
    if timeline == 1 {
        return Ok(Vec::new());
    }
    let text = files.read(&format!("{timeline:08X}.history"), 0, HISTORY_BYTES_MAX).await?;
    let fork = |line: &str| {
        let mut words = line.split_whitespace();
        let parent = history(system, words.next()?.parse().ok()?)?;
        let (high, low) = words.next()?.split_once('/')?;
        let half = |text| u32::from_str_radix(text, 16).ok().map(u64::from);
        Some(Fork::new(parent, half(high)? << 32 | half(low)?))
    };
    Ok(String::from_utf8_lossy(&text).lines().filter_map(fork).collect())
}

/// Finds the end of the WAL on the newest timeline that has any.
pub(super) async fn end(files: &mut WalFiles<'_>) -> Result<WalEnd, String> {
    let mut segments: Vec<_> =
        files.names().await?.into_iter().filter_map(Segment::named).collect();
    segments.sort_by(|one, other| one.name.cmp(&other.name));
    while let Some(newest) = segments.last() {
        let header = files.read(&newest.name, 0, LONG_HEADER).await?;
        let (size, page) = (number::<4>(&header, 32), number::<4>(&header, 36));
        let is_sane = size.is_power_of_two() && page.is_power_of_two() && page >= 1024;
        if is_sane && size > page && newest.start(size) == Some(number::<8>(&header, 8)) {
            let (system, timeline) = (number::<8>(&header, 24), newest.timeline);
            // A later timeline's copy of a segment replaces an earlier one's.
            let names = segments.into_iter().filter_map(|it| Some((it.start(size)?, it.name)));
            let mut wal = Wal { files, names: names.collect(), size, page };
            let position = wal.end_in(number::<8>(&header, 8)).await?;
            let is_shutdown = wal.is_shutdown(position).await?;
            return Ok(WalEnd { system, timeline, position, is_shutdown });
        }
        segments.pop();
    }
    Err("pg_wal holds no WAL segment".to_owned())
}

/// Reads a little-endian number of `N` bytes; zero beyond the end.
pub(super) fn number<const N: usize>(bytes: &[u8], offset: u64) -> u64 {
    let field = usize::try_from(offset).ok().and_then(|at| bytes.get(at..)?.get(..N));
    field.unwrap_or_default().iter().rev().fold(0, |sum, byte| sum << 8 | u64::from(*byte))
}

struct Segment {
    name: String,
    timeline: u32,
    high: u32,
    low: u32,
}

impl Segment {
    fn named(name: String) -> Option<Self> {
        let part = |at: usize| u32::from_str_radix(name.get(at..at + 8)?, 16).ok();
        let (timeline, high, low) = (part(0)?, part(8)?, part(16)?);
        (name.len() == 24).then_some(Self { name, timeline, high, low })
    }

    /// Returns its first address, which is far enough from the end of `u64` for sums.
    fn start(&self, size: u64) -> Option<u64> {
        let start = (u64::from(self.high) << 32).checked_add(u64::from(self.low) * size)?;
        (start < 1 << 63).then_some(start)
    }
}

struct Wal<'a, 's> {
    files: &'a mut WalFiles<'s>,
    /// The segments by their first address.
    names: BTreeMap<u64, String>,
    size: u64,
    page: u64,
}

impl Wal<'_, '_> {
    /// Reads the first `length` bytes of the page at `address`, if it has been written.
    async fn read(&mut self, address: u64, length: u64) -> Result<Option<Vec<u8>>, String> {
        let offset = address % self.size;
        let Some(name) = self.names.get(&(address - offset)) else { return Ok(None) };
        let bytes = self.files.read(name, offset, length).await?;
        Ok((address != 0 && number::<8>(&bytes, 8) == address).then_some(bytes))
    }

    fn header(&self, page: u64) -> u64 {
        if page.is_multiple_of(self.size) { LONG_HEADER } else { HEADER }
    }

    /// Counts the bytes before `address` that are not in a page's header.
    fn payload(&self, address: u64) -> u64 {
        let long = address.div_ceil(self.size) * (LONG_HEADER - HEADER);
        address.saturating_sub(address.div_ceil(self.page) * HEADER + long)
    }

    /// Finds the end of the last complete record, given the last segment that has been written.
    async fn end_in(&mut self, segment: u64) -> Result<u64, String> {
        let (mut last, mut beyond) = (segment, segment + self.size);
        while beyond - last > self.page {
            let middle = last + (beyond - last) / self.page / 2 * self.page;
            *(if self.read(middle, HEADER).await?.is_some() { &mut last } else { &mut beyond }) =
                middle;
        }
        // The last pages may hold only the middle of a record whose end never arrived.
        let end = last + self.page;
        if self.is_unfinished(last, end).await? {
            (last, beyond) = (last.saturating_sub(RECORD_SPAN_MAX), last);
            while beyond - last > self.page {
                let middle = last + (beyond - last) / self.page / 2 * self.page;
                *(if self.is_unfinished(middle, end).await? { &mut beyond } else { &mut last }) =
                    middle;
            }
        }
        self.end_on(last).await
    }

    /// Returns whether the record that ends at `end` is a shutdown checkpoint. It may span two pages.
    async fn is_shutdown(&mut self, end: u64) -> Result<bool, String> {
        let (last, mut payload) = (end.saturating_sub(1) / self.page * self.page, Vec::new());
        for page in [last.saturating_sub(self.page), last] {
            let bytes = self.read(page, self.page.min(end - page)).await?.unwrap_or_default();
            payload.extend(bytes.into_iter().skip(usize::try_from(self.header(page)).unwrap_or(0)));
        }
        Ok(CHECKPOINT_LENGTHS.into_iter().any(|length| {
            let start = (payload.len() as u64).checked_sub(length.next_multiple_of(8));
            // It has no transaction, is XLOG's record 0, and consists of one short piece of data.
            start.is_some_and(|start| {
                number::<8>(&payload, start) == length
                    && number::<2>(&payload, start + 16) & 0xFFF0 == 0
                    && number::<2>(&payload, start + RECORD_HEADER) == (length - 26) << 8 | 0xFF
            })
        }))
    }

    /// Returns whether `page` continues a record that reaches beyond `end`.
    async fn is_unfinished(&mut self, page: u64, end: u64) -> Result<bool, String> {
        let rest = self.read(page, HEADER).await?.map_or(0, |header| number::<4>(&header, 16));
        Ok(self.payload(page) + rest > self.payload(end))
    }

    /// Returns the end of the last record that ends on `page`.
    async fn end_on(&mut self, page: u64) -> Result<u64, String> {
        let bytes = self.read(page, self.page).await?.ok_or("a WAL segment is missing")?;
        let (header, rest) = (self.header(page), number::<4>(&bytes, 16));
        let (mut offset, mut previous) = (header + rest.next_multiple_of(8), None);
        loop {
            let (length, link) = (number::<4>(&bytes, offset), number::<8>(&bytes, offset + 8));
            // In a recycled segment, older records follow the end.
            let is_whole = length >= RECORD_HEADER
                && offset + length <= self.page
                && match previous {
                    Some(previous) => link == previous,
                    None => self.precedes(link, page + offset).await?,
                };
            if !is_whole {
                return Ok(if offset == header { page } else { page + offset });
            }
            // The resource manager XLOG's record SWITCH takes the rest of its segment.
            if number::<2>(&bytes, offset + 16) & 0xFFF0 == 0x0040 {
                return Ok((page + offset).next_multiple_of(self.size));
            }
            previous = Some(page + offset);
            offset += length.next_multiple_of(8);
        }
    }

    /// Returns whether the record at `link` is the one before `address`.
    async fn precedes(&mut self, link: u64, address: u64) -> Result<bool, String> {
        // The very first record has none before it.
        if link == 0 {
            return Ok(address == self.size + LONG_HEADER);
        }
        if link >= address {
            return Ok(false);
        }
        // A segment is recycled as the next but one at the earliest.
        if link / self.size + 1 >= address / self.size && link >= self.size {
            return Ok(true);
        }
        let page = self.read(link - link % self.page, self.page).await?.unwrap_or_default();
        let length = number::<4>(&page, link % self.page).next_multiple_of(8);
        Ok(self.payload(link) + length == self.payload(address))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: usize = 1024;
    const SIZE: usize = 4 * PAGE;

    /// A fake `pg_wal` of timeline 1, as one run of bytes.
    pub(in super::super) struct Fake(Vec<u8>);

    impl Fake {
        pub(super) fn names(&self) -> Vec<String> {
            (1..self.0.len() / SIZE).map(|at| format!("00000001{at:016X}")).collect()
        }

        pub(super) fn read(&self, name: &str, offset: u64, length: u64) -> Vec<u8> {
            let segment = usize::from_str_radix(&name[16..], 16).unwrap();
            let from = segment * SIZE + usize::try_from(offset).unwrap();
            self.0[from..][..usize::try_from(length).unwrap()].to_vec()
        }
    }

    /// Writes records of these lengths from the first segment on, and returns the ends of all.
    fn write(lengths: impl Iterator<Item = usize>) -> (Vec<u8>, Vec<usize>) {
        let (mut wal, mut ends, mut previous) = (vec![0; SIZE], Vec::new(), 0);
        for length in lengths {
            let mut record = vec![0xAB; length.next_multiple_of(8)];
            record[..8].copy_from_slice(&length.to_le_bytes());
            record[8..16].copy_from_slice(&usize::to_le_bytes(previous));
            if length == 114 {
                record[16..26].copy_from_slice(&[0, 0, 0, 0, 1, 2, 3, 4, 0xFF, 88]);
            }
            for (at, word) in record.chunks(8).enumerate() {
                let address = wal.len();
                if address.is_multiple_of(PAGE) {
                    let rest = if at == 0 { 0 } else { length - at * 8 };
                    let fields = [0, address, rest, 7, PAGE << 32 | SIZE];
                    let count = if address.is_multiple_of(SIZE) { 5 } else { 3 };
                    wal.extend(fields[..count].iter().flat_map(|it| it.to_le_bytes()));
                }
                previous = if at == 0 { wal.len() } else { previous };
                wal.extend(word);
            }
            ends.push(wal.len());
        }
        (wal, ends)
    }

    #[tokio::test]
    async fn a_shutdown_is_recognised_at_any_offset_but_only_as_the_last_record() {
        for first in (24..SIZE + PAGE).step_by(8) {
            for (lengths, is_shutdown) in [([first, 50, 114], true), ([first, 114, 120], false)] {
                let (mut wal, _) = write(lengths.into_iter());
                wal.resize(wal.len().next_multiple_of(SIZE), 0);
                assert_eq!(
                    end(&mut WalFiles::Fake(Fake(wal))).await.unwrap().is_shutdown,
                    is_shutdown,
                    "{first}"
                );
            }
        }
    }

    #[tokio::test]
    async fn the_end_is_that_of_the_last_complete_record_wherever_the_stream_broke_off() {
        let lengths = || [24, 960, 50, 3 * SIZE, 101, 30, 2000, 700].into_iter().cycle().take(64);
        let (wal, ends) = write(lengths());
        let pages = (SIZE + PAGE..wal.len()).step_by(PAGE);
        for cut in ends.iter().copied().chain(pages) {
            for is_recycled in [false, true] {
                // A recycled segment has the records of the one two before it.
                let old = |at: usize| at.checked_sub(2 * SIZE).and_then(|at| wal.get(at)).copied();
                let rest = (cut..cut.next_multiple_of(SIZE) + SIZE)
                    .map(|at| old(at).filter(|_| is_recycled).unwrap_or(0));
                let mut files =
                    WalFiles::Fake(Fake(wal[..cut].iter().copied().chain(rest).collect()));
                let expected = ends.iter().rfind(|end| **end <= cut).unwrap();
                let found = end(&mut files).await.unwrap();
                assert_eq!((found.position, found.system), (*expected as u64, 7), "{cut}");
            }
        }
    }
}

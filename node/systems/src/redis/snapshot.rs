//! Reads the replication id and offset from the header of an RDB file.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use quorate_attest::reading::data::RUN_HISTORY;
use quorate_attest::reading::{Gap, Reading};

const HEADER_BYTES_MAX: u64 = 4_096;
/// The length of a ping in the replication stream. Every write is longer.
pub(super) const PING_BYTES: u64 = 14;
/// The marks of a field of the header, and of the file's end.
const FIELD: u8 = 0xFA;
const END: u8 = 0xFF;
/// The mark of the end, and the checksum behind it.
const TRAILER_BYTES: u64 = 9;

/// Returns the history and position with which Redis starts on the snapshot at `path`.
pub(super) fn read(path: &Path) -> io::Result<Reading> {
    let file = match File::open(path) {
        Err(missing) if missing.kind() == io::ErrorKind::NotFound => {
            return Ok(Reading::at(path.parent().is_some_and(Path::is_dir).then_some(0)));
        }
        opened => opened?,
    };
    let (mut header, mut last) = (Vec::new(), [0]);
    (&file).take(HEADER_BYTES_MAX).read_to_end(&mut header)?;
    file.read_at(&mut last, file.metadata()?.len().saturating_sub(TRAILER_BYTES))?;
    // A truncated file does not hold what its header says.
    Ok(parse(&header).filter(|_| last == [END]).unwrap_or_default())
}

/// Like [`read`], with an error for operators.
pub(super) fn read_or_explain(path: &Path) -> Result<Reading, String> {
    read(path).map_err(|why| {
        format!("cannot read {}: {why}; let the agent's user read Redis's data", path.display())
    })
}

/// Returns the time at which the snapshot at `path` was begun, in seconds since 1970.
pub(super) fn saved_at(path: &Path) -> Option<u64> {
    let mut header = Vec::new();
    File::open(path).ok()?.take(HEADER_BYTES_MAX).read_to_end(&mut header).ok()?;
    fields(&header)?.0.get("ctime")?.parse().ok()
}

/// Returns the fields of the header, and the bytes after them.
fn fields(header: &[u8]) -> Option<(BTreeMap<String, String>, &[u8])> {
    let mut rest = header.strip_prefix(b"REDIS")?.get(4..)?;
    let mut fields = BTreeMap::new();
    while let Some(field) = rest.strip_prefix(&[FIELD]) {
        rest = field;
        fields.insert(string(&mut rest)?, string(&mut rest)?);
    }
    Some((fields, rest))
}

fn parse(header: &[u8]) -> Option<Reading> {
    let (fields, rest) = fields(header)?;
    if *rest.first()? == END {
        return Some(Reading::at(Some(0)));
    }
    let offset = fields.get("repl-offset")?.parse().ok().filter(|offset| *offset > 0)?;
    let mut reading = Reading::at(Some(offset));
    reading.history = Some(format!("{RUN_HISTORY}{}", fields.get("repl-id")?).parse().ok()?);
    let ping = |history| Gap::new(history, offset, offset.saturating_add(PING_BYTES));
    reading.gap = reading.history.clone().map(ping);
    Some(reading)
}

/// Takes a short string or an integer from the front of `bytes`.
fn string(bytes: &mut &[u8]) -> Option<String> {
    let kind = *bytes.split_off_first()?;
    let mut take = |length: usize| bytes.split_off(..length);
    Some(match kind {
        0..0x40 => String::from_utf8_lossy(take(kind.into())?).into_owned(),
        0xC0 => i8::from_le_bytes(take(1)?.try_into().ok()?).to_string(),
        0xC1 => i16::from_le_bytes(take(2)?.try_into().ok()?).to_string(),
        0xC2 => i32::from_le_bytes(take(4)?.try_into().ok()?).to_string(),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_snapshot_has_a_position() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("dump.rdb");
        assert_eq!(read(&path).unwrap().position, Some(0));
        assert_eq!(read(&root.path().join("lost/dump.rdb")).unwrap().position, None);
        let whole = b"REDIS0010\xFA\x07repl-id\x02ab\xFA\x0Brepl-offset\xC1\xE8\x03\
                      \xFE\x00\x00\x01k\x01v\xFFchecksum";
        for length in 0..=whole.len() {
            std::fs::write(&path, &whole[..length]).unwrap();
            assert_eq!(read(&path).unwrap().position, (length == whole.len()).then_some(1_000));
        }
    }
}

//! Bounded file reads, and checks that a place can be written.
//!
//! Every file that is loaded into memory goes through this module, so that a wrong path is refused
//! by its size. These calls block.

pub mod durable;
mod replace;
pub mod reserve;
mod saved;

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Read, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use encoding_rs::{Encoding, UTF_8};
use rustix::fs::Access;

pub use self::replace::{Replace, create_private, give_to_owner, replace, sync_directory};
pub use self::saved::{tidy_note, tidy_pem};

/// The largest configuration file, playbook, charter or signed statement.
pub const TEXT_BYTES_MAX: u64 = 1 << 20;
/// The largest file of PEM certificates. A system's whole trust store fits.
pub const PEM_BYTES_MAX: u64 = 4 << 20;
/// The largest vote guard: about 400,000 votes.
pub const GUARD_BYTES_MAX: u64 = 256 << 20;
/// The largest file of the operating system, such as a process's environment or the mount table.
pub const SYSTEM_BYTES_MAX: u64 = 16 << 20;
/// The largest file that holds one short value, such as a process id.
pub const LINE_BYTES_MAX: u64 = 4 << 10;

/// Reads a file or pipe of at most `max` bytes. A larger regular file is refused unread.
///
/// # Errors
/// [`ErrorKind::FileTooLarge`], or the operating system's error. Neither names the path.
pub fn read(path: impl AsRef<Path>, max: u64) -> io::Result<Vec<u8>> {
    read_open(&File::open(path)?, max)
}

/// Reads like [`read`], and returns `None` if there is no such file.
pub fn read_optional(path: impl AsRef<Path>, max: u64) -> io::Result<Option<Vec<u8>>> {
    match read(path, max) {
        Err(missing) if missing.kind() == ErrorKind::NotFound => Ok(None),
        read => read.map(Some),
    }
}

/// Reads the rest of an open file of at most `max` bytes.
pub fn read_open(file: &File, max: u64) -> io::Result<Vec<u8>> {
    let metadata = file.metadata()?;
    let length = if metadata.is_file() { metadata.len() } else { 0 };
    if length > max {
        return Err(too_large(max));
    }
    // Allocated once, so that no copy of a secret stays behind in freed memory.
    fill(Vec::with_capacity(usize::try_from(length).unwrap_or(0) + 1), file, max)
}

/// Reads a stream of at most `max` bytes to its end.
pub fn read_from(source: impl Read, max: u64) -> io::Result<Vec<u8>> {
    fill(Vec::new(), source, max)
}

/// Reads a UTF-8 file that a program wrote, exactly as it is.
///
/// # Errors
/// As [`read`], or [`ErrorKind::InvalidData`].
pub fn read_text(path: impl AsRef<Path>, max: u64) -> io::Result<String> {
    String::from_utf8(read(path, max)?).map_err(|why| not_utf8(why.as_bytes()))
}

/// Reads a TOML file that people edit. See [`decode`] and [`tidy`].
pub fn read_edited(path: impl AsRef<Path>, max: u64) -> io::Result<String> {
    decode(&read(path, max)?).map(|text| tidy(&text))
}

/// Repairs what copying and pasting does to TOML: a code fence around the text, carriage returns
/// alone as line ends, and no-break spaces before a line's first string.
///
/// None of these is valid TOML, so a valid file keeps its meaning. Line numbers stay as they are.
#[must_use]
pub fn tidy(text: &str) -> String {
    let lines: Vec<String> = text.split("\r\n").map(|part| part.replace('\r', "\n")).collect();
    let text = lines.join("\r\n");
    let content = text.trim();
    let is_fenced = content.starts_with("```") && content.ends_with("```");
    // Inside a string of several lines, anything is a value.
    if text.contains("\"\"\"") || text.contains("'''") {
        return text;
    }
    let repair = |line: &str| {
        if is_fenced && line.trim_start().starts_with("```") {
            return String::new();
        }
        let (before, rest) = line.split_at(line.find(['"', '\'']).unwrap_or(line.len()));
        before.replace('\u{a0}', " ") + rest
    };
    text.split('\n').map(repair).collect::<Vec<_>>().join("\n")
}

/// Decodes text as editors save it: UTF-8, or UTF-16 with a byte-order mark. The mark is dropped.
///
/// # Errors
/// [`ErrorKind::InvalidData`] for any other encoding, which cannot be told apart safely.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    let (text, is_malformed) = decode_lossy(bytes);
    if is_malformed {
        let is_utf16 = Encoding::for_bom(bytes).is_some_and(|(encoding, _)| encoding != UTF_8);
        let damaged = || invalid("it is damaged UTF-16; save it as UTF-8".to_owned());
        return Err(if is_utf16 { damaged() } else { not_utf8(bytes) });
    }
    // UTF-16 without its mark.
    if text.contains('\0') {
        return Err(invalid("it contains NUL bytes; save it as UTF-8 text".to_owned()));
    }
    Ok(text)
}

/// Decodes like [`decode`], but replaces what is malformed, and also returns whether anything was.
///
/// Alone, it suits files whose comments may be in a legacy encoding: PEM, and another program's settings.
#[must_use]
pub fn decode_lossy(bytes: &[u8]) -> (String, bool) {
    let (text, _, is_malformed) = UTF_8.decode(bytes);
    let mut text = text.into_owned();
    // A tool that converts a file may put its own mark before the one that was there.
    let marks = text.len() - text.trim_start_matches('\u{feff}').len();
    text.replace_range(..marks, "");
    (text, is_malformed)
}

/// Checks that `directory` accepts a new file: writes one block, fsyncs it, and removes it.
///
/// # Errors
/// The directory is missing, read-only, full or forbidden.
pub fn check_writable(directory: &Path) -> io::Result<()> {
    let path = directory.join(format!(".quorate-probe-{}", uuid::Uuid::new_v4().simple()));
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?;
    // Removed first, so that a crash leaves nothing behind.
    fs::remove_file(&path)?;
    file.write_all(&[0x5a; 4096])?;
    file.sync_data()
}

/// Checks, without writing, that `directory` can be written or else created with its parents.
///
/// # Errors
/// Its nearest existing ancestor is read-only, forbidden or not a directory.
pub fn check_creatable(directory: &Path) -> io::Result<()> {
    let directory = std::path::absolute(directory)?;
    let existing = directory.ancestors().find(|path| path.exists()).unwrap_or(&directory);
    if !existing.is_dir() {
        return Err(ErrorKind::NotADirectory.into());
    }
    Ok(rustix::fs::access(existing, Access::WRITE_OK | Access::EXEC_OK)?)
}

/// Returns the directory that holds `path`, which is `.` for a bare name.
#[must_use]
pub fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Returns `path` with `suffix` added to its name.
#[must_use]
pub fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

fn fill(mut bytes: Vec<u8>, source: impl Read, max: u64) -> io::Result<Vec<u8>> {
    source.take(max.saturating_add(1)).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > max { Err(too_large(max)) } else { Ok(bytes) }
}

fn not_utf8(bytes: &[u8]) -> io::Error {
    let valid = bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid());
    let line = valid.split('\n').count();
    invalid(format!("line {line} is not UTF-8; save the file as UTF-8"))
}

fn invalid(message: String) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, message)
}

fn too_large(max: u64) -> io::Error {
    let message = format!("has more than {max} bytes; check that the path names the right file");
    io::Error::new(ErrorKind::FileTooLarge, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_decoded_as_editors_save_it_or_refused_with_its_cause() {
        let units = || "\u{feff}a\r\né".encode_utf16();
        let little = Vec::from_iter(units().flat_map(u16::to_le_bytes));
        let big = Vec::from_iter(units().flat_map(u16::to_be_bytes));
        let (marked, twice) = ("\u{feff}a\r\né", "\u{feff}\u{feff}a\r\né");
        for saved in [&little[..], &big, marked.as_bytes(), twice.as_bytes()] {
            assert_eq!(decode(saved).unwrap(), "a\r\né");
        }
        let refused: [(&[u8], &str); 3] = [
            (b"a\n\xe9", "line 2"),
            (&little[..9], "damaged UTF-16"),
            (&little[2..8], "NUL bytes"),
        ];
        for (saved, cause) in refused {
            assert!(decode(saved).unwrap_err().to_string().contains(cause), "{saved:?}");
        }
    }
}

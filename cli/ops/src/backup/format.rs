//! The backup file: a header, sections with their lengths, and a checksum of all that precedes it.
//!
//! ```text
//! quorate-backup/v1
//! <kind> <length>
//! <length bytes>
//! ...
//! end sha256:<64 hex digits>
//! ```

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::path::{Path, PathBuf};

use quorate_attest::failpoint::Failpoint;
use quorate_attest::id::Digest;
use quorate_platform::file;
use sha2::{Digest as _, Sha256};

use crate::failure::Failure;

const HEADER: &str = "quorate-backup/v1\n";
const HEADER_PREFIX: &str = "quorate-backup/v";
/// The longest header, section line or end line.
const LINE_BYTES_MAX: u64 = 128;
pub(super) const SECTION_BYTES_MAX: u64 = file::PEM_BYTES_MAX;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// A piece of the log export. The pieces precede all other sections.
    Log,
    Record,
    /// Evidence for a ban.
    Evidence,
    /// A coordinator's configuration.
    Config,
    Charter,
    Certificate,
    /// The certificates of the authorities that it trusts.
    Authority,
    /// Its private TLS key.
    TlsKey,
}

impl Kind {
    const ALL: [Self; 8] = [
        Self::Log,
        Self::Record,
        Self::Evidence,
        Self::Config,
        Self::Charter,
        Self::Certificate,
        Self::Authority,
        Self::TlsKey,
    ];

    pub(super) fn word(self) -> &'static str {
        match self {
            Self::Log => "log",
            Self::Record => "record",
            Self::Evidence => "evidence",
            Self::Config => "config",
            Self::Charter => "charter",
            Self::Certificate => "tls-certificate",
            Self::Authority => "tls-ca",
            Self::TlsKey => "tls-key",
        }
    }
}

/// Returns whether `start`, the first bytes of a file, are those of a backup of any format, or of a truncated one.
#[must_use]
pub fn begins(start: &[u8]) -> bool {
    start.starts_with(HEADER_PREFIX.as_bytes()) || HEADER_PREFIX.as_bytes().starts_with(start)
}

/// A writer of one backup.
pub(super) struct Writer<W> {
    out: W,
    hasher: Sha256,
}

impl<W: Write> Writer<W> {
    pub(super) fn start(out: W) -> io::Result<Self> {
        let mut writer = Self { out, hasher: Sha256::new() };
        writer.write(HEADER.as_bytes())?;
        Ok(writer)
    }

    pub(super) fn section(&mut self, kind: Kind, bytes: &[u8]) -> io::Result<()> {
        self.write(format!("{} {}\n", kind.word(), bytes.len()).as_bytes())?;
        self.write(bytes)
    }

    /// Returns the checksum of the bytes written so far.
    pub(super) fn checksum(&self) -> Digest {
        Digest::from_bytes(self.hasher.clone().finalize().into())
    }

    /// Writes the end line.
    pub(super) fn finish(mut self) -> io::Result<()> {
        let line = format!("end {}\n", self.checksum());
        self.out.write_all(line.as_bytes())?;
        self.out.flush()
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.hasher.update(bytes);
        self.out.write_all(bytes)
    }
}

/// One item of a backup.
pub(super) enum Item {
    Section(Kind, Vec<u8>),
    /// The end of the file, whose checksum is correct.
    End(Digest),
}

/// A reader that holds one section at a time.
pub(super) struct Reader<'a> {
    input: BufReader<Box<dyn Read>>,
    path: &'a Path,
    hasher: Sha256,
    /// The bytes read so far.
    pub(super) offset: u64,
    /// The size of the file; 0 for a pipe.
    pub(super) size: u64,
}

impl<'a> Reader<'a> {
    /// Checks the header of `input`, the content of `path`.
    pub(super) fn open(input: Box<dyn Read>, path: &'a Path) -> Result<Self, Failure> {
        let input = BufReader::new(input);
        let size = fs::metadata(path).map_or(0, |metadata| metadata.len());
        let mut reader = Self { input, path, hasher: Sha256::new(), offset: 0, size };
        let line = reader.line()?;
        if line == HEADER.as_bytes() {
            reader.hasher.update(&line);
            return Ok(reader);
        }
        if HEADER.as_bytes().starts_with(&line) {
            return Err(reader.truncated());
        }
        let text = String::from_utf8_lossy(&line);
        let version = text.strip_prefix(HEADER_PREFIX).map(|rest| rest.trim_end().parse::<u32>());
        Err(match version {
            Some(Ok(1)) => refused(path, "its line ends were converted; copy it in binary mode"),
            Some(Ok(version)) => {
                refused(path, format!("it has format {version}, and this program reads format 1"))
                    .help("use the version of quorate that wrote it")
            }
            Some(Err(_)) | None => refused(path, "it is not a Quorate backup")
                .help("name a file from `quorate backup create`, decompressed and decrypted"),
        })
    }

    pub(super) fn next(&mut self) -> Result<Item, Failure> {
        let start = self.offset;
        let line = self.line()?;
        if !line.ends_with(b"\n") && (line.len() as u64) < LINE_BYTES_MAX {
            return Err(self.truncated());
        }
        if line.starts_with(b"end ") {
            return self.end(&line);
        }
        let (kind, length) = section_line(&line)
            .ok_or_else(|| refused(self.path, format!("it is damaged at byte {start}")))?;
        let bytes = file::read_from((&mut self.input).take(length), length)
            .map_err(|error| Failure::file(self.path, error))?;
        self.offset += bytes.len() as u64;
        if (bytes.len() as u64) < length {
            return Err(self.truncated());
        }
        self.hasher.update(&line);
        self.hasher.update(&bytes);
        Ok(Item::Section(kind, bytes))
    }

    fn end(&mut self, line: &[u8]) -> Result<Item, Failure> {
        let checksum = Digest::from_bytes(self.hasher.clone().finalize().into());
        if line != format!("end {checksum}\n").as_bytes() {
            return Err(refused(self.path, "it was changed: its checksum does not match"));
        }
        if !self.line()?.is_empty() {
            return Err(refused(self.path, "it was changed: bytes follow its end"));
        }
        Ok(Item::End(checksum))
    }

    fn line(&mut self) -> Result<Vec<u8>, Failure> {
        let mut line = Vec::new();
        let read = (&mut self.input).take(LINE_BYTES_MAX).read_until(b'\n', &mut line);
        self.offset += read.map_err(|error| Failure::file(self.path, error))? as u64;
        Ok(line)
    }

    fn truncated(&self) -> Failure {
        refused(self.path, format!("it is truncated after {} bytes", self.offset))
    }
}

fn section_line(line: &[u8]) -> Option<(Kind, u64)> {
    let (word, length) = std::str::from_utf8(line).ok()?.strip_suffix('\n')?.split_once(' ')?;
    let kind = Kind::ALL.into_iter().find(|kind| kind.word() == word)?;
    Some((kind, length.parse().ok().filter(|length| *length <= SECTION_BYTES_MAX)?))
}

/// Builds the failure for a backup that cannot be used.
pub(super) fn refused(path: &Path, why: impl std::fmt::Display) -> Failure {
    Failure::unverified(format!("cannot use the backup {}: {why}", path.display()))
        .with("path", path.display())
        .help("use another copy or an earlier backup")
}

/// A private file that is written in pieces, and removed unless it is committed.
pub(super) struct StagedFile {
    pub(super) file: File,
    temporary: PathBuf,
}

impl StagedFile {
    /// Creates the file `temporary`, replacing one that a killed process left behind.
    pub(super) fn create(temporary: PathBuf) -> Result<Self, Failure> {
        drop(fs::remove_file(&temporary));
        let file = file::create_private(&temporary);
        Ok(Self { file: file.map_err(|error| Failure::file(&temporary, error))?, temporary })
    }

    /// Renames the file to `path`, durably.
    pub(super) fn commit(self, path: &Path) -> io::Result<()> {
        self.file.sync_all()?;
        Failpoint::FileToRename.reach();
        fs::rename(&self.temporary, path)?;
        Failpoint::FileRenamed.reach();
        file::sync_directory(file::parent(path))
    }
}

impl Drop for StagedFile {
    fn drop(&mut self) {
        // After a commit there is no such file.
        drop(fs::remove_file(&self.temporary));
    }
}

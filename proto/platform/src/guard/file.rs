//! The format of one vote guard file.
//!
//! One line per question: `question word word word text check`, the text in hex, the check the
//! SHA-256 of the rest. Lines are only appended. A crash in the middle of a line leaves a torn end
//! that was never released; the next writer closes it with a line `torn`. Any other line whose check
//! fails makes the file unusable.
//!
//! The first line holds the length that the file had when a signature was last released, which tells
//! a truncated file from a torn end. It has a fixed width and is rewritten in place. Older programs
//! take it for an ordinary question, and their own files lack it.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

pub(super) use quorate_attest::hex;
use quorate_attest::id::Digest;
use quorate_attest::unhex;

use crate::file::{self, GUARD_BYTES_MAX, reserve};

/// The line that closes a torn end.
const TORN: &str = "torn";
/// The question of the first line.
const LENGTH: &str = "length - - -";

/// One recorded answer.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Entry {
    pub(super) question: String,
    pub(super) text: String,
}

impl Entry {
    /// Returns its line without the check.
    pub(super) fn body(&self) -> String {
        format!("{} {}", self.question, hex(self.text.as_bytes()))
    }

    fn line(&self) -> String {
        let body = self.body();
        format!("{body} {}\n", Digest::of(body.as_bytes()))
    }

    fn parse(line: &str) -> Option<Self> {
        let (body, check) = line.rsplit_once(' ')?;
        (Digest::of(body.as_bytes()).to_string() == check).then_some(())?;
        let (question, text) = body.rsplit_once(' ')?;
        Some(Self { question: question.to_owned(), text: String::from_utf8(unhex(text)?).ok()? })
    }
}

/// The reason why a file cannot be used.
#[derive(Debug)]
pub(super) enum GuardFileFault {
    /// This line, counted from 1, is not what was written.
    Line(usize),
    /// Records are missing, or there are too many to read.
    Incomplete(String),
    /// The operating system refused.
    Io(io::Error),
}

#[derive(Debug)]
pub(super) struct GuardFile {
    pub(super) path: PathBuf,
    pub(super) is_writable: bool,
    /// The device and inode number.
    pub(super) inode: (u64, u64),
    /// The whole lines, with their numbers.
    pub(super) entries: Vec<(usize, Entry)>,
    /// The incomplete lines of a file without a length line. Their signatures may have been released.
    pub(super) fragments: Vec<String>,
    /// Whether the last line is incomplete.
    pub(super) is_torn: bool,
    file: File,
    length: u64,
    /// The value of the length line, if there is one.
    released: Option<u64>,
}

impl GuardFile {
    /// Opens `path` for writing. A missing file is created, and root gives it to the owner of `like`.
    pub(super) fn open(path: &Path, like: &Path) -> io::Result<Self> {
        let open = || OpenOptions::new().read(true).write(true).open(path);
        let file = match open() {
            Err(missing) if missing.kind() == ErrorKind::NotFound => {
                create(path, like)?;
                open()
            }
            opened => opened,
        };
        Self::of(path, file?, true)
    }

    pub(super) fn open_read_only(path: &Path) -> io::Result<Self> {
        Self::of(path, File::open(path)?, false)
    }

    fn of(path: &Path, file: File, is_writable: bool) -> io::Result<Self> {
        let metadata = file.metadata()?;
        Ok(Self {
            path: path.to_owned(),
            is_writable,
            inode: (metadata.dev(), metadata.ino()),
            entries: Vec::new(),
            fragments: Vec::new(),
            is_torn: false,
            file,
            length: 0,
            released: None,
        })
    }

    /// Locks the file until it is dropped, and parses it.
    pub(super) fn load(&mut self) -> Result<(), GuardFileFault> {
        let locked = if self.is_writable { self.file.lock() } else { self.file.lock_shared() };
        let read = locked.and_then(|()| file::read_open(&self.file, GUARD_BYTES_MAX));
        let bytes = read.map_err(|why| {
            if why.kind() == ErrorKind::FileTooLarge {
                too_large()
            } else {
                GuardFileFault::Io(why)
            }
        })?;
        self.length = bytes.len() as u64;
        if bytes.is_empty() {
            return Err(GuardFileFault::Incomplete("it is empty".to_owned()));
        }
        let content = String::from_utf8_lossy(&bytes);
        let mut lines: Vec<&str> = content.split('\n').collect();
        let end = lines.pop().unwrap_or_default();
        for (at, line) in lines.iter().enumerate() {
            match Entry::parse(line) {
                Some(entry) if at == 0 && entry.question == LENGTH => {
                    self.released = Some(entry.text.parse().map_err(|_| GuardFileFault::Line(1))?);
                }
                Some(entry) => self.entries.push((at + 1, entry)),
                None if *line == TORN && at > 0 => {}
                None if lines.get(at + 1) == Some(&TORN) => self.fragments.push((*line).to_owned()),
                None => return Err(GuardFileFault::Line(at + 1)),
            }
        }
        self.is_torn = !end.is_empty();
        if self.is_torn {
            self.fragments.push(end.to_owned());
        }
        let whole = bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at as u64 + 1);
        let lacks_first_line = whole == 0 && (LENGTH.starts_with(end) || end.starts_with(LENGTH));
        if lacks_first_line || self.released.is_some_and(|released| whole < released) {
            return Err(GuardFileFault::Incomplete(format!(
                "it is truncated to {} bytes",
                self.length
            )));
        }
        if self.released.is_some() {
            self.fragments.clear();
        }
        Ok(())
    }

    /// Appends `entries`. They are not durable before [`Self::commit`].
    pub(super) fn append(&mut self, entries: &[&Entry]) -> Result<(), GuardFileFault> {
        if entries.is_empty() {
            return Ok(());
        }
        let mut lines = if self.is_torn { format!("\n{TORN}\n") } else { String::new() };
        lines.extend(entries.iter().map(|entry| entry.line()));
        let length = self.length + lines.len() as u64;
        if length > GUARD_BYTES_MAX {
            return Err(too_large());
        }
        let write = || self.file.write_all_at(lines.as_bytes(), self.length);
        reserve::with_space(&self.path, write).map_err(GuardFileFault::Io)?;
        (self.length, self.is_torn) = (length, false);
        Ok(())
    }

    /// Makes the lines durable, then the file's name, then its length line.
    pub(super) fn commit(&self, sync: fn(&File) -> io::Result<()>) -> io::Result<()> {
        sync(&self.file)?;
        sync(&File::open(file::parent(&self.path))?)?;
        if self.released.is_some_and(|released| released != self.length) && !self.is_torn {
            self.file.write_all_at(length_line(self.length).as_bytes(), 0)?;
            sync(&self.file)?;
        }
        Ok(())
    }
}

fn too_large() -> GuardFileFault {
    GuardFileFault::Incomplete(format!("it has reached the limit of {GUARD_BYTES_MAX} bytes"))
}

fn length_line(length: u64) -> String {
    Entry { question: LENGTH.to_owned(), text: format!("{length:020}") }.line()
}

/// Creates a guard unless there is one. The name appears only after the first line is durable, so
/// neither a crash nor a second process ever finds the file empty.
fn create(path: &Path, like: &Path) -> io::Result<()> {
    let write = |path: &Path| {
        // An agent that reads its key through the group must read this file in the same way.
        let key = fs::metadata(like).ok().filter(fs::Metadata::is_file);
        let mode = 0o600 | key.map_or(0, |key| key.mode() & 0o040);
        let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
        file::give_to_owner(&file, like);
        let line = length_line(length_line(0).len() as u64);
        file.write_all(line.as_bytes()).and_then(|()| file.sync_all())
    };
    let draft = path.with_extension(format!("new-{}", uuid::Uuid::new_v4().simple()));
    let created = write(&draft).and_then(|()| {
        // Some file systems have no hard links.
        fs::hard_link(&draft, path).or_else(|_| write(path))
    });
    // A draft that stays behind holds no record.
    drop(fs::remove_file(&draft));
    match created {
        Err(there) if there.kind() == ErrorKind::AlreadyExists => Ok(()),
        created => created,
    }
}

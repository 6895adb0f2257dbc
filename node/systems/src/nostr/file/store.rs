//! Reads and rewrites the file of a deny list. These calls block.
//!
//! The file is changed in place. nostream watches its inode, as a container's bind mount holds it, so
//! both would miss every change after a rename. Its owner and mode stay that way too. In place, a power
//! cut can tear it, so the old text is first flushed to a copy.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use quorate_member::primitive::ban::Entries;
use quorate_platform::file;

use super::list::Format;

/// About 50,000 keys.
const BYTES_MAX: u64 = 4 << 20;

#[derive(Debug, Clone)]
pub(super) struct Store {
    pub(super) path: PathBuf,
    /// The text before a change. It exists until the relay has loaded that change.
    pub(super) copy: PathBuf,
    pub(super) format: Format,
}

impl Store {
    /// Returns the entries in their order. It needs the right to write, so that `doctor` finds its lack.
    pub(super) fn read(&self) -> Result<Vec<String>, String> {
        self.format.entries(&self.open()?.1)
    }

    /// Adds or removes `entries`, and returns those that have changed.
    pub(super) fn set(&self, entries: &Entries, is_listed: bool) -> Result<Entries, String> {
        let (open, old) = self.open()?;
        let listed = Entries::from_iter(self.format.entries(&old)?);
        let changed = if is_listed { entries - &listed } else { entries & &listed };
        let edit = if is_listed { Format::add } else { Format::remove };
        let new = changed.iter().try_fold(old.clone(), |text, it| edit(&self.format, &text, it))?;
        if new == old {
            return Ok(changed);
        }
        if new.len() as u64 > BYTES_MAX {
            return Err(format!("it would grow past {BYTES_MAX} bytes; remove old entries"));
        }
        let copy = self.copy.display();
        file::durable::replace(&self.copy, old.as_bytes())
            .map_err(|why| format!("cannot keep its old text in {copy}: {why}"))?;
        overwrite(&open, &new).map_err(|why| match overwrite(&open, &old) {
            Ok(()) => format!("cannot write it: {why}; it is unchanged"),
            Err(_) => format!("cannot write it: {why}; put {copy} in its place"),
        })?;
        Ok(changed)
    }

    pub(super) fn is_unfinished(&self) -> bool {
        self.copy.exists()
    }

    pub(super) fn finish(&self) -> Result<(), String> {
        let copy = self.copy.display();
        file::durable::remove(&self.copy).map_err(|why| format!("cannot remove {copy}: {why}"))
    }

    /// Returns the file and its text. The lock makes the changes of several agents take turns.
    fn open(&self) -> Result<(File, String), String> {
        let opened = OpenOptions::new().read(true).write(true).open(&self.path);
        let open = opened.map_err(|why| {
            format!(
                "{why}; it must exist, and the agent must be allowed to write it (under systemd, \
                 also by ReadWritePaths=)"
            )
        })?;
        if !open.metadata().is_ok_and(|it| it.is_file()) {
            return Err("it is not a regular file; correct `file`".to_owned());
        }
        let bytes = open.lock().and_then(|()| file::read_open(&open, BYTES_MAX));
        let text = String::from_utf8(bytes.map_err(|why| why.to_string())?);
        Ok((open, text.map_err(|_| "it is not UTF-8; save it in that encoding")?))
    }
}

/// Replaces the content. Empty lines pad it before and after the one write of the text, so a relay never
/// finds a cut file, and a full disk fails before any text has changed.
fn overwrite(open: &File, text: &str) -> io::Result<()> {
    let before = usize::try_from(open.metadata()?.len()).map_err(io::Error::other)?;
    open.write_all_at("\n".repeat(text.len().saturating_sub(before)).as_bytes(), before as u64)?;
    let padded = text.to_owned() + &"\n".repeat(before.saturating_sub(text.len()));
    open.write_all_at(padded.as_bytes(), 0)?;
    open.set_len(text.len() as u64)?;
    open.sync_all()
}

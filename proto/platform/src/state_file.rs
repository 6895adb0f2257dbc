//! The small files in which a daemon keeps state beside its database.
//!
//! They are not in that database, because the gate must read them while the agent hangs, and some of them must
//! outlive a journal that is lost or restored.
//!
//! A module declares a [`Format`]: the file's name, its header, its body, and what damage means.
//!
//! * A write is atomic and durable, so a reader in another process needs no lock and no running daemon.
//! * Only a missing file means "nothing stored". One that is empty, torn, changed, too large or of a newer
//!   version is damaged. Taken for missing, a torn hold or record of a used permission would open a gate.
//! * The meaning of damage is part of the type, so that no caller can choose another one by accident:
//!   [`Refuse`], [`AssumeSafe`] or [`Forget`].
//!
//! These calls block.

mod header;

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::marker::PhantomData;
use std::path::{Path, PathBuf};
use std::sync::PoisonError;

use borsh::{BorshDeserialize, BorshSerialize};
use serde::Serialize;
use serde::de::DeserializeOwned;

pub use self::header::Header;
use crate::file::{self, durable};

/// Damage is an error, because no value is safe to assume.
#[derive(Debug)]
pub enum Refuse {}

/// Damage is logged, and stands for the most cautious value that the file could have held.
#[derive(Debug)]
pub enum AssumeSafe {}

/// Damage is logged, and counts as a missing file. So does a file that cannot be read.
#[derive(Debug)]
pub enum Forget {}

/// The contents of a file with [`AssumeSafe`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Found<T> {
    /// There is no file.
    Missing,
    /// It holds this value.
    Intact(T),
    /// It may have held any value.
    Damaged,
}

/// The reason why a file gives no value. It reads as a predicate of the file's path.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants and fields")]
pub enum Fault {
    #[error("cannot be read: {0}")]
    Unreadable(io::Error),
    #[error("is empty or damaged")]
    Damaged,
    #[error("has format {found}, and this program reads up to {known}")]
    Newer { found: u32, known: u32 },
}

/// The functions that write a value below the header, and parse it.
#[derive(Debug)]
pub enum Body<T> {
    /// UTF-8.
    Text(fn(&T) -> String, fn(&str) -> Option<T>),
    /// Any bytes.
    Bytes(fn(&T) -> io::Result<Vec<u8>>, fn(&[u8]) -> Option<T>),
}

impl<T: Serialize + DeserializeOwned> Body<T> {
    /// One line of JSON.
    pub const JSON: Self = Self::Bytes(
        |value| Ok((serde_json::to_string(value)? + "\n").into_bytes()),
        |bytes| serde_json::from_slice(bytes).ok(),
    );
}

impl<T: BorshSerialize + BorshDeserialize> Body<T> {
    /// Borsh, with no byte left over.
    pub const BORSH: Self = Self::Bytes(borsh::to_vec, |bytes| borsh::from_slice(bytes).ok());
}

/// One kind of file. It holds a `T`, and `D` says what damage means.
#[derive(Debug)]
pub struct Format<T, D> {
    name: &'static str,
    header: Header,
    body: Body<T>,
    advice: &'static str,
    bytes_max: u64,
    damage: PhantomData<D>,
}

impl<T, D> Format<T, D> {
    /// Declares a file of at most [`file::TEXT_BYTES_MAX`]. `advice` tells an operator what follows from
    /// damage, or what to do about it.
    #[must_use]
    pub const fn new(
        name: &'static str,
        header: Header,
        body: Body<T>,
        advice: &'static str,
    ) -> Self {
        Self { name, header, body, advice, bytes_max: file::TEXT_BYTES_MAX, damage: PhantomData }
    }

    /// Sets the size of the largest file that is written or read.
    #[must_use]
    pub const fn up_to(mut self, bytes_max: u64) -> Self {
        self.bytes_max = bytes_max;
        self
    }

    /// Returns the file of this name in `directory`. It need not exist.
    #[must_use]
    pub fn inside(self, directory: &Path) -> StateFile<T, D> {
        StateFile { path: directory.join(self.name), format: self }
    }

    /// Returns the file at `path`, whatever its name.
    #[must_use]
    pub fn at(self, path: &Path) -> StateFile<T, D> {
        StateFile { path: path.to_owned(), format: self }
    }

    /// Returns the bytes of a file that holds `value`, in the newest version.
    pub fn encode(&self, value: &T) -> io::Result<Vec<u8>> {
        self.encode_as(self.header.version(), value)
    }

    fn encode_as(&self, version: u32, value: &T) -> io::Result<Vec<u8>> {
        let body = match self.body {
            Body::Text(write, _) => write(value).into_bytes(),
            Body::Bytes(write, _) => write(value)?,
        };
        Ok(self.header.wrap(version, &body))
    }

    /// Parses the bytes of a file.
    pub fn decode(&self, bytes: &[u8]) -> Result<T, Fault> {
        let body = self.header.body_of(bytes)?;
        let value = match self.body {
            Body::Text(_, parse) => str::from_utf8(body).ok().and_then(parse),
            Body::Bytes(_, parse) => parse(body),
        };
        value.ok_or(Fault::Damaged)
    }
}

/// A file of a [`Format`]. It keeps nothing in memory. Its errors name the path and the next step.
#[derive(Debug)]
pub struct StateFile<T, D> {
    format: Format<T, D>,
    path: PathBuf,
}

impl<T, D> StateFile<T, D> {
    /// Returns its path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Replaces the file by one that holds `value`, and that only its directory's owner can read.
    pub fn write(&self, value: &T) -> io::Result<()> {
        self.write_as(self.format.header.version(), value)
    }

    /// Writes like [`Self::write`], for a format whose version follows from the value.
    pub fn write_as(&self, version: u32, value: &T) -> io::Result<()> {
        let bytes = self.format.encode_as(version, value);
        let written = bytes.and_then(|bytes| store(&self.path, &bytes, self.format.bytes_max));
        written.map_err(|why| failed("write", &self.path, &why))
    }

    /// Writes `value`, unless the file holds it already.
    pub fn write_if_changed(&self, value: &T) -> io::Result<()>
    where
        T: PartialEq,
    {
        let is_stored = self.load().is_ok_and(|stored| stored.as_ref() == Some(value));
        if is_stored { Ok(()) } else { self.write(value) }
    }

    /// Removes the file durably, if there is one.
    pub fn remove(&self) -> io::Result<()> {
        durable::remove(&self.path).map_err(|why| failed("remove", &self.path, &why))
    }

    fn load(&self) -> Result<Option<T>, Fault> {
        match file::read_optional(&self.path, self.format.bytes_max) {
            Ok(bytes) => bytes.map(|bytes| self.format.decode(&bytes)).transpose(),
            Err(large) if large.kind() == ErrorKind::FileTooLarge => Err(Fault::Damaged),
            Err(why) => Err(Fault::Unreadable(why)),
        }
    }
}

impl<T> StateFile<T, Refuse> {
    /// Returns the value, or `None` if there is no file.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidData`] for damage, [`ErrorKind::Unsupported`] for a newer version, or the
    /// kind of the operating system's error.
    pub fn read(&self) -> io::Result<Option<T>> {
        self.load().map_err(|fault| refusal(&self.path, &fault, self.format.advice))
    }
}

impl<T> StateFile<T, AssumeSafe> {
    /// Returns the contents.
    ///
    /// # Errors
    /// The file cannot be read. It may be intact, so the caller must not replace it.
    pub fn read(&self) -> io::Result<Found<T>> {
        match self.load() {
            Ok(value) => Ok(value.map_or(Found::Missing, Found::Intact)),
            Err(fault @ Fault::Unreadable(_)) => {
                Err(refusal(&self.path, &fault, self.format.advice))
            }
            Err(fault) => {
                report(&self.path, &fault, self.format.advice);
                Ok(Found::Damaged)
            }
        }
    }
}

impl<T> StateFile<T, Forget> {
    /// Returns the value, or `None` if there is no usable file.
    #[must_use]
    pub fn read(&self) -> Option<T> {
        self.load().inspect_err(|fault| report(&self.path, fault, self.format.advice)).ok()?
    }
}

/// The files whose fault this process has logged since it last wrote them. Some are read every second.
#[expect(clippy::disallowed_types, reason = "blocking callers on any thread share it")]
static REPORTED: std::sync::Mutex<BTreeSet<PathBuf>> = std::sync::Mutex::new(BTreeSet::new());

fn report(path: &Path, fault: &Fault, advice: &str) {
    if REPORTED.lock().unwrap_or_else(PoisonError::into_inner).insert(path.to_owned()) {
        tracing::warn!("{} {fault}; {advice}", path.display());
    }
}

fn store(path: &Path, bytes: &[u8], bytes_max: u64) -> io::Result<()> {
    // Such a file could be written, but every reader would then find it damaged.
    if bytes.len() as u64 > bytes_max {
        let why = format!("it would have more than {bytes_max} bytes");
        return Err(io::Error::new(ErrorKind::FileTooLarge, why));
    }
    durable::replace(path, bytes)?;
    REPORTED.lock().unwrap_or_else(PoisonError::into_inner).remove(path);
    Ok(())
}

fn refusal(path: &Path, fault: &Fault, advice: &str) -> io::Error {
    let (kind, next_step) = match fault {
        Fault::Unreadable(why) => {
            (why.kind(), "check its permissions and the disk, and do not delete it")
        }
        Fault::Damaged => (ErrorKind::InvalidData, advice),
        Fault::Newer { .. } => {
            (ErrorKind::Unsupported, "start the version of quorate that wrote it")
        }
    };
    io::Error::new(kind, format!("{} {fault}; {next_step}", path.display()))
}

fn failed(verb: &str, path: &Path, why: &io::Error) -> io::Error {
    let path = path.display();
    let message = format!("cannot {verb} {path}: {why}; check the disk and its permissions");
    io::Error::new(why.kind(), message)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    const HEADER: Header = Header::Checked("quorate-test", 2..=2);

    fn file<D>(header: Header, directory: &Path) -> StateFile<String, D> {
        Format::new("state", header, Body::JSON, "ask for it again").up_to(200).inside(directory)
    }

    #[test]
    fn a_torn_empty_oversized_or_postdated_file_means_what_its_type_says() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        for header in [
            HEADER,
            Header::BinaryChecksum("quorate-test", 2),
            Header::Unchecked("quorate-test", 2),
        ] {
            let refused = file::<Refuse>(header.clone(), folder);
            let assumed = file::<AssumeSafe>(header.clone(), folder);
            let forgotten = file::<Forget>(header, folder);
            let read = || (assumed.read().unwrap(), forgotten.read());
            assert_eq!((refused.read().unwrap(), read()), (None, (Found::Missing, None)));

            let value = "value".to_owned();
            refused.write(&value).unwrap();
            assert_eq!(refused.read().unwrap().as_ref(), Some(&value));
            assert_eq!(read(), (Found::Intact(value.clone()), Some(value)));
            assert_eq!(refused.path().metadata().unwrap().mode() & 0o777, 0o600);

            let whole = fs::read(refused.path()).unwrap();
            let damaged = (ErrorKind::InvalidData, "is empty or damaged; ask for it again");
            let newer = "has format 3, and this program reads up to 2; start the version of \
                         quorate that wrote it";
            for (bytes, (kind, words)) in [
                (&whole[..0], damaged),
                (&whole[..whole.len() - 2], damaged),
                (&[b' '; 201][..], damaged),
                (&b"quorate-test/v3\nanother layout"[..], (ErrorKind::Unsupported, newer)),
            ] {
                fs::write(refused.path(), bytes).unwrap();
                let error = refused.read().unwrap_err();
                let message = format!("{} {words}", refused.path().display());
                assert_eq!((error.kind(), error.to_string()), (kind, message));
                assert_eq!(read(), (Found::Damaged, None));
            }
            refused.remove().unwrap();
        }
    }

    #[test]
    fn an_unreadable_file_is_not_called_damaged() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        fs::create_dir(folder.join("state")).unwrap();
        let refused = file::<Refuse>(HEADER, folder).read().unwrap_err();
        assert!(refused.to_string().ends_with("do not delete it"), "{refused}");
        file::<AssumeSafe>(HEADER, folder).read().unwrap_err();
        assert_eq!(file::<Forget>(HEADER, folder).read(), None);
    }

    #[test]
    fn a_released_file_stays_until_its_value_changes_and_fits() {
        let folder = tempfile::tempdir().unwrap();
        let (file, released) = (file::<Refuse>(HEADER, folder.path()), "quorate-test/v1\n\"a\"\n");
        fs::write(file.path(), released).unwrap();
        file.write_if_changed(&"a".to_owned()).unwrap();
        file.write_if_changed(&"b".repeat(200)).unwrap_err();
        assert_eq!(fs::read_to_string(file.path()).unwrap(), released);
        file.write_if_changed(&"b".to_owned()).unwrap();
        assert!(fs::read_to_string(file.path()).unwrap().starts_with("quorate-test/v2\nsha256:"));
    }
}

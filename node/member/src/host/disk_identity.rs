//! The host and data directory on which a member starts, and the disk's identity.
//!
//! The gate leaves a random marker in the directory, whose digest identifies the disk under any
//! member's name. The system's own id files give a second identity, which recognises a copy without
//! the marker. Either is enough. The marker also names the readmission and decision under which it
//! was made, which distinguishes a refilled directory from the old one and from that of an earlier
//! readmission (*dead-stays-dead*).

use std::ffi::OsString;
use std::fmt::Write as _;
use std::fs;
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use quorate_attest::declaration::Readmission;
use quorate_attest::history::Readmitted;
use quorate_attest::id::{Digest, Word};
use quorate_attest::mutant;
use quorate_platform::file;
use serde::Deserialize;
use tokio::sync::watch;

use super::durable;

/// The marker's name in the member's data directory.
const MARKER: &str = ".quorate-identity";
/// The file that is in the member's data directory while its contents are being replaced.
pub const REPLACING: &str = ".quorate-replacing";
/// The prefix of every file that Quorate keeps in the member's data directory.
const OWN_FILES: &str = ".quorate-";
/// The directory that `mkfs` leaves at the root of a new volume.
const LOST_AND_FOUND: &str = "lost+found";
/// The largest marker that is read.
const MARKER_BYTES_MAX: u64 = 4_096;
/// The largest file of the system's own ids.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// The file in which Linux keeps the host name.
const HOST_NAME: &str = "/proc/sys/kernel/hostname";

/// The table `[gate]` of an agent's configuration.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GateConfig {
    /// The member's data directory. Without it, no disk is recognised and no readmission is valid.
    pub directory: Option<PathBuf>,
    /// The files in it that hold the system's own ids, relative to it.
    #[serde(default)]
    pub identity_files: Vec<PathBuf>,
    /// This host, as a readmission names it. Defaults to the kernel's host name.
    pub host: Option<String>,
}

impl GateConfig {
    /// Returns the configured name of this host, or else the kernel's.
    pub fn host_name(&self) -> io::Result<String> {
        match &self.host {
            Some(host) => Ok(host.clone()),
            None => Ok(file::read_text(HOST_NAME, file::LINE_BYTES_MAX)?.trim().to_owned()),
        }
    }

    /// Returns the host and the absolute data directory as a readmission names them, or `None` if no
    /// directory is configured or a proposal cannot hold one of them.
    pub fn words(&self) -> Option<(Word, Word)> {
        let directory = resolved(self.directory.as_ref()?);
        Some((self.host_name().ok()?.parse().ok()?, directory.to_str()?.parse().ok()?))
    }
}

/// The state of a data directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Contents {
    /// The configuration names no directory.
    NotNamed,
    /// It is missing, or holds nothing but an empty `lost+found`.
    Empty,
    /// It is not empty and has no marker. The system's own id files give it an identity.
    Unmarked {
        /// Of the system's own ids, if any file of them is there.
        ids: Option<Digest>,
    },
    /// A gate has marked it.
    Marked {
        /// Of the marker.
        identity: Digest,
        /// Of the system's own ids, if any file of them is there.
        ids: Option<Digest>,
        /// The re-admission it was marked under.
        readmission: Option<Digest>,
    },
}

/// The host and data directory on which a member starts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Place {
    /// This host.
    pub host: String,
    /// The data directory, if it is named.
    pub directory: Option<PathBuf>,
    /// The directory's state.
    pub contents: Contents,
}

impl Place {
    /// Inspects the place that `config` names.
    pub fn look(config: &GateConfig) -> io::Result<Self> {
        let host = config.host_name()?;
        let contents = match &config.directory {
            None => Contents::NotNamed,
            Some(directory) => contents(directory, &config.identity_files)?,
        };
        Ok(Self { host, directory: config.directory.clone(), contents })
    }

    /// Returns the marker's identity, if a gate has left one.
    #[must_use]
    pub fn identity(&self) -> Option<Digest> {
        match &self.contents {
            Contents::NotNamed | Contents::Empty | Contents::Unmarked { .. } => None,
            Contents::Marked { identity, .. } => Some(*identity),
        }
    }

    /// Returns the identity by the system's own ids, if there are files of them.
    #[must_use]
    pub fn ids(&self) -> Option<Digest> {
        match &self.contents {
            Contents::NotNamed | Contents::Empty => None,
            Contents::Unmarked { ids } | Contents::Marked { ids, .. } => *ids,
        }
    }

    /// Returns every identity by which a declaration may name this disk.
    pub fn identities(&self) -> impl Iterator<Item = Digest> {
        self.identity().into_iter().chain(self.ids())
    }

    /// Checks whether `named` is this data directory. The agent and the gate may reach one relative
    /// path from different working directories.
    pub fn is_at(&self, named: &str) -> bool {
        let named = Path::new(named);
        self.directory.as_deref().is_some_and(|directory| {
            directory == named || named.is_absolute() && resolved(directory) == resolved(named)
        })
    }

    /// Returns a warning if the marker is empty or cut off.
    pub fn marker_damage(&self) -> Option<String> {
        let path = self.directory.as_ref()?.join(MARKER);
        let marker = file::read(&path, MARKER_BYTES_MAX).ok()?;
        let is_whole = marker.ends_with(b"\nreadmission -\n") || readmission_in(&marker).is_some();
        (!is_whole).then(|| {
            format!(
                "{} is empty or truncated, so this disk is not recognised; if the disk has ever been \
                 declared dead or readmitted, rejoin the member while its cluster takes writes; otherwise \
                 remove the file, and the next start writes a new one",
                path.display()
            )
        })
    }

    /// Fails while the directory's contents are being replaced, and so may be a mix of old and new.
    pub fn check_whole(&self) -> io::Result<()> {
        let flag = self.directory.as_ref().map(|directory| directory.join(REPLACING));
        let flag = flag.filter(|flag| flag.exists() && !mutant::is("gate-opens-mid-swap"));
        let Some(flag) = flag else { return Ok(()) };
        Err(io::Error::other(format!(
            "{} shows that its contents are being replaced; wait for that decision, or restart the \
             agent, which puts the old data back",
            flag.display()
        )))
    }

    /// Checks whether the directory was marked under any readmission.
    pub const fn is_readmitted(&self) -> bool {
        matches!(self.contents, Contents::Marked { readmission: Some(_), .. })
    }

    /// Checks whether the directory was marked under this `readmission`.
    pub fn is_marked_under(&self, readmission: &Readmitted) -> bool {
        let named = Some(digest_of(readmission));
        matches!(self.contents, Contents::Marked { readmission, .. } if readmission == named)
    }

    /// Checks whether the directory holds something, but no marker.
    pub const fn is_unmarked(&self) -> bool {
        matches!(self.contents, Contents::Unmarked { .. })
    }

    /// Lists the directory's entries other than Quorate's own files and an empty `lost+found`. There
    /// are none after `rm -r DIRECTORY/*`, which leaves the marker behind.
    pub fn data(&self) -> io::Result<Vec<OsString>> {
        let mut names = self.directory.as_deref().map_or(Ok(Vec::new()), entries)?;
        names.retain(|name| !name.as_encoded_bytes().starts_with(OWN_FILES.as_bytes()));
        Ok(names)
    }

    /// Marks the directory under `readmission`, in place of any earlier marker. The caller holds a
    /// confirmed claim on the readmission and has checked that the directory has no data.
    pub fn mark_anew(&self, readmission: &Readmitted) -> io::Result<()> {
        Self { contents: Contents::Empty, ..self.clone() }.mark(Some(readmission))
    }

    /// Marks a directory that no gate has marked yet, if possible while it is empty. Under a
    /// readmission, missing parents are created.
    pub fn mark(&self, readmission: Option<&Readmitted>) -> io::Result<()> {
        let Some(directory) = &self.directory else { return Ok(()) };
        match self.contents {
            Contents::NotNamed | Contents::Marked { .. } => return Ok(()),
            Contents::Empty | Contents::Unmarked { .. } => {}
        }
        if readmission.is_none() && !directory.exists() && !make_as_owner(directory)? {
            // Its system makes it, and the next start marks it.
            return Ok(());
        }
        let mut random = [0; 32];
        getrandom::fill(&mut random).map_err(io::Error::other)?;
        let readmitted = readmission.map_or_else(|| "-".to_owned(), |it| digest_of(it).to_string());
        let text = format!(
            "quorate-identity/v1\nmarker {}\nreadmission {readmitted}\n",
            Digest::of(&random)
        );
        if !directory.exists() {
            directory.parent().map_or(Ok(()), fs::create_dir_all)?;
            fs::DirBuilder::new().mode(0o700).create(directory)?;
        }
        durable::replace(&directory.join(MARKER), text.as_bytes())
    }
}

/// The marker that was last seen in a data directory. A system that fetches a peer's data may delete every
/// other file there, and a readmitted member does not start without its marker. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct MarkerGuard(watch::Sender<Option<Vec<u8>>>);

impl MarkerGuard {
    /// Keeps the marker that `directory` has now, if it has one.
    pub fn remember(&self, directory: &Path) {
        if let Ok(marker) = file::read(directory.join(MARKER), MARKER_BYTES_MAX) {
            self.0.send_replace(Some(marker));
        }
    }

    /// Writes the marker again if it is gone. The member must have passed its gate, and be running.
    pub fn restore(&self, directory: &Path) -> io::Result<()> {
        let (path, marker) = (directory.join(MARKER), self.0.borrow().clone());
        match marker {
            Some(marker) if !path.try_exists()? => durable::replace(&path, &marker),
            Some(_) | None => Ok(()),
        }
    }
}

/// Returns the digest that identifies a readmission in a marker. It covers the decision, because an earlier readmission
/// to the same place has the same parameters.
#[must_use]
pub fn digest_of(readmission: &Readmitted) -> Digest {
    let Readmitted { place: Readmission { member, host, directory }, token } = readmission;
    Digest::of(format!("{member}\n{host}\n{directory}\n{token}\n").as_bytes())
}

/// Makes a data directory as its system would, if that is for this user to do: what another user made, the
/// member might not write.
fn make_as_owner(directory: &Path) -> io::Result<bool> {
    let Some(parent) = directory.parent() else { return Ok(false) };
    match fs::metadata(parent) {
        Ok(parent) if parent.uid() == rustix::process::geteuid().as_raw() => {
            fs::DirBuilder::new().mode(0o700).create(directory).map(|()| true)
        }
        Ok(_) => Ok(false),
        Err(missing) if missing.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(failure) => Err(failure),
    }
}

/// Makes `path` absolute, and resolves links and `..` in the part of it that exists.
pub fn resolved(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let real = |above: &Path| {
        let mut real = above.canonicalize().ok()?;
        real.extend(path.strip_prefix(above).ok()?);
        Some(real)
    };
    path.ancestors().find_map(real).unwrap_or_else(|| path.clone())
}

/// Lists a directory in order, without an empty `lost+found`. A missing directory has no entries.
pub fn entries(directory: &Path) -> io::Result<Vec<OsString>> {
    let listed = match fs::read_dir(directory) {
        Ok(listed) => listed,
        Err(missing) if missing.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(failure) => return Err(failure),
    };
    let mut names = Vec::new();
    for entry in listed {
        let entry = entry?;
        if !is_unused_lost_and_found(&entry)? {
            names.push(entry.file_name());
        }
    }
    names.sort();
    Ok(names)
}

/// Only root can list the `lost+found` of a new volume. A member that runs as the same user as this
/// process cannot have data in a directory that it may not read.
fn is_unused_lost_and_found(entry: &fs::DirEntry) -> io::Result<bool> {
    if entry.file_name() != LOST_AND_FOUND || !entry.file_type()?.is_dir() {
        return Ok(false);
    }
    match fs::read_dir(entry.path()) {
        Ok(mut inside) => Ok(inside.next().is_none()),
        Err(denied) if denied.kind() == io::ErrorKind::PermissionDenied => Ok(true),
        Err(failure) => Err(failure),
    }
}

fn contents(directory: &Path, files: &[PathBuf]) -> io::Result<Contents> {
    if entries(directory)?.is_empty() {
        return Ok(Contents::Empty);
    }
    let marker = file::read_optional(directory.join(MARKER), MARKER_BYTES_MAX)?;
    let ids = ids(directory, files)?;
    Ok(match marker {
        None => Contents::Unmarked { ids },
        Some(marker) => {
            let text = format!("quorate-identity/v1\nmarker {}\n", Digest::of(&marker));
            let identity = Digest::of(text.as_bytes());
            Contents::Marked { identity, ids, readmission: readmission_in(&marker) }
        }
    })
}

/// The identity by the system's own ids: a line for each file of them, none if no file is there.
fn ids(directory: &Path, files: &[PathBuf]) -> io::Result<Option<Digest>> {
    let mut text = String::from("quorate-identity/v1\n");
    let mut has_any = false;
    for file in files {
        let bytes = file::read_optional(directory.join(file), FILE_BYTES_MAX)?;
        has_any |= bytes.is_some();
        let digest = bytes.map_or_else(|| "-".to_owned(), |bytes| Digest::of(&bytes).to_string());
        // Writing into memory cannot fail.
        let _written = writeln!(text, "{} {digest}", file.display());
    }
    Ok(has_any.then(|| Digest::of(text.as_bytes())))
}

/// The re-admission that a marker names. A marker that cannot be read names none.
fn readmission_in(marker: &[u8]) -> Option<Digest> {
    let text = std::str::from_utf8(marker).ok()?;
    let mut lines = text.lines();
    if lines.next()? != "quorate-identity/v1" {
        return None;
    }
    lines.find_map(|line| line.strip_prefix("readmission "))?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn readmission(token: &str) -> Readmitted {
        let place = Readmission {
            member: "n2".parse().unwrap(),
            host: "host-b".parse().unwrap(),
            directory: "/data/n2".parse().unwrap(),
        };
        Readmitted { place, token: token.parse().unwrap() }
    }

    #[test]
    fn a_marked_directory_keeps_its_identity_wherever_it_is_moved() {
        let base = tempfile::tempdir().unwrap();
        let config = |name: &str| GateConfig {
            directory: Some(base.path().join(name)),
            identity_files: vec!["ids".into()],
            host: Some("host-a".into()),
        };
        assert_eq!(Place::look(&config("a")).unwrap().contents, Contents::Empty);
        fs::create_dir(base.path().join("a")).unwrap();
        Place::look(&config("a")).unwrap().mark(None).unwrap();
        let first = Place::look(&config("a")).unwrap();
        assert!(first.identity().is_some());
        first.mark(None).unwrap();
        assert_eq!(Place::look(&config("a")).unwrap(), first, "a mark is made once");
        fs::rename(base.path().join("a"), base.path().join("b")).unwrap();
        assert_eq!(Place::look(&config("b")).unwrap().identity(), first.identity());
        for ids in ["node 7", "node 8"] {
            fs::write(base.path().join("b/ids"), ids).unwrap();
            assert_eq!(Place::look(&config("b")).unwrap().identity(), first.identity());
        }
    }

    #[test]
    fn an_unmarked_copy_keeps_the_ids_of_its_source() {
        let base = tempfile::tempdir().unwrap();
        let config = |name: &str| GateConfig {
            directory: Some(base.path().join(name)),
            identity_files: vec!["ids".into(), "other".into()],
            host: Some("host-a".into()),
        };
        for name in ["a", "b"] {
            fs::create_dir(base.path().join(name)).unwrap();
            fs::write(base.path().join(name).join("ids"), "node 7").unwrap();
        }
        Place::look(&config("a")).unwrap().mark(None).unwrap();
        let marked = Place::look(&config("a")).unwrap();
        let copy = Place::look(&config("b")).unwrap();
        assert_eq!((copy.identity(), copy.ids()), (None, marked.ids()));
        assert_eq!(marked.identities().count(), 2);
        fs::write(base.path().join("b/ids"), "node 8").unwrap();
        assert_ne!(Place::look(&config("b")).unwrap().ids(), marked.ids());
    }

    #[test]
    fn a_directory_that_is_not_there_yet_is_made_and_marked_before_its_first_start() {
        let base = tempfile::tempdir().unwrap();
        let config = |name: &str| GateConfig {
            directory: Some(base.path().join(name)),
            ..GateConfig::default()
        };
        Place::look(&config("n1")).unwrap().mark(None).unwrap();
        assert!(Place::look(&config("n1")).unwrap().identity().is_some());
        let mode = fs::metadata(base.path().join("n1")).unwrap().mode();
        assert_eq!(mode & 0o777, 0o700);
        // If even the parent is missing, a disk may be unmounted, so create nothing.
        Place::look(&config("disk/n1")).unwrap().mark(None).unwrap();
        assert!(!base.path().join("disk").exists());
    }

    #[test]
    fn a_marker_names_the_readmission_it_was_made_under() {
        let base = tempfile::tempdir().unwrap();
        let directory = base.path().join("not/yet");
        let config = GateConfig { directory: Some(directory), ..GateConfig::default() };
        Place::look(&config).unwrap().mark(Some(&readmission("1.2"))).unwrap();
        let Contents::Marked { readmission: named, .. } = Place::look(&config).unwrap().contents
        else {
            panic!("it is marked")
        };
        assert_eq!(named, Some(digest_of(&readmission("1.2"))));
        assert_ne!(named, Some(digest_of(&readmission("1.4"))), "a later one to the same place");
        for garbage in [&b"\xff"[..], b"", b"quorate-identity/v1\nreadmission \n"] {
            assert_eq!(readmission_in(garbage), None);
        }
    }
}

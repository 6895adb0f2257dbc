//! A directory in which root follows no link, because another user may put one there at any moment.
//!
//! It is held open and reached through `/proc/self/fd`, so renaming it or its parents changes nothing.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown, symlink};
use std::path::{Component, Path, PathBuf};

use quorate_platform::file;
use rustix::fs::{Mode, OFlags, openat};
use rustix::io::Errno;

use super::machine::Account;

/// An open directory.
#[derive(Debug)]
pub struct Dir(File);

impl Dir {
    /// Opens the directory at `path`, whose parents only root may write.
    pub fn open(path: &Path) -> io::Result<Self> {
        let flags = OFlags::DIRECTORY | OFlags::CLOEXEC;
        Ok(Self(rustix::fs::open(path, flags, Mode::empty())?.into()))
    }

    /// Opens it like [`Self::open`]. If it is missing, it gets `mode` and its parents 0755, under any umask.
    pub fn create(path: &Path, mode: u32) -> io::Result<Self> {
        if !path.exists() {
            let (parent, name) = split(path);
            return Self::create(parent, 0o755)?.make(name, mode);
        }
        Self::open(path)
    }

    /// Returns the file at the relative `path`, if there is one.
    pub fn read(&self, path: impl AsRef<Path>) -> io::Result<Option<Vec<u8>>> {
        let file = existing(self.entry(path.as_ref()))?;
        file.map(|file| file::read_open(&file, file::SYSTEM_BYTES_MAX)).transpose()
    }

    /// Replaces the file at the relative `path` durably, and gives it to its directory's owner.
    pub fn put(&self, path: impl AsRef<Path>, bytes: &[u8], mode: u32) -> io::Result<()> {
        let (parent, name) = split(path.as_ref());
        let folder = parent.iter().try_fold(Self(self.0.try_clone()?), |folder, name| {
            if name == "." { Ok(folder) } else { folder.make(name, 0o700) }
        })?;
        let (path, new) = (folder.at(name), file::with_suffix(&folder.at(name), ".new"));
        existing(fs::remove_file(&new))?;
        let mut file = file::create_private(&new)?;
        file.write_all(bytes)?;
        file.set_permissions(Permissions::from_mode(mode))?;
        file.sync_all()?;
        fs::rename(new, path)?;
        folder.sync()
    }

    /// Returns a path to the entry `name`, for calls that do not follow its last component.
    pub(super) fn at(&self, name: impl AsRef<OsStr>) -> PathBuf {
        Path::new("/proc/self/fd").join(self.0.as_raw_fd().to_string()).join(name.as_ref())
    }

    /// Opens the file or directory at the relative `path`.
    pub(super) fn entry(&self, path: &Path) -> io::Result<File> {
        let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
        path.components().try_fold(self.0.try_clone()?, |above, part| match part {
            Component::CurDir => Ok(above),
            Component::Normal(name) => match openat(above, name, flags, Mode::empty()) {
                Err(Errno::LOOP) => Err(io::Error::other(
                    "it is a link, which root does not follow here; put its target in its place",
                )),
                opened => Ok(opened?.into()),
            },
            Component::Prefix(_) | Component::RootDir | Component::ParentDir => {
                Err(io::Error::other("it lies outside of its folder; move it there"))
            }
        })
    }

    pub(super) fn child(&self, path: impl AsRef<Path>) -> io::Result<Self> {
        self.entry(path.as_ref()).map(Self)
    }

    /// Opens the directory `name`, which gets `mode` and its parent's owner if it is new.
    pub(super) fn make(&self, name: &OsStr, mode: u32) -> io::Result<Self> {
        let is_new = self.kind(name).is_none();
        if is_new {
            fs::create_dir(self.at(name))?;
        }
        let child = self.child(name)?;
        if is_new {
            child.set_mode(mode)?;
            file::give_to_owner(&child.0, &self.at("."));
        }
        Ok(child)
    }

    /// Returns the type of the entry `name`, if there is one.
    pub(super) fn kind(&self, name: impl AsRef<OsStr>) -> Option<fs::FileType> {
        self.at(name).symlink_metadata().ok().map(|it| it.file_type())
    }

    pub(super) fn names(&self) -> io::Result<Vec<OsString>> {
        let names = fs::read_dir(self.at("."))?.map(|entry| Ok(entry?.file_name()));
        let mut names: Vec<_> = names.collect::<io::Result<_>>()?;
        names.sort();
        Ok(names)
    }

    pub(super) fn metadata(&self) -> io::Result<fs::Metadata> {
        self.0.metadata()
    }

    pub(super) fn set_mode(&self, mode: u32) -> io::Result<()> {
        self.0.set_permissions(Permissions::from_mode(mode))
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        self.0.sync_all()
    }

    /// Copies everything into the empty directory `target`, durably.
    pub(super) fn copy_to(&self, target: &Self) -> io::Result<()> {
        for name in self.names()? {
            let found = self.at(&name).symlink_metadata()?;
            if found.is_dir() {
                self.child(&name)?.copy_to(&target.make(&name, found.mode() & 0o777)?)?;
            } else if found.is_symlink() {
                symlink(fs::read_link(self.at(&name))?, target.at(&name))?;
            } else if found.is_file() {
                let mut copy = File::create_new(target.at(&name))?;
                copy.set_permissions(Permissions::from_mode(found.mode() & 0o777))?;
                io::copy(&mut self.entry(name.as_ref())?, &mut copy)?;
                copy.sync_all()?;
            }
        }
        target.sync()
    }

    /// Returns whether something in here is not `user`'s, and gives it to that user if this `is_real`.
    /// The directory itself comes last, so that its owner shows a complete run.
    /// If it `spares_roots`, root keeps its files and directories.
    pub(super) fn give(
        &self,
        user: &Account,
        spares_roots: bool,
        is_real: bool,
    ) -> io::Result<bool> {
        let give = |file: &File| {
            let found = file.metadata()?;
            // A second name may belong to a file elsewhere.
            let differs = found.uid() != user.uid && (found.is_dir() || found.nlink() == 1);
            if differs && is_real {
                fchown(file, Some(user.uid), Some(user.gid))?;
            }
            io::Result::Ok(differs)
        };
        let mut differs = false;
        for name in self.names()? {
            if !self.kind(&name).is_some_and(|it| it.is_dir() || it.is_file()) {
                continue;
            }
            let entry = self.entry(name.as_ref())?;
            let found = entry.metadata()?;
            if spares_roots && found.uid() == 0 {
                continue;
            }
            differs |= if found.is_dir() {
                Self(entry).give(user, spares_roots, is_real)?
            } else {
                give(&entry)?
            };
        }
        Ok(give(&self.0)? || differs)
    }
}

/// Returns the folder and the name of `path`.
pub(super) fn split(path: &Path) -> (&Path, &OsStr) {
    (file::parent(path), path.file_name().unwrap_or_default())
}

/// Turns a missing file into `None`.
pub(super) fn existing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Returns whether the file at `path` exists, and is not readable by all users.
pub(super) fn is_closed(path: &Path) -> bool {
    path.metadata().is_ok_and(|it| it.mode() & 0o004 == 0)
}

/// Returns whether root alone decides where the absolute `path` leads.
pub(super) fn is_roots(path: &Path) -> bool {
    let is_closed = |path: &Path| {
        let found = [path.symlink_metadata(), path.metadata()].into_iter().flatten();
        found.into_iter().all(|it| it.uid() == 0 && (it.is_symlink() || it.mode() & 0o002 == 0))
    };
    path.is_absolute() && !path.iter().any(|part| part == "..") && path.ancestors().all(is_closed)
}

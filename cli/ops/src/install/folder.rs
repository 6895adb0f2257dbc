//! A daemon's folder: keys and settings go where its unit can only read, and its store where it may write.
//!
//! The link from the folder to the store is the record that the store was installed. It is made once the
//! copy is whole, and from then on no run creates that store again.

use std::collections::BTreeMap;
use std::os::unix::fs::{MetadataExt as _, symlink};
use std::path::{Path, PathBuf};
use std::{fs, io};

use quorate_attest::watch::HostMode;
use quorate_member::host::is_locked;
use quorate_platform::file;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use zeroize::Zeroizing;

use super::dir::{Dir, existing, is_roots, split};
use super::{Machine, Role, Run, Work, failed, machine};
use crate::failure::{Failure, LocalReason};

/// The daemon's store.
const DATA: &str = "data";
/// The member's own data, for which `init` was given no other place.
pub(super) const MEMBER: &str = "member";
/// Ends the name of a settings file as its source last had it. Times cannot tell who has edited what.
const ORIGINAL: &str = ".as-installed";

/// A file or an empty directory that is to be installed.
struct Item {
    bytes: Option<Zeroizing<Vec<u8>>>,
    mode: u32,
}

/// The installed folder, as it will be once it has taken the files of its source.
pub(super) struct Folder {
    role: Role,
    pub(super) path: PathBuf,
    state: PathBuf,
    installed: Option<Dir>,
    /// The source, unless it is the installed folder.
    source: Option<Dir>,
    taken: BTreeMap<PathBuf, Item>,
    /// The source's settings that are installed after this run, by the names of their originals.
    originals: BTreeMap<PathBuf, Zeroizing<Vec<u8>>>,
    /// The installed settings that stay, although their source has changed.
    edited: Vec<PathBuf>,
    /// Whether only root can have written the settings, because no user has owned them yet.
    pub(super) is_new: bool,
}

fn in_use(path: &Path) -> Failure {
    let why = format!("{} exists and may hold a store or journal in use", path.display());
    Failure::local(LocalReason::BadArgument, why).help("move it away if this host starts anew")
}

/// Returns whether a daemon has locked a file of `store`.
fn is_open(store: &Dir) -> bool {
    let mut names = store.names().into_iter().flatten();
    names.any(|name| store.kind(&name).is_some_and(|it| it.is_file()) && is_locked(&store.at(name)))
}

impl Folder {
    /// Opens the installed folder, whether or not its store is there.
    pub(super) fn as_it_is(machine: &Machine, role: Role) -> Result<Self, Failure> {
        let (path, state) = (machine.folder(role), machine.state(role));
        let installed = existing(Dir::open(&path)).map_err(failed(&path))?;
        let is_new =
            installed.as_ref().is_none_or(|it| it.metadata().is_ok_and(|it| it.uid() == 0));
        let (taken, originals, edited) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
        Ok(Self { role, path, state, installed, source: None, taken, originals, edited, is_new })
    }

    /// Compares `source` with the installed folder, and changes nothing.
    pub(super) fn open(machine: &Machine, role: Role, source: &Path) -> Result<Self, Failure> {
        let mut folder = Self::as_it_is(machine, role)?;
        let place = folder.path.canonicalize().ok();
        let is_in_place = place.is_some() && source.canonicalize().ok() == place;
        let other =
            (!is_in_place).then(|| Dir::open(source)).transpose().map_err(failed(source))?;
        let is_first = !folder.has(&folder.settings());
        folder.check_store(is_first)?;
        if let Some(other) = other {
            folder.check_identity(&other, is_first)?;
            folder.take(&other, Path::new(""), is_first).map_err(failed(source))?;
            folder.source = Some(other);
        }
        Ok(folder)
    }

    pub(super) fn settings(&self) -> String {
        format!("{}.toml", self.role)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.taken.contains_key(Path::new(name))
            || self.installed.as_ref().is_some_and(|it| it.kind(name).is_some())
    }

    /// Reads a file that the settings name.
    pub(super) fn read(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        let name = path.strip_prefix(&self.path).unwrap_or(path);
        match (self.taken.get(name), &self.installed) {
            (Some(item), _) => Ok(item.bytes.as_deref().cloned()),
            _ if is_roots(name) => file::read_optional(name, file::TEXT_BYTES_MAX),
            (None, Some(installed)) => installed.read(name),
            (None, None) => Ok(None),
        }
    }

    /// Refuses the folder of another daemon than the installed one.
    fn check_identity(&self, source: &Dir, is_first: bool) -> Result<(), Failure> {
        let key = |folder: &Dir| {
            let names = ["vote.pem", "cosign.pem", "tls.key"];
            names.iter().find_map(|name| folder.read(name).ok()?).map(Zeroizing::new)
        };
        let installed = self.installed.as_ref().and_then(key);
        if (installed.is_some() || !is_first) && installed != key(source) {
            return Err(in_use(&self.path));
        }
        Ok(())
    }

    fn check_store(&self, is_first: bool) -> Result<(), Failure> {
        // An empty directory may be a volume, or left by a unit that was started too early.
        let state = existing(Dir::open(&self.state).and_then(|it| it.names()));
        let state = state.map_err(failed(&self.state))?.unwrap_or_default();
        let holds = |name: &str| state.iter().any(|it| it == name);
        let own = self.installed.as_ref().and_then(|it| it.kind(DATA));
        let is_foreign = is_first && state.iter().any(|name| name != "lost+found");
        if is_foreign || holds(DATA) && own.is_some_and(|it| it.is_dir()) {
            return Err(in_use(&self.state));
        }
        let is_gone = !holds(DATA) && !holds("data.new") && !self.path.join(DATA).exists();
        if is_gone && own.is_some_and(|it| it.is_symlink()) {
            let why = format!(
                "the store in {} is gone, and is never created again",
                self.state.display()
            );
            return Err(Failure::usage(why).help(
                "mount its volume, or replace this host's keys with `quorate up --replace`",
            ));
        }
        Ok(())
    }

    /// Selects the files in `source`, which is the directory `below` of the source folder.
    fn take(&mut self, source: &Dir, below: &Path, is_first: bool) -> io::Result<()> {
        let is_mode = |path: &Path| HostMode::ALL.iter().any(|it| path == Path::new(it.as_str()));
        for name in source.names()? {
            let path = below.join(&name);
            if [DATA, MEMBER].iter().any(|it| path == Path::new(it)) || is_mode(&path) && !is_first
            {
                continue;
            }
            let named = |error: io::Error| io::Error::other(format!("{}: {error}", path.display()));
            let found = source.entry(name.as_ref()).and_then(|it| it.metadata()).map_err(named)?;
            let old = self.installed.as_ref().map(|it| existing(it.entry(&path))).transpose();
            let old = old.map_err(named)?.flatten();
            let bytes = if found.is_dir() { None } else { source.read(&name)?.map(Zeroizing::new) };
            let old = old.map(|old| match bytes {
                Some(_) => file::read_open(&old, file::SYSTEM_BYTES_MAX).map(Zeroizing::new),
                None => Ok(Zeroizing::new(Vec::new())),
            });
            let is_taken = match (old.transpose().map_err(named)?, &bytes) {
                (old, Some(bytes)) if path.extension().is_some_and(|it| it == "toml") => {
                    self.takes_settings(&path, old.as_ref().map(|it| it.as_slice()), bytes)
                }
                (None, _) => true,
                (Some(_), None) => false,
                // Certificates are renewed in place.
                (Some(old), Some(bytes)) => is_first && *old != **bytes,
            };
            if is_taken {
                self.taken.insert(path.clone(), Item { bytes, mode: found.mode() & 0o777 });
            }
            if found.is_dir() {
                self.take(&source.child(&name)?, &path, is_first)?;
            }
        }
        Ok(())
    }

    /// Returns whether `new` replaces the `old` settings at `path`, which it does only if nobody has edited them.
    fn takes_settings(&mut self, path: &Path, old: Option<&[u8]>, new: &[u8]) -> bool {
        let name = file::with_suffix(path, ORIGINAL);
        let original = self.installed.as_ref().and_then(|it| it.read(&name).ok().flatten());
        let original = original.as_deref();
        let is_taken = old != Some(new) && (old.is_none() || old == original);
        if original != Some(new) {
            if is_taken || old == Some(new) {
                self.originals.insert(name, Zeroizing::new(new.to_vec()));
            } else {
                self.edited.push(self.path.join(path));
            }
        }
        is_taken
    }

    /// Installs the files and the store. The member's directory is created if it `has_member`.
    pub(super) fn copy(&self, work: &mut Work<'_>, has_member: bool) -> Result<(), Failure> {
        // The settings come last, because a folder that has them is no longer taken whole.
        let mut items = Vec::from_iter(&self.taken);
        items.sort_by_key(|(path, _)| **path == Path::new(&self.settings()));
        for (path, Item { bytes, mode }) in items {
            work.outcome.restart = true;
            // A new folder is one change.
            let shown = if self.installed.is_some() { &self.path.join(path) } else { &self.path };
            if work.change("write", shown.display()) {
                let written = Dir::create(&self.path, 0o700).and_then(|folder| match bytes {
                    Some(bytes) => folder.put(path, bytes, *mode),
                    None => folder.child(split(path).0)?.make(split(path).1, *mode).map(drop),
                });
                written.map_err(failed(self.path.join(path)))?;
            }
        }
        for (path, bytes) in self.originals.iter().filter(|_| work.run == Run::Real) {
            let written = Dir::open(&self.path).and_then(|it| it.put(path, bytes, 0o600));
            written.map_err(failed(self.path.join(path)))?;
        }
        for path in &self.edited {
            work.note(format!(
                "{} differs from the folder's file and may have your edits, so it stays. Make the change there, and restart the {}.",
                path.display(),
                self.role
            ));
        }
        for (name, is_needed) in [(DATA, false), (MEMBER, has_member)] {
            let mut folders = self.installed.iter().chain(&self.source);
            let from = folders.find(|it| it.kind(name).is_some_and(|it| it.is_dir()));
            let store = self.state.join(name);
            let is_linked = self.path.join(name).is_symlink();
            let is_left =
                |folder: &Path, suffix| file::with_suffix(&folder.join(name), suffix).exists();
            let is_due = if is_linked {
                is_left(&self.state, ".new") || is_left(&self.path, ".moved")
            } else {
                from.is_some() || is_needed || store.exists()
            };
            if is_due && work.change("install", store.display()) {
                self.move_store(name, from).map_err(failed(&store))?;
            }
        }
        Ok(())
    }

    fn move_store(&self, name: &str, from: Option<&Dir>) -> io::Result<()> {
        let (folder, state) = (Dir::open(&self.path)?, Dir::create(&self.state, 0o700)?);
        let (new, moved) = (format!("{name}.new"), folder.at(format!("{name}.moved")));
        let (own, is_there) = (folder.kind(name), state.kind(name).is_some());
        if own.is_none_or(|it| !it.is_symlink()) {
            if is_there && own.is_some() {
                return Err(io::Error::other(
                    "it exists, and so does another in the daemon's folder",
                ));
            }
            if !is_there {
                let from = from.map(|from| from.child(name)).transpose()?;
                if from.as_ref().is_some_and(is_open) {
                    return Err(io::Error::other("a daemon runs on its source; stop that first"));
                }
                existing(fs::remove_dir_all(state.at(&new)))?;
                let copy = state.make(new.as_ref(), 0o700)?;
                from.map_or(Ok(()), |from| from.copy_to(&copy))?;
                state.sync()?;
            }
            existing(fs::remove_file(&moved))?;
            symlink(Path::new("../../../var/lib").join(split(&self.state).1).join(name), &moved)?;
            // The folder has either its own store or the link, at every moment.
            let flags = if own.is_some() { RenameFlags::EXCHANGE } else { RenameFlags::empty() };
            renameat_with(CWD, &moved, CWD, folder.at(name), flags)?;
            folder.sync()?;
        }
        if !is_there {
            fs::rename(state.at(&new), state.at(name))?;
            state.sync()?;
        }
        existing(fs::remove_dir_all(state.at(&new)))?;
        existing(fs::remove_dir_all(moved)).map(drop)
    }

    /// Gives the folder and the state to `user`, and closes them to others.
    ///
    /// What root has put into a folder that a user already owns stays root's, because it may be a secret.
    pub(super) fn give(&self, work: &mut Work<'_>, user: &str) -> Result<(), Failure> {
        let Some(account) = work.machine.is_live().then(|| machine::account(user)).flatten() else {
            return Ok(());
        };
        let has_new_store = self.is_new && account.uid != 0
            || work.outcome.changes.iter().any(|it| it.starts_with("install "));
        for path in [&self.state, &self.path] {
            let Some(folder) = existing(Dir::open(path)).map_err(failed(path))? else { continue };
            let found = folder.metadata().map_err(failed(path))?;
            if found.mode() & 0o077 != 0 && work.change("close", path.display()) {
                folder.set_mode(0o700).map_err(failed(path))?;
            }
            // The state may be large, and changes all the time.
            let is_other = found.uid() != account.uid;
            let is_searched = is_other || has_new_store || *path == self.path;
            let spares_roots = *path == self.path && found.uid() != 0;
            let differs =
                is_searched && folder.give(&account, spares_roots, false).map_err(failed(path))?;
            let unit = machine::unit(self.role);
            let stops = differs && is_other && work.machine.is_active(&unit);
            work.outcome.stops |= stops;
            if differs && work.change("give", format_args!("{} to {user}", path.display())) {
                if stops {
                    work.machine.systemctl(&["stop", &unit])?;
                    work.stopped = Some(self.role);
                }
                folder.give(&account, spares_roots, true).map_err(failed(path))?;
            }
        }
        Ok(())
    }
}

//! Finds and deletes files below one folder, without ever leaving it.
//!
//! Every directory is opened relative to its parent's descriptor and never through a link, so a path
//! that changes meanwhile cannot lead elsewhere. Mounts are told apart by their id, because a bind
//! mount has its source's device number.

use std::ffi::OsStr;
use std::fmt;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use quorate_platform::proc;
use rustix::fs::{AtFlags, Dir, Mode, OFlags, openat, statat, unlinkat};
use walkdir::{DirEntry, WalkDir};

/// The most files that one action deletes for one rule.
const FILES_MAX: usize = 100_000;
/// The most levels of folders that are searched.
const DEPTH_MAX: usize = 32;
/// The file that marks a store of backups.
const BACKUPS: &str = ".quorate-backups";
/// Names with this are Quorate's, such as the data that a restore replaced.
const OURS: &str = ".quorate-";

/// The places that no rule cleans.
#[derive(Debug, Clone, Default)]
pub(super) struct ProtectedPaths {
    /// Nothing at or below these is deleted.
    pub(super) trees: Vec<PathBuf>,
    /// These and the folders that they link to are never entered, but a rule may name a folder inside
    /// them, such as a database's `log`.
    pub(super) folders: Vec<PathBuf>,
}

/// Selects the regular files below `folder` whose name matches and that are old enough, except for the
/// `keep` newest that match.
#[derive(Debug, Clone)]
pub(super) struct Rule {
    pub(super) folder: PathBuf,
    pub(super) pattern: glob::Pattern,
    pub(super) older_than: Duration,
    pub(super) keep: usize,
    pub(super) protected: ProtectedPaths,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Match {
    modified: SystemTime,
    /// Its path below the rule's folder.
    pub(super) path: PathBuf,
    pub(super) bytes: u64,
    inode: u64,
}

/// The files to delete, oldest first.
#[derive(Debug, Default)]
pub(super) struct Selection {
    pub(super) files: Vec<Match>,
    /// Whether a limit ended the search.
    pub(super) is_partial: bool,
}

#[derive(Debug, Default)]
pub(super) struct Deletion {
    pub(super) files: usize,
    bytes: u64,
    left: usize,
    is_partial: bool,
    first_failure: Option<String>,
}

impl fmt::Display for Deletion {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "deleted {} files of {} bytes", self.files, self.bytes)?;
        if self.left > 0 {
            let why = self.first_failure.as_deref().unwrap_or("the time is up");
            write!(out, ", and left {} ({why})", self.left)?;
        }
        if self.is_partial {
            out.write_str("; the search reached its limit, so more may match")?;
        }
        Ok(())
    }
}

/// The device and inode of a directory.
type Identity = (u64, u64);

fn identity(metadata: &std::fs::Metadata) -> Identity {
    (metadata.dev(), metadata.ino())
}

fn identities(paths: &[PathBuf]) -> Vec<Identity> {
    paths.iter().filter_map(|path| path.metadata().ok()).map(|it| identity(&it)).collect()
}

/// Returns the links in the top two levels of `folders`. A database keeps its write-ahead log and its
/// tablespaces behind such links.
fn links_in(folders: &[PathBuf]) -> Vec<PathBuf> {
    let entries = folders.iter().flat_map(|it| WalkDir::new(it).min_depth(1).max_depth(2));
    entries.flatten().filter(DirEntry::path_is_symlink).map(DirEntry::into_path).collect()
}

/// Opens an entry itself, never the target of a link, and without needing to read it.
fn open(parent: &File, name: &OsStr, flags: OFlags) -> io::Result<File> {
    let flags = flags | OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    Ok(openat(parent, name, flags, Mode::empty())?.into())
}

fn mount_of(entry: &File) -> io::Result<String> {
    let id = proc::value(format!("/proc/self/fdinfo/{}", entry.as_raw_fd()), "mnt_id:");
    id.ok_or_else(|| io::Error::other("the kernel reports no mount id"))
}

fn is_ours(name: &OsStr) -> bool {
    name.to_string_lossy().contains(OURS)
}

/// Returns whether `folder` is, or may be, a store of backups.
fn holds_backups(folder: &File) -> bool {
    statat(folder, BACKUPS, AtFlags::SYMLINK_NOFOLLOW).err() != Some(rustix::io::Errno::NOENT)
}

struct Root {
    folder: File,
    mount: String,
    device: u64,
    protected: Vec<Identity>,
}

impl Root {
    fn open(rule: &Rule) -> io::Result<Self> {
        let trees = identities(&rule.protected.trees);
        let mut protected = [trees.clone(), identities(&rule.protected.folders)].concat();
        let refused = || {
            io::Error::other("it holds backups, or the member's or the agent's data; name another")
        };
        let mut folder = File::open("/")?;
        for name in std::path::absolute(&rule.folder)?.iter().skip(1) {
            let next = open(&folder, name, OFlags::empty())?;
            let metadata = next.metadata()?;
            if !metadata.is_dir() {
                let why = format!("{name:?} is a link or a file; name the folder by its real path");
                return Err(io::Error::other(why));
            }
            if is_ours(name) || holds_backups(&next) || trees.contains(&identity(&metadata)) {
                return Err(refused());
            }
            folder = next;
        }
        let metadata = folder.metadata()?;
        if protected.contains(&identity(&metadata)) {
            return Err(refused());
        }
        protected.extend(identities(&links_in(&rule.protected.folders)));
        Ok(Self { mount: mount_of(&folder)?, device: metadata.dev(), folder, protected })
    }

    /// Opens a subfolder, unless it is on another mount or protected.
    fn enter(&self, parent: &File, name: &OsStr) -> Option<File> {
        let folder = open(parent, name, OFlags::DIRECTORY).ok()?;
        let metadata = folder.metadata().ok()?;
        let is_inside = metadata.dev() == self.device && mount_of(&folder).ok()? == self.mount;
        let is_protected = self.protected.contains(&identity(&metadata)) || holds_backups(&folder);
        (is_inside && !is_protected).then_some(folder)
    }
}

/// Returns the entry `path` of `parent` if it is a regular file.
fn regular(parent: &File, path: &Path) -> Option<Match> {
    let metadata = open(parent, path.file_name()?, OFlags::empty()).ok()?.metadata().ok()?;
    let (modified, bytes, inode) = (metadata.modified().ok()?, metadata.len(), metadata.ino());
    metadata.is_file().then(|| Match { modified, path: path.to_owned(), bytes, inode })
}

impl Rule {
    /// Lists the files to delete. This call blocks, at most until `end`.
    pub(super) fn find(&self, end: Instant) -> Result<Selection, String> {
        let failed = |why: io::Error| format!("cannot clean {}: {why}", self.folder.display());
        let root = Root::open(self).map_err(failed)?;
        let mut found = Selection::default();
        self.search(&root, (&root.folder, Path::new("")), end, &mut found).map_err(failed)?;
        found.files.sort();
        // After a partial search this keeps too much, never too little.
        found.files.truncate(found.files.len().saturating_sub(self.keep));
        found.files.retain(|file| file.modified.elapsed().is_ok_and(|age| age >= self.older_than));
        Ok(found)
    }

    fn search(
        &self,
        root: &Root,
        (folder, path): (&File, &Path),
        end: Instant,
        found: &mut Selection,
    ) -> io::Result<()> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        for entry in Dir::new(openat(folder, ".", flags, Mode::empty())?)? {
            if found.files.len() >= FILES_MAX || Instant::now() >= end {
                found.is_partial = true;
                break;
            }
            let entry = entry?;
            let name = OsStr::from_bytes(entry.file_name().to_bytes());
            if name == "." || name == ".." || is_ours(name) {
                continue;
            }
            let path = path.join(name);
            if let Some(inner) = root.enter(folder, name) {
                let is_searched = path.iter().count() < DEPTH_MAX
                    && self.search(root, (&inner, &path), end, found).is_ok();
                found.is_partial |= !is_searched;
            } else if self.pattern.matches(&name.to_string_lossy()) {
                let is_linked = |it: &Match| root.protected.contains(&(root.device, it.inode));
                found.files.extend(regular(folder, &path).filter(|it| !is_linked(it)));
            }
        }
        Ok(())
    }

    /// Deletes those of `found` that have not changed since, until `must_stop`. This call blocks.
    pub(super) fn delete(&self, found: &Selection, must_stop: impl Fn() -> bool) -> Deletion {
        let mut deleted = Deletion { is_partial: found.is_partial, ..Deletion::default() };
        let root = Root::open(self).map_err(|why| why.to_string());
        for file in found.files.iter().take_while(|_| !must_stop()) {
            match root.as_ref().map_err(String::clone).and_then(|root| unlink(root, file)) {
                Ok(()) => {
                    deleted.files += 1;
                    deleted.bytes += file.bytes;
                }
                Err(why) => {
                    deleted.first_failure.get_or_insert(format!("{:?}: {why}", file.path));
                }
            }
        }
        deleted.left = found.files.len() - deleted.files;
        deleted
    }
}

fn unlink(root: &Root, file: &Match) -> Result<(), String> {
    const CHANGED: &str = "it changed after it was listed";
    let mut names = file.path.iter();
    let name = names.next_back().ok_or(CHANGED)?;
    let top = root.folder.try_clone().map_err(|why| why.to_string())?;
    let parent = names.try_fold(top, |parent, name| root.enter(&parent, name)).ok_or(CHANGED)?;
    if regular(&parent, &file.path).as_ref() != Some(file) {
        return Err(CHANGED.to_owned());
    }
    unlinkat(&parent, name, AtFlags::empty()).map_err(|why| why.to_string())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    const DAY: Duration = Duration::from_hours(24);

    struct Place {
        _directory: tempfile::TempDir,
        root: PathBuf,
    }

    impl Place {
        /// Creates the files, each with its age in days.
        fn with(files: &[(&str, u32)]) -> Self {
            let directory = tempfile::tempdir().unwrap();
            let root = directory.path().canonicalize().unwrap();
            for (name, days) in files {
                let path = root.join(name);
                std::fs::create_dir_all(path.parent().unwrap()).unwrap();
                File::create(path).unwrap().set_modified(SystemTime::now() - DAY * *days).unwrap();
            }
            Self { _directory: directory, root }
        }

        fn rule(&self, folder: &str) -> Rule {
            Rule {
                folder: self.root.join(folder),
                pattern: glob::Pattern::new("*.log.*").unwrap(),
                older_than: 7 * DAY,
                keep: 0,
                protected: ProtectedPaths {
                    trees: vec![self.root.join("logs/agent")],
                    folders: vec![self.root.join("logs/member")],
                },
            }
        }
    }

    fn find(rule: &Rule) -> Result<Selection, String> {
        rule.find(Instant::now() + DAY)
    }

    fn names(rule: &Rule) -> Vec<String> {
        find(rule).unwrap().files.iter().map(|file| file.path.display().to_string()).collect()
    }

    #[test]
    fn only_old_matching_files_beyond_those_kept_are_selected() {
        let files =
            [("logs/a.log.1", 1), ("logs/a.log.2", 8), ("logs/b/a.log.3", 9), ("logs/a.log", 30)];
        let place = Place::with(&files);
        let rule = place.rule("logs");
        assert_eq!(names(&rule), ["b/a.log.3", "a.log.2"]);
        assert_eq!(names(&Rule { keep: 2, ..rule.clone() }), ["b/a.log.3"]);
        assert!(rule.find(Instant::now()).unwrap().is_partial);
    }

    #[test]
    fn links_backups_and_data_are_left_alone() {
        let place = Place::with(&[
            ("outside/a.log.1", 9),
            ("logs/agent/inner/a.log.1", 9),
            ("logs/member/a.log.1", 9),
            ("logs/member/log/a.log.1", 9),
            ("logs/store/.quorate-backups", 9),
            ("logs/store/n1/a.log.1", 9),
            ("logs/db.quorate-old/a.log.1", 9),
        ]);
        symlink(place.root.join("outside"), place.root.join("logs/link")).unwrap();
        symlink(place.root.join("outside/a.log.1"), place.root.join("logs/l.log.1")).unwrap();
        assert_eq!(names(&Rule { older_than: Duration::ZERO, ..place.rule("logs") }), [""; 0]);
        for folder in ["agent", "agent/inner", "member", "store", "store/n1", "db.quorate-old"] {
            let why = find(&place.rule(&format!("logs/{folder}"))).unwrap_err();
            assert!(why.ends_with("name another"), "{folder}: {why}");
        }
        assert!(find(&place.rule("logs/link")).unwrap_err().contains("its real path"));
        assert_eq!(names(&place.rule("logs/member/log")), ["a.log.1"]);
    }

    #[test]
    fn link_targets_of_the_data_are_cleaned_only_by_a_rule_that_names_their_folder() {
        let files = ["member/spaces/a", "wal/a.log.1", "space/a.log.1", "b.log.1", "other/a.log.1"];
        let files = files.map(|name| format!("logs/{name}"));
        let place = Place::with(&files.each_ref().map(|name| (name.as_str(), 9)));
        symlink("../wal", place.root.join("logs/member/wal")).unwrap();
        symlink("../b.log.1", place.root.join("logs/member/b")).unwrap();
        symlink("../../space", place.root.join("logs/member/spaces/1")).unwrap();
        assert_eq!(names(&place.rule("logs")), ["other/a.log.1"]);
        assert_eq!(names(&place.rule("logs/wal")), ["a.log.1"]);
    }

    #[test]
    fn a_file_that_changes_after_the_search_is_not_deleted() {
        let place = Place::with(&[("logs/a.log.1", 9), ("logs/b.log.1", 9), ("logs/c/a.log.1", 9)]);
        let (rule, path) = (place.rule("logs"), |name: &str| place.root.join(name));
        let found = find(&rule).unwrap();
        std::fs::write(path("logs/b.log.1"), "in use again").unwrap();
        std::fs::rename(path("logs/c"), path("outside")).unwrap();
        symlink(path("outside"), path("logs/c")).unwrap();
        let deleted = rule.delete(&found, || false);
        assert_eq!((deleted.files, deleted.left), (1, 2), "{deleted}");
        assert!(!path("logs/a.log.1").exists());
        assert!(path("logs/b.log.1").exists() && path("outside/a.log.1").exists());
    }
}

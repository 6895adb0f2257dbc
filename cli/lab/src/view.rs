//! The part of the real file system that a throw-away host sees.
//!
//! A host's root is a directory of its own. Real directories appear in it as read-only overlays. A bind
//! mount would not do: a Unix socket or a FIFO stays connected through one, even if it is read-only.
//! An unprivileged overlay cannot span mount points, so a directory with one below it is rebuilt entry
//! by entry. So are the ancestors of a data directory, and all of `/etc`.

use std::collections::BTreeSet;
use std::fs::{self, DirEntry, File};
use std::io;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use quorate_platform::file;
use quorate_platform::proc;

/// Directories that start empty on every host, whatever the real ones hold.
const HIDDEN: [&str; 5] = ["/dev", "/etc/quorate", "/lab", "/proc", "/sys"];
/// Directories whose subdirectories keep their names and lose their contents.
const STATE: [&str; 5] = ["/run", "/var/cache", "/var/lib", "/var/log", "/var/spool"];
/// Directories that keep only the entries that a test needs.
pub(super) const TEMPORARY: [&str; 2] = ["/tmp", "/var/tmp"];
/// The largest file that a rebuilt directory gets a copy of. A larger one is mounted read-only.
const COPY_BYTES_MAX: u64 = 256 << 10;
/// The folders whose files tell systemd which directories to create in `/run`.
const BOOT_SETTINGS: [&str; 4] =
    ["/etc/systemd/system", "/etc/tmpfiles.d", "/lib/systemd/system", "/usr/lib/tmpfiles.d"];

#[derive(Debug, PartialEq, Eq)]
enum Entry {
    /// An empty, writable directory.
    Directory,
    Link(PathBuf),
    Copy,
    /// A real directory, read-only.
    Overlay,
    /// A real file, read-only.
    Bound,
}

/// The entries of a host's root, parents first.
#[derive(Debug)]
pub(super) struct View(Vec<(PathBuf, Entry)>);

/// Resolves the links in as much of `path` as exists.
pub(super) fn resolve(path: &Path) -> PathBuf {
    let resolved =
        |known: &Path| Some(known.canonicalize().ok()?.join(path.strip_prefix(known).ok()?));
    path.ancestors().find_map(resolved).unwrap_or_else(|| path.to_owned())
}

struct MountSurvey {
    hidden: BTreeSet<PathBuf>,
    needed: Vec<PathBuf>,
    /// The directories that cannot be one overlay.
    rebuilt: BTreeSet<PathBuf>,
    entries: Vec<(PathBuf, Entry)>,
}

impl MountSurvey {
    fn walk(&mut self, directory: &Path) {
        // Entries that this user cannot list stay invisible.
        let mut children: Vec<DirEntry> =
            fs::read_dir(directory).into_iter().flatten().flatten().collect();
        children.sort_by_key(DirEntry::file_name);
        for child in children {
            let path = child.path();
            let Some(entry) = self.classify(directory, &child) else { continue };
            let is_rebuilt = entry == Entry::Overlay
                && (self.rebuilt.contains(&path) || path.starts_with("/etc"));
            self.entries.push((path.clone(), if is_rebuilt { Entry::Directory } else { entry }));
            if is_rebuilt {
                self.walk(&path);
            }
        }
    }

    fn classify(&self, directory: &Path, child: &DirEntry) -> Option<Entry> {
        let (path, kind) = (child.path(), child.file_type().ok()?);
        let is_in = |list: &[&str]| list.iter().any(|it| directory == Path::new(it));
        let is_needed = || self.needed.iter().any(|it| it.starts_with(&path));
        if self.hidden.contains(&path) {
            Some(Entry::Directory)
        } else if (is_in(&STATE) || is_in(&TEMPORARY)) && !is_needed() {
            (is_in(&STATE) && (kind.is_dir() || path.is_dir())).then_some(Entry::Directory)
        } else if kind.is_dir() {
            Some(Entry::Overlay)
        } else if kind.is_symlink() {
            fs::read_link(&path).ok().map(Entry::Link)
        } else if kind.is_file() {
            let is_small = child.metadata().ok()?.len() <= COPY_BYTES_MAX;
            Some(if is_small { Entry::Copy } else { Entry::Bound })
        } else {
            None
        }
    }
}

impl View {
    /// Surveys the real file system. The directories `private` start empty and writable. The paths
    /// `needed` stay visible even in a directory that would start empty.
    pub(super) fn survey(private: &[PathBuf], needed: &[PathBuf]) -> io::Result<Self> {
        let mounts = proc::mounts("self")?;
        let is_mounted = |path: &Path| mounts.iter().any(|it| it.path == path && !it.is_automatic);
        let absent = mounts.iter().map(|it| it.path.clone()).filter(|path| !is_mounted(path));
        let private = private.iter().map(|path| resolve(path));
        let hidden: BTreeSet<PathBuf> =
            HIDDEN.map(PathBuf::from).into_iter().chain(absent).chain(private).collect();
        let inner = hidden.iter().chain(mounts.iter().map(|it| &it.path));
        let emptied = STATE.iter().chain(&TEMPORARY).map(Path::new);
        let rebuilt = inner.filter_map(|path| path.parent()).chain(emptied);
        let rebuilt = rebuilt.flat_map(Path::ancestors).map(Path::to_owned).collect();
        let needed = needed.iter().flat_map(|path| [path.clone(), resolve(path)]).collect();
        let mut survey = MountSurvey { hidden, needed, rebuilt, entries: Vec::new() };
        survey.walk(Path::new("/"));
        Ok(Self(survey.entries))
    }

    /// Adds the directories that a boot would create in `/run`. A container or chroot lacks them.
    pub(super) fn add_boot_directories(&mut self) {
        for entry in BOOT_SETTINGS.iter().flat_map(fs::read_dir).flatten().flatten() {
            let text = file::read_text(entry.path(), file::TEXT_BYTES_MAX).unwrap_or_default();
            for name in text.lines().filter_map(boot_directory) {
                let path = Path::new("/run").join(name);
                if self.0.iter().all(|(known, _)| *known != path) {
                    self.0.push((path, Entry::Directory));
                }
            }
        }
    }

    /// Lists the real paths that are mounted on a host, and whether each is a directory.
    pub(super) fn mounted(&self) -> impl Iterator<Item = (&Path, bool)> {
        self.0.iter().filter_map(|(path, entry)| match entry {
            Entry::Overlay => Some((path.as_path(), true)),
            Entry::Bound => Some((path.as_path(), false)),
            Entry::Directory | Entry::Link(_) | Entry::Copy => None,
        })
    }

    /// Creates the entry `top` and those below it on `disk`, where none of them may exist yet.
    pub(super) fn install(&self, disk: &Path, top: &str) -> io::Result<()> {
        for (real, entry) in self.0.iter().filter(|(real, _)| real.starts_with(top)) {
            let path = disk.join(real.strip_prefix("/").unwrap_or(real));
            match entry {
                Entry::Directory | Entry::Overlay => fs::create_dir(&path)?,
                Entry::Link(target) => symlink(target, &path)?,
                Entry::Bound => drop(File::create_new(&path)?),
                Entry::Copy => copy(real, &path)?,
            }
        }
        Ok(())
    }
}

/// Returns the entry of `/run` that a line of `tmpfiles.d` or of a unit creates.
fn boot_directory(line: &str) -> Option<&str> {
    let creates = matches!(line.split_whitespace().next(), Some("d" | "D"))
        || (line.starts_with("ExecStartPre=")
            && (line.contains("install ") || line.contains("mkdir ")));
    let created = line.split_once("/run/").filter(|_| creates).map(|(_, path)| path);
    let name =
        line.strip_prefix("RuntimeDirectory=").or(created)?.split([' ', '\t', '/']).next()?;
    let is_plain = name.chars().all(|it| it.is_ascii_alphanumeric() || "-_".contains(it));
    (is_plain && !name.is_empty()).then_some(name)
}

/// Copies a file if this user can still read it.
fn copy(real: &Path, to: &Path) -> io::Result<()> {
    let Ok(mut source) = File::open(real) else { return Ok(()) };
    let mut target = File::create_new(to)?;
    io::copy(&mut source, &mut target)?;
    let mode = source.metadata()?.permissions().mode();
    target.set_permissions(fs::Permissions::from_mode(mode & 0o777 | 0o600))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_survey_hides_the_data_and_leaves_out_sockets() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path().canonicalize().unwrap();
        for directory in ["bin", "disk/data"] {
            fs::create_dir_all(root.join(directory)).unwrap();
        }
        fs::write(root.join("disk/data/rows"), "real").unwrap();
        fs::write(root.join("script"), "true").unwrap();
        symlink("disk/data", root.join("link")).unwrap();
        let _socket = std::os::unix::net::UnixListener::bind(root.join("socket")).unwrap();
        let view = View::survey(&[root.join("link")], &[root.join("bin")]).unwrap();
        let below = view
            .0
            .iter()
            .filter_map(|(path, entry)| Some((path.strip_prefix(&root).ok()?.to_str()?, entry)));
        let expected = [
            ("", &Entry::Directory),
            ("bin", &Entry::Overlay),
            ("disk", &Entry::Directory),
            ("disk/data", &Entry::Directory),
            ("link", &Entry::Link("disk/data".into())),
            ("script", &Entry::Copy),
        ];
        assert_eq!(below.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn the_directories_of_a_boot_are_read_from_tmpfiles_and_units() {
        for (line, name) in [
            ("d /run/mysqld 0755 mysql root -", Some("mysqld")),
            ("ExecStartPre=/usr/bin/install -m 755 -d /var/run/mysqld", Some("mysqld")),
            ("RuntimeDirectory=store/sockets", Some("store")),
            ("RuntimeDirectory=store-%i", None),
            ("f /run/nologin", None),
            ("d /run/../etc", None),
        ] {
            assert_eq!(boot_directory(line), name, "{line}");
        }
    }
}

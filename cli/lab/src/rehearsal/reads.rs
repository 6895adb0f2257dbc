//! Notes which files of settings a rehearsal reads, so that no system has to list them.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use rustix::fs::inotify::{self, CreateFlags, WatchFlags};

/// The entries of `/etc` that every program reads, and that change for unrelated reasons.
const COMMON: [&str; 7] = ["group", "hosts", "ld.so.cache", "passwd", "pki", "resolv.conf", "ssl"];

pub(super) struct Reads {
    queue: OwnedFd,
    watched: BTreeMap<i32, PathBuf>,
    pub files: BTreeSet<PathBuf>,
}

impl Reads {
    /// Watches `/etc` and the files `named` in the mirror at `root`.
    pub(super) fn watch(root: &Path, named: &[PathBuf]) -> io::Result<Self> {
        let queue = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?;
        let inside = |path: &Path| root.join(path.strip_prefix("/").unwrap_or(path));
        // Listing a directory is a read too, so all are listed before the first is watched.
        let (mut paths, mut unlisted) = (named.to_vec(), vec![PathBuf::from("/etc")]);
        while let Some(directory) = unlisted.pop() {
            let entries = std::fs::read_dir(inside(&directory))?.flatten();
            let folders = entries.filter(|entry| entry.file_type().is_ok_and(|it| it.is_dir()));
            unlisted.extend(folders.map(|entry| directory.join(entry.file_name())));
            paths.push(directory);
        }
        let mut watched = BTreeMap::new();
        for path in paths {
            watched.insert(
                inotify::add_watch(&queue, inside(&path), WatchFlags::CLOSE_NOWRITE)?,
                path,
            );
        }
        Ok(Self { queue, watched, files: BTreeSet::new() })
    }

    /// Empties the kernel's queue, which is bounded.
    pub(super) fn collect(&mut self) {
        let mut buffer = [MaybeUninit::uninit(); 4096];
        let mut events = inotify::Reader::new(&self.queue, &mut buffer);
        let etc = Path::new("/etc");
        while let Ok(event) = events.next() {
            let Some(mut path) = self.watched.get(&event.wd()).cloned() else { continue };
            path.extend(event.file_name().and_then(|name| name.to_str().ok()));
            if path != etc && !COMMON.iter().any(|name| path.starts_with(etc.join(name))) {
                self.files.insert(path);
            }
        }
    }
}

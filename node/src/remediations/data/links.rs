//! Links and mounted volumes in a data directory. A backup holds neither, and a replacement of the
//! data recreates neither, so each is refused by name unless an operator has accepted that. These calls
//! block.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use quorate_member::primitive::{Action, Precondition};
use quorate_platform::proc;
use walkdir::os::unix::MetadataExt as _;

use super::swap::Directory;
use super::volume;

/// The parameter that accepts plain files and folders in the place of links.
const ACCEPT: &str = "replace-links";

/// Returns the target of `link` if data outside `root` may be there. A missing target may be on a
/// volume that is not mounted.
pub(super) fn outside(link: &Path, root: &Path) -> Option<PathBuf> {
    let target = fs::read_link(link).ok()?;
    let Ok(real) = link.canonicalize() else { return Some(target) };
    let is_inside = root.canonicalize().is_ok_and(|root| real.starts_with(root));
    (!is_inside && (real.is_dir() || real.is_file())).then_some(target)
}

/// Walks the entries that a replacement moves. Those that vanish meanwhile are skipped.
fn walk(directory: &Directory) -> impl Iterator<Item = walkdir::DirEntry> {
    let all = walkdir::WalkDir::new(&directory.path).min_depth(1).same_file_system(true);
    let is_moved = |it: &walkdir::DirEntry| it.depth() > 1 || !directory.fixed.has(it.file_name());
    all.into_iter().filter_entry(is_moved).flatten()
}

/// Returns the targets of the links that lead out of `directory`, by relative path.
pub(super) fn of(directory: &Directory) -> BTreeMap<String, String> {
    let link = |entry: walkdir::DirEntry| {
        let target = outside(entry.path(), &directory.path)?;
        let path = entry.path().strip_prefix(&directory.path).ok()?;
        Some((path.display().to_string(), target.display().to_string()))
    };
    walk(directory).filter(walkdir::DirEntry::path_is_symlink).filter_map(link).collect()
}

/// Requires that `action` accepts the loss of `links`, if there are any.
pub(super) fn accepted(
    links: &BTreeMap<String, String>,
    action: &Action,
) -> Option<Result<String, String>> {
    let (path, target) = links.first_key_value()?;
    let more = match links.len() - 1 {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let fact = format!(
        "the link {path} to {target}{more} would not be recreated, and all new data would be in the \
         data directory itself"
    );
    Some(if action.param(ACCEPT) == Some("yes") {
        Ok(fact)
    } else {
        Err(format!(
            "{fact}; add --param {ACCEPT}=yes to accept that, and link it again afterwards"
        ))
    })
}

/// Returns the condition on the volumes and links of `directory`, whose data `action` replaces.
pub(super) fn condition(directory: &Directory, action: &Action) -> Option<Precondition> {
    let device = fs::metadata(&directory.path).map(|about| about.dev()).ok();
    // A subvolume has a device of its own, and can be moved.
    let is_mount = |entry: &walkdir::DirEntry| {
        entry.file_type().is_dir()
            && entry.metadata().is_ok_and(|about| Some(about.dev()) != device)
            && proc::is_mount_point(entry.path())
    };
    let result = if let Err(why) = volume::check_mounted(&directory.path) {
        Err(why.to_string())
    } else if let Some(mount) = walk(directory).find(is_mount) {
        Err(format!(
            "{} is a mounted volume, which cannot be moved aside; stop the member and unmount it, or \
             list it in [adapter.data] preserve if it holds none of the member's data",
            mount.path().display()
        ))
    } else {
        accepted(&of(directory), action)?
    };
    Some(Precondition::of("data-links", result))
}

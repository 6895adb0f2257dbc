//! The copy of a former primary's data, which may hold writes that no other member has (*last-copy*).

use std::path::{Path, PathBuf};
use std::{fs, io};

use glob::Pattern;

use crate::copies::Copies;
use crate::host::disk_identity::resolved;
use crate::site::Site;
use crate::table::{AdapterConfigError, Table};

/// A data directory of which a demotion may discard some.
#[derive(Debug, Clone)]
pub struct Discardable {
    /// The directory.
    pub data_dir: PathBuf,
    /// The [`folder`] for its copies.
    pub folder: PathBuf,
    /// Whether the link with this relative path leads to more of the data.
    pub is_data: fn(&Path) -> bool,
}

impl Discardable {
    /// Returns its copies, unless the directory is missing.
    pub async fn copies(self) -> Result<Option<Copies>, String> {
        let Self { data_dir, folder, is_data } = self;
        let listed = quorate_platform::blocking::run(move || {
            let is_missing = matches!(data_dir.try_exists(), Ok(false));
            let found = (!is_missing).then(|| copies(&data_dir, &folder, is_data));
            found.transpose().map_err(|why| format!("cannot list {}: {why}", data_dir.display()))
        });
        listed.await.map_err(|why| why.to_string())?
    }
}

/// Returns the folder for the copies of `data_dir`: the `configured` one, or else one of the agent's.
pub fn folder(
    (site, table): (&Site<'_>, &Table),
    configured: Option<&Path>,
    data_dir: &Path,
) -> Result<PathBuf, AdapterConfigError> {
    let path = configured.map_or_else(|| site.data_dir.join("copies"), |it| site.path(it));
    let path = resolved(&path);
    if path.starts_with(resolved(data_dir)) {
        let why = "it is inside the member's data directory; choose a folder elsewhere";
        return Err(table.refuse("forensic_dir", path.display().to_string(), why));
    }
    Ok(path)
}

/// Returns the copies of `data_dir` in `folder`. They leave out links and sockets, and include the
/// target of each link to an outside directory whose relative path `is_data`. This call blocks.
fn copies(data_dir: &Path, folder: &Path, is_data: impl Fn(&Path) -> bool) -> io::Result<Copies> {
    let root = resolved(data_dir);
    let (mut omitted, mut others, mut open) = (Vec::new(), Vec::new(), vec![PathBuf::new()]);
    while let Some(above) = open.pop() {
        for entry in fs::read_dir(root.join(&above))? {
            let entry = entry?;
            let (name, kind) = (above.join(entry.file_name()), entry.file_type()?);
            if kind.is_dir() {
                // Only root can list the one of a volume.
                open.extend((!name.ends_with("lost+found")).then_some(name));
            } else if !kind.is_file() {
                let target = resolved(&entry.path());
                if is_data(&name) && target.is_dir() && !target.starts_with(&root) {
                    others.push(target);
                }
                omitted.push(Pattern::escape(&name.to_string_lossy()));
            }
        }
    }
    Ok(Copies::new(root, folder.to_owned()).without(&omitted).with_others(others))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;
    use std::time::Duration;

    use quorate_attest::id::ProposalId;

    use super::*;
    use crate::copies::name_of;

    #[tokio::test]
    async fn a_copy_has_the_linked_data_and_is_not_stopped_by_other_links_or_sockets() {
        let root = tempfile::tempdir().unwrap();
        let at = |name: &str| resolved(root.path()).join(name);
        for folder in ["data/spaces", "space", "logs"] {
            fs::create_dir_all(at(folder)).unwrap();
            fs::write(at(folder).join("file"), folder).unwrap();
        }
        for (target, link) in [("space", "spaces/[1]"), ("logs", "log"), ("missing", "key")] {
            symlink(at(target), at("data").join(link)).unwrap();
        }
        std::os::unix::net::UnixListener::bind(at("data/socket")).unwrap();
        let proposal = ProposalId::of_text("a rejoin");
        let copies = copies(&at("data"), &at("copies"), |it| it.starts_with("spaces")).unwrap();
        copies.keep(&proposal, Duration::MAX).await.unwrap();
        let kept = |folder: PathBuf| folder.join(name_of(&proposal)).join("data");
        let other = |name| at("copies/other-data").join(at(name).strip_prefix("/").unwrap());
        assert!(kept(at("copies")).join("spaces/file").is_file());
        assert_eq!(fs::read_to_string(kept(other("space")).join("file")).unwrap(), "space");
        assert!(!other("logs").exists());
    }
}

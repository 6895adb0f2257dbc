//! The mark of a member that is shut out: one more file in its data, beside which its own program refuses
//! to start. It stops a start that bypasses the gate (*one-writer*).
//!
//! None of the member's files is changed or moved. The mark is recognised by its text, so a crash leaves
//! nothing to repair, any host can remove it from a copy, and a member's own file of that name is never touched.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use quorate_platform::file;

use super::{disk_identity, durable};

/// The contents of every mark. Later releases recognise marks by it, so it never changes.
const TEXT: &[u8] = b"Quorate has shut this member out. Its program refuses to start while this file exists,\n\
because another member may have taken over. Quorate removes the file when the member returns.\n\
If Quorate is gone for good, make sure that no other cluster serves this data, and delete this file.\n";

/// The name of a built-in system's mark.
#[derive(Debug, Clone, Copy)]
pub struct MarkName {
    /// The mark's path in the data directory.
    pub file: &'static str,
    /// A path that shows that a directory holds this system's data.
    pub beside: &'static str,
    /// The key in the adapter's table that names the data directory, if `[gate]` does not.
    pub data_key: &'static str,
}

/// The place of a mark in one data directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mark {
    /// The file's path.
    pub path: PathBuf,
    /// A path that shows that the data is there. Without one, any other entry beside the mark does.
    beside: Option<PathBuf>,
    /// Whether the mark's folder is made for it if necessary, and goes with it if nothing else is there.
    has_folder: bool,
}

impl MarkName {
    /// Returns the mark of this name for the data in `directory`.
    pub fn in_directory(self, directory: &Path) -> Mark {
        Mark {
            path: directory.join(self.file),
            beside: Some(directory.join(self.beside)),
            has_folder: self.file.contains('/'),
        }
    }
}

impl Mark {
    /// Returns the mark that is kept in the file `path`.
    pub const fn at(path: PathBuf) -> Self {
        Self { path, beside: None, has_folder: false }
    }

    /// Returns the length of the mark, if the file is one. A crash or a full disk may have cut it short.
    fn length(&self) -> io::Result<Option<usize>> {
        let is_absent = |why: &io::Error| {
            matches!(why.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
        };
        match fs::symlink_metadata(&self.path) {
            // Another system may have an empty file of this name.
            Ok(found)
                if found.len() == 0 && self.beside.as_ref().is_some_and(|it| !it.exists()) =>
            {
                Ok(None)
            }
            Ok(found) if found.is_file() && found.len() <= TEXT.len() as u64 => {
                match file::read(&self.path, found.len()) {
                    Ok(bytes) => Ok(TEXT.starts_with(&bytes).then_some(bytes.len())),
                    // Nobody may be told to delete a short file of the member's own.
                    Err(_) if found.len() < TEXT.len() as u64 => Ok(None),
                    Err(why) => Err(why),
                }
            }
            Err(why) if !is_absent(&why) => Err(why),
            Ok(_) | Err(_) => Ok(None),
        }
    }

    /// Returns whether the whole mark is there.
    pub fn is_placed(&self) -> bool {
        self.length().is_ok_and(|length| length == Some(TEXT.len()))
    }

    /// Returns whether there is data to mark. A directory that was emptied for a rejoin must stay empty.
    pub fn has_data(&self) -> io::Result<bool> {
        if let Some(beside) = &self.beside {
            return beside.try_exists();
        }
        let names = disk_identity::entries(file::parent(&self.path))?;
        Ok(names.iter().any(|name| {
            Some(name.as_os_str()) != self.path.file_name()
                && !name.as_encoded_bytes().starts_with(b".quorate-")
        }))
    }

    /// Durably writes the mark.
    pub fn place(&self) -> io::Result<()> {
        self.remove()?;
        let folder = file::parent(&self.path);
        if self.has_folder && fs::create_dir(folder).is_ok() {
            // The member's user must see the mark, whatever the agent's umask.
            fs::set_permissions(folder, fs::Permissions::from_mode(0o755))?;
            file::sync_directory(file::parent(folder))?;
        }
        let mut created = File::create_new(&self.path)?;
        // Some programs refuse an empty file too, so it stays if the disk is full.
        let written = created.write_all(TEXT).and_then(|()| created.sync_all());
        file::sync_directory(folder).and(written)
    }

    /// Durably removes the mark, and returns whether there was one.
    pub fn remove(&self) -> io::Result<bool> {
        let is_there = self.length()?.is_some();
        if is_there {
            durable::remove(&self.path)?;
            if self.has_folder {
                let _not_empty = fs::remove_dir(file::parent(&self.path));
            }
        }
        Ok(is_there)
    }

    /// Removes the mark while the result lives, for a reader that runs the member's program. The caller
    /// excludes starts.
    pub fn suspend(self) -> io::Result<Suspended> {
        Ok(Suspended(self.remove()?.then_some(self)))
    }
}

/// Puts a mark back when it is dropped. After a crash, the agent does.
#[derive(Debug)]
pub struct Suspended(Option<Mark>);

impl Drop for Suspended {
    fn drop(&mut self) {
        if let Some(Err(why)) = self.0.as_ref().map(Mark::place) {
            tracing::warn!(%why, "cannot put the mark of the shut-out member back yet");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_frozen_mark_is_recognised_whole_or_cut_short() {
        let directory = tempfile::tempdir().unwrap();
        let mark = Mark::at(directory.path().join("mark"));
        let frozen = include_bytes!("../../../tests/fixtures/mark-v1");
        for length in [0, 10, frozen.len()] {
            fs::write(&mark.path, &frozen[..length]).unwrap();
            assert_eq!(mark.is_placed(), length == frozen.len());
            assert!(mark.remove().unwrap() && !mark.path.exists());
            fs::write(&mark.path, &frozen[..length]).unwrap();
            mark.place().unwrap();
            assert_eq!(fs::read(&mark.path).unwrap(), frozen);
        }
    }

    #[test]
    fn a_members_own_file_of_that_name_is_neither_replaced_nor_removed() {
        let directory = tempfile::tempdir().unwrap();
        let mark = Mark::at(directory.path().join("log"));
        for own in [vec![7; 10], vec![7; 10_000]] {
            fs::write(&mark.path, &own).unwrap();
            assert_eq!(mark.place().unwrap_err().kind(), io::ErrorKind::AlreadyExists);
            assert!(!mark.remove().unwrap());
            assert_eq!(fs::read(&mark.path).unwrap(), own);
        }
        fs::write(&mark.path, "").unwrap();
        let of_other_system = Mark { beside: Some(directory.path().join("absent")), ..mark };
        assert!(!of_other_system.remove().unwrap());
    }

    #[test]
    fn a_marks_folder_comes_and_goes_with_it() {
        let directory = tempfile::tempdir().unwrap();
        let name = MarkName { file: "folder/mark", beside: "rows", data_key: "" };
        let mark = name.in_directory(directory.path());
        mark.place().unwrap();
        assert!(mark.is_placed() && mark.remove().unwrap());
        assert_eq!(directory.path().read_dir().unwrap().count(), 0);
    }

    #[test]
    fn a_suspended_mark_returns_and_none_appears_where_none_was() {
        let directory = tempfile::tempdir().unwrap();
        let mark = Mark::at(directory.path().join("mark"));
        drop(mark.clone().suspend().unwrap());
        assert!(!mark.path.exists());
        mark.place().unwrap();
        let suspended = mark.clone().suspend().unwrap();
        assert!(!mark.path.exists());
        drop(suspended);
        assert!(mark.is_placed());
    }
}

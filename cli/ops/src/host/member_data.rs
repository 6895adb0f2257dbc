//! Refuses a file that would take the agent away from its member's data.
//!
//! The gate judges the directory that the agent's settings name. With a mistyped one, it would take the
//! member for wiped and refuse every start.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use quorate_platform::file;
use quorate_platform::identity::Role;
use toml::Table;

use super::folder::State;
use super::settings::Update;
use super::{Host, Report};
use crate::background::Folder;
use crate::failure::Failure;

impl Host<'_> {
    /// Refuses a change from a directory with data to one without.
    pub(super) fn check_member_data(&self, folder: &Folder) -> Result<(), Failure> {
        let Some((cluster, member)) = &self.own.member else { return Ok(()) };
        if folder.role != Role::Agent || folder.state() != State::Joined {
            return Ok(());
        }
        let Some((old, new)) = self.directories(folder) else { return Ok(()) };
        if has_data(&old) != Some(true) || has_data(&new) != Some(false) {
            return Ok(());
        }
        let overrides: [&[&str]; 2] = [
            &["host", self.own.name.as_str(), "agent", "gate", "directory"],
            &["agent", "gate", "directory"],
        ];
        let line = match overrides.into_iter().find(|key| self.file.has(key)) {
            Some(key) => self.file.line(key),
            None => self.file.line(&["cluster", cluster.as_str(), "data_dir"]),
        };
        let (old, new) = (old.display(), new.display());
        let why = format!("{member} has its data in {old}, but {new} is missing or empty");
        Err(self.file.refuse(line, why).help(format!(
            "correct the directory in the file. To move the data, stop the member, move the data \
             to {new}, and repeat this command"
        )))
    }

    /// Returns the member's directory now and under the file. Settings that cannot be read or rendered
    /// are reported by the step that writes them.
    fn directories(&self, folder: &Folder) -> Option<(PathBuf, PathBuf)> {
        let mut unused = Report::default();
        let update = Update::of(folder, |id, around| self.render(id, around, &mut unused)).ok()?;
        Some((directory(folder, None)?, directory(folder, Some(&update))?))
    }
}

/// Returns the directory that the agent guards, after `update` and any recorded move.
fn directory(folder: &Folder, update: Option<&Update>) -> Option<PathBuf> {
    let read = |path: &Path| -> Result<Option<Table>, String> {
        let text = match update.and_then(|it| it.new_text(folder, path)) {
            Some(text) => text.to_owned(),
            None if !path.is_file() => return Ok(None),
            None => crate::files::read_edited(path).map_err(|why| why.message.clone())?,
        };
        file::tidy(&text).parse::<Table>().map(Some).map_err(|why| why.to_string())
    };
    let settings = quorate_node::Config::written(&folder.config(), &read).ok()?;
    Some(folder.path.join(settings.get("gate")?.get("directory")?.as_str()?))
}

/// Returns whether `directory` holds files of the member, unless this user cannot tell.
fn has_data(directory: &Path) -> Option<bool> {
    let entries = match fs::read_dir(directory) {
        Ok(entries) => entries,
        Err(why) if matches!(why.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            return Some(false);
        }
        Err(_) => return None,
    };
    for entry in entries {
        let name = entry.ok()?.file_name();
        if name != "lost+found" && !name.as_encoded_bytes().starts_with(b".quorate-") {
            return Some(true);
        }
    }
    Some(false)
}

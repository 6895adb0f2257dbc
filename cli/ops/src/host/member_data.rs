//! Refuses a file that would take the agent away from its member's data.
//!
//! The gate judges the directory that the agent's settings name. With a mistyped one, it would take the
//! member for wiped and refuse every start.

use std::path::{Path, PathBuf};

use quorate_node::Config;
use quorate_node::app::drift;
use quorate_platform::file;
use quorate_platform::identity::Role;
use quorate_systems::directory::has_data;
use toml::Table;

use super::folder::State;
use super::settings::Update;
use super::{Host, Report};
use crate::background::Folder;
use crate::failure::Failure;

impl Host<'_> {
    /// Refuses a change to a directory without the data, or to another than the member's own command names.
    pub(super) async fn check_member_data(&self, folder: &Folder) -> Result<(), Failure> {
        let Some((cluster, member)) = &self.own.member else { return Ok(()) };
        if folder.role != Role::Agent || folder.state() != State::Joined {
            return Ok(());
        }
        let Some((used, fact)) = Box::pin(self.left_behind(folder)).await else { return Ok(()) };
        let overrides: [&[&str]; 2] = [
            &["host", self.own.name.as_str(), "agent", "gate", "directory"],
            &["agent", "gate", "directory"],
        ];
        let line = match overrides.into_iter().find(|key| self.file.has(key)) {
            Some(key) => self.file.line(key),
            None => self.file.line(&["cluster", cluster.as_str(), "data_dir"]),
        };
        let why = format!("{member} has its data in {}, but {fact}", used.display());
        Err(self.file.refuse(line, why).help(
            "correct the directory in the file. To move the data, stop the member, move the data, \
             name the new place in the member's own settings too, and repeat this command",
        ))
    }

    /// Returns the member's data directory, and a fact about the file's that contradicts it. Settings
    /// that cannot be read or rendered are reported by the step that writes them.
    async fn left_behind(&self, folder: &Folder) -> Option<(PathBuf, String)> {
        let mut unused = Report::default();
        let update = Update::of(folder, |id, around| self.render(id, around, &mut unused)).ok()?;
        let (before, after) = (written(folder, None)?, written(folder, Some(&update))?);
        let (old, new) = (directory(folder, &before)?, directory(folder, &after)?);
        if old == new {
            return None;
        }
        if has_data(&old) == Some(true) && has_data(&new) == Some(false) {
            return Some((old, format!("{} is missing or empty", new.display())));
        }
        // The running process is found by the former settings, and the next start follows the new ones.
        let config = |table| Config::of_written(table, &folder.config()).ok().map(Box::new);
        let (before, after) = (config(before)?, config(after));
        let used = match Box::pin(drift::running_elsewhere(&before, &new)).await {
            Some(used) => used,
            None => Box::pin(drift::starting_elsewhere(after.as_deref()?)).await?,
        };
        let fact = format!("the file names {}", new.display());
        (has_data(&used) != Some(false)).then_some((used, fact))
    }
}

/// Returns the directory that an agent with these `settings` guards.
fn directory(folder: &Folder, settings: &Table) -> Option<PathBuf> {
    Some(folder.path.join(settings.get("gate")?.get("directory")?.as_str()?))
}

/// Returns the agent's settings, after `update` and any recorded move.
fn written(folder: &Folder, update: Option<&Update>) -> Option<Table> {
    let read = |path: &Path| -> Result<Option<Table>, String> {
        let text = match update.and_then(|it| it.new_text(folder, path)) {
            Some(text) => text.to_owned(),
            None if !path.is_file() => return Ok(None),
            None => crate::files::read_edited(path).map_err(|why| why.message.clone())?,
        };
        file::tidy(&text).parse::<Table>().map(Some).map_err(|why| why.to_string())
    };
    Config::written(&folder.config(), &read).ok()
}

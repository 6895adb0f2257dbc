//! The [marks](quorate_member::host::mark) that a member's data directory can have.

use std::io;
use std::path::{Path, PathBuf};

use quorate_member::host::mark::Mark;
use quorate_platform::file;
use quorate_systems::{self as systems, system_file};

use crate::config::Config;

/// The mark of the member's system file, or else those of all built-in systems, among which the data chooses.
#[derive(Debug, Clone, Default)]
pub struct Marks(pub(super) Vec<Mark>);

/// Returns the member's data directory, by `[gate]` or else by its system's adapter.
pub(super) fn member_directory(config: &Config) -> Option<PathBuf> {
    config.gate.directory.clone().or_else(|| {
        let named = systems::profiles().find_map(|profile| profile.marked_dir(&config.adapter))?;
        Some(file::parent(&config.file).join(named))
    })
}

impl Marks {
    /// Returns the marks of the member that `config` names.
    #[must_use]
    pub fn of(config: &Config) -> Self {
        let Some(directory) = &member_directory(config) else { return Self::default() };
        Self(match config.adapter.get(system_file::NAME) {
            Some(table) => Vec::from_iter(system_file::mark(
                table.clone(),
                file::parent(&config.file),
                directory,
            )),
            None => {
                let names = systems::profiles().filter_map(|profile| profile.mark);
                names.map(|name| name.in_directory(directory)).collect()
            }
        })
    }

    /// Returns the path of the mark that is in the data, if one is.
    #[must_use]
    pub fn placed(&self) -> Option<&Path> {
        self.0.iter().find(|mark| mark.is_placed()).map(|mark| mark.path.as_path())
    }

    /// Durably removes the mark, if there is one.
    ///
    /// # Errors
    /// The mark stays, and so the member cannot start. The text names the file.
    pub fn remove(&self) -> io::Result<()> {
        for mark in &self.0 {
            // A gate may lack the right to look into the data, and then its member decides.
            if let Err(why) = mark.remove()
                && mark.path.exists()
            {
                let path = mark.path.display();
                let advice = "delete this file, which keeps the member from starting";
                return Err(io::Error::other(format!("cannot remove {path}: {why}; {advice}")));
            }
        }
        Ok(())
    }
}

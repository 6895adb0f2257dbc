//! The setting `shut_out_file`: the mark of a member that is shut out.

use std::path::Path;

use quorate_member::host::mark::Mark;
use serde::{Deserialize as _, Deserializer};

use super::installation::SystemTable;
use super::parse::{Parsed, Section};
use super::settings::SystemFile;

const KEY: &str = "shut_out_file";

pub(super) fn parse(top: &Section<'_>) -> Parsed<Option<String>> {
    let Some(path) = top.string(KEY)? else { return Ok(None) };
    if path.contains('{') || path.split('/').any(|part| matches!(part, "" | "." | "..")) {
        return Err(top.refuse(KEY, "write one path relative to the data directory"));
    }
    Ok(Some(path.to_owned()))
}

impl SystemFile {
    /// Returns the place of its mark in `directory`, if the system has one.
    pub(super) fn mark_in(&self, directory: &Path) -> Option<Mark> {
        Some(Mark::at(directory.join(self.shut_out_file.as_ref()?)))
    }
}

/// Returns that place for the file which `table`, an agent's `[adapter.system]`, names. The adapter
/// reports mistakes.
pub fn mark<'a>(table: impl Deserializer<'a>, folder: &Path, directory: &Path) -> Option<Mark> {
    let table = SystemTable::deserialize(table).ok()?;
    SystemFile::read(&folder.join(table.file)).ok()?.mark_in(directory)
}

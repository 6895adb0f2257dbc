//! The table `[directories]`, whose commands ask the member's program where it keeps its files.

use std::path::PathBuf;

use quorate_attest::terminal;

use super::adapter::FileAdapter;
use super::installation::{ASK, Installation};
use super::parse::{Parsed, Section};
use super::placeholder::{OF_MEMBER, Values};
use super::script::Script;
use crate::host::place::resolved;
use crate::toolkit::copies::Copies;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct DirectoryCommands {
    data: Option<Script>,
    other_data: Option<Script>,
    writable: Option<Script>,
}

impl DirectoryCommands {
    pub(super) fn parse(table: &Section<'_>) -> Parsed<Self> {
        Ok(Self {
            data: table.script("data", OF_MEMBER)?,
            other_data: table.script("other_data", OF_MEMBER)?,
            writable: table.script("writable", OF_MEMBER)?,
        })
    }

    pub(super) fn scripts(&self) -> impl Iterator<Item = &Script> {
        [&self.data, &self.other_data, &self.writable].into_iter().flatten()
    }
}

impl Installation {
    /// Returns every directory that the member's commands write, beginning with its data. They need
    /// not exist.
    pub(super) async fn directories(&self, values: &Values) -> Result<Vec<PathBuf>, String> {
        let mut all = vec![self.data.clone()];
        all.extend(self.other_data(values).await?);
        all.extend(self.paths(self.file.directories.writable.as_ref(), values).await?);
        Ok(all)
    }

    /// Returns the program's data directory, if that is not the one which the agent guards.
    pub(super) async fn unguarded_data(&self, values: &Values) -> Result<Option<PathBuf>, String> {
        // Of several lines in a configuration, the last one usually counts.
        let used = self.paths(self.file.directories.data.as_ref(), values).await?.pop();
        Ok(used.filter(|used| *used != resolved(&self.data)))
    }

    /// Returns the further data directories. None lies within another, or within the main one.
    pub(super) async fn other_data(&self, values: &Values) -> Result<Vec<PathBuf>, String> {
        let mut all = self.paths(self.file.directories.other_data.as_ref(), values).await?;
        all.retain(|path| !path.starts_with(&self.data));
        all.sort();
        all.dedup_by(|later, earlier| later.starts_with(earlier));
        for kept in [&self.data, &self.folder, &self.state, &self.forensic_dir] {
            if let Some(path) = all.iter().find(|path| resolved(kept).starts_with(path)) {
                return Err(format!(
                    "[directories] other_data printed {}, which contains {}; a rejoin empties it, \
                     so print a directory that holds only further data",
                    path.display(),
                    kept.display()
                ));
            }
        }
        Ok(all)
    }

    async fn paths(
        &self,
        script: Option<&Script>,
        values: &Values,
    ) -> Result<Vec<PathBuf>, String> {
        let Some(script) = script else { return Ok(Vec::new()) };
        let output = script.success(self.program(script, values).ask(ASK).await)?;
        let printed = String::from_utf8_lossy(&output.stdout);
        // A pipeline hides the failure of its first command.
        if printed.trim().is_empty() && output.has_errors {
            return Err(script.silence("no path", &output));
        }
        let path = |line: &str| {
            if line.starts_with('/') {
                return Ok(resolved(line.as_ref()));
            }
            let (setting, line) = (&script.setting, terminal::escape(line));
            Err(format!("{setting} printed \"{line}\"; print only absolute paths, one a line"))
        };
        printed.lines().map(str::trim).filter(|line| !line.is_empty()).map(path).collect()
    }
}

impl FileAdapter {
    /// Returns the forensic copies of all the data directories that the member has now.
    pub(super) async fn all_copies(&self) -> Result<Copies, String> {
        let others = Box::pin(self.here.other_data(&self.values())).await?;
        Ok(self.copies.clone().with_others(others))
    }
}

#[cfg(test)]
mod tests {
    use super::super::installation::tests::installed;

    #[tokio::test]
    async fn other_data_names_each_directory_once_and_none_that_must_stay() {
        for (command, expected) in [
            ("true", Ok(0)),
            ("echo {data}; echo {data}/wal", Ok(0)),
            ("echo {data}.wal/a; echo {data}.wal; echo {data}.wal/; echo {data}.undo", Ok(2)),
            ("dirname {data}", Err("a rejoin empties it")),
            ("echo wal", Err("only absolute paths")),
            ("cat missing.cfg | sort", Err("missing.cfg")),
        ] {
            let (_folder, here) = installed(&format!("directories.other_data = '{command}'"));
            match (here.other_data(&here.values(None)).await, expected) {
                (Ok(found), Ok(count)) => assert_eq!(found.len(), count, "{command}"),
                (Err(why), Err(remedy)) => assert!(why.contains(remedy), "{why}"),
                (found, _) => panic!("{command}: {found:?}"),
            }
        }
    }
}

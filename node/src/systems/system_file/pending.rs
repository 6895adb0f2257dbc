//! The file `system.start` in the agent's data directory, which tells the gate of an unfinished start.

use std::io;
use std::path::{Path, PathBuf};

use quorate_attest::id::ProposalId;
use quorate_platform::file;

use crate::host::durable;

const FIRST_LINE: &str = "quorate-system-start/v1\n";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Pending {
    /// `before` may have prepared the data to start alone under this proposal, and no gate has permitted
    /// that start yet. An ordinary start could found a second cluster (*one-survivor*).
    Alone(ProposalId),
    /// The member joins its cluster with these arguments, and has not participated yet.
    Join(Vec<String>),
}

impl Pending {
    pub(super) fn path(data_dir: &Path) -> PathBuf {
        data_dir.join("system.start")
    }

    pub(super) fn read(data_dir: &Path) -> Result<Option<Self>, String> {
        let path = Self::path(data_dir);
        let bytes = file::read_optional(&path, file::TEXT_BYTES_MAX);
        let Some(bytes) = bytes.map_err(|why| failed("read", data_dir, &why))? else {
            return Ok(None);
        };
        let parsed = std::str::from_utf8(&bytes).ok().and_then(Self::parse);
        parsed.map(Some).ok_or_else(|| {
            format!("{} is damaged, or of a newer version; rejoin the member", path.display())
        })
    }

    fn parse(text: &str) -> Option<Self> {
        match text.strip_prefix(FIRST_LINE)?.strip_suffix('\n')?.split_once(' ')? {
            ("alone", proposal) => proposal.parse().ok().map(Self::Alone),
            ("join", arguments) => serde_json::from_str(arguments).ok().map(Self::Join),
            _ => None,
        }
    }

    pub(super) fn write(&self, data_dir: &Path) -> Result<(), String> {
        let text = match self {
            Self::Alone(proposal) => format!("{FIRST_LINE}alone {proposal}\n"),
            Self::Join(arguments) => format!("{FIRST_LINE}join {}\n", serde_json::json!(arguments)),
        };
        durable::replace(&Self::path(data_dir), text.as_bytes())
            .map_err(|why| failed("write", data_dir, &why))
    }

    pub(super) fn remove(data_dir: &Path) -> Result<(), String> {
        durable::remove(&Self::path(data_dir)).map_err(|why| failed("remove", data_dir, &why))
    }
}

fn failed(verb: &str, data_dir: &Path, why: &io::Error) -> String {
    let path = Pending::path(data_dir);
    format!("cannot {verb} {}: {why}; run the agent and the gate as one user", path.display())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_frozen_files_open_and_are_written_back_unchanged() {
        let folder = tempfile::tempdir().unwrap();
        let (folder, path) = (folder.path(), Pending::path(folder.path()));
        for frozen in [
            include_str!("../../../tests/fixtures/system-start-alone-v1"),
            include_str!("../../../tests/fixtures/system-start-join-v1"),
        ] {
            Pending::parse(frozen).unwrap().write(folder).unwrap();
            assert_eq!(std::fs::read_to_string(&path).unwrap(), frozen);
            std::fs::write(&path, &frozen[..frozen.len() - 1]).unwrap();
            assert!(Pending::read(folder).is_err());
        }
        Pending::remove(folder).unwrap();
        assert_eq!(Pending::read(folder), Ok(None));
    }
}

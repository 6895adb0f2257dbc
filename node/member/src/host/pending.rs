//! The file `system.start` in the agent's data directory, which tells the gate of an unfinished start.

use std::path::{Path, PathBuf};

use quorate_attest::id::ProposalId;
use quorate_platform::state_file::{Body, Format, Header, Refuse};

const FILE: Format<Pending, Refuse> = Format::new(
    "system.start",
    Header::Checked("quorate-system-start", 2..=2),
    Body::Text(Pending::line, Pending::parse),
    "rejoin the member",
);

/// A change of the member's data or settings that its next start must know of.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Pending {
    /// `before` may have prepared the data to start alone under this proposal, and no gate has permitted
    /// that start yet. An ordinary start could found a second cluster (*one-survivor*).
    Alone(ProposalId),
    /// The member joins its cluster with these arguments, and has not participated yet.
    Join(Vec<String>),
}

impl Pending {
    /// Returns the file in the agent's `data_dir` that records it.
    pub fn path(data_dir: &Path) -> PathBuf {
        FILE.inside(data_dir).path().to_owned()
    }

    /// Reads the record, if there is one.
    pub fn read(data_dir: &Path) -> Result<Option<Self>, String> {
        FILE.inside(data_dir).read().map_err(|why| why.to_string())
    }

    fn parse(text: &str) -> Option<Self> {
        match text.strip_suffix('\n')?.split_once(' ')? {
            ("alone", proposal) => proposal.parse().ok().map(Self::Alone),
            ("join", arguments) => serde_json::from_str(arguments).ok().map(Self::Join),
            _ => None,
        }
    }

    fn line(&self) -> String {
        match self {
            Self::Alone(proposal) => format!("alone {proposal}\n"),
            Self::Join(arguments) => format!("join {}\n", serde_json::json!(arguments)),
        }
    }

    /// Stores the record durably.
    pub fn write(&self, data_dir: &Path) -> Result<(), String> {
        FILE.inside(data_dir).write(self).map_err(|why| why.to_string())
    }

    /// Removes the record, if there is one.
    pub fn remove(data_dir: &Path) -> Result<(), String> {
        FILE.inside(data_dir).remove().map_err(|why| why.to_string())
    }
}

#[cfg(test)]
mod tests {
    use quorate_world::state_file::{assert_frozen, assert_upgrades};

    use super::*;

    #[test]
    fn the_frozen_files_open_and_a_torn_one_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let (folder, path) = (folder.path(), Pending::path(folder.path()));
        let files: [(&[u8], &[u8]); 2] = [
            (
                include_bytes!("../../../tests/fixtures/system-start-alone-v1"),
                include_bytes!("../../../tests/fixtures/state-files/system-start-alone-v2"),
            ),
            (
                include_bytes!("../../../tests/fixtures/system-start-join-v1"),
                include_bytes!("../../../tests/fixtures/state-files/system-start-join-v2"),
            ),
        ];
        for (released, frozen) in files {
            assert_frozen(&FILE, frozen);
            assert_upgrades(&FILE, released, frozen);
            std::fs::write(&path, &released[..released.len() - 1]).unwrap();
            assert!(Pending::read(folder).is_err());
        }
        Pending::remove(folder).unwrap();
        assert_eq!(Pending::read(folder), Ok(None));
    }
}

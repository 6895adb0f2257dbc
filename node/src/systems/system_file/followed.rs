//! The file `system.list` in the agent's data directory, which says how far the member's own list of
//! members has followed the rejoins. With it, an agent that was down knows what it has missed.

use std::path::Path;

use quorate_attest::number::FencingToken;
use quorate_platform::file;

use crate::host::durable;

const FILE: &str = "system.list";
const HEADER: &str = "quorate-system-list/v1\n";

/// Later states compare higher.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Followed {
    Nothing,
    /// An update has begun, so the member may run with another list than its configuration has.
    Updating,
    /// The member runs with the list of this rejoin.
    Rejoin(FencingToken),
}

impl Followed {
    /// A missing or damaged file only makes the agent compare the list again.
    pub(super) fn read(data_dir: &Path) -> Self {
        let text = file::read_text(data_dir.join(FILE), file::TEXT_BYTES_MAX).unwrap_or_default();
        match text.strip_prefix(HEADER).and_then(|line| line.strip_suffix('\n')) {
            Some("updating") => Self::Updating,
            line => line.and_then(|token| token.parse().ok()).map_or(Self::Nothing, Self::Rejoin),
        }
    }

    pub(super) fn write(self, data_dir: &Path) -> Result<(), String> {
        let text = match self {
            Self::Nothing => format!("{HEADER}-\n"),
            Self::Updating => format!("{HEADER}updating\n"),
            Self::Rejoin(token) => format!("{HEADER}{token}\n"),
        };
        let path = data_dir.join(FILE);
        durable::replace(&path, text.as_bytes())
            .map_err(|why| format!("cannot write {}: {why}", path.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_frozen_file_opens_and_is_written_back_unchanged() {
        let frozen = include_str!("../../../tests/fixtures/system-list-v1");
        let folder = tempfile::tempdir().unwrap();
        let (folder, path) = (folder.path(), folder.path().join(FILE));
        std::fs::write(&path, frozen).unwrap();
        Followed::read(folder).write(folder).unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), frozen);
        for state in [Followed::Updating, Followed::Nothing] {
            state.write(folder).unwrap();
            assert_eq!(Followed::read(folder), state);
        }
    }
}

//! The file `system.list` in the agent's data directory, which says how far the member's own list of
//! members has followed the rejoins. With it, an agent that was down knows what it has missed.

use std::path::Path;

use quorate_attest::number::FencingToken;
use quorate_platform::state_file::{Body, Forget, Format, Header};

const FILE: Format<Followed, Forget> = Format::new(
    "system.list",
    Header::Checked("quorate-system-list", 2..=2),
    Body::Text(|it| it.line(), Followed::parse),
    "the agent compares the member's list again",
);

/// Later states compare higher.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Followed {
    /// It has followed no rejoin.
    Nothing,
    /// An update has begun, so the member may run with another list than its configuration has.
    Updating,
    /// The member runs with the list of this rejoin.
    Rejoin(FencingToken),
}

impl Followed {
    /// Returns whether the member, one of `living` members, has yet to reach this state.
    pub fn is_missed(self, living: usize, data_dir: &Path) -> bool {
        living > 1 && Self::read(data_dir) < self
    }

    /// Reads the state in the agent's `data_dir`.
    pub fn read(data_dir: &Path) -> Self {
        FILE.inside(data_dir).read().unwrap_or(Self::Nothing)
    }

    /// Stores the state in the agent's `data_dir`.
    pub fn write(self, data_dir: &Path) -> Result<(), String> {
        FILE.inside(data_dir).write(&self).map_err(|why| why.to_string())
    }

    fn parse(text: &str) -> Option<Self> {
        match text.strip_suffix('\n')? {
            "-" => Some(Self::Nothing),
            "updating" => Some(Self::Updating),
            token => token.parse().ok().map(Self::Rejoin),
        }
    }

    fn line(self) -> String {
        match self {
            Self::Nothing => "-\n".to_owned(),
            Self::Updating => "updating\n".to_owned(),
            Self::Rejoin(token) => format!("{token}\n"),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_world::state_file::{assert_frozen, assert_upgrades};

    use super::*;

    #[test]
    fn the_frozen_files_open() {
        let frozen = include_bytes!("../../tests/fixtures/state-files/system-list-v2");
        assert_frozen(&FILE, frozen);
        assert_upgrades(&FILE, include_bytes!("../../tests/fixtures/system-list-v1"), frozen);
    }

    #[test]
    fn each_state_is_read_back() {
        let folder = tempfile::tempdir().unwrap();
        for state in [Followed::Updating, Followed::Nothing] {
            state.write(folder.path()).unwrap();
            assert_eq!(FILE.inside(folder.path()).read(), Some(state));
        }
    }
}

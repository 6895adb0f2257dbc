//! The file `system.list` in the agent's data directory, which says how far the member's own list of
//! members has followed the rejoins. With it, an agent that was down knows what it has missed.

use std::path::Path;

use quorate_attest::history::History;
use quorate_attest::id::ClusterId;
use quorate_attest::number::FencingToken;
use quorate_platform::state_file::{Body, Forget, Format, Header};

use super::agent_state::AgentState;

const FILE: Format<Followed, Forget> = Format::new(
    "system.list",
    Header::Checked("quorate-system-list", 2..=2),
    Body::Text(|it| it.line(), Followed::parse),
    "the agent compares the member's list again",
);

/// Later states compare higher.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Followed {
    Nothing,
    /// An update has begun, so the member may run with another list than its configuration has.
    Updating,
    /// The member runs with the list of this rejoin.
    Rejoin(FencingToken),
}

impl AgentState {
    /// Returns the state of a member that has followed every rejoin of `cluster`; `None` without a log.
    pub(crate) fn newest_rejoin(&self, cluster: &ClusterId) -> Option<Followed> {
        Some(Followed::newest(self.view().history()?, cluster))
    }
}

impl Followed {
    /// Returns the state of a member that has followed every rejoin in `log`.
    pub(crate) fn newest(log: &History, cluster: &ClusterId) -> Self {
        let known = log.cluster(cluster).into_iter();
        let tokens = known.flat_map(|known| known.standing.readmitted.values()).map(|it| it.token);
        tokens.max().map_or(Self::Nothing, Self::Rejoin)
    }

    /// Returns whether the member, one of `living` members, has yet to reach this state.
    pub(crate) fn is_missed(self, living: usize, data_dir: &Path) -> bool {
        living > 1 && Self::read(data_dir) < self
    }

    pub(crate) fn read(data_dir: &Path) -> Self {
        FILE.inside(data_dir).read().unwrap_or(Self::Nothing)
    }

    pub(crate) fn write(self, data_dir: &Path) -> Result<(), String> {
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

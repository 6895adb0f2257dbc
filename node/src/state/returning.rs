//! `gate.return`: the `unisolate-member` for which the agent has made its member safe to start.
//!
//! It opens an isolated member's gate only while that very decision holds the slot.

use std::io;
use std::path::Path;

use quorate_attest::id::ProposalId;
use quorate_platform::state_file::{Body, Forget, Format, Header};

const FILE: Format<ProposalId, Forget> = Format::new(
    "gate.return",
    Header::Checked("quorate-gate-return", 2..=2),
    Body::Text(
        |proposal| format!("proposal {proposal}\n"),
        |text| text.strip_prefix("proposal ")?.strip_suffix('\n')?.parse().ok(),
    ),
    "the member stays isolated; propose its return again",
);

/// Durably lets the member start under `proposal`.
pub(crate) fn allow(data_dir: &Path, proposal: &ProposalId) -> io::Result<()> {
    FILE.inside(data_dir).write(proposal)
}

/// Returns whether the member may start under `proposal`. An unreadable file allows nothing.
pub(crate) fn is_allowed(data_dir: &Path, proposal: &ProposalId) -> bool {
    FILE.inside(data_dir).read() == Some(*proposal)
}

#[cfg(test)]
mod tests {
    use quorate_attest::id::Digest;
    use quorate_world::state_file::{assert_frozen, assert_upgrades};

    use super::*;

    #[test]
    fn the_frozen_files_open() {
        let frozen = include_bytes!("../../tests/fixtures/state-files/gate-return-v2");
        assert_frozen(&FILE, frozen);
        assert_upgrades(&FILE, include_bytes!("../../tests/fixtures/gate-return-v1"), frozen);
    }

    #[test]
    fn the_frozen_file_allows_only_its_own_proposal() {
        let dir = tempfile::tempdir().unwrap();
        let own: ProposalId = format!("sha256:{}", "1".repeat(64)).parse().unwrap();
        assert!(!is_allowed(dir.path(), &own));
        let frozen = include_bytes!("../../tests/fixtures/gate-return-v1");
        std::fs::write(FILE.inside(dir.path()).path(), frozen).unwrap();
        assert!(is_allowed(dir.path(), &own));
        assert!(!is_allowed(dir.path(), &ProposalId(Digest::of(b"another"))));
    }
}

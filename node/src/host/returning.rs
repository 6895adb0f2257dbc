//! `gate.return`: the `unisolate-member` for which the agent has made its member safe to start.
//!
//! It opens an isolated member's gate only while that very decision holds the slot.

use std::io;
use std::path::Path;

use quorate_attest::id::ProposalId;
use quorate_platform::file;

use super::durable;

const FILE: &str = "gate.return";

fn text(proposal: &ProposalId) -> String {
    format!("quorate-gate-return/v1\nproposal {proposal}\n")
}

/// Durably lets the member start under `proposal`.
pub(crate) fn allow(data_dir: &Path, proposal: &ProposalId) -> io::Result<()> {
    durable::replace(&data_dir.join(FILE), text(proposal).as_bytes())
}

/// Returns whether the member may start under `proposal`. An unreadable file allows nothing.
pub(crate) fn is_allowed(data_dir: &Path, proposal: &ProposalId) -> bool {
    file::read(data_dir.join(FILE), 1_024).is_ok_and(|bytes| bytes == text(proposal).as_bytes())
}

#[cfg(test)]
mod tests {
    use quorate_attest::id::Digest;

    use super::*;

    #[test]
    fn the_frozen_file_allows_only_its_own_proposal() {
        let dir = tempfile::tempdir().unwrap();
        let own: ProposalId = format!("sha256:{}", "1".repeat(64)).parse().unwrap();
        assert!(!is_allowed(dir.path(), &own));
        let frozen = include_bytes!("../../tests/fixtures/gate-return-v1");
        std::fs::write(dir.path().join(FILE), frozen).unwrap();
        assert!(is_allowed(dir.path(), &own));
        assert!(!is_allowed(dir.path(), &ProposalId(Digest::of(b"another"))));
    }
}

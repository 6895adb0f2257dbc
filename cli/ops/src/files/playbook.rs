//! Playbook files.

use std::path::Path;

use quorate_attest::charter::Charter;
use quorate_node::playbook::{Playbook, PlaybookRefused};

use crate::failure::Failure;
use crate::files;

/// Reads a playbook, with its bytes.
pub fn read(path: &Path) -> Result<(Playbook, String), Failure> {
    let parsed = Playbook::from_file(files::read_bytes(path)?);
    parsed.map_err(|why| Failure::file(path, why))?.map_err(|why| refused(path, &why))
}

/// Reads a playbook in the form that `charter` pins, if the two differ only in white space.
pub fn read_for(path: &Path, charter: Option<&Charter>) -> Result<Playbook, Failure> {
    let (playbook, text) = read(path)?;
    let is_pinned = |it: &Playbook| charter.is_some_and(|charter| it.check_pinned(charter).is_ok());
    Ok(Playbook::normalised(&text).filter(is_pinned).unwrap_or(playbook))
}

pub(crate) fn shipped() -> Vec<Playbook> {
    macro_rules! texts {
        ($($file:literal)*) => {
            [$(include_str!(concat!("../../../../deploy/playbooks/", $file, ".toml"))),*]
        };
    }
    let texts = texts! {
        "e1-etcd-quorum-lost" "s1-storage-node-failed" "s13-one-node-down"
        "s11-replay-and-promote" "s17-etcd-all-data-lost" "s18-etcd-expand"
        "s20-etcd-rebuild-member" "s36-any-database-corruption" "s44-point-in-time-recovery"
        "s14-quorum-lost" "s15-old-member-returns" "s19-vault-diverged"
        "s21-region-lost" "s25-relay-node-crash" "s26-network-partition"
        "s2-isolate-member" "s21-activate-standby-region" "s40-revoke-member-key"
        "s43-switchover" "s43-unattended-failover"
        "s27-database-down" "s28-cache-down" "s29-malicious-peer" "s29-flood"
        "s35-node-crash" "s36-database-corruption" "s37-no-peers"
        "s40-validator-key-compromised" "s41-consensus-stalled" "s43-hot-standby-failover"
        "s22-closing-checklist" "s34-descriptors-leak"
        "s5-moved-data-fails-its-proof" "s9-replayed-state-differs" "s30-events-do-not-propagate"
        "s31-high-cpu" "s32-memory-leak" "s33-connections-exhausted" "s38-disk-full"
        "s39-out-of-memory" "s42-quiesce-for-a-backup"
        "s7-replay-from-logs" "view-change"
    };
    texts.into_iter().filter_map(|text| Playbook::parse(text).ok()).collect()
}

/// Converts a refusal to a failure with its location as metadata.
pub fn refused(path: &Path, why: &PlaybookRefused) -> Failure {
    Failure::unverified(format!("{}: {why}", path.display()))
        .with("path", path.display())
        .with("line", why.at.line)
        .with("key", &why.at.key)
        .with("value", &why.at.value)
        .help("quorate help playbook")
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_shipped_playbook_is_embedded() {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/playbooks");
        assert_eq!(super::shipped().len(), std::fs::read_dir(folder).unwrap().count());
    }
}

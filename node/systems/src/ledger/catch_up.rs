//! Predicts whether a new node would get the cluster's data.
//!
//! The Ledger gives a new node its vote at once. One that then lacks the data answers reads as if it had
//! everything, and can become the leader. So a join that may end so is refused before it begins.

use quorate_member::primitive::Precondition;

use super::cluster::{Cluster, NodeStatus};
use super::version::Version;

/// The most blocks that version A was seen to catch up on. It crashed at 30.
const BLOCKS_MAX: u64 = 20;
/// The most log entries that a node of version A2 may lack. A snapshot, which every graceful stop takes,
/// leaves the last 1,000, and no call shows whether one was taken. The rest is for writes during the join.
pub(super) const ENTRIES_MAX: u64 = 900;

/// The way on for a ledger that can get no new node.
pub(super) const EXPORT: &str =
    "restart no running node, and export the data through their read API into a new cluster";
const SEED: &str = "start the node on a copy of a member's folder `global`, and propose add-member \
                    (docs/systems/inferadb-ledger.md)";

/// Explains why a node whose log ends at `log` would not get the data of `source`, and the way on.
pub(super) fn obstacle(source: &NodeStatus, log: Option<u64>) -> Option<(String, &'static str)> {
    let (blocks, version) = (source.position(), source.version);
    let entries = source.log.unwrap_or(0).saturating_sub(log.unwrap_or(0));
    match version {
        Version::A if blocks > BLOCKS_MAX => {
            let why = format!(
                "a new node must catch up on {blocks} blocks, and version A crashes on more than \
                 {BLOCKS_MAX}"
            );
            Some((why, EXPORT))
        }
        Version::A2 if entries > ENTRIES_MAX => {
            let why = format!(
                "a new node lacks {entries} log entries; beyond {ENTRIES_MAX} it may be sent a \
                 snapshot instead, and the Ledger's snapshots hold no keys"
            );
            Some((why, SEED))
        }
        Version::A3 if blocks > 0 => {
            Some((format!("version {version} does not replicate its vaults"), EXPORT))
        }
        Version::A | Version::A2 | Version::A3 | Version::B => None,
    }
}

/// Returns a failed condition if a node whose log ends at `log` would not get the cluster's data.
pub(super) fn cannot_catch_up(now: &Cluster<'_>, log: Option<u64>) -> Option<Precondition> {
    let (why, next) = now.members().find_map(|(_, source)| obstacle(source, log))?;
    Some(Precondition::check("catch-up", false, format!("{why}; {next}")))
}

//! The gate on a shared host: it stays closed until every host has confirmed the incarnation.
//!
//! Each run of the gate is a break of its own. Its agent normally passes on all confirmations at
//! once; without one, the gate asks the agents of the other hosts.

use std::path::Path;

use quorate_attest::charter::Charter;
use quorate_attest::id::KeyName;
use quorate_proto::boot_wait::{Wait, WaitStatus};

use super::ask::ask_confirmations;
use crate::gate::grounds::TlsPeers;

/// Collects confirmations for the gate of the agent `name`, and returns the resulting state.
pub(super) fn check(
    name: &KeyName,
    charter: &Charter,
    data_dir: &Path,
    peers: Option<&TlsPeers>,
) -> WaitStatus {
    let wait = Wait::new(name.clone(), charter, data_dir);
    let is_waiting = || matches!(wait.status(), WaitStatus::Waiting { .. });
    if is_waiting() {
        match (ask_confirmations(data_dir, wait.report(), None), peers) {
            (Ok(reply), _) => drop(wait.answer(name, &reply)),
            (Err(_), Some(peers)) => peers.collect_confirmations(name, &wait),
            (Err(_), None) => {}
        }
    }
    wait.status()
}

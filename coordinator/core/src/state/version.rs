//! The version of the rules by which the log is applied.
//!
//! It follows the charter's `version` line. An amendment raises it only after every coordinator has
//! reported support (`step/upgrade.rs`). A replica that meets a higher version than it knows stops.

use std::collections::BTreeMap;

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::charter::Charter;

use crate::message::command::MachineVersion;
use crate::message::outcome::Novelty;

/// The version in force, and what each coordinator supports.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Versions {
    in_force: MachineVersion,
    #[borsh(deserialize_with = "crate::encoding::read_map")]
    supported: BTreeMap<u64, MachineVersion>,
}

impl Default for Versions {
    fn default() -> Self {
        Self { in_force: MachineVersion::FIRST, supported: BTreeMap::new() }
    }
}

impl Versions {
    /// Returns the version that applies to the next entry.
    #[must_use]
    pub fn in_force(&self) -> MachineVersion {
        self.in_force
    }

    /// Returns the version that a coordinator has reported.
    #[must_use]
    pub fn supported_by(&self, coordinator: u64) -> Option<MachineVersion> {
        self.supported.get(&coordinator).copied()
    }

    /// Records the highest version that a coordinator can apply.
    pub(crate) fn support(&mut self, coordinator: u64, version: MachineVersion) -> Novelty {
        if self.supported.insert(coordinator, version) == Some(version) {
            Novelty::Repeated
        } else {
            Novelty::New
        }
    }

    /// Puts the charter's version in force, and forgets coordinators that it does not list.
    pub(crate) fn follow(&mut self, charter: &Charter) {
        self.supported.retain(|id, _| charter.node_ids().any(|listed| listed == *id));
        self.in_force = MachineVersion(charter.version().number());
    }
}

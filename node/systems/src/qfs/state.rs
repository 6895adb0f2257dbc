//! The engine's state as the operator's program reports it.

use std::collections::{BTreeMap, BTreeSet};

use quorate_member::primitive::{Measure, Witness};
use serde::{Deserialize, Serialize};

use super::contents::Contents;

const STATE: &str = "state";

/// A status of the engine. It takes any text; any other than these three is not read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Status {
    Active,
    Inactive,
    Revoked,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Node {
    pub(super) status: Status,
    pub(super) eligible: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Snapshot {
    pub(super) age_ms: u64,
    pub(super) nodes: usize,
    pub(super) schema_version: Option<String>,
    pub(super) telemetry_hash: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Replay {
    pub(super) replayed: u64,
    pub(super) total: u64,
    pub(super) hash: String,
    pub(super) differs_at: Option<String>,
    /// The live objects that it lacks. It is reported only while the replay can be promoted.
    pub(super) lacks: Option<u64>,
    /// Whether it has become the live engine.
    #[serde(default)]
    pub(super) promoted: bool,
}

impl Replay {
    /// Returns whether the whole archive was replayed and gave `hash`.
    pub(super) fn reached(&self, hash: Option<&str>) -> bool {
        hash == Some(self.hash.as_str()) && self.replayed == self.total && self.total > 0
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct State {
    pub(super) engine: String,
    pub(super) epoch: u64,
    pub(super) min_active: usize,
    pub(super) nodes: BTreeMap<String, Node>,
    #[serde(flatten)]
    pub(super) contents: Contents,
    #[serde(default)]
    pub(super) halted: Vec<String>,
    #[serde(default)]
    pub(super) registry: Snapshot,
    #[serde(default)]
    pub(super) telemetry: Snapshot,
    pub(super) replay: Option<Replay>,
}

impl State {
    pub(super) fn active(&self) -> usize {
        self.nodes.values().filter(|node| node.status == Status::Active).count()
    }

    pub(super) fn eligible(&self) -> BTreeSet<&str> {
        self.nodes.iter().filter(|(_, node)| node.eligible).map(|(id, _)| id.as_str()).collect()
    }

    pub(super) fn is_live(&self) -> bool {
        self.engine == "live"
    }

    pub(super) fn status(&self, node: &str) -> Option<Status> {
        self.nodes.get(node).map(|node| node.status)
    }

    pub(super) fn standing(&self, node: &str) -> String {
        let word = match self.status(node) {
            Some(Status::Active) => "active",
            Some(Status::Inactive) => "inactive",
            Some(Status::Revoked) => "revoked",
            None => "not registered with the engine",
        };
        format!("{node} is {word}")
    }

    /// Counts the shards that are assigned to nodes which are not active.
    pub(super) fn misplaced(&self) -> u64 {
        let held = self.contents.held().into_iter();
        let out = held.filter(|(node, _)| self.status(node) != Some(Status::Active));
        out.map(|(_, shards)| shards).fold(0, u64::saturating_add)
    }

    pub(super) fn witness(&self) -> Witness {
        let text = serde_json::to_string(self).unwrap_or_default();
        let replay =
            self.replay.as_ref().map_or(Measure::Absent, |r| Measure::Value(r.hash.clone()));
        Witness::default()
            .with(STATE, Measure::Value(text))
            .with("epoch", Measure::Value(self.epoch.to_string()))
            .with("active", Measure::Value(self.active().to_string()))
            .with("replay", replay)
    }

    pub(super) fn of(witness: &Witness) -> Option<Self> {
        serde_json::from_str(witness.get(STATE).value()?).ok()
    }
}

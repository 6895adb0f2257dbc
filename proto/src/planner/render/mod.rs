//! The only place where a plan becomes sentences and command lines. No code reads them back.

mod command;
mod sentence;
mod start;
mod word;

use std::collections::BTreeMap;

use quorate_attest::id::{ClusterId, MemberId};

pub use self::command::{AGENT_CONFIG, SETUP_FILE};
use super::state::ClusterState;
use super::step::PlannedStep;

/// The commands that start an agent. On a host with the unit, the second would run it as another user.
pub const START_AGENT: &str =
    "`systemctl start quorate-agent` (without systemd, `quorate agent run`)";

/// Writes the plans of one cluster for one reader.
#[derive(Debug, Clone)]
pub struct Renderer {
    /// The cluster's name.
    cluster: ClusterId,
    /// Whether commands need `--cluster`.
    names_cluster: bool,
    /// The reader's `--context`, which commands repeat.
    pub context: Option<String>,
    /// The contexts of the reader's configuration, by which other operators can vote.
    pub contexts: Vec<String>,
    /// The signing keys that the reader has at hand, by the name of their context.
    pub keys: BTreeMap<String, String>,
    /// Whether a guided command shows the steps. That command says itself how to go on, and offers the
    /// attestation `stays-off` in its own prompt.
    pub is_guided: bool,
}

impl Renderer {
    /// Returns the renderer for a reader without contexts.
    pub fn new(state: &ClusterState) -> Self {
        Self {
            cluster: state.id.clone(),
            names_cluster: state.answers.has_other_clusters,
            context: None,
            contexts: Vec::new(),
            keys: BTreeMap::new(),
            is_guided: false,
        }
    }

    /// Like [`Self::why`], but as a full sentence that no command follows.
    pub fn statement(&self, step: &PlannedStep) -> String {
        format!("{}.", self.why(step).trim_end_matches(':'))
    }
}

fn names(members: &[MemberId]) -> String {
    Vec::from_iter(members.iter().map(MemberId::as_str)).join(", ")
}

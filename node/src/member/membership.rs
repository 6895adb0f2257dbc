//! The primitives with which a system lets this host's member join its cluster.
//!
//! Each does one thing. Their order, the deadlines, the old data, the gate and the verdict belong to
//! `remediations::rejoin`.

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::id::ProposalId;
use quorate_attest::reading::Reading;
use tokio::time::Instant;

use super::copies::Copies;
use super::service::Service;
use crate::action::{Precondition, Preflight, Prepared, Witness};
use crate::host::GateConfig;

/// A system whose members can join a running cluster.
#[async_trait]
pub(crate) trait Joins: Send + Sync + fmt::Debug {
    fn style(&self) -> JoinStyle;

    /// Reads the member's settings for one join, or for one look at an earlier join. No effect.
    async fn membership(
        &self,
        gate: &GateConfig,
        peer_url: Option<&str>,
    ) -> Box<dyn Membership + '_>;
}

/// The ways in which systems' joins differ.
#[derive(Debug, Clone, Copy)]
pub(crate) struct JoinStyle {
    pub(crate) promotion: Promotion,
    /// Whether a join takes time in proportion to the data.
    pub(crate) copies: bool,
    /// The longest time that the system's calls can add to an undo.
    pub(crate) undo: Duration,
    /// The time after which a member that does not serve is not waited for.
    pub(crate) patience: Duration,
}

/// The moment at which a new member gets its vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Promotion {
    /// Once it has caught up. A voter is therefore complete, and may be started again.
    AfterCatchUp,
    /// Before it has the data. A voter that does not serve can therefore stop the others.
    BeforeCatchUp,
    /// The agent cannot see or change the member list, and the member catches up at its own pace.
    Unlisted,
}

/// The data that the member has before its join.
#[derive(Debug)]
pub(crate) enum OldData {
    /// The join deletes it, so there must be none. Holds whether that is so, if the system can tell the
    /// remains of a failed start from data.
    Refused { is_vacant: Option<io::Result<bool>> },
    /// The join sets it aside.
    SetAside { has_other_directories: bool },
}

/// A system's own measurements before a join.
#[derive(Debug)]
pub(crate) struct Survey {
    pub(crate) preflight: Preflight,
    /// The cluster's data, which the new member must reach.
    pub(crate) witness: Witness,
    pub(crate) old_data: OldData,
    /// A member that serves.
    pub(crate) donor: Option<String>,
    /// The ids under which the cluster still lists this member.
    pub(crate) old_ids: Vec<u64>,
    /// Obstacles that usually end before the join starts, such as the join ahead of it.
    pub(crate) waits: Vec<Precondition>,
    /// Possible causes of a failure, which are too uncertain for a precondition.
    pub(crate) doubts: Vec<String>,
    /// The time that the transfer of the data may take.
    pub(crate) transfer: Duration,
}

impl Survey {
    pub(crate) fn new(preflight: Preflight, witness: Witness, old_data: OldData) -> Self {
        let (old_ids, waits, doubts) = Default::default();
        let (donor, transfer) = (None, Duration::ZERO);
        Self { preflight, witness, old_data, donor, old_ids, waits, doubts, transfer }
    }
}

/// An entry of the member list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) id: u64,
    /// False only if it is known to have no vote.
    pub(crate) votes: bool,
}

/// The limits of one step.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Step<'a> {
    /// Marks the programs that the step runs, so that the agent can end them.
    pub(crate) tag: &'a ProposalId,
    pub(crate) end: Instant,
}

/// One measurement of a new member, with the fact behind it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Standing {
    /// It takes part, and holds the cluster's data.
    Serves(String),
    /// It follows the cluster, but lacks some of its data.
    Behind(String),
    /// The cluster may count on it, but it was not seen to serve.
    Unknown(String),
    /// The cluster does not count on it yet.
    Outside(String),
    /// It does not share the cluster's data, and waiting cannot change that.
    Apart(String),
}

/// This host's member and its cluster's member list. The defaults suit a system without such a step.
#[async_trait]
pub(crate) trait Membership: Send + Sync {
    /// Measures the system's own preconditions. One call may take `each`, or the system's own limit. No effect.
    async fn survey(&mut self, each: Duration) -> Survey;

    /// Returns the member's service, unless its settings allow no join.
    fn service(&self) -> Result<Service, String>;

    /// Returns the directories that a join fills besides the gate's.
    fn other_directories(&self) -> Vec<PathBuf> {
        Vec::new()
    }

    /// Keeps readers away from the member's files, and returns the data that is to be [set aside](OldData).
    async fn take_data(&mut self) -> Result<Option<Copies>, String> {
        Ok(None)
    }

    /// Reads the stopped member's data and then the cluster's, if the system can join with old data.
    async fn reusable_data(&mut self) -> Option<(Reading, Reading)> {
        None
    }

    /// Prepares the files of the stopped member.
    async fn prepare(&mut self, _step: Step<'_>) -> Result<(), String> {
        Ok(())
    }

    /// Returns the entries at this member's address.
    async fn list(&mut self) -> Result<Vec<Entry>, String> {
        Ok(Vec::new())
    }

    /// Removes an entry, and waits until it is no longer listed.
    async fn remove(&mut self, _id: u64, _end: Instant) -> Result<(), String> {
        Err("this system cannot remove a member".to_owned())
    }

    /// Lists the member without a vote, before its start.
    async fn add(&mut self, _step: Step<'_>) -> Result<(), String> {
        Ok(())
    }

    /// Starts the member so that it joins.
    async fn launch(&mut self, step: Step<'_>) -> Result<(), String>;

    /// Gives the running member its vote.
    async fn promote(&mut self, step: Step<'_>) -> Result<(), String>;

    /// Returns whether the member may have a vote, as far as it shows that itself.
    async fn may_vote(&mut self) -> bool {
        false
    }

    /// Records in the member's files that the cluster lists it as a voter.
    fn note_vote(&self) -> Result<(), String> {
        Ok(())
    }

    /// Compares the member with its cluster, and with the witness `before`. A scan may last until `end`.
    async fn standing(&mut self, before: &Prepared, end: Instant) -> Standing;

    /// Returns the measurements after the join.
    async fn witness(&mut self) -> Witness;

    /// Gives the member's readings the forks of the cluster's history.
    async fn adopt_history(&mut self, _before: &Witness) {}
}

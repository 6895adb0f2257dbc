//! The primitives with which a system lets this host's member join its cluster.
//!
//! Each does one thing. Their order, the deadlines, the old data, the gate and the verdict belong to
//! `remediations::rejoin`.

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::id::Digest;
use quorate_attest::reading::Reading;
use tokio::time::Instant;

use super::copies::Copies;
use super::service::Service;
use crate::action::step::Step;
use crate::action::{Precondition, Preflight, Witness};
use crate::host::GateConfig;
use crate::observe::lineage::Lineage;

/// A system whose members can join a running cluster.
#[async_trait]
pub(crate) trait Joins: Send + Sync + fmt::Debug {
    /// Measures the member, its cluster and the system's own preconditions, and returns the steps that
    /// act on what it found. One call may take `each`, or the system's own limit. No effect.
    async fn survey(
        &self,
        gate: &GateConfig,
        peer_url: Option<&str>,
        each: Duration,
    ) -> (Survey, Box<dyn Membership + '_>);
}

/// The steps of one join. The defaults suit a system without such a step.
#[async_trait]
pub(crate) trait Membership: Send + Sync {
    /// Keeps readers away from the stopped member's files. If the system can join with old data, returns
    /// a reading of that data, and then one of the cluster's.
    async fn hold_data(&mut self) -> Result<Option<(Reading, Reading)>, String> {
        Ok(None)
    }

    /// Prepares the files of the stopped member, so that a start cannot found a cluster.
    async fn prepare(&mut self, _step: &Step) -> Result<(), String> {
        Ok(())
    }

    /// Removes an entry from the member list, and waits until it is no longer listed.
    async fn remove(&mut self, _id: u64, _end: Instant) -> Result<(), String> {
        Err("this system cannot remove a member".to_owned())
    }

    /// Starts the member so that it joins, and gets it its vote.
    async fn enter(&mut self, step: &Step) -> Result<(), String>;

    /// Compares the member with its cluster, and with `goal`.
    async fn compare(&mut self, goal: Goal<'_>) -> Compared;
}

/// A system's primitives for a join, and the ways in which its joins differ from those of others.
#[derive(Debug, Clone)]
pub struct Joiner {
    pub(crate) system: Arc<dyn Joins>,
    pub(crate) lineage: Lineage,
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
    SetAside { copies: Copies, has_other_directories: bool },
}

/// A system's own measurements, before a join or after one that has failed.
#[derive(Debug)]
pub(crate) struct Survey {
    pub(crate) preflight: Preflight,
    /// The cluster's data, which the new member must reach.
    pub(crate) witness: Witness,
    pub(crate) old_data: OldData,
    /// The member's service, unless its settings allow no join.
    pub(crate) service: Result<Service, String>,
    /// The directories that a join fills besides the gate's.
    pub(crate) other_directories: Vec<PathBuf>,
    /// The entries of the member list at this member's address.
    pub(crate) listed: Result<Vec<Entry>, String>,
    /// Whether the member's files show that it may have a vote.
    pub(crate) may_vote: bool,
    /// The file which says that an earlier join has not asked for the vote, if it exists.
    pub(crate) unfinished: Option<PathBuf>,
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
    pub(crate) fn new(
        preflight: Preflight,
        witness: Witness,
        old_data: OldData,
        service: Result<Service, String>,
    ) -> Self {
        Self {
            preflight,
            witness,
            old_data,
            service,
            other_directories: Vec::new(),
            listed: Ok(Vec::new()),
            may_vote: false,
            unfinished: None,
            donor: None,
            old_ids: Vec::new(),
            waits: Vec::new(),
            doubts: Vec::new(),
            transfer: Duration::ZERO,
        }
    }
}

/// An entry of the member list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) id: u64,
    /// False only if it is known to have no vote.
    pub(crate) votes: bool,
}

/// What a new member must reach.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Goal<'a> {
    /// The [witness](Survey::witness) from before the join.
    pub(crate) before: &'a Witness,
    /// Names this join's test write.
    pub(crate) key: Digest,
    /// Whether this join has marked the member's directory. If so, a member that serves takes over the
    /// forks of the cluster's history.
    pub(crate) is_marked: bool,
    /// A scan may last until then.
    pub(crate) end: Instant,
}

/// One measurement of a new member.
#[derive(Debug)]
pub(crate) struct Compared {
    pub(crate) standing: Standing,
    /// Whether it may have a vote, as far as it shows that itself.
    pub(crate) may_vote: bool,
    pub(crate) witness: Witness,
}

/// A new member's place in its cluster, with the fact behind it.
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

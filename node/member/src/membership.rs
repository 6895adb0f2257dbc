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
use crate::host::GateConfig;
use crate::host::disk_lock::DiskLock;
use crate::lineage::Lineage;
use crate::primitive::step::Step;
use crate::primitive::{MemberReader, Precondition, Preflight, Witness};

/// A system whose members can join a running cluster.
#[async_trait]
pub trait Joins: Send + Sync + fmt::Debug {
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
pub trait Membership: Send + Sync {
    /// Prepares the files of the stopped member, so that a start cannot found a cluster.
    async fn prepare(&mut self, _step: &Step) -> Result<(), String> {
        Ok(())
    }

    /// Reads the [entries](Survey::listed) again from the members that the survey found, if a new survey
    /// could find others.
    async fn list_again(&mut self) -> Option<Result<Vec<Entry>, String>> {
        None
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
    /// The primitives.
    pub system: Arc<dyn Joins>,
    /// The forks that a member takes over when it has joined.
    pub lineage: Lineage,
    /// Held while the member's files are changed and it starts.
    pub disk: Option<DiskLock>,
    /// The moment at which a new member gets its vote.
    pub promotion: Promotion,
    /// Whether a join takes time in proportion to the data.
    pub copies: bool,
    /// The longest time that the system's calls can add to an undo.
    pub undo: Duration,
    /// The time after which a member that does not serve is not waited for.
    pub patience: Duration,
}

/// The moment at which a new member gets its vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Promotion {
    /// Once it has caught up. A voter is therefore complete, and may be started again.
    AfterCatchUp,
    /// Before it has the data. A voter that does not serve can therefore stop the others.
    BeforeCatchUp,
    /// The agent cannot see or change the member list, and the member catches up at its own pace.
    Unlisted,
}

/// The data that the member has before its join.
#[derive(Debug)]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum OldData {
    /// The join deletes it, so there must be none. Holds whether that is so, if the system can tell the
    /// remains of a failed start from data.
    Refused { is_vacant: Option<io::Result<bool>> },
    /// The join sets it aside.
    SetAside { copies: Copies, has_other_directories: bool, reuse: Option<Box<Reuse>> },
}

/// The means to judge old data, where a member can join with it.
#[derive(Debug)]
pub struct Reuse {
    /// The reader of that data.
    pub reader: Arc<dyn MemberReader>,
    /// The cluster's data.
    pub cluster: Reading,
}

/// A system's own measurements, before a join or after one that has failed.
#[derive(Debug)]
pub struct Survey {
    /// The preconditions, and what else operators see before they vote.
    pub preflight: Preflight,
    /// The cluster's data, which the new member must reach.
    pub witness: Witness,
    /// The data that the member has now.
    pub old_data: OldData,
    /// The member's service, unless its settings allow no join.
    pub service: Result<Service, String>,
    /// The directories that a join fills besides the gate's.
    pub other_directories: Vec<PathBuf>,
    /// The entries of the member list at this member's address.
    pub listed: Result<Vec<Entry>, String>,
    /// Whether the member's files show that it may have a vote.
    pub may_vote: bool,
    /// The file which says that an earlier join has not asked for the vote, if it exists.
    pub unfinished: Option<PathBuf>,
    /// A member that serves.
    pub donor: Option<String>,
    /// The ids under which the cluster still lists this member.
    pub old_ids: Vec<u64>,
    /// Obstacles that usually end before the join starts, such as the join ahead of it.
    pub waits: Vec<Precondition>,
    /// Possible causes of a failure, which are too uncertain for a precondition.
    pub doubts: Vec<String>,
    /// The time that the transfer of the data may take.
    pub transfer: Duration,
}

impl Survey {
    /// Returns everything that must hold at the start.
    pub fn conditions(&self) -> Vec<Precondition> {
        [self.preflight.preconditions.as_slice(), &self.waits].concat()
    }

    /// Returns a survey that has found no donor, old id or obstacle.
    pub fn new(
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
pub struct Entry {
    /// The id that the cluster has given the member.
    pub id: u64,
    /// False only if it is known to have no vote.
    pub votes: bool,
}

/// The state that a new member must reach.
#[derive(Debug, Clone, Copy)]
pub struct Goal<'a> {
    /// The [witness](Survey::witness) from before the join.
    pub before: &'a Witness,
    /// Names this join's test write.
    pub key: Digest,
    /// Whether a member that serves takes over the forks of the cluster's history.
    pub adopts: bool,
    /// A scan may last until then.
    pub end: Instant,
}

/// One measurement of a new member.
#[derive(Debug)]
pub struct Compared {
    /// The member's standing in its cluster.
    pub standing: Standing,
    /// Whether it may have a vote, as far as it shows that itself.
    pub may_vote: bool,
    /// The measurement.
    pub witness: Witness,
}

/// A new member's place in its cluster, with the fact behind it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Standing {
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

//! The agent, as a system sees it.
//!
//! A system gets plain facts from here, and never the log that they come from. It also runs in a gate and
//! in commands, where no agent does. The defaults are the answers for that case.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Deref;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::charter::MemberAddress;
use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::log_time::LogTime;
use quorate_attest::reading::data::KnownData;
use quorate_attest::reading::{ClusterReadings, ReadingNote};
use quorate_attest::remediation::Kind;

use crate::followed::Followed;
use crate::host::confirmations::Confirmations;

/// The answer to a question that needs a running agent.
pub const NOT_RUNNING: &str = "the agent is not running";

/// A cluster's members, each with its client address if it has joined or moved since `init`.
pub type Addresses = BTreeMap<MemberId, Option<String>>;

/// The running agent's memory of its own member.
#[derive(Debug, Clone)]
pub struct Remembered {
    /// The member's cluster.
    pub cluster: ClusterId,
    /// Its newest reading.
    pub own: Option<ReadingNote>,
    /// The memory of its data.
    pub known: KnownData,
    /// The agent's present time, which compares with that of a reading.
    pub now: LogTime,
}

/// The questions that an agent answers. One about a cluster has no answer until its log is verified.
#[async_trait]
pub trait AgentFacts: Send + Sync + fmt::Debug {
    /// Returns the members of `cluster`, the dead ones included.
    fn addresses(&self, _cluster: &ClusterId) -> Option<Addresses> {
        None
    }

    /// Returns the addresses of the members that have joined or moved.
    fn moved_members(&self, _cluster: &ClusterId) -> BTreeMap<MemberId, MemberAddress> {
        BTreeMap::new()
    }

    /// Returns the members of `cluster` that are declared dead, and have not been readmitted.
    fn dead_members(&self, _cluster: &ClusterId) -> Option<BTreeSet<MemberId>> {
        None
    }

    /// Returns whether `member` survived an effective declaration, and no other has returned since.
    fn is_only_member(&self, _cluster: &ClusterId, _member: &MemberId) -> Option<bool> {
        None
    }

    /// Returns whether `cluster` has had a first start or a recovery.
    fn cluster_has_run(&self, _cluster: &ClusterId) -> Option<bool> {
        None
    }

    /// Returns the state of a member that has followed every rejoin of `cluster`.
    fn newest_rejoin(&self, _cluster: &ClusterId) -> Option<Followed> {
        None
    }

    /// Returns the number of the newest declaration that has started a survivor.
    fn newest_declaration(&self) -> Option<u64> {
        None
    }

    /// Returns the kind of the action that this agent executes, if it executes one.
    fn executed_kind(&self) -> Option<Kind> {
        None
    }

    /// Fetches the readings of every member whose data no vote has given up.
    async fn cluster_readings(&self) -> Result<ClusterReadings, String> {
        Err(NOT_RUNNING.to_owned())
    }

    /// Returns the running agent's memory of its member.
    fn remembered(&self) -> Option<Remembered> {
        None
    }

    /// Reads the newest reading and the memory that an agent has stored in `data_dir`. This call blocks.
    fn stored(&self, _data_dir: &Path) -> (Option<ReadingNote>, KnownData) {
        Default::default()
    }

    /// Returns whether `data_dir` has, or may have, a hold of the member. This call blocks.
    fn is_held(&self, _data_dir: &Path) -> bool {
        false
    }

    /// Returns the running agent's data directory.
    fn data_dir(&self) -> Result<&Path, String> {
        Err(NOT_RUNNING.to_owned())
    }

    /// Returns whether this host may act on its member.
    fn is_armed(&self) -> bool {
        true
    }

    /// Returns whether the own member has held data on this host, as a part of its cluster.
    fn has_held_data(&self) -> bool {
        false
    }

    /// Returns whether the own member has yet to start, fails its probe, or does not participate.
    fn is_member_down(&self) -> bool {
        false
    }

    /// Returns whether the newest probe of `member` has passed.
    fn answers(&self, _member: &MemberId) -> bool {
        false
    }

    /// Returns the time that `member` gets to answer, which is less than `usual` if it is known to be silent.
    fn time_to_answer(&self, _member: &str, usual: Duration) -> Duration {
        usual
    }

    /// Notes that a reader that may write has a new result.
    fn set_disk_opened(&self) {}
}

/// A connection to the agent. Cheap to clone; the default is that of a program without one.
#[derive(Debug, Clone)]
pub struct AgentLink {
    facts: Arc<dyn AgentFacts>,
    confirmations: Confirmations,
}

#[derive(Debug)]
struct NoAgent;

impl AgentFacts for NoAgent {}

impl Default for AgentLink {
    fn default() -> Self {
        Self::new(Arc::new(NoAgent), Confirmations::default())
    }
}

impl Deref for AgentLink {
    type Target = dyn AgentFacts;

    fn deref(&self) -> &Self::Target {
        &*self.facts
    }
}

impl AgentLink {
    /// Connects to the agent that answers with `facts`.
    pub fn new(facts: Arc<dyn AgentFacts>, confirmations: Confirmations) -> Self {
        Self { facts, confirmations }
    }

    /// Returns the record of the checks that have been seen to work on this host.
    pub const fn confirmations(&self) -> &Confirmations {
        &self.confirmations
    }

    /// Returns whether this agent executes a decision.
    pub fn is_executing(&self) -> bool {
        self.executed_kind().is_some()
    }

    /// Returns whether the own member's disk was found emptied, rolled back or foreign.
    pub fn has_wrong_data(&self) -> bool {
        self.remembered().is_some_and(|memory| memory.known.finding.is_some())
    }
}

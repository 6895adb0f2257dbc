//! The primitives of a system with one primary, and what a failover must know about it.
//!
//! Each does one thing. The fence, the choice of the standby, the copy of a former primary's data, the gate
//! and the verdict belong to `remediations::failover`.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::id::MemberId;
use quorate_attest::reading::{Reading, Role};

use super::last_copy::Discardable;
use super::route::Route;
use crate::primitive::MemberReader;
use crate::primitive::alone::StartAlone;
use crate::primitive::step::{Step, StepError};

/// A member's answer to a survey.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Status {
    /// A writer accepts writes or signs. A greater position is further ahead.
    pub reading: Reading,
    /// How much of its log a standby has applied.
    pub applied: Option<u64>,
    /// The delay with which it applies its log on purpose, in the system's words.
    pub delay: Option<String>,
    /// The number of standbys for which a commit waits, if it is the primary.
    pub awaited: usize,
    /// The system's setting that names those standbys.
    pub synchronous: String,
    /// The names under which others stream its log, if the system tells.
    pub followers: Option<Vec<String>>,
    /// The time since a standby last heard from its primary, if it is connected.
    pub silence: Option<Duration>,
    /// The longest time for which a working primary without writes sends it nothing.
    pub heartbeat: Duration,
    /// The reason why a standby must not be promoted, with the next step.
    pub obstacle: Option<String>,
    /// Whether the log of a standby ends with an orderly shutdown of its primary.
    pub has_seen_shutdown: bool,
}

impl Status {
    /// Parses `primary POSITION` or `standby POSITION`.
    pub fn parse(text: &str) -> Result<Self, String> {
        let invalid = "its status is neither `primary NUMBER` nor `standby NUMBER`";
        let words: Vec<&str> = text.split_whitespace().collect();
        let [role @ ("primary" | "standby"), position] = words.as_slice() else {
            return Err(invalid.to_owned());
        };
        let mut reading = Reading::at(Some(position.parse().map_err(|_| invalid)?));
        (reading.role, reading.serving) = match *role {
            "primary" => (Some(Role::Writer), None),
            _ => (Some(Role::Follower), Some(false)),
        };
        Ok(Self { reading, ..Self::default() })
    }

    /// Returns whether the member is the writer.
    pub fn is_primary(&self) -> bool {
        self.reading.role == Some(Role::Writer)
    }

    /// Returns whether `standby` is known not to stream from it.
    pub fn lacks(&self, standby: &MemberId) -> bool {
        self.followers.as_ref().is_some_and(|all| all.iter().all(|name| name != standby.as_str()))
    }
}

impl fmt::Display for Status {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let role = if self.is_primary() { "primary" } else { "standby" };
        match self.reading.position {
            Some(position) => write!(out, "{role} {position}"),
            None => write!(out, "{role} unknown"),
        }
    }
}

/// A driver for one system. Every operation may be repeated. Errors are messages for operators.
#[async_trait]
pub trait Replication: MemberReader {
    /// Asks `member` for its role and position. No effect.
    async fn status(&self, member: &MemberId, deadline: Duration) -> Result<Status, String>;

    /// Promotes `member`. It has [failed](StepError::Failed) only if the promotion cannot happen later.
    async fn promote(&self, member: &MemberId, step: &Step) -> Result<(), StepError>;

    /// Makes a member a standby of a primary.
    async fn follow(&self, standby: Standby<'_>, step: &Step) -> Result<(), String>;

    /// Commits a write on `primary` that changes no data, if the system has one.
    async fn commit(&self, _primary: &MemberId, _deadline: Duration) -> Result<(), String> {
        Ok(())
    }
}

/// A member that is to follow a primary.
#[derive(Debug, Clone, Copy)]
#[allow(missing_docs, reason = "each variant's description names its fields")]
pub enum Standby<'a> {
    /// The running standby `member` replicates from `primary`.
    Running { member: &'a MemberId, primary: &'a MemberId, pace: Pace },
    /// This agent's stopped member is demoted: its files are changed, so that it starts as a standby.
    Stopped { primary: Option<&'a MemberId> },
}

/// The time at which a standby with a [delay](Status::delay) begins to stream from a new primary.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pace {
    /// When it has applied the log that it has.
    Usual,
    /// Before the step ends. It must have been told to follow already, and gets its delay back afterwards.
    AtOnce,
}

/// The needs of [`Standby::Stopped`].
#[derive(Debug, Clone, Copy)]
pub enum Demotion {
    /// It works at any time.
    Always,
    /// A member must answer as the primary.
    BehindPrimary,
    /// It cannot work. The text names the next step.
    Never(&'static str),
}

/// Returns what operators should know before the given standby is promoted, from the answers of all
/// standbys, and of the primary if it answers. The first argument has all members.
pub(crate) type Warnings = fn(&[MemberId], &[(&MemberId, &Status)], &MemberId) -> Vec<String>;

/// A primary with its standbys.
#[derive(Debug, Clone)]
pub struct Group {
    /// The name of its table.
    pub name: &'static str,
    /// The group's members.
    pub members: BTreeSet<MemberId>,
    /// The primitives.
    pub driver: Arc<dyn Replication>,
    /// The route of the clients, if Quorate switches it.
    pub route: Option<Route>,
    /// How far a standby that is chosen by name may be behind the most advanced one.
    pub max_lag: u64,
    /// Whether the driver can promote only the member beside this agent.
    pub is_local: bool,
    /// What a demotion needs.
    pub demotion: Demotion,
    /// The data of this agent's member, if a demotion may discard any of it.
    pub discardable: Option<Discardable>,
    /// For a driver that reads a stopped member's disk: the reason not to start it on an empty one.
    pub if_empty: Option<String>,
    /// The system's own warnings about a failover.
    pub warnings: Option<Warnings>,
    /// The steps that promote a copy of this agent's member.
    pub rehearsal: Option<Arc<dyn StartAlone>>,
}

impl Group {
    /// Returns whether an agent reads its member's position from the disk once that has stopped.
    pub const fn reads_disks(&self) -> bool {
        self.if_empty.is_some()
    }
}

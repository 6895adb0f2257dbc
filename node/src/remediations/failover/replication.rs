//! The operations that a failover needs from a replicated system.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::id::MemberId;
use quorate_attest::reading::{Reading, Role};

use super::route::Route;
use crate::action::alone::StartAlone;
use crate::action::{Execution, MemberReader, Order};
use crate::member::copies::Copies;

/// A member's answer to a survey.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Status {
    /// A writer accepts writes or signs. A greater position is further ahead.
    pub(crate) reading: Reading,
    /// How much of its log a standby has applied.
    pub(crate) applied: Option<u64>,
    /// Whether it applies its log with a delay on purpose.
    pub(crate) is_delayed: bool,
    /// The time since a standby last heard from its primary, if it is connected.
    pub(crate) silence: Option<Duration>,
    /// The longest time for which a working primary without writes sends it nothing.
    pub(crate) heartbeat: Duration,
    /// The reason why a standby must not be promoted, with the next step.
    pub(crate) obstacle: Option<String>,
    /// Whether the log of a standby ends with an orderly shutdown of its primary.
    pub(crate) has_seen_shutdown: bool,
}

impl Status {
    /// Parses `primary POSITION` or `standby POSITION`.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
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

    pub(crate) fn is_primary(&self) -> bool {
        self.reading.role == Some(Role::Writer)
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
pub(crate) trait Replication: MemberReader {
    /// Returns the name of its table.
    fn name(&self) -> &'static str;

    /// Returns whether it can promote only the member beside this agent.
    fn is_local(&self) -> bool {
        false
    }

    /// Returns whether an agent reads its member's position from the disk once that has stopped.
    fn reads_disks(&self) -> bool {
        false
    }

    /// Returns the steps that promote a copy of this agent's member.
    fn rehearsal(&self) -> Option<&dyn StartAlone> {
        None
    }

    async fn status(&self, member: &MemberId, deadline: Duration) -> Result<Status, String>;

    /// Returns what operators should know before a standby is promoted, given the primary if it
    /// answers, and the next one among all standbys.
    async fn warnings(
        &self,
        _primary: Option<&MemberId>,
        _next_and_standbys: (&MemberId, &[&MemberId]),
        _deadline: Duration,
    ) -> Vec<String> {
        Vec::new()
    }

    /// Promotes `member`. The answer is *failed* only if the promotion cannot happen later.
    async fn promote(&self, member: &MemberId, order: &Order) -> Execution;

    /// Makes `standby` replicate from `primary`.
    async fn follow(
        &self,
        standby: &MemberId,
        primary: &MemberId,
        order: &Order,
    ) -> Result<(), String>;

    /// Keeps the writes of a new `primary` from waiting for `standbys`, and says what that took.
    async fn unblock(
        &self,
        _primary: &MemberId,
        _standbys: &[&MemberId],
        _order: &Order,
    ) -> Result<Vec<String>, String> {
        Ok(Vec::new())
    }

    /// Checks, beyond their roles, that `primary` serves and that `standbys` replicate from it.
    async fn serves(
        &self,
        _primary: &MemberId,
        _standbys: &[&MemberId],
        _deadline: Duration,
    ) -> Result<(), String> {
        Ok(())
    }

    /// Checks that this agent's stopped member has data to start on, if it needs any.
    async fn can_start(&self) -> Result<(), String> {
        Ok(())
    }

    /// Checks that [`Self::demote`] can work, given the member that answers as the primary.
    fn can_demote(&self, primary: Option<&MemberId>) -> Result<(), String>;

    /// Returns the copies of this agent's stopped member, unless it is known that following `primary`
    /// discards none of its data.
    async fn at_risk(&self, primary: Option<&Reading>) -> Result<Option<Copies>, String>;

    /// Changes this agent's stopped member so that it starts as a standby.
    async fn demote(&self, primary: Option<&MemberId>, order: &Order) -> Result<(), String>;
}

/// A primary with its standbys.
#[derive(Debug, Clone)]
pub(crate) struct Group {
    pub(crate) members: BTreeSet<MemberId>,
    pub(crate) driver: Arc<dyn Replication>,
    pub(crate) route: Option<Route>,
    /// How far a standby that is chosen by name may be behind the most advanced one.
    pub(crate) max_lag: u64,
}

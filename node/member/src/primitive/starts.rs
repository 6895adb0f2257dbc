//! The primitives around a member's starts.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::id::MemberId;
use quorate_attest::start::StartKind;

/// The role of an adapter whose cluster needs one member to start alone at first, or after a full stop.
///
/// The adapter executes such a start as a `declare-dead` with `param start`, on a stopped member. It
/// must also have a [`MemberReader`](super::MemberReader) that reads stopped members.
#[async_trait]
pub trait Starts: Send + Sync + fmt::Debug {
    /// Starts this agent's member with its data, after `survivor` has started alone and serves.
    ///
    /// It may be repeated, also for a member that its service manager has started already.
    async fn follow(&self, start: StartKind, survivor: &MemberId) -> Result<(), String>;

    /// Returns what the system needs around its member's starts.
    fn profile(&self) -> StartProfile<'_>;
}

/// What a system needs around its member's starts.
#[derive(Default)]
pub struct StartProfile<'a> {
    /// The kinds of start that it needs. After one, the other members start with their data, so they must then
    /// join the survivor and never form a cluster of their own.
    pub needs: Vec<StartKind>,
    /// Every start alone gives the data a history with a new id. Otherwise an unrelated history after a start
    /// shows that the survivor's disk did not hold what was read from it.
    pub begins_history: bool,
    /// The step that completes each start of the member.
    pub after_start: Option<&'a dyn AfterStart>,
    /// The list of members, if each member keeps one in its configuration.
    pub list: Option<KeptList<'a>>,
}

/// The step that a member needs after each start.
#[async_trait]
pub trait AfterStart: Send + Sync {
    /// Runs it on a member that passes its probe. It is repeated until it succeeds.
    async fn after_start(&self) -> Result<(), String>;
}

/// A member's own list of members.
pub struct KeptList<'a> {
    /// All members, living or dead, each with its address as `host:port`.
    pub members: BTreeMap<MemberId, String>,
    /// The time limit of the restart after a change, if the member needs one.
    pub restart_within: Option<Duration>,
    /// The primitives.
    pub steps: &'a dyn MemberList,
}

/// The primitives of a [`KeptList`].
#[async_trait]
pub trait MemberList: Send + Sync {
    /// Returns whether the member's configuration lists exactly `members`. No effect.
    async fn lists(&self, members: &BTreeSet<MemberId>) -> Result<bool, String>;

    /// Makes it list `members`, without a restart.
    async fn relist(&self, members: &BTreeSet<MemberId>) -> Result<(), String>;
}

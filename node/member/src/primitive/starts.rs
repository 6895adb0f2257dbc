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
    /// Carries out one step on this agent's member. Every step may be repeated.
    async fn perform(&self, step: StartStep<'_>) -> Result<(), String>;

    /// Returns whether the member's [own list](KeptList) has exactly `members`. No effect.
    async fn lists(&self, _members: &BTreeSet<MemberId>) -> Result<bool, String> {
        Err("the system keeps no list of members".to_owned())
    }

    /// Returns what the system needs around its member's starts.
    fn profile(&self) -> StartProfile;
}

/// A step around a start of the member.
#[derive(Debug, Clone, Copy)]
pub enum StartStep<'a> {
    /// Starts it with its data, after this survivor has started alone and serves. Its service manager may
    /// have started it already.
    Follow(StartKind, &'a MemberId),
    /// Completes a start, once it passes its probe. Only a system that [has that step](StartProfile::completes)
    /// is asked.
    Complete,
    /// Makes its [own list](KeptList) have these members, without a restart.
    Relist(&'a BTreeSet<MemberId>),
}

/// What a system needs around its member's starts.
#[derive(Default)]
pub struct StartProfile {
    /// The kinds of start that it needs. After one, the other members start with their data, so they must then
    /// join the survivor and never form a cluster of their own.
    pub needs: Vec<StartKind>,
    /// Every start alone gives the data a history with a new id. Otherwise an unrelated history after a start
    /// shows that the survivor's disk did not hold what was read from it.
    pub begins_history: bool,
    /// Whether each start of the member needs [`StartStep::Complete`].
    pub completes: bool,
    /// The list of members, if each member keeps one in its configuration.
    pub list: Option<KeptList>,
}

/// A member's own list of members.
pub struct KeptList {
    /// All members, living or dead, each with its address as `host:port`.
    pub members: BTreeMap<MemberId, String>,
    /// The time limit of the restart after a change, if the member needs one.
    pub restart_within: Option<Duration>,
}

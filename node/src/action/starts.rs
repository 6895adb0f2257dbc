//! The primitives around a member's starts.

use std::fmt;

use async_trait::async_trait;
use quorate_attest::id::MemberId;
use quorate_attest::start::StartKind;

/// The role of an adapter whose cluster needs one member to start alone at first, or after a full stop.
///
/// The adapter executes such a start as a `declare-dead` with `param start`, on a stopped member. It
/// must also have a [`MemberReader`](super::MemberReader) that reads stopped members.
#[async_trait]
pub trait Starts: Send + Sync + fmt::Debug {
    /// Returns whether the system needs this kind of start. After one, the other members start with
    /// their data, so they must then join the survivor and never form a cluster of their own.
    fn needs(&self, start: StartKind) -> bool;

    /// Returns whether every start alone gives the data a history with a new id. Otherwise an unrelated
    /// history after a start shows that the survivor's disk did not hold what was read from it.
    fn begins_history(&self) -> bool {
        false
    }

    /// Starts this agent's member with its data, after `survivor` has started alone and serves.
    ///
    /// It may be repeated, also for a member that its service manager has started already.
    async fn follow(&self, start: StartKind, survivor: &MemberId) -> Result<(), String>;

    /// Runs the steps that follow the member's starts and the other members' rejoins, if the system has
    /// any. It runs for as long as the agent does.
    async fn tend_member(&self) {}
}

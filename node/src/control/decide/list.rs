//! When the member gets a new list of members, in a system whose members each keep one in their configuration.
//!
//! A rejoin has one executor, on the joining host. The other agents follow it from their verified logs.
//! The list leaves out the members that are declared dead, so it grows by one member with each rejoin:
//! the old and the new majorities overlap, and empty members are never a majority (*last-copy*).
//! `tests/model/src/relist.rs` checks these rules.

use super::Intent;
use crate::control::snapshot::{Chore, Joiner, Question, Snapshot};

pub(super) fn next(now: &Snapshot) -> Option<Intent> {
    let list = now.list.as_ref().filter(|list| list.is_log_fresh && !now.log.has_alarm)?;
    if list.is_settled || !list.is_listed || now.chore.is_some() {
        return None;
    }
    let joiner = match &list.joiner {
        Some(Joiner::Other(joiner)) => Some(joiner.clone()),
        None if now.log.slot.is_none() && (list.is_behind || list.is_stranded) => None,
        Some(Joiner::Own) | None => return None,
    };
    // Until the joiner runs, a longer list would only cost this member its quorum. And somebody may be working on a
    // stopped member's files, so it gets its list once it runs again.
    Some(if now.answers.may_relist {
        Intent::Begin(Chore::Relist)
    } else {
        Intent::Ask(Question::Running(joiner))
    })
}

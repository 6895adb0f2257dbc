//! The slot of a `run`: the hosts' turns, and its release from hosts that have not claimed (R24).
//!
//! An agent acts only on a confirmed claim, and no claim is accepted once the slot is free. So a host
//! that has not claimed can be left out without a second effect (*single-effect*). The leaves do not
//! show claims, so the state machine and each cosigner check those.

use std::collections::BTreeSet;

use super::{History, Slot};
use crate::id::{ClusterId, KeyName};
use crate::mutant;
use crate::remediation::Kind;
use crate::run::{Run, host_of};

/// A host's place in the sequence of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Turn<'a> {
    /// It may act.
    Now,
    /// It waits for the report of this earlier host.
    After(&'a str),
    /// It never acts, because this earlier host has not succeeded.
    Ended(&'a str),
}

impl Slot {
    /// Returns whether it is the turn of `agent` in `run`, which holds this slot.
    pub fn turn_of<'a>(&self, run: &'a Run, agent: &KeyName) -> Turn<'a> {
        let has = |agents: &BTreeSet<KeyName>, host| agents.iter().any(|it| host_of(it) == host);
        let mut earlier =
            run.turns.iter().map(String::as_str).take_while(|it| *it != host_of(agent));
        let has_passed_on = |host| {
            has(&self.effective, host)
                || !has(&self.awaited, host) && mutant::is("failure-passes-the-turn")
        };
        match earlier.find(|host| !has_passed_on(*host)) {
            Some(host) if !has(&self.awaited, host) => Turn::Ended(host),
            Some(host) if !mutant::is("turns-are-not-awaited") => Turn::After(host),
            Some(_) | None => Turn::Now,
        }
    }
}

impl History {
    /// Returns whether the leaves allow freeing the slot of a run from the hosts that it still awaits.
    /// Before any host has reported, the whole decision is cancelled instead.
    pub fn may_release(&self, cluster: &ClusterId) -> bool {
        self.cluster(cluster).and_then(|history| history.slot()).is_some_and(|slot| {
            // `recover` can lose the claims on a decision of an earlier incarnation.
            slot.kind == Kind::Run
                && slot.token.incarnation == self.origin().incarnation
                && self.charter_of_epoch(slot.epoch).is_some()
                && slot.awaited.len() < slot.executors.len()
        })
    }
}

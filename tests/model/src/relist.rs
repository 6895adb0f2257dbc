//! A static member list that grows back after a declaration.
//!
//! Member 0 is the survivor. Each member counts majorities by its own list, and learns of a rejoin at
//! any later step, as when its agent is down. A rejoin may fail at any step, which stops its member.
//!
//! # Rules
//!
//! 1. A new list has only the members that are not declared dead, so a rejoin adds one.
//! 2. A rejoin begins only if every listed member participates, and has followed the last one.
//! 3. A failed rejoin leaves the lists as they are, except that a lone survivor cuts its own.
//!
//! # Assumptions
//!
//! * A member that participates holds the acknowledged writes before the next list takes effect.
//! * The newest data in a majority wins its election.

use stateright::{Model, Property};

/// Every majority that could elect a leader has the acknowledged write.
pub const KEPT: &str = "last-copy";

const MEMBERS: usize = 5;
const ALL: u8 = (1 << MEMBERS) - 1;

/// A safety check that a test can remove.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Guard {
    /// Every listed member participates before the list grows.
    AllParticipate,
    /// Every listed member has followed the last rejoin before the list grows.
    AllFollowed,
    /// A member cuts its list only while all others are declared dead.
    CutOnlyAlone,
}

/// The model.
#[derive(Debug, Clone, Copy)]
pub struct Relisting {
    /// The check that is removed.
    pub without: Option<Guard>,
}

/// The state of the cluster. A set of members has one bit for each.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct System {
    living: u8,
    joiner: Option<usize>,
    lists: [u8; MEMBERS],
    /// The members that have yet to follow the newest rejoin.
    behind: u8,
    /// The members that have the newest acknowledged write.
    holders: u8,
}

/// One step. Each number is a member, except that a write names the set that stores it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names describe the steps")]
pub enum Action {
    Rejoin(usize),
    Succeed,
    Fail(usize),
    Follow(usize),
    Cut,
    Write(u8),
}

fn members(set: u8) -> impl Iterator<Item = usize> {
    (0..MEMBERS).filter(move |id| set & (1 << id) != 0)
}

impl System {
    /// Returns whether `set` is a majority by the list of one of its members.
    fn is_quorum(&self, set: u8) -> bool {
        let mut lists = members(set).map(|id| self.lists[id]);
        set & !self.living == 0
            && lists.any(|list| 2 * (set & list).count_ones() > list.count_ones())
    }
}

impl Relisting {
    fn passes(&self, guard: Guard, holds: bool) -> bool {
        holds || self.without == Some(guard)
    }
}

impl Model for Relisting {
    type State = System;
    type Action = Action;

    fn init_states(&self) -> Vec<System> {
        vec![System { living: 1, joiner: None, lists: [1, 0, 0, 0, 0], behind: 0, holders: 1 }]
    }

    fn actions(&self, state: &System, actions: &mut Vec<Action>) {
        if let Some(joiner) = state.joiner {
            actions.extend([Action::Succeed, Action::Fail(joiner)]);
        } else if self.passes(Guard::AllParticipate, state.holders == state.living)
            && self.passes(Guard::AllFollowed, state.behind == 0)
        {
            actions.extend(members(!state.living).map(Action::Rejoin));
        }
        actions.extend(members(state.behind).map(Action::Follow));
        actions.extend(self.passes(Guard::CutOnlyAlone, state.living == 1).then_some(Action::Cut));
        actions.extend((1..=ALL).filter(|set| state.is_quorum(*set)).map(Action::Write));
    }

    fn next_state(&self, last: &System, action: Action) -> Option<System> {
        let mut state = last.clone();
        match action {
            Action::Rejoin(id) => {
                (state.joiner, state.behind) = (Some(id), last.living);
                state.living |= 1 << id;
                state.lists[id] = state.living;
            }
            Action::Succeed => state.joiner = None,
            Action::Fail(id) => {
                (state.joiner, state.behind, state.lists[id]) = (None, 0, 0);
                state.living &= !(1 << id);
                state.holders &= state.living;
            }
            Action::Follow(id) => {
                state.lists[id] = last.living;
                state.behind &= !(1 << id);
            }
            Action::Cut => state.lists[0] = 1,
            Action::Write(set) => state.holders = set,
        }
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(KEPT, |_, s: &System| !s.is_quorum(s.living & !s.holders)),
            Property::sometimes("the cluster grows back", |_, s: &System| {
                s.lists == [ALL; MEMBERS]
            }),
        ]
    }
}

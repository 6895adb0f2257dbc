//! One checker for each guarantee of `docs/explanation/guarantees.md` that a stream of events can show.
//!
//! Each receives every event. They share only Ed25519 and SHA-256 with the product: [`text`] parses leaves by the
//! documented format.

#![expect(clippy::wildcard_enum_match_arm, reason = "each guarantee looks at what concerns it")]

pub mod text;

mod acknowledged_never_lost;
mod authority;
mod budget;
mod consent;
mod dead_stays_dead;
mod floor;
mod log_append_only;
mod no_double_execution;
mod one_survivor;
mod replay_equal;
mod restrictions;
mod sign_once;
mod single_effect;
mod token_monotone;
mod veto_final;

use std::collections::{BTreeMap, BTreeSet};

use text::Leaf;

use crate::history::Act;

/// Something that was seen, in the order in which it happened.
#[derive(Debug)]
#[allow(missing_docs, reason = "the names and types say the rest")]
pub enum Event<'a> {
    /// A coordinator applied the leaf at this index.
    Applied {
        coordinator: u64,
        index: u64,
        /// The exact bytes.
        bytes: &'a [u8],
    },
    /// A leaf that is seen for the first time.
    Leaf(&'a Leaf),
    /// A coordinator released a signature under a head.
    Signed {
        coordinator: u64,
        /// Of how many leaves.
        size: u64,
        root: String,
    },
    /// A validator released a signature under an answer to one question.
    Answered {
        validator: &'a str,
        /// The question: a proposal.
        question: String,
        /// The text that was signed.
        text: &'a str,
    },
    /// A client accepted a charter as the successor of its pinned one.
    CharterTrusted {
        /// The number of operators who signed it.
        signatures: usize,
        /// The number of operators in the pinned charter.
        operators: usize,
    },
    /// A write was acknowledged to a client.
    Acknowledged(&'a Act),
    /// An agent begins to act.
    Started(&'a Action),
    /// It is done, or dead and brought to rest.
    Ended(&'a Action),
    /// An action changed the guarded system; there is one event for each execution.
    Effect(&'a Action),
    /// It takes back what it did under this number: its time is over.
    Undone(&'a Action),
    /// An agent applies the ban or halt of this number outside the slot.
    Reapplied(&'a Action),
    /// The guarded system has this many voters outside the charter, none of which works.
    OutsideVoters(usize),
    /// Which members do not work.
    Down {
        /// True time, in milliseconds since 1970.
        now_ms: u64,
        /// All of them, with the true time in milliseconds since 1970 from which on they have not.
        since: &'a BTreeMap<String, u64>,
        /// Those that have not for longer than facts stay fresh.
        known: &'a BTreeSet<String>,
    },
    MemberStarted {
        member: &'a str,
        /// As the only one, without the others.
        alone: bool,
        /// True time, in milliseconds since 1970.
        at_ms: u64,
    },
    /// A member still runs, long after the last decision that could shut it out, beside an agent that follows the log.
    MemberKeepsRunning { member: &'a str },
    /// The party of this name may sign anything.
    ByzantineParty(&'a str),
    /// The party of this name follows the protocol.
    HonestParty {
        name: &'a str,
        /// Its host's setting for restarts and runs. For other kinds the host has the defaults.
        restarts: Setting,
    },
    /// The end: what each coordinator says of its state.
    States(&'a BTreeMap<u64, State>),
}

/// The rule that a host's owner has set for one kind of action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Setting {
    /// Any decision is executed.
    Allow,
    /// A decision needs the vote of the owner's operator.
    OwnOperator,
    /// No decision is executed.
    Refuse,
}

/// An agent's action on the guarded system.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Action {
    /// Who.
    pub agent: String,
    /// The number of the decision.
    pub number: u64,
    /// The id of the proposal.
    pub proposal: String,
    /// True time, in milliseconds since 1970.
    pub at_ms: u64,
    /// Of how many leaves each coordinator had signed a head by then.
    pub signed: BTreeMap<u64, u64>,
}

/// The state of an idle coordinator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct State {
    /// Leaves applied.
    pub size: u64,
    /// Hash of the whole machine.
    pub machine: String,
    /// Hash of what the leaves determine.
    pub ledger: String,
    /// The same hash by a replay of the leaves.
    pub replayed: String,
}

trait Guarantee: Send {
    /// Its name in the documents.
    fn name(&self) -> &'static str;

    /// Checks one event.
    fn see(&mut self, event: &Event<'_>) -> Result<(), String>;
}

/// All checkers.
pub struct Invariants(Vec<Box<dyn Guarantee>>);

impl Default for Invariants {
    fn default() -> Self {
        Self(vec![
            Box::<single_effect::SingleEffect>::default(),
            Box::<authority::Authority>::default(),
            Box::<token_monotone::TokenMonotone>::default(),
            Box::<no_double_execution::NoDoubleExecution>::default(),
            Box::<acknowledged_never_lost::AcknowledgedNeverLost>::default(),
            Box::<log_append_only::LogAppendOnly>::default(),
            Box::<budget::Budget>::default(),
            Box::<dead_stays_dead::DeadStaysDead>::default(),
            Box::<one_survivor::OneSurvivor>::default(),
            Box::<floor::Floor>::default(),
            Box::<replay_equal::ReplayEqual>::default(),
            Box::<sign_once::SignOnce>::default(),
            Box::<veto_final::VetoFinal>::default(),
            Box::<consent::Consent>::default(),
        ])
    }
}

impl Invariants {
    /// Passes an event to every checker, and returns the guarantees that it violates.
    pub fn see(&mut self, event: &Event<'_>) -> Vec<(&'static str, String)> {
        let broken = |guarantee: &mut Box<dyn Guarantee>| {
            guarantee.see(event).err().map(|what| (guarantee.name(), what))
        };
        self.0.iter_mut().filter_map(broken).collect()
    }
}

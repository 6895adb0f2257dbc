#![doc = include_str!("protocol.md")]
#![deny(clippy::float_arithmetic)] // Rounding differs between machines.

mod encoding;
mod evaluate;
mod ledger;
mod machine;
mod message;
pub mod notify;
mod observation;
mod proposal;
mod rule;
mod state;
mod step;

pub use evaluate::cancel::Cancellable;
pub use ledger::{
    BARS_PER_CLUSTER, Cooldowns, Ledger, LedgerRefused, NumberRefused, Outage, Outages, RateError,
    Running, check_numbers,
};
pub use machine::Machine;
pub use message::budget_key::BudgetKey;
pub use message::command::{Body, Command, CommandError, LogId, MachineVersion, Request};
pub use message::effect::{Alarm, Effect};
pub use message::outcome::{
    Applied, BudgetLeft, Ending, Novelty, Outcome, ProposalStatus, SlotChange,
};
pub use message::rejection::{Lift, Rejection, RuleRefused};
pub use observation::{Health, Observations, Observers, Seen, health, seen};
pub use proposal::{OPEN_FOR_MAX, OPEN_FOR_MIN, OPEN_PER_CLUSTER, OPEN_PER_PROPOSER, OpenProposal};
pub use rule::roster_known;
pub use state::bar::Bar;
pub use state::claim::{Claims, Journal};
pub use state::inputs::{DecisionInputs, InputsMissing};
pub use state::request::{MAX as REQUEST_IDS_MAX, WINDOW as REQUEST_ID_WINDOW};
pub use state::snapshot::SnapshotError;
pub use state::version::Versions;
pub use state::{InvariantBroken, State, TakenReport};

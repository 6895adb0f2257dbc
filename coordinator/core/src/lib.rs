#![doc = include_str!("protocol.md")]
#![deny(clippy::float_arithmetic)] // Rounding differs between machines.

mod admission;
mod cancel;
mod claim;
mod command;
mod deadline;
mod display;
mod effect;
mod fit;
mod grounds;
mod judge;
mod ledger;
mod machine;
mod observation;
mod open_proposals;
mod outcome;
mod preflight;
mod proposal;
mod refusal;
mod rejection;
mod request;
mod rule;
mod snapshot;
mod start_time;
mod state;
mod step;
mod stored;
mod v2;
mod version;
mod votes;

pub use cancel::Cancellable;
pub use claim::{Claims, Journal};
pub use command::{Body, Command, CommandError, LogId, MachineVersion, Request};
pub use effect::{Alarm, Effect};
pub use grounds::{Grounds, NoGrounds};
pub use ledger::{
    BudgetKey, Budgets, Cooldowns, Ledger, LedgerRefused, NumberRefused, Outage, Outages,
    RateError, Retries, Running, check_numbers,
};
pub use machine::Machine;
pub use observation::{Health, Observations, Observers, Seen, health, seen};
pub use outcome::{Applied, BudgetLeft, Ending, Novelty, Outcome, SlotChange, Standing};
pub use proposal::{OPEN_FOR_MAX, OPEN_FOR_MIN, OPEN_PER_CLUSTER, OPEN_PER_PROPOSER, OpenProposal};
pub use refusal::Refusals;
pub use rejection::{Lift, Rejection, RuleRefused};
pub use request::Requests;
pub use snapshot::SnapshotError;
pub use state::{InvariantBroken, State, TakenReport};
pub use version::Versions;

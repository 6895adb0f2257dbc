//! The gate, which runs before a member's start command (*dead-stays-dead*, *one-survivor*).
//!
//! Quorate cannot reach a lost host to stop its member. So that host must refuse the member by itself when it
//! returns, perhaps before its agent runs or any coordinator answers.
//!
//! It decides from certified state whether the member may start, and how:
//!
//! * Normally, unless its name or disk is declared dead. This needs a head of bounded age, or a
//!   charter that lets the cluster's gates fail open. Under rules version 2, peer statements or the
//!   operators' permit can replace that head (`offline`). Its disk must be identified, and not be
//!   emptied, rolled back or foreign (`disk`).
//! * As a single-node cluster ("alone"): once, while the agent executes the declaration that names
//!   this member as the survivor. This always fails closed.
//!
//! The agent's [`Gatekeeper`] keeps `gate.state` and holds the permission. The [`Gate`], a separate
//! process, verifies both, and needs no agent for a normal start. It gathers the facts once (`gather`), judges
//! them by one pure function (`rule`), and then acts (`decide`).
//!
//! * A head expires, because any head may predate a declaration. A survivor waits until all such heads have
//!   expired, unless the other hosts are known to be off.
//! * The gate is not a part of the agent, or every fault of the agent would keep a healthy member from starting.
//! * A start alone founds a cluster, and a repeated one would found another. Its permission is therefore
//!   used up before the start, and a crash in between costs a new vote.

mod arming;
mod ask;
mod decide;
pub(crate) mod disk;
mod forecast;
mod gather;
pub mod grounds;
mod hold_requests;
mod hosts;
mod judge;
mod keeper;
mod launch;
pub(crate) mod loss;
mod marks;
mod offline;
mod queries;
mod refusal;
mod rule;
mod state;
pub mod stopper;
mod unsettled;
pub(crate) mod used;
mod wire;

pub use self::arming::{ask_limits, ask_participation, ask_to_read_stopped};
pub use self::ask::agent_process;
pub use self::ask::{Answered, AskFailed, ask_confirmations, ask_hold, ask_release, ask_standing};
pub use self::decide::{Allowed, Gate, Means, Start};
pub use self::disk::{ACCEPTED_FOR, ACCEPTED_LOG, accept_disk, read_disk_for_root};
pub use self::disk::{Awaited, WrongData, refuses_restart};
pub use self::forecast::forecast_start;
pub use self::hold_requests::{Holding, Progress};
pub use self::judge::{Warning, Who, judge_alone, judge_start};
pub use self::keeper::{Gatekeeper, GatekeeperContext};
pub use self::launch::{alone_launch, check_not_alone, check_unchanged_start, join_only};
pub use self::loss::HeldBack;
pub use self::marks::Marks;
pub use self::refusal::{AloneRefused, Refusal};
pub use self::state::{GateState, Known, NotKnown};

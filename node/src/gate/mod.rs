//! The gate: what stands in front of a member's start command (*dead-stays-dead*, *one-survivor*).
//!
//! It answers one question from certified state: may this member start, and how?
//!
//! * An ordinary start: unless name or disk is dead, and only by a head of bounded age, or a
//!   charter that says the gates of the cluster fail open. Under rules version 2, peer statements or
//!   the operators' permit replace that head (`offline`).
//! * A start alone: once, while the agent carries out the declaration that names this member as the
//!   survivor, and always fail-closed.
//!
//! Two processes share the work. The agent's [`Gatekeeper`] keeps `gate.state` and holds the one
//! permission; the [`Gate`] in front of the command believes neither without verifying it, and
//! needs no agent for an ordinary start.
//!
//! Start reading at [`Gate`]. The rules themselves are pure: [`judge_start`] and [`judge_alone`].

mod ask;
mod decide;
mod hold_requests;
mod join;
mod judge;
mod keeper;
mod offline;
mod refusal;
mod state;
pub mod stopper;
pub(crate) mod used;
mod wire;

pub use self::ask::{Answered, AskFailed, ask_hold, ask_release, ask_standing};
pub use self::decide::{Allowed, Gate, Means, Start};
pub use self::hold_requests::{Holding, Progress};
pub use self::join::join_only;
pub use self::judge::{Warning, Who, judge_alone, judge_start};
pub use self::keeper::{Desk, Gatekeeper, GatekeeperHalt};
pub use self::refusal::{AloneRefused, Refusal};
pub use self::state::{GateState, Known, NotKnown};

// Released paths.
pub use crate::action::{Armed, Carried, NotOffered, Permission, Permits};
pub use crate::adapters::ReadmitAdapter;
pub use crate::host::{Boot, Contents, GateConfig, Place, Starting};

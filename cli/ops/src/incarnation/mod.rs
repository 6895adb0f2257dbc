//! Recovery from the loss of the coordinators' own quorum, by a new incarnation of the log.
//!
//! [`collect`] suspends a surviving host and copies its certified log. [`plan`] chooses the longest
//! one, the operators [sign](IncarnationPlan::sign) the plan, and [`apply`] replaces each survivor's store.
//! Until then [`abort`] returns a host to the old incarnation. Only [`verify`] needs a coordinator.
//! [`IncarnationPlan::settle`] adds what agents have verified beyond the kept log.
//! On shared hosts, [`declare`] adds the declaration of the lost members to the plan, with the
//! overrides and abandons that it needs; `end_actions` and `open_declaration` submit them.
//!
//! For advice on recovering a guarded cluster, see [`crate::advice`].

mod abort;
mod apply;
mod collect;
mod collection;
pub mod daemon;
mod declare;
mod fetched;
mod forecast;
mod host;
mod obstacles;
mod plan;
mod plan_file;
pub mod remote;
mod report;
mod roster;
mod settled;
mod submit;
mod survivors;
mod terms;
mod verify;

pub use self::abort::{abort, release};
pub use self::apply::{Applied, apply};
pub use self::collect::{Collect, collect};
pub use self::collection::{Collection, Log, LostLeaf, agent_addresses};
pub use self::declare::{Declare, declare};
pub(crate) use self::fetched::{Fetched, collection_name};
pub use self::host::is_suspended;
pub use self::plan::plan;
pub use self::plan_file::IncarnationPlan;
pub use self::report::{Obstacle, OpenSlot, Report};
pub use self::settled::Known;
pub(crate) use self::submit::{end_actions, open_declaration};
pub use self::verify::{Verified, verify};

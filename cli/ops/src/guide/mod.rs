//! The runner of the guided commands: it reads the state, plans, does the caller's step, and waits.
//!
//! [`declare_dead`] and [`start`] lead through a recovery. Single decisions go through [`propose`]
//! and [`vote`]. Every prompt and all output pass through a [`console::Console`].

mod after_resume;
pub mod apply;
pub mod arm;
pub mod confirm;
pub mod console;
pub mod declare_dead;
mod disks;
pub mod intent;
pub mod late_vote;
pub mod limits;
pub mod plan_draft;
mod preflight;
pub mod propose;
pub mod recovery_plan;
pub mod rejoin;
pub mod report;
mod returns;
mod snapshot;
pub mod start;
pub mod submission;
pub mod tally;
pub mod vote;

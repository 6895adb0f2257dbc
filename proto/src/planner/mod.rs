//! The recovery planner: what is wrong with a cluster, and who runs what next.
//!
//! `status`, `doctor`, pages and the board all take their step from here. With an adviser each, a page could ask
//! for a declaration while `status` advises a cure that loses nothing. Being pure, the same code runs in a
//! coordinator and in the command line. Its steps are typed, so that rewording a sentence changes no behaviour.
//!
//! ```text
//! Answers ─► ClusterState::new ─► plan ─► RecoveryPlan ─┬─► Renderer: status, doctor, JSON
//!                                                       ├─► FirstStep: status, pages, the board
//!                                                       └─► Agenda: declare-dead
//! ```
//!
//! The planner is pure: it makes no call, and reads no clock or file. It authorises nothing, because
//! the rules, the preflights and the gates check every step again when it runs.
//!
//! A new situation is a branch in `plan`, with its [`Reason`] and a golden script in
//! `cli/ops/tests/scripts`.

mod agenda;
mod answers;
mod data;
mod first_step;
mod member;
mod plan;
mod proposals;
mod rank;
mod reason;
mod render;
mod service;
mod start;
mod state;
mod step;

pub use self::agenda::Agenda;
pub use self::answers::{Answers, System, VerifiedLog, last_readings};
pub use self::first_step::FirstStep;
pub use self::member::{Member, is_idle};
pub use self::plan::{Candidate, RecoveryPlan, plan};
pub use self::proposals::{BACKUP, backup_of, takes_precedence};
pub use self::reason::{Caution, Reason, Situation};
pub use self::render::{AGENT_CONFIG, Renderer, SETTLE, SETUP_FILE, START_AGENT, UP, in_context};
pub use self::service::Service;
pub use self::start::{
    Exclusion, Pending, StartEvidence, StartNeed, StartPart, StartPlan, StartRefusal,
};
pub use self::state::{ClusterState, Strategy};
pub use self::step::{
    Declare, LeftOut, Operation, Place, PlannedStep, StopEvidence, Symptom, When,
};

//! The agent: it runs beside one member of a guarded cluster, sees, votes, and acts at most once.
//!
//! It trusts nobody's word. What it does, it does under a certificate it verified itself, below a
//! log it tailed and judged itself, after a claim the quorum confirmed, with its own journal durable
//! before each step. What it reports, it measured against a witness taken before the action.
//!
//! In reading order:
//!
//! * [`detect`], [`probe`]: what is seen of the members, and when it becomes a suspicion.
//!   [`transport`]: how probes and adapters connect, with TLS and credentials.
//! * [`watchman`], [`observe`], [`vote`]: suspicions and votes as signed words; the guard, so that no
//!   two texts are ever signed for one question. [`plan`]: what exactly is voted on.
//!   [`executors`]: which agents carry it out.
//! * [`playbook`]: which remediations answer an incident, in which order: data that the charter pins.
//! * [`trust`], [`tail`]: the pinned charter, the verified log, what it says now.
//! * [`journal`], [`fence`]: what was accepted, started and done; which orders are taken at all.
//! * [`execute`], [`witness`], [`adapters`]: prepare, claim, `started`, execute, verify, `done`.
//! * [`preflight`]: check-ins, the member's position, and the checks that operators see before a vote.
//! * [`record`]: what is kept of each executed decision, before its report is signed.
//! * [`report`], [`undo`], [`work`]: what is sent, what takes itself back, one thing at a time.
//!   [`reapply`]: bans in force that this host lacks.
//! * [`hold`], [`stopper`]: the own member kept stopped, and who must have heard before it starts again.
//! * [`launch`]: a member's start settings, which the gate inspects and overrides.
//! * [`offline`]: peer statements and emergency permits, for starts while the coordinators are down.
//! * [`quorum`], [`link`]: what is asked of the coordinators. [`config`], [`app`]: the wiring.
//!
//! This crate knows neither the decision machine nor the store. **single-effect** and
//! **no-double-execution** rest on `fence.rs`, `journal/` and `execute/` here, and on the slot and the
//! claims there.

pub mod adapters;
pub mod app;
pub mod clock;
pub mod config;
pub mod detect;
pub mod execute;
pub mod executors;
pub mod fence;
pub mod gate;
pub mod hold;
pub mod journal;
pub mod launch;
pub mod link;
pub mod observe;
pub mod offline;
pub mod plan;
pub mod playbook;
pub mod preflight;
pub mod probe;
pub mod quorum;
pub mod reapply;
pub mod record;
pub mod report;
pub mod stopper;
pub mod tail;
pub mod transport;
pub mod trust;
pub mod undo;
pub mod vote;
pub mod watchman;
pub mod witness;
pub mod work;

pub use app::{Agent, AgentError, Running};
pub use config::{Config, ConfigError};

//! The agent: it runs beside one member of a guarded cluster, monitors, votes, and executes each
//! decision at most once.
//!
//! The agent acts only on a certificate and a log that it has verified itself, and only after the
//! coordinators have confirmed its claim. Its journal is durable before each step. It reports the
//! effect that it measured against a witness taken before the action.
//!
//! It stands on `quorate-member` and `quorate-systems`. Each module imports only from those before it:
//!
//! * [`state`]: the files that the agent shares with its gate.
//! * [`action`]: the adapter trait, orders, permissions and plans.
//! * [`playbook`]: which remediations answer an incident, in which order.
//! * [`journal`]: the durable record of accepted, started and finished orders.
//! * [`log`]: requests to the coordinators, and verification of their log.
//! * `consent`: what the host's owner allows.
//! * `reading`: the members' roles, histories and positions.
//! * `observe`: the state that the agent's tasks and adapters share.
//! * `legacy`: the readers of what earlier releases have stored.
//! * `remediations`: restarts, bans, failovers and the rest, for any system.
//! * [`adapters`]: the registry, which builds an agent's adapters from its configuration.
//! * [`config`]: the configuration file.
//! * `signal`: measurements for triggers, closing checks and running decisions.
//! * [`drill`]: rehearses a restore and its vote, and signs a report.
//! * `telemetry`: the agent's metrics and health endpoints.
//! * [`gate`]: decides whether the member may start, and keeps it stopped.
//! * [`voter`]: observations, automatic proposals and votes.
//! * [`execute`]: prepares, claims, executes, verifies, reports and undoes.
//! * [`control`]: the loop that decides what happens to the member, and acts on it.
//! * [`app`]: starts and stops the rest. Start reading here.
//!
//! This crate depends on neither the state machine nor the store. **single-effect** and
//! **no-double-execution** rest on [`journal`] and [`execute`], and on the coordinators' slot and claims.

pub mod action;
pub mod adapters;
pub mod app;
pub mod config;
pub mod consent;
pub mod control;
pub mod drill;
pub mod execute;
pub mod gate;
pub mod journal;
mod legacy;
pub mod log;
mod observe;
pub mod playbook;
mod reading;
mod remediations;
mod signal;
pub mod state;
mod telemetry;
pub mod voter;

pub use app::{Agent, AgentError, Running};
pub use config::{Config, ConfigError};

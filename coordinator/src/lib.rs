//! The coordinator: one of 3, 4, 5 or 7 replicas that order votes, decide, and certify decisions.
//!
//! A coordinator holds no operator's or agent's key, so it cannot forge a vote. Its invariants:
//!
//! * signatures are verified before a command enters the Raft log ([`replica`]);
//! * every leaf is verified again, from the log alone, before it is cosigned ([`signer`]);
//! * a replica whose disk was rolled back neither signs nor acknowledges
//!   ([`replica::raft::rollback`]);
//! * only [`replica::raft`] and [`replica::handle`] name openraft's types.
//!
//! Each module imports only from those before it: [`runtime`], [`admission`], [`telemetry`],
//! [`transport`], [`replica`], [`signer`], [`storage`], [`tasks`], [`notify`], [`api`], [`app`].
//! Start reading at [`app`], which starts and stops the rest.

pub mod admission;
pub mod api;
pub mod app;
pub mod notify;
pub mod replica;
pub mod runtime;
pub mod signer;
pub mod storage;
pub mod tasks;
pub mod telemetry;
mod transport;

pub use app::{Coordinator, Running, StartError};
pub use runtime::config::Config;

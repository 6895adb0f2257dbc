//! The Raft replica: [`raft`] runs it, and [`handle`] proposes, reads and watches through it.
//!
//! Signatures and authority are verified here before a command enters the Raft log.

pub(crate) mod authority;
pub(crate) mod error;
pub(crate) mod forwarded;
pub mod handle;
pub mod raft;
pub(crate) mod verify;

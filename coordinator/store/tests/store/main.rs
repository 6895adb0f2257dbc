//! The store on real and on torn disks. It is one binary, because each would compile openraft again.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod codec;
mod crash;
mod log;
mod open;
mod pins;
mod power_loss;
mod raft;
mod sign_once;
mod snapshot;
mod solo;
mod suite;
mod support;
mod upgrade;

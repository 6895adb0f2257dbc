//! Monitors the members, signs observations, opens automatic proposals and votes.

pub mod executors;
pub mod monitor;
pub mod observe;
pub mod vote;

//! Stand-ins around a store, for tests, benchmarks and the simulation.
//!
//! * [`torn`]: a disk that loses and tears unsynced writes.
//! * [`solo`]: a replica that commits without Raft.

pub mod solo;
pub mod torn;

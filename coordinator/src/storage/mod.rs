//! The data directory: its creation and size, execution records, the decision index, log replay and recovery.

pub mod catalog;
pub mod create;
pub mod positions;
pub mod records;
pub mod recovered;
pub mod replay;
pub mod store_watch;
pub mod survivor;

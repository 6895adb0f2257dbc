//! The data directory: its creation and size, execution records, the decision index and log replay.

pub mod catalog;
pub mod create;
pub mod records;
pub mod replay;
pub mod store_watch;

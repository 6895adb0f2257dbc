//! The data directory: its creation and size, execution records, the decision index, log replay and recovery.

pub(crate) mod catalog;
pub(crate) mod certificates;
mod create;
pub mod ignored;
pub mod letters;
mod notes;
pub(crate) mod pages;
pub mod positions;
pub mod readings;
pub mod records;
pub mod recovered;
pub mod replay;
pub mod rolled_back;
pub(crate) mod store_watch;
pub mod survivor;
pub mod suspension;

pub use self::create::{CreateError, create};

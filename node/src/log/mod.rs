//! The agent's connection to the coordinators, and its verified view of their log.

mod backlog;
pub mod link;
pub mod quorum;
pub mod tail;
pub mod trust;

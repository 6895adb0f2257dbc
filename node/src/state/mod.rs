//! The small files that the agent shares with its gate, and that outlive its journal.

pub mod arming;
pub(crate) mod held;
pub mod hold;
pub mod identity;
pub(crate) mod own_disk;
pub(crate) mod returning;
pub(crate) mod shut_out;
pub(crate) mod stopped;

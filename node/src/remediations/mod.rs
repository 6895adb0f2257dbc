//! The remediations that name no guarded system. A system adds its own parts to them.

pub(crate) mod ban;
pub(crate) mod commands;
pub mod data;
pub(crate) mod declare;
pub(crate) mod external;
pub(crate) mod failover;
pub(crate) mod halt;
pub(crate) mod host_care;
pub(crate) mod modes;
pub(crate) mod named;
pub(crate) mod operation;
pub(crate) mod rejoin;
pub(crate) mod restart;
pub(crate) mod run;
pub(crate) mod site;
pub(crate) mod system;
pub(crate) mod undo_timer;

//! The remediations that name no guarded system. A system adds its own parts to them.
//!
//! Each is a procedure over a system's primitives:
//!
//! * The procedure owns the order of the steps, the deadlines, the copy, the permission and the verdict. A
//!   primitive only does or measures one thing.
//! * So each safety rule stands once. If every system had its own declaration or rejoin, each copy could omit
//!   another check, and a fix would reach only one of them.
//! * The systems' crate does not depend on this one. A system therefore cannot read the log, take a permission or
//!   give a verdict, even by mistake.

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

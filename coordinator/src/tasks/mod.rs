//! Background tasks: the leader's duties, leadership handover, alarms and agent check-ins.

pub(crate) mod alarms;
pub(crate) mod handover;
pub(crate) mod hosts;
pub(crate) mod inspections;
pub mod leader;
pub mod presence;
pub(crate) mod readings;
pub(crate) mod timers;

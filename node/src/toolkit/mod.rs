//! The parts from which adapters are built: configuration, commands, services and copies of data.

pub(crate) mod agent_state;
pub(crate) mod bolt;
pub(crate) mod command;
pub(crate) mod copies;
pub(crate) mod crc;
pub(crate) mod forensic;
pub(crate) mod guarded;
pub(crate) mod named;
pub(crate) mod own_health;
pub(crate) mod own_ids;
pub(crate) mod peers;
pub(crate) mod programs;
pub(crate) mod service;
pub(crate) mod service_commands;
pub(crate) mod startup;
pub(crate) mod stop_check;
pub(crate) mod systemd_bus;
pub(crate) mod systemd_unit;
pub(crate) mod table;
pub(crate) mod text;
pub(crate) mod undo_timer;
pub(crate) mod wait;

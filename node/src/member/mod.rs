//! The member on this host: its service manager, its programs, its disks and the copies of its data.
//! Nothing here knows the log or the charter.

pub(crate) mod bolt;
pub(crate) mod command;
pub(crate) mod container;
pub(crate) mod copies;
pub(crate) mod crc;
pub(crate) mod footprint;
pub(crate) mod forensic;
pub(crate) mod last_copy;
pub(crate) mod membership;
pub(crate) mod programs;
pub(crate) mod replace;
pub(crate) mod replication;
pub(crate) mod route;
pub(crate) mod service;
pub(crate) mod service_commands;
pub(crate) mod site;
pub(crate) mod startup;
pub(crate) mod status;
pub(crate) mod stop_check;
pub(crate) mod systemd_bus;
pub(crate) mod systemd_unit;
pub(crate) mod text;
pub(crate) mod undo_timer;
pub(crate) mod unit_environment;

pub(crate) use quorate_platform::wait;

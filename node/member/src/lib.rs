//! The member on this host, and the primitives by which a system acts on it.
//!
//! Systems and the agent both build on this crate. It knows no log, order, permission or verdict, so a
//! system cannot name one.
//!
//! * [`primitive`]: the traits that a system implements. [`profile`]: what the rest may know about it.
//! * [`agent`]: the facts that a system gets from its agent. [`site`], [`table`]: its settings.
//! * [`service`]: starts and stops the member. [`copies`], [`forensic`]: copies of its data.
//! * [`host`], [`transport`], [`probe`]: the local host, connections to members, and health checks.

pub mod agent;
pub mod command;
pub mod container;
pub mod copies;
pub mod followed;
pub mod footprint;
pub mod forensic;
pub mod host;
pub mod last_copy;
pub mod lineage;
pub mod membership;
pub mod own_ids;
pub mod peers;
pub mod primitive;
pub mod probe;
pub mod profile;
pub mod programs;
pub mod replace;
pub mod replication;
pub mod route;
pub mod service;
pub mod service_commands;
pub mod site;
pub mod startup;
pub mod status;
pub mod stop_check;
pub mod systemd_bus;
pub mod systemd_unit;
pub mod table;
pub mod text;
pub mod transport;
pub mod unit_environment;
pub mod unit_file;

pub use quorate_scan::{bolt, crc, live, stamp};

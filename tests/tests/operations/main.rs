//! Running Quorate in production and the runbooks' procedures, through the command line and on real
//! programs.

mod board;
mod cometbft;
mod containers;
mod data;
mod drills;
mod failover;
mod host;
mod incidents;
mod monitoring;
mod notify;
mod package;
mod qfs;
mod relays;
mod signals;

//! Normal starts without a fresh head, under rules version 2: an outage of the coordinators must
//! not keep a guarded member from restarting.
//!
//! * **Peer statements.** The gate draws a nonce and asks every other member's agent (`client`,
//!   `wire`, `server`). Each [`Giver`] signs that it knows no tombstone for the member, after
//!   recording that in its [`Statements`]. A survivor's agent stops giving statements before anybody
//!   votes on its declaration, so no listed member can collect them all (*dead-stays-dead*).
//! * **The emergency permit.** Two operators sign the request of a waiting gate. [`PermitFiles`]
//!   carry it to the gate and from there to the agent, which submits it to the log.
//!
//! The gate's side of both is in `gate/offline.rs`. The same listener carries the confirmations of
//! shared hosts (`hosts`), and agents' testimonies after a restore (`recall`).

mod client;
mod giver;
mod hosts;
mod permit;
mod recall;
mod roster;
mod server;
mod statements;
mod suspension;
mod wire;

pub use quorate_platform::uptime::Uptime;

pub use self::client::PeerAgents;
pub(crate) use self::client::TlsPeers;
pub use self::giver::Giver;
pub(crate) use self::hosts::Confirmer;
pub use self::permit::PermitFiles;
pub(crate) use self::permit::log_permits;
pub use self::recall::{Recalled, recall};
pub use self::roster::report_roster;
pub(crate) use self::server::Server;
pub use self::statements::Statements;
pub(crate) use self::suspension::SuspensionFollower;
pub use self::wire::{StatementReply, StatementRequest};

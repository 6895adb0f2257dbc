//! Connections: accepting them, reaching the other coordinators, and the envelope of peer messages.

pub mod accept;
mod deadline;
pub mod envelope;
pub mod peer_clocks;
pub mod peers;
pub(crate) mod tempo;

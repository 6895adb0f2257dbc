//! Connections: accepting them, reaching the other coordinators, and the envelope of peer messages.

pub(crate) mod accept;
mod deadline;
pub(crate) mod envelope;
pub(crate) mod peer_clocks;
pub(crate) mod peers;
pub(crate) mod tempo;

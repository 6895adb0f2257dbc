//! What the running agent knows of the log, its member and the other members. Its tasks and its adapters
//! share this state.

pub(crate) mod agent_state;
pub(crate) mod cluster_facts;
pub(crate) mod guarded;
pub(crate) mod own_health;

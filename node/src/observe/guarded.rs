//! The guarded system as a capability sees it.
//!
//! A capability, such as cleaning a disk, knows nothing of the system on its host. It asks the
//! cluster's adapter whether the member works.

use std::sync::Arc;
use std::time::Duration;

use quorate_member::primitive::MemberReader;
use quorate_member::programs::Programs;

use super::agent_state::AgentState;
use crate::action::Adapter;

/// The adapters of this agent that are not capabilities.
#[derive(Debug, Clone, Default)]
pub(crate) struct GuardedSystems {
    pub(crate) adapters: Vec<Arc<dyn Adapter>>,
    /// The reader of a system that has no adapter of its own.
    pub(crate) reader: Option<Arc<dyn MemberReader>>,
    pub(crate) agent: AgentState,
    /// The programs of all tables, also those of the capabilities.
    pub(crate) programs: Programs,
}

impl GuardedSystems {
    /// Returns the member's revision or height, if the cluster's adapter can measure one now.
    pub(crate) async fn position(&self, deadline: Duration) -> Option<u64> {
        for adapter in &self.adapters {
            if let Some(position) = adapter.roles().position(deadline).await {
                return Some(position);
            }
        }
        None
    }

    /// Returns the system's own reader of the member, if it has one.
    pub(crate) fn reader(&self) -> Option<&dyn MemberReader> {
        let of_adapter = self.adapters.iter().find_map(|adapter| adapter.roles().reader);
        of_adapter.or(self.reader.as_deref())
    }
}

//! All that the agent's own adapters are built from, besides their tables.

use std::ops::Deref;

use quorate_member::site::Site;

use crate::action::{PermitOffers, Permits};
use crate::observe::guarded::GuardedSystems;

/// A [`Site`], with the parts of the agent that no system gets.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AgentSite<'a> {
    pub(crate) site: Site<'a>,
    /// The permission to start the member alone, for an adapter that executes declarations.
    pub(crate) permits: &'a Permits,
    /// The guarded system's adapters. They are complete only for a capability.
    pub(crate) guarded: &'a GuardedSystems,
}

impl AgentSite<'_> {
    pub(crate) fn permit_offers(&self) -> PermitOffers {
        PermitOffers::new(self.permits.clone())
    }
}

impl<'a> Deref for AgentSite<'a> {
    type Target = Site<'a>;

    fn deref(&self) -> &Self::Target {
        &self.site
    }
}

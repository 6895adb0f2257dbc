//! Fence, then promote: `[adapter.fence]`, `[adapter.failover]` and `[adapter.postgres]`.
//!
//! Three rules exclude a second writer:
//!
//! 1. The decision's leaf closes the old primary's gate, before anything is done.
//! 2. A standby is promoted only after every other member either answers as a standby or is fenced.
//! 3. A fenced member returns only by a decision, and after a failover only as a standby.

mod beside;
pub(super) mod call;
mod commands;
mod device;
mod fence;
mod isolate;
mod postgres;
mod promote;
mod replication;
mod route;
mod survey;

use std::sync::Arc;

pub(super) use self::beside::FenceBeside;
use self::fence::Fence;
pub(super) use self::isolate::PARAMETERS as FENCE_PARAMETERS;
pub(super) use self::promote::PARAMETERS;
use self::replication::Group;
use super::registry::{AdapterConfigError, Site, Table};
use super::service::Service;
use crate::action::Adapter;

/// Builds `[adapter.fence]`.
pub(super) fn build_fence(
    site: &Site<'_>,
    table: Table,
) -> Result<Arc<dyn Adapter>, AdapterConfigError> {
    let group = match (table.sibling_table("postgres"), table.sibling_table("failover")) {
        (Some(postgres), _) => Some(postgres::group(site, &postgres)?),
        (None, Some(commands)) => Some(commands::group(site, &commands)?),
        (None, None) => None,
    };
    let group = group.filter(|group| group.members.contains(site.member));
    let service = Service::of(site, &table);
    Ok(Arc::new(isolate::Isolate { fence: Fence::new(site, &table)?, service, group }))
}

/// Builds `[adapter.failover]`.
pub(super) fn build(site: &Site<'_>, table: Table) -> Result<Arc<dyn Adapter>, AdapterConfigError> {
    promoter(site, &table, commands::group(site, &table)?)
}

/// Builds `[adapter.postgres]`.
pub(super) fn build_postgres(
    site: &Site<'_>,
    table: Table,
) -> Result<Arc<dyn Adapter>, AdapterConfigError> {
    promoter(site, &table, postgres::group(site, &table)?)
}

fn promoter(
    site: &Site<'_>,
    table: &Table,
    group: Group,
) -> Result<Arc<dyn Adapter>, AdapterConfigError> {
    let Some(fence) = table.sibling_table("fence") else {
        let why = "nothing is promoted without a fence; add [adapter.fence], which may be empty";
        return Err(table.refuse("fence", "", why));
    };
    let fence = Fence::new(site, &fence)?;
    if group.members.len() < 2 {
        return Err(table.refuse("members", "", "name the primary and at least one standby"));
    }
    if let Some(member) = group.members.iter().find(|member| !fence.has_probe(member)) {
        let why = "it has no probe; add a [[peer]] for it, or [probe] address for this agent's own";
        return Err(table.refuse("members", member.as_str(), why));
    }
    let (is_at_rest, seen_primary) = (false.into(), None.into());
    Ok(Arc::new(promote::Promote { fence, group, is_at_rest, seen_primary }))
}

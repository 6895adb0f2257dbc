//! Fence, then promote: `[adapter.fence]`, `[adapter.failover]`, and every system with one primary.
//!
//! Three rules exclude a second writer:
//!
//! 1. The decision's leaf closes the old primary's gate, before anything is done.
//! 2. A standby is promoted only after every other member either answers as a standby or is fenced.
//! 3. A fenced member returns only by a decision, and after a failover only as a standby.

mod beside;
mod commands;
mod detect;
mod device;
mod fence;
mod group;
mod isolate;
mod loss;
mod promote;
mod proof;
mod restart;
pub(crate) mod revoke_key;
mod survey;

use std::sync::Arc;

pub(crate) use quorate_member::primitive::failover::PARAMETERS;
use quorate_member::replication::Group;
use quorate_member::service::Service;
use quorate_member::table::Table;

pub(crate) use self::beside::FenceBeside;
use self::fence::Fence;
pub(crate) use self::isolate::PARAMETERS as FENCE_PARAMETERS;
pub(crate) use self::proof::PowerProofs;
use crate::action::Built;
use crate::remediations::site::AgentSite;

/// Builds `[adapter.fence]`. Without a system's `group`, it uses that of `[adapter.failover]`.
pub(crate) fn build_fence(site: &AgentSite<'_>, table: &Table, group: Option<Group>) -> Built {
    let group = match (group, table.sibling_table("failover")) {
        (None, Some(commands)) => Some(commands::group(site, &commands)?),
        (group, _) => group,
    };
    let group = group.filter(|group| group.members.contains(site.member));
    let service = Service::of(site, table);
    Ok(Arc::new(isolate::Isolate { fence: Fence::new(site, table)?, service, group }))
}

pub(crate) fn build(site: &AgentSite<'_>, table: Table) -> Built {
    promoter(site, &table, commands::group(site, &table)?)
}

/// Builds the adapter that promotes a standby of `group`.
pub(crate) fn promoter(site: &AgentSite<'_>, table: &Table, group: Group) -> Built {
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
    let (is_at_rest, watch) = (false.into(), detect::Watch::default().into());
    Ok(Arc::new(promote::Promote { fence, group, is_at_rest, watch }))
}

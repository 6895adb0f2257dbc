//! `settlement`: automation waits while an agent reports that it has verified something that the
//! restored log lacks (*no-forgetting*, rules version 3).
//!
//! Only a fresh report counts, so a silent agent blocks nothing. Operators' proposals are exempt. With
//! parties it takes the reports of f + 1 of them.

use quorate_attest::agent_statement::FactKind;

use crate::rule::{Context, Denial};

pub(super) fn check(context: &Context<'_>) -> Result<(), Denial> {
    if !context.charter().is_v3() || !context.is_automatic() {
        return Ok(());
    }
    let agents = context.charter().agents(&context.proposal.cluster);
    let reports = agents.filter_map(|line| context.observations.latest(line.key.name()));
    let fresh = reports.filter(|it| context.now.since(it.observed) <= context.freshness());
    let unsettled = fresh.filter(|it| it.has(FactKind::Unsettled));
    let agents: Vec<_> = unsettled.map(|report| &report.agent).collect();
    match agents.first() {
        Some(agent) if context.charter().includes_honest_party(agents.iter().copied()) => {
            Err(Denial::because("agent", agent))
        }
        Some(_) | None => Ok(()),
    }
}

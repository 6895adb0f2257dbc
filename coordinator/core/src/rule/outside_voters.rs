//! Voters that the guarded system lists and the charter does not, such as an etcd member added by hand.
//!
//! Agents report each as `fact voter <name> up|unreachable` (rules version 2).

use std::collections::BTreeMap;

use quorate_attest::agent_statement::FactKind;
use quorate_attest::id::{KeyName, MemberId};
use quorate_attest::mutant;

use crate::observation::Seen;
use crate::rule::Context;

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct OutsideVoters {
    pub(super) voters: usize,
    /// The number that work, without the target.
    pub(super) left: usize,
}

/// Counts them from the fresh observations of the agents whose members are in the roster.
///
/// One report makes a voter count towards the quorum's size, unless it comes from the target's agent,
/// which cannot block. With parties it takes the reports of f + 1 of them. A voter works only if more than half of the agents say so.
pub(super) fn count(context: &Context<'_>, target: &str) -> OutsideVoters {
    let (charter, cluster) = (context.charter(), &context.proposal.cluster);
    if !charter.is_v2() || mutant::is("outside-voters-not-counted") {
        return OutsideVoters::default();
    }
    let mut ignored = context.ledger.tombstoned(cluster);
    ignored.extend(charter.enforcers(cluster));
    // For each name: the agents whose reports make it a voter, and how many agents saw it work.
    let mut reported: BTreeMap<MemberId, (Vec<&KeyName>, usize)> = BTreeMap::new();
    for observe in context.observations.fresh(cluster, context.freshness(), context.now) {
        let agent = charter.agent(&observe.agent).filter(|line| !ignored.contains(&line.member));
        let Some(agent) = agent else { continue };
        for fact in observe.facts(FactKind::Voter) {
            let Ok(name) = fact.value.as_str().parse::<MemberId>() else { continue };
            let (witnesses, up) = reported.entry(name).or_default();
            witnesses.extend((agent.member.as_str() != target).then_some(&observe.agent));
            let state = fact.extra.as_ref().map(|word| word.as_str());
            *up += usize::from(state == Some(Seen::Up.as_str()));
        }
    }
    reported.retain(|name, (witnesses, _)| {
        charter.includes_honest_party(witnesses.iter().copied())
            && charter.member(cluster, name).is_none()
    });
    let agents = charter.agents(cluster).filter(|line| !ignored.contains(&line.member)).count();
    let works = |(name, (_, up)): &(&MemberId, &(Vec<&KeyName>, usize))| {
        name.as_str() != target && up * 2 > agents && context.outages_of(name).next().is_none()
    };
    OutsideVoters { voters: reported.len(), left: reported.iter().filter(works).count() }
}

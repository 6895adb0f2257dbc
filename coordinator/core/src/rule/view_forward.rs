//! `view-forward`: a view change must exceed every reported view.
//!
//! If no agent has ever reported a view, the proposal is bound to the cluster's height instead,
//! which the executor checks before it acts. With parties, a view counts once f + 1 of them report it
//! or a later one.

use quorate_attest::agent_statement::{FactKind, Observe};
use quorate_attest::remediation::Kind;

use crate::rule::{Context, Denial};

pub(super) fn check(context: &Context<'_>) -> Result<(), Denial> {
    if context.proposal.kind != Kind::ForceViewChange {
        return Ok(());
    }
    let number = |key| context.proposal.single(key)?.value.as_str().parse::<u64>().ok();
    let cluster = &context.proposal.cluster;
    let known = context.observations.signed().map(|signed| &signed.statement);
    if highest(context, known.filter(|observe| observe.cluster == *cluster)).is_none() {
        return match number("height") {
            Some(_) => Ok(()),
            None => Err(Denial::because("missing", "param height <number>")),
        };
    }
    let fresh = context.observations.fresh(cluster, context.freshness(), context.now);
    let reported = highest(context, fresh);
    match (number("view"), reported) {
        (Some(asked), Some(reported)) if asked > reported => Ok(()),
        (Some(asked), Some(reported)) => {
            Err(Denial::because("view", asked).and("reported", reported))
        }
        (Some(asked), None) => Err(Denial::because("view", asked).and("reported", "nothing fresh")),
        (None, _) => Err(Denial::because("missing", "param view <number>")),
    }
}

/// Returns the highest view that an honest party has reached.
fn highest<'a>(context: &Context<'_>, reports: impl Iterator<Item = &'a Observe>) -> Option<u64> {
    let mut views: Vec<_> = reports.filter_map(|it| Some((views(it).max()?, &it.agent))).collect();
    views.sort_unstable();
    let mut agents = Vec::new();
    views.into_iter().rev().find_map(|(view, agent)| {
        agents.push(agent);
        context.charter().includes_honest_party(agents.iter().copied()).then_some(view)
    })
}

/// Returns the views that an observation reports.
fn views(observe: &Observe) -> impl Iterator<Item = u64> {
    observe.facts(FactKind::View).filter_map(|fact| fact.value.as_str().parse().ok())
}

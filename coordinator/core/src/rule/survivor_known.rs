//! `survivor-known`: a member that joined later can be the survivor only after an older member's
//! agent has reported that it knows of it (`fact roster <leaf index>`). Rules version 2 only.
//!
//! Members that have not heard of a newcomer give each other peer statements without asking it.
//! One older agent that knows is enough to stop that: its statements name a newer roster, which
//! their gates refuse (*dead-stays-dead*).

use quorate_attest::declaration::Declaration;
use quorate_attest::id::KeyName;
use quorate_attest::mutant;
use quorate_attest::number::LeafIndex;

use crate::rule::{Context, Refused};

pub(super) fn check(context: &Context<'_>) -> Result<(), Refused> {
    let (history, cluster) = (context.ledger.history(), &context.proposal.cluster);
    // The index is always 0 under version 1.
    if history.roster_index(cluster) == LeafIndex::MIN || mutant::is("unknown-member-survives") {
        return Ok(());
    }
    let declaration = Declaration::of(context.charter(), context.proposal);
    let Some(Declaration { survivor, .. }) = declaration.ok().flatten() else { return Ok(()) };
    let dead = context.ledger.tombstoned(cluster);
    let agents = context.charter().agents(cluster);
    let mut agents: Vec<_> = agents
        .filter(|line| line.member == survivor || !dead.contains(&line.member))
        .map(|line| (history.joined_at(line.key.name()), line.key.name(), &line.member))
        .collect();
    agents.sort();
    // From the oldest on: an agent that is known vouches for all that joined up to its report.
    let mut known_through = agents.first().map_or(LeafIndex::MIN, |(joined, ..)| *joined);
    for (joined, agent, member) in agents {
        if joined <= known_through {
            known_through = known_through.max(reported(context, agent));
        } else if *member == survivor && context.proposal.executor.contains(agent) {
            return Err(Refused::because("survivor", &survivor).and("joined-at-leaf", joined).and(
                "needs",
                "a report from the agent of an older member: start that agent, or erase the older \
                 members' disks and override this rule",
            ));
        }
    }
    Ok(())
}

/// Returns the roster index in the agent's newest observation, however old that is.
fn reported(context: &Context<'_>, agent: &KeyName) -> LeafIndex {
    let facts = context.observations.latest(agent).into_iter().flat_map(|observe| &observe.fact);
    let mut indexes = facts.filter(|fact| fact.key.as_str() == "roster");
    indexes.find_map(|fact| fact.value.as_str().parse().ok()).unwrap_or(LeafIndex::MIN)
}

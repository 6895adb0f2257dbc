//! Lists the actions in a verified log for the checker.

use std::collections::BTreeMap;

use quorate_attest::agent_statement::Effect;
use quorate_attest::leaf::Leaf;

use super::checker::Action;

/// Returns the actions in the order of their decisions. A re-issue belongs to the action that it
/// continues, and the outcomes of a rollback are left out.
pub(super) fn of(leaves: &[Leaf]) -> Vec<Action> {
    let mut actions: Vec<Action> = Vec::new();
    // The place in `actions` for each decision's number.
    let mut places: BTreeMap<u64, usize> = BTreeMap::new();
    for leaf in leaves {
        if let Leaf::Decision(decision) = leaf {
            let proposal = &decision.proposal;
            if let Some(number) = decision.continues {
                let place = places.get(&number.get()).copied();
                let place = place.filter(|at| !actions[*at].effects.contains(&Effect::Harmful));
                places.extend(place.map(|at| (decision.number.get(), at)));
                continue;
            }
            places.insert(decision.number.get(), actions.len());
            let (target, time) = (proposal.target.to_string(), decision.time.get());
            actions.push(Action {
                name: format!("decision {} ({} {target})", decision.token(), proposal.kind),
                kind: proposal.kind,
                target: proposal.target_member().map_or(target, |member| member.to_string()),
                decided: time,
                started: time,
                finished: time,
                effects: Vec::new(),
            });
        } else if let Leaf::Outcome(outcome) = leaf
            && let Some(at) = places.get(&outcome.number.get())
            && !outcome.report.statement.is_untouched()
        {
            let (action, report) = (&mut actions[*at], &outcome.report.statement);
            action.started = action.started.max(report.started.map_or(0, |time| time.get()));
            action.finished = action.finished.max(report.finished.get());
            action.effects.push(report.effect);
        }
    }
    actions
}

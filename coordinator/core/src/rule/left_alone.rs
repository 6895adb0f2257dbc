//! `left-alone`: automation does not act on a target after operators abandoned an action on it, or
//! after it was removed (rules version 2).

use crate::rule::{Refused, Scene};

pub(super) fn judge(scene: &Scene<'_>) -> Result<(), Refused> {
    if !scene.is_automatic() || scene.has_operator() {
        return Ok(());
    }
    let (proposal, history) = (scene.proposal, scene.ledger.history());
    let found = history.left_alone(&proposal.cluster, &proposal.target, &proposal.incident);
    let Some(found) = found else { return Ok(()) };
    let after = if found.removed_in.is_some() { "removal" } else { "abandon" };
    Err(Refused::because("target", &proposal.target)
        .and("after", after)
        .and("decision", found.decision))
}

//! `cluster-start`: what the log demands of a first or cold start (rules version 3).
//!
//! A first start happens once, and every member's agent must approve it. No start brings a member back
//! that a declaration has parted from the survivor.

use quorate_attest::declaration::Declaration;
use quorate_attest::id::MemberId;

use crate::rule::{Context, Denial};

pub(super) fn check(context: &Context<'_>) -> Result<(), Denial> {
    let (history, proposal) = (context.ledger.history(), context.proposal);
    let Ok(Some(declaration)) = Declaration::of(context.charter(), proposal) else { return Ok(()) };
    if history.repeats_first_start(proposal) {
        return Err(Denial::because("has_run", &proposal.cluster));
    }
    if let Some(member) = history.barred_from_return(proposal, &declaration.survivor) {
        return Err(Denial::because("who", member).and("needs", "to be listed as dead"));
    }
    let unconfirmed =
        context.charter().unconfirmed_members(proposal, |agent| context.is_approved_by(agent));
    // The votes follow the opening.
    if unconfirmed.is_empty() || context.circumstances.opened.is_none() {
        return Ok(());
    }
    let members: Vec<&str> = unconfirmed.into_iter().map(MemberId::as_str).collect();
    Err(Denial::because("who", members.join(","))
        .and("missing", "the approval by which its agent signs that it holds no data"))
}

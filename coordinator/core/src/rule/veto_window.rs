//! `veto-window`: an irreversible decision waits for vetoes (*veto-final*). The window ends early
//! once those who have not approved are too few to veto.

use quorate_attest::history::can_be_vetoed;

use crate::rule::{Context, Denial};

pub(super) fn check(context: &Context<'_>) -> Result<(), Denial> {
    let Some(policy) = context.charter().policy_of(context.proposal) else {
        return Err(Denial::because("class", context.proposal.kind.class()));
    };
    let Some(approved) = context.circumstances.approved else {
        // Not approved yet: the window has not begun.
        return Ok(());
    };
    let over = approved.saturating_add(policy.veto);
    if context.now >= over
        || !can_be_vetoed(context.charter(), context.proposal, |name| context.is_approved_by(name))
    {
        return Ok(());
    }
    Err(Denial::because("approved", approved.utc()).and("veto", policy.veto.words()).until(over))
}

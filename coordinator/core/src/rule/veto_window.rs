//! `veto-window`: an irreversible decision waits for vetoes (*veto-final*). The window ends early
//! once every operator who may veto has approved.

use quorate_attest::history::excludes;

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
    let everybody_agrees = context
        .charter()
        .operator
        .iter()
        .map(|line| line.key.name())
        .filter(|name| !excludes(context.charter(), context.proposal, name))
        .all(|name| context.is_approved_by(name));
    if context.now >= over || everybody_agrees {
        return Ok(());
    }
    Err(Denial::because("approved", approved.utc()).and("veto", policy.veto.words()).until(over))
}

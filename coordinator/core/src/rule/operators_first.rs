//! `operators-first`: automation does not take the slot while an operator's approved proposal is
//! about to need it (rules version 2).
//!
//! A proposal that waits for anything but the slot or a short timer blocks nothing: it may be
//! waiting for the very repair that automation proposes. Only the start of a crashed member waits for
//! every open declaration (rules version 4).

use crate::message::rejection::Rejection;
use crate::rule::{Context, Denial};

pub(super) fn check(context: &Context<'_>) -> Result<(), Denial> {
    match context.circumstances.operators_next {
        Some(proposal) if !context.has_operator() => Err(Denial::because("proposal", proposal)),
        Some(_) | None => Ok(()),
    }
}

/// Returns whether a blocker of an operator's proposal ends by itself.
pub(crate) fn ends_soon(blocker: &Rejection) -> bool {
    let is_timer = blocker
        .rule()
        .is_some_and(|rule| matches!(rule.as_str(), "veto-window" | "partition-not-death" | "gap"));
    matches!(blocker, Rejection::SlotBusy { .. }) || is_timer && blocker.next_allowed().is_some()
}

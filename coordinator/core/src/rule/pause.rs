//! `pause`: operators block actions that have not started. Each operator can hold a separate pause.
//!
//! Abandons, undos and continuations are exempt, because they end or continue a running action.

use quorate_attest::log_time::LogTime;
use quorate_attest::remediation::Kind;

use crate::rule::{Context, Denial};

pub(super) fn check(context: &Context<'_>) -> Result<(), Denial> {
    if context.proposal.kind == Kind::Abandon {
        return Ok(());
    }
    let history = context.ledger.history();
    let pauses = history.pauses_of(context.proposal, context.now);
    let Some(first) = pauses.first() else { return Ok(()) };
    let refused = Denial::because("pauses", pauses.len()).and("reason", &first.reason);
    // It ends with the first expiry that leaves too few pauses. One without an expiry needs an operator.
    let is_over = |end: &LogTime| history.pauses_of(context.proposal, *end).is_empty();
    Err(match pauses.iter().filter_map(|pause| pause.until).filter(is_over).min() {
        Some(end) => refused.until(end),
        None => refused,
    })
}

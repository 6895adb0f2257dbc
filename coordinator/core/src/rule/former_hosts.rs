//! `former-hosts`: a member becomes the only writer only when no member can still run on a host
//! that was replaced (*one-writer*). Rules version 3.
//!
//! Such a host's agent can no longer sign a stop, so two operators attest it in the voted text. The
//! rule cannot be overridden.

use crate::rule::{Context, Denial};

pub(super) fn check(context: &Context<'_>) -> Result<(), Denial> {
    let (charter, proposal) = (context.charter(), context.proposal);
    let missing = context.ledger.history().unattested_hosts(proposal);
    if !missing.is_empty() {
        let names: Vec<String> = missing.iter().map(ToString::to_string).collect();
        return Err(Denial::because("hosts", names.join(",")));
    }
    if charter.attests_hosts(proposal)
        && context.circumstances.opened.is_some()
        && let Some(missing) = context.missing_attesters()
    {
        return Err(Denial::because("missing", missing));
    }
    Ok(())
}

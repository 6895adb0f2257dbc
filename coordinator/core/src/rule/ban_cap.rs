//! `ban-cap`: limits the number of concurrent bans in a cluster.
//!
//! The value `f` is the number of members that the cluster's quorum can spare (rules version 3).
//! Bans of clients cost no member, so they are counted apart and have a higher cap (version 5).

use quorate_attest::charter::BAN_CAP_FAULTS;
use quorate_attest::mutant;
use quorate_attest::remediation::Kind;

use crate::ledger::is_client;
use crate::rule::{Context, Denial};

/// The least cap on bans of clients, unless the charter allows no ban at all. The default budget allows
/// about 60 in the hour that a flooder's ban lasts.
const CLIENTS: usize = 100;

pub(super) fn check(context: &Context<'_>) -> Result<(), Denial> {
    let Some(word) = context.word("ban-cap") else { return Ok(()) };
    if context.proposal.kind != Kind::BanPeer {
        return Ok(());
    }
    let cap = if word == BAN_CAP_FAULTS {
        let quorum = context.charter().quorum_kind(&context.proposal.cluster);
        quorum.faults(context.roster().len()) + usize::from(mutant::is("ban-cap-above-f"))
    } else {
        word.parse::<usize>().map_err(|_| Denial::because("unreadable", word))?
    };
    let is_client = |target| is_client(context.charter(), &context.proposal.cluster, target);
    let bans_client = is_client(&context.proposal.target);
    let cap = if bans_client && cap > 0 { cap.max(CLIENTS) } else { cap };
    let others: Vec<_> = context
        .outages
        .of(&context.proposal.cluster, context.now)
        .filter(|(target, kind, _)| *kind == Kind::BanPeer && **target != context.proposal.target)
        .filter(|(target, ..)| is_client(*target) == bans_client)
        .collect();
    if others.len() < cap {
        return Ok(());
    }
    let mut refused = Denial::because("bans", others.len()).and("cap", cap);
    if let Some((target, ..)) = others.iter().find(|(.., outage)| outage.until().is_none()) {
        refused = refused.and("needs_unban", target);
    }
    // The ban whose end leaves room: all but `cap - 1` of them have to end.
    let mut ends: Vec<_> = others.iter().filter_map(|(.., outage)| outage.until()).collect();
    ends.sort_unstable();
    let permanent = others.len() - ends.len();
    let room = cap.checked_sub(1 + permanent).and_then(|stay| ends.len().checked_sub(stay + 1));
    Err(match room.and_then(|at| ends.get(at)) {
        Some(end) => refused.until(*end),
        None => refused,
    })
}

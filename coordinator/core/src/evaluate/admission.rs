//! Checks that keep a command out of the Raft log while the rules are older than the newest.
//!
//! Rules versions 1 to 3 have known holes, and cannot be mended without changing what their logs replay to. A
//! warning would leave the holes open, and coordinators that refused such a log would leave the gates without fresh
//! heads. So they verify and replay, but decide nothing new: the upgrade is *pending*.
//!
//! These checks cannot be part of `apply`, because old entries must give the leaves that they gave once.
//!
//! While an upgrade is pending, nothing new is asked or approved. Claims, reports, vetoes, pauses, acts
//! and observations still pass, so what was started ends, and the agents can report their version.
//! The upgrade needs no decision: a held slot does not block an amendment, and that amendment may drop
//! the agents of lost hosts. An action of a lost executor is abandoned afterwards.

use quorate_attest::charter::{Charter, Version};
use quorate_attest::history::LeafRefused;
use quorate_attest::mutant;
use quorate_attest::signed::Signed;
use quorate_attest::vote::{Vote, VoteChoice};

use crate::ledger::Ledger;
use crate::message::command::{Body, MachineVersion};
use crate::message::rejection::{Rejection, RuleRefused};
use crate::rule::rule_name;
use crate::state::State;

/// Rejects a command that the rules in force would take, and the newest would not.
pub(crate) fn check(state: &State, body: &Body) -> Result<(), Rejection> {
    let Some(ledger) = &state.ledger else { return Ok(()) };
    let charter = ledger.charter();
    if charter.is_upgrade_pending() && waits_for_upgrade(ledger, body) {
        return Err(Rejection::UpgradePending { have: MachineVersion(charter.version().number()) });
    }
    if charter.is_v5() {
        Ok(())
    } else if let Body::Vote(vote) = body {
        check_not_rejected(state, ledger, &vote.statement)
    } else if let Body::Amend(signed) = body {
        check_parties_consent(charter, signed)
    } else {
        Ok(())
    }
}

fn waits_for_upgrade(ledger: &Ledger, body: &Body) -> bool {
    match body {
        Body::Open(_) | Body::Vote(_) | Body::Continue { .. } => !mutant::is("old-rules-decide"),
        // A permit only records that a gate has started its member.
        Body::Override(signed) => !ledger.history().is_permit(&signed.statement),
        // The amendment to the newest rules is the way out, so it is the only one that passes.
        Body::Amend(signed) => signed.statement.version() < Version::LATEST,
        Body::Found(_)
        | Body::Veto(_)
        | Body::Observe(_)
        | Body::Claim(_)
        | Body::Report(_)
        | Body::Act(_)
        | Body::Pause(_)
        | Body::Refuse(_)
        | Body::Support { .. }
        | Body::Tick
        | Body::Cancel { .. }
        | Body::Preflight(_)
        | Body::Position(_)
        | Body::Notify(_) => false,
    }
}

/// Refuses an approval once half of the operators have rejected the proposal. Version 4 has no leaf
/// that would end such a proposal, so it stays open until it expires.
fn check_not_rejected(state: &State, ledger: &Ledger, vote: &Vote) -> Result<(), Rejection> {
    let charter = ledger.charter();
    let Some(open) = state.open.get(&vote.proposal) else { return Ok(()) };
    let rejecters = open.votes().voters(VoteChoice::Reject);
    let rejected = rejecters.filter(|name| charter.operator(name).is_some()).count();
    let operators = charter.operator.len();
    if vote.verdict != VoteChoice::Approve
        || charter.has_parties()
        || 2 * rejected < operators
        || mutant::is("old-tally-outvotes-operators")
    {
        return Ok(());
    }
    let rule = rule_name("rejected-by-operators");
    let facts = [("rejections", format!("{rejected} of {operators} operators"))];
    Err(RuleRefused::new(rule, &open.proposal().cluster, Some(vote.proposal), facts).into())
}

/// Refuses an amendment that adds a key under the name of a party that has not signed it (*consent*).
fn check_parties_consent(charter: &Charter, next: &Signed<Charter>) -> Result<(), Rejection> {
    let signers = Vec::from_iter(next.lines.iter().filter_map(|it| charter.operator_of_line(it)));
    let unasked = charter.unconsented_parties(&next.statement, &signers).pop_first();
    unasked.map_or(Ok(()), |party| Err(Rejection::from(LeafRefused::PartyNotAsked { party })))
}

//! The rules for vetoes, withdrawals and the early end of a veto window (*veto-final*, *consent*).

use std::collections::BTreeSet;

use crate::charter::Charter;
use crate::id::KeyName;
use crate::leaf::VoidCause;
use crate::mutant;
use crate::proposal::{Proposal, Target};
use crate::remediation::Kind;

/// Returns whether a key cannot veto a proposal, because the proposal revokes it or targets its
/// member or its party. The veto window does not wait for such a key.
pub fn excludes(charter: &Charter, proposal: &Proposal, key: &KeyName) -> bool {
    if let Some(party) = charter.party_of_target(proposal) {
        return charter.party_of(key) == Some(party) && !mutant::is("accused-party-objects");
    }
    match proposal.target() {
        Target::Key(revoked) => revoked == *key,
        Target::Member(member) => charter
            .agent(key)
            .is_some_and(|agent| agent.cluster == proposal.cluster && agent.member == member),
        Target::Decision(_) | Target::Other => false,
    }
}

/// Returns the joint effect of the vetoes of `signers` on a proposal that `approvers` have approved.
///
/// The proposer can withdraw. An operator can veto, unless the proposal revokes that key or
/// is an abandon. An abandon is the way out of a stuck slot, and can only be voted down.
#[must_use]
pub fn effect_of_vetoes(
    charter: &Charter,
    proposal: &Proposal,
    signers: &BTreeSet<KeyName>,
    approvers: &BTreeSet<KeyName>,
) -> Option<VoidCause> {
    if signers.contains(&proposal.proposer) && may_withdraw(charter, proposal, approvers) {
        return Some(VoidCause::Withdrawn);
    }
    is_vetoed(charter, proposal, signers).then_some(VoidCause::Vetoed)
}

/// Counts the operators, or the parties, whose veto among `signers` counts.
pub fn count_vetoes<'a>(
    charter: &Charter,
    proposal: &Proposal,
    signers: impl IntoIterator<Item = &'a KeyName>,
) -> u32 {
    let counts = |key: &&KeyName| {
        // Without parties, the proposer's signature is always a withdrawal.
        proposal.kind != Kind::Abandon
            && (**key != proposal.proposer || charter.has_parties())
            && !excludes(charter, proposal, key)
    };
    charter.count_operators(signers.into_iter().filter(counts))
}

pub(super) fn is_vetoed(
    charter: &Charter,
    proposal: &Proposal,
    signers: &BTreeSet<KeyName>,
) -> bool {
    count_vetoes(charter, proposal, signers) >= charter.objectors_needed()
}

/// Returns whether the proposer may still withdraw. Once another party has approved, that would be one
/// party's veto, unless the proposal is a local action on that party's own member.
fn may_withdraw(charter: &Charter, proposal: &Proposal, approvers: &BTreeSet<KeyName>) -> bool {
    let Some(party) = charter.party_of(&proposal.proposer) else { return true };
    approvers.iter().all(|name| charter.is_same_party(name, &proposal.proposer))
        || charter.owner_of_local_action(proposal) == Some(party)
        || mutant::is("proposer-withdraws-for-all")
}

/// Returns whether the operators who have not approved are enough for a veto. If they are not, the veto
/// window ends early. A party has approved if one of its operators has.
pub fn can_be_vetoed(
    charter: &Charter,
    proposal: &Proposal,
    has_approved: impl Fn(&KeyName) -> bool,
) -> bool {
    let (approving, silent): (Vec<_>, Vec<_>) =
        charter.full_operators().partition(|name| has_approved(name));
    let spoken = charter.parties_of(approving);
    let left = silent.into_iter().filter(|name| {
        !excludes(charter, proposal, name)
            && charter.party_of(name).is_none_or(|party| !spoken.contains(&party))
    });
    charter.count_operators(left) >= charter.objectors_needed()
}

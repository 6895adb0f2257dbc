//! The votes that a proposal has, and those that it still needs.

use std::collections::BTreeSet;

use quorate_attest::shell;
use quorate_proto::names::{last, short};
use quorate_proto::pb::v1::{Proposal, ProposalState, Tally, ValidatorRole};

/// Returns whether the proposal still takes votes.
pub fn is_undecided(proposal: &Proposal) -> bool {
    use ProposalState::{Approved, Open, Unspecified};
    matches!(proposal.state(), Open | Approved | Unspecified)
}

/// Returns how many more operators must approve, because the observers cannot make up for them.
pub fn operators_needed(proposal: &Proposal) -> usize {
    let needed = |tally: &Tally| {
        let observers = tally.missing.iter().filter(|it| it.role() != ValidatorRole::Operator);
        // The observers of one domain or party share one vote.
        let voices: BTreeSet<&str> = observers
            .map(|it| if matches!(it.domain.as_str(), "" | "-") { &it.name } else { &it.domain })
            .map(String::as_str)
            .collect();
        let votes = (tally.need.saturating_sub(tally.have) as usize).saturating_sub(voices.len());
        votes.max(tally.operators_need.saturating_sub(tally.operators_have) as usize)
    };
    proposal.tally.as_ref().filter(|_| proposal.state() == ProposalState::Open).map_or(0, needed)
}

/// Lists the key names of the operators who have not voted.
pub(crate) fn missing_operators(proposal: &Proposal) -> Vec<&str> {
    let missing = proposal.tally.iter().flat_map(|tally| &tally.missing);
    missing.filter(|it| it.role() == ValidatorRole::Operator).map(|it| it.name.as_str()).collect()
}

/// Formats progress such as `votes 2/3 (of 4)`, with the operators' count if the class requires
/// any.
pub fn progress(tally: &Tally) -> String {
    let mut text = format!("{}/{} (of {})", tally.have, tally.need, tally.voices);
    if tally.operators_need > 0 {
        text += &format!(", operators {}/{}", tally.operators_have, tally.operators_need);
    }
    text
}

/// Builds the vote command for each operator who has not voted, with that operator's context if
/// there is one and otherwise with a key file.
pub fn next_votes(proposal: &Proposal, contexts: &[String]) -> Vec<String> {
    missing_operators(proposal)
        .into_iter()
        .map(|operator| {
            let (id, name) = (short(&proposal.id), last(operator));
            let approve = shell::quorate("vote approve").argument(id);
            if contexts.iter().any(|context| context == name) {
                approve.option("--context", name).into()
            } else {
                approve.option("--key", format_args!("{name}.pem")).into()
            }
        })
        .collect()
}

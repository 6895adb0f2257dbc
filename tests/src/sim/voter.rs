//! A FAKE voter, which takes the place of an agent's monitor and approves almost anything.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_attest::agent_statement::Fact;
use quorate_attest::id::ProposalId;
use quorate_attest::proposal::Proposal;
use quorate_attest::vote::VoteChoice;
use quorate_proto::pb::v1 as pb;

use super::genesis::{MEMBERS, cluster};
use super::operator::known;
use super::party::Party;
use super::stage::{Phase, log_time};
use crate::statements::observation;

/// Between two observations.
const OBSERVE_EVERY: Duration = Duration::from_secs(4);

/// Fakes the voting until the run is over. It approves what no real observer would, so that only the coordinators'
/// rules refuse it. Each vote follows from the label and the proposal, so it never equivocates.
pub async fn fake(party: Party) {
    let mut voted: BTreeSet<ProposalId> = BTreeSet::new();
    let mut observed: Option<Duration> = None;
    while party.stage.phase() < Phase::Over {
        party.rest(100, 500).await;
        let now = party.stage.now();
        if observed.is_none_or(|at| now >= at + OBSERVE_EVERY) {
            observed = Some(now);
            observe(&party).await;
        }
        let open: Vec<Proposal> =
            known(&party).into_iter().filter(|p| !voted.contains(&p.id())).collect();
        let Some(proposal) = open.first() else { continue };
        if party.vote(proposal, opinion(&party, &proposal.id())).await {
            voted.insert(proposal.id());
        }
    }
}

/// One in ten is against, and stays so.
fn opinion(party: &Party, id: &ProposalId) -> VoteChoice {
    let mark = id.to_string().bytes().chain(party.label.bytes()).map(u64::from).sum::<u64>();
    if mark.is_multiple_of(10) { VoteChoice::Reject } else { VoteChoice::Approve }
}

async fn observe(party: &Party) {
    let charter = &party.stage.charter().statement;
    let down = party.stage.down.borrow().clone();
    let fact = |member: &&str| {
        let word = match down.contains_key(*member) {
            false => "up",
            true if *member == party.label => "down",
            true => "unreachable",
        };
        Fact {
            key: "member".parse().expect("a fact"),
            value: member.parse().expect("a member"),
            extra: Some(word.parse().expect("a word")),
        }
    };
    let (now, facts) = (log_time(), MEMBERS.iter().map(fact).collect());
    let note = observation(party.signer(), charter, cluster(), now.get(), now, facts).to_bytes();
    drop(party.client.observe_everywhere(pb::ObserveRequest { note }).await);
}

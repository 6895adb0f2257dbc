//! Operators that open, vote on, veto and withdraw proposals at random.

use quorate_attest::charter::Charter;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_attest::vote::VoteChoice;
use quorate_proto::pb::v1 as pb;

use super::genesis::MEMBERS;
use super::party::{Party, told};
use super::stage::{Phase, log_time};

/// The most proposals that operators track.
const BOARD_MAX: usize = 12;

/// Works until the run is over.
pub async fn work(operator: Party) -> turmoil::Result {
    while operator.stage.phase() < Phase::Over {
        operator.rest(50, 900).await;
        // In a recovery, operators spend no budget on random proposals.
        if operator.stage.phase() == Phase::Storm && !operator.stage.is_recovery() {
            act(&operator).await;
        }
    }
    Ok(())
}

/// Has a coordinator replaced, in the middle of everything else, and tries until it is.
pub async fn amend(operator: Party, successor: Signed<Charter>) -> turmoil::Result {
    operator.rest(2_000, 30_000).await;
    while operator.stage.phase() < Phase::Calm
        && operator.stage.charter().statement.epoch != successor.statement.epoch
    {
        let request = pb::AmendCharterRequest {
            note: successor.to_bytes(),
            request_id: operator.request_id(),
            ..Default::default()
        };
        let answered = operator.client.amend_charter(request).await;
        let said = answered.map_or_else(|error| told(&error), |_| "ok".to_owned());
        operator.stage.note(&operator.label, format_args!("amends the charter: {said}"));
        operator.rest(200, 2_000).await;
    }
    Ok(())
}

async fn act(operator: &Party) {
    let known = known(operator);
    match operator.below(20) {
        0..=7 if known.len() < BOARD_MAX => {
            operator.open(any(operator)).await;
        }
        0..=17 if !known.is_empty() => {
            let proposal = operator.pick(&known);
            operator.vote(proposal, verdict(operator, proposal)).await;
        }
        18 if !known.is_empty() => operator.veto(operator.pick(&known)).await,
        _ => {}
    }
}

/// Most operators reject one proposal in four, which the agents may still approve. Now and then an
/// operator rejects another, even after its own approval.
fn verdict(operator: &Party, proposal: &Proposal) -> VoteChoice {
    let is_disputed = proposal.id().0.as_bytes()[0].is_multiple_of(4);
    let rejects = if is_disputed { operator.below(8) > 0 } else { operator.below(12) == 0 };
    if rejects { VoteChoice::Reject } else { VoteChoice::Approve }
}

/// Returns the unexpired proposals that operators take to be open.
pub fn known(party: &Party) -> Vec<Proposal> {
    let now = log_time();
    let mut board = party.stage.board.borrow_mut();
    board.retain(|proposal| proposal.expires > now);
    board.clone()
}

/// Any proposal, of any class.
fn any(operator: &Party) -> Proposal {
    let member = operator.pick(&MEMBERS);
    let target = format!("member:{member}");
    match operator.below(6) {
        0 | 1 => operator.draft(Kind::Restart, &target, &[member], &[]),
        2 => operator.draft(Kind::CleanDisk, &target, &[member], &[]),
        3 => {
            let peer = format!("peer:{}", operator.below(4));
            operator.draft(Kind::BanPeer, &peer, &MEMBERS[1..4], &["ttl-ms 5000"])
        }
        4 => operator.draft(Kind::Halt, "service:s1", &[member], &[]),
        _ => operator.draft(Kind::Resync, &target, &[member], &[]),
    }
}

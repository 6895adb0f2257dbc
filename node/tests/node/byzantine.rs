//! Claims where one coordinator lies, and is asked first: its word alone starts nothing, ends nothing
//! and stops nobody (*no-double-execution*).

use crate::common::scene::Play;
use crate::common::stageplay::{Stageplay, outcome};
use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::id::Nonce;
use quorate_attest::log_time::Span;
use quorate_node::quorum::{Asked, ClaimRefused, Claimed, Declined};

fn too_late() -> ClaimRefused {
    Asked::from(Declined { reason: "OUTSIDE_WINDOW".into(), message: "too late".into() }).into()
}

#[tokio::test]
async fn a_forgotten_start_is_not_repeated_on_one_byzantine_response() {
    let play = Stageplay::with_one_byzantine(Play::Works).forgotten().await;
    play.stand_in.0.lock().await.lie = Some(Ok(Claimed::Fresh));
    assert_eq!(outcome(play.carry_out().await), (Answer::Unknown, Effect::Inconclusive));
    assert_eq!(play.stage.target.count(), 1);
}

/// "Nothing was done" would free the slot beside what was done.
#[tokio::test]
async fn a_forgotten_start_is_not_denied_on_one_byzantine_response() {
    let mut play = Stageplay::with_one_byzantine(Play::Works).forgotten().await;
    play.at(Span::from_secs(301));
    play.stand_in.0.lock().await.lie = Some(Err(too_late()));
    assert_eq!(outcome(play.carry_out().await), (Answer::Unknown, Effect::Inconclusive));
}

#[tokio::test]
async fn one_byzantine_coordinator_cannot_block_an_agent() {
    let old = ClaimRefused::RolledBack { message: "says one".into() };
    for lie in [Err(old), Err(too_late()), Ok(Claimed::Held { by: Nonce::from_bytes([9; 16]) })] {
        let play = Stageplay::with_one_byzantine(Play::Works);
        play.stand_in.0.lock().await.lie = Some(lie);
        assert_eq!(outcome(play.carry_out().await), (Answer::Applied, Effect::Effective));
        assert_eq!(play.stage.target.count(), 1);
    }
}

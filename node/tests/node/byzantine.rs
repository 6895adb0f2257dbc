//! Claims where one coordinator lies, and is asked first: its word alone starts nothing, ends nothing
//! and stops nobody (*no-double-execution*).

use crate::common::decided_action::{DecidedAction, outcome};
use crate::common::stage::Behaviour;
use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::id::Nonce;
use quorate_attest::log_time::Span;
use quorate_node::log::quorum::{Asked, ClaimRefused, Claimed, Declined};

fn too_late() -> ClaimRefused {
    Asked::from(Declined { reason: "OUTSIDE_WINDOW".into(), message: "too late".into() }).into()
}

#[tokio::test]
async fn a_forgotten_start_is_not_repeated_on_one_byzantine_response() {
    let action = DecidedAction::with_one_byzantine(Behaviour::Works).forgotten().await;
    action.stand_in.0.lock().await.lie = Some(Ok(Claimed::Fresh));
    assert_eq!(outcome(action.execute().await), (Answer::Unknown, Effect::Inconclusive));
    assert_eq!(action.stage.target.count(), 1);
}

/// "Nothing was done" would free the slot beside what was done.
#[tokio::test]
async fn a_forgotten_start_is_not_denied_on_one_byzantine_response() {
    let mut action = DecidedAction::with_one_byzantine(Behaviour::Works).forgotten().await;
    action.at(Span::from_secs(301));
    action.stand_in.0.lock().await.lie = Some(Err(too_late()));
    assert_eq!(outcome(action.execute().await), (Answer::Unknown, Effect::Inconclusive));
}

#[tokio::test]
async fn one_byzantine_coordinator_cannot_block_an_agent() {
    let old = ClaimRefused::RolledBack { message: "says one".into() };
    for lie in [Err(old), Err(too_late()), Ok(Claimed::Held { by: Nonce::from_bytes([9; 16]) })] {
        let action = DecidedAction::with_one_byzantine(Behaviour::Works);
        action.stand_in.0.lock().await.lie = Some(lie);
        assert_eq!(outcome(action.execute().await), (Answer::Applied, Effect::Effective));
        assert_eq!(action.stage.target.count(), 1);
    }
}

//! The digests of the own node's state, at heights at which the other members give theirs too.

use std::sync::Arc;
use std::time::Duration;

use quorate_attest::reading::health::{Health, StateDigest};
use quorate_member::host::patience::timeout;
use quorate_member::primitive::chain::{Chain, ChainState, OtherState, Others};
use tokio::sync::watch;

use super::{ChainSight, DEADLINE};

const INTERVAL: Duration = Duration::from_secs(3);
/// The least time between two checkpoints. Each new one is sent to every coordinator.
const CHECKPOINT_EVERY: Duration = Duration::from_secs(8);

/// Keeps the digests in `sight` current, for ever. Those of a node that stops answering stay.
pub(super) async fn follow(chain: &dyn Chain, sight: &watch::Sender<ChainSight>) {
    let mut last = None;
    loop {
        tokio::time::sleep(INTERVAL).await;
        let ChainSight { state, others, .. } = sight.borrow().clone();
        let Some(state) = state else { continue };
        let stands = last.replace(state.height) == Some(state.height);
        let mut digests = Vec::new();
        for height in heights(&state, stands, &others.unwrap_or_default()) {
            let digest = timeout(DEADLINE * 2, chain.state_digest(height, DEADLINE)).await;
            digests.extend(digest.ok().flatten().map(|it| StateDigest::new(height, it)));
        }
        if !digests.is_empty() {
            sight.send_modify(|it| it.digests = Arc::new(digests));
        }
    }
}

/// Chooses the last two checkpoints, the newest block if it `stands`, and the heights of the members
/// that are out. A node whose state differs may stop there, and know its digest at no other height.
fn heights(state: &ChainState, stands: bool, others: &Others) -> Vec<u64> {
    let blocks = CHECKPOINT_EVERY.as_millis() / state.block_time.as_millis().max(1);
    // With powers of two, agents that measure slightly different block times share a checkpoint.
    let stride = u64::try_from(blocks).unwrap_or(1).next_power_of_two();
    let checkpoint = state.height - state.height % stride;
    let own = [checkpoint, checkpoint.saturating_sub(stride)];
    let out = others.members.values().filter(|it| it.state != OtherState::Runs);
    let wanted = own.into_iter().chain(stands.then_some(state.height));
    let mut heights = Vec::new();
    for height in wanted.chain(out.filter_map(|it| it.height)) {
        if (1..=state.height).contains(&height) && !heights.contains(&height) {
            heights.push(height);
        }
    }
    heights.truncate(Health::STATES_MAX);
    heights
}

#[cfg(test)]
mod tests {
    use quorate_member::primitive::chain::Other;

    use super::*;

    #[test]
    fn members_share_a_checkpoint_and_answer_one_that_is_stuck() {
        let state = |block_ms: u64| ChainState {
            height: 45,
            age: Duration::ZERO,
            block_time: Duration::from_millis(block_ms),
            overdue_at: None,
            validators: Vec::new(),
            votes_show_within: 2,
            peers: Vec::new(),
            peer_minimum: None,
        };
        let mut others = Others::default();
        assert_eq!(heights(&state(1_000), false, &others), [40, 32]);
        assert_eq!(heights(&state(800), true, &others), [32, 16, 45]);
        assert_eq!(heights(&state(15_000), true, &others), [45, 44]);
        for (name, state, height) in [
            ("n2", OtherState::Runs, 44),
            ("n3", OtherState::Idle, 21),
            ("n4", OtherState::Idle, 9_999),
        ] {
            others.members.insert(name.parse().unwrap(), Other { state, height: Some(height) });
        }
        assert_eq!(heights(&state(1_000), false, &others), [40, 32, 21]);
    }
}

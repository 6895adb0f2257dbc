//! The agent's sight of a chain. One task asks the node, and the reading, the observation and the
//! search for evidence share its answers.

mod alarms;
mod digests;
mod needed;
mod others;

use std::sync::Arc;
use std::time::Duration;

use quorate_attest::id::{MemberId, Word};
use quorate_attest::log_time::Span;
use quorate_attest::mutant;
use quorate_attest::reading::health::StateDigest;
use quorate_attest::reading::{AlarmKind, Reading, Source};
use quorate_member::host::patience::timeout;
use quorate_member::primitive::chain::{Chain, ChainState, Conflict, Others};
use tokio::sync::watch;
use tokio::time::{Instant, Interval, MissedTickBehavior};

pub(crate) use self::needed::is_needed;
pub(crate) use self::others::MemberWatch;
use super::Readings;
use crate::log::quorum::Asked;

const INTERVAL: Duration = Duration::from_secs(1);
/// The time that the adapter gets for one call.
const DEADLINE: Duration = Duration::from_secs(3);
/// How long the last state stands in for a node that does not answer.
const KEPT: Duration = Duration::from_secs(5);
/// The time between two explanations of a stall.
const EXPLAIN_EVERY: Duration = Duration::from_secs(5);
/// A reading of at most this age is from a live agent, which renews it within 7 s.
const LIVE: Span = Span::from_secs(8);
const UNEXPLAINED: &str = "the next block is overdue, and this node did not tell why in time; \
                           read the validators' logs";

/// The newest answers of the own node. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(crate) struct ChainSight {
    pub(crate) state: Option<Arc<ChainState>>,
    /// The adapter's explanation, while a block is overdue that the other members lack too.
    stall: Option<String>,
    pub(crate) conflicts: Arc<Vec<Conflict>>,
    /// The other members, unless the coordinators do not list their readings.
    pub(crate) others: Option<Arc<Others>>,
    /// Whether the last attempt to renew them has failed.
    are_others_old: bool,
    /// The history that most of them share, if the liars alone cannot have named it; several in a tie.
    networks: Vec<Word>,
    pub(crate) digests: Arc<Vec<StateDigest>>,
}

/// Takes the other members' newest readings.
type Tell<'a> = &'a (dyn Fn(Arc<Others>) + Sync);

/// Keeps `sight` current, for ever.
pub(crate) async fn follow_chain(
    (chain, tell): (&dyn Chain, Tell<'_>),
    readings: Option<&Readings>,
    sight: &watch::Sender<ChainSight>,
) {
    let follow_others = async {
        if let Some(readings) = readings {
            others::follow(tell, readings, sight).await;
        }
    };
    // A slow explanation of a stall must not delay a conflict.
    tokio::join!(
        follow_state(chain, readings, sight),
        follow_conflicts(chain, sight),
        follow_others,
        digests::follow(chain, sight),
    );
}

fn ticks() -> Interval {
    let mut tick = tokio::time::interval(INTERVAL);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    tick
}

async fn follow_conflicts(chain: &dyn Chain, sight: &watch::Sender<ChainSight>) {
    let mut tick = ticks();
    loop {
        tick.tick().await;
        if let Ok(conflicts) = timeout(DEADLINE * 2, chain.conflicts(DEADLINE)).await {
            sight.send_modify(|it| it.conflicts = Arc::new(conflicts));
        }
    }
}

async fn follow_state(
    chain: &dyn Chain,
    readings: Option<&Readings>,
    sight: &watch::Sender<ChainSight>,
) {
    let mut tick = ticks();
    let (mut answered, mut explain_at) = (Instant::now(), Instant::now());
    loop {
        tick.tick().await;
        let Ok(Ok(state)) = timeout(DEADLINE * 2, chain.state(DEADLINE)).await else {
            if answered.elapsed() >= KEPT {
                sight.send_modify(|it| (it.state, it.stall) = (None, None));
            }
            continue;
        };
        answered = Instant::now();
        let state = Arc::new(state);
        let last = sight.borrow().state.as_ref().map(|it| it.height);
        // The blocks of a node that catches up are old too.
        let stands = state.is_overdue() && last == Some(state.height);
        // It is no stall if the others have the overdue block.
        let confirmed = sight.borrow().others.as_ref().and_then(|it| it.height);
        let stands = stands && confirmed <= Some(state.height);
        sight.send_modify(|it| {
            it.state = Some(Arc::clone(&state));
            it.stall = it.stall.take().filter(|_| stands);
        });
        if !stands {
            explain_at = answered;
        } else if answered >= explain_at {
            let stall = explain(chain, readings, &state).await;
            sight.send_modify(|it| it.stall = stall);
            explain_at = Instant::now() + EXPLAIN_EVERY;
        }
    }
}

async fn explain(
    chain: &dyn Chain,
    readings: Option<&Readings>,
    state: &ChainState,
) -> Option<String> {
    // The first block is not overdue while a validator has yet to be started.
    if let Some(readings) = readings.filter(|_| state.height == 0)
        && let Ok(seen) = readings.quorum.sightings(&readings.cluster, &[]).await
        && !seen.unstarted.is_empty()
    {
        return None;
    }
    let explained = timeout(DEADLINE * 2, chain.explain_stall(state, DEADLINE)).await;
    Some(explained.unwrap_or_else(|_| UNEXPLAINED.to_owned()))
}

/// The chain as the other running members' agents sign it. Fewer than a third of them cannot fake it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct OtherNodes {
    pub(crate) height: u64,
    pub(crate) is_stalled: bool,
}

impl OtherNodes {
    fn of(readings: &[&Reading]) -> Option<Self> {
        let heights: Vec<u64> = readings.iter().filter_map(|it| it.position).collect();
        let faulty = heights.len() / 3;
        let height = agreed_height(heights)?;
        let is_stalled = |it: &Reading| it.alarms.iter().any(|it| it.kind == AlarmKind::Stalled);
        let stalled = readings.iter().filter(|it| is_stalled(it)).count();
        Some(Self { height, is_stalled: stalled > faulty })
    }
}

/// Returns the greatest of `heights` that a third of them cannot raise.
fn agreed_height(heights: Vec<u64>) -> Option<u64> {
    height_beyond(heights.len() / 3, heights)
}

/// Returns the greatest height that more than `faults` of `heights` reach.
fn height_beyond(faults: usize, mut heights: Vec<u64>) -> Option<u64> {
    heights.sort_unstable();
    heights.into_iter().rev().nth(if mutant::is("one-reading-sets-height") { 0 } else { faults })
}

impl Readings {
    /// Asks the coordinators about the members but the own one and `except`; `None` if none of them runs.
    pub(crate) async fn other_nodes(
        &self,
        except: Option<&MemberId>,
    ) -> Result<Option<OtherNodes>, Asked> {
        let mut all = self.of_chain().await?;
        all.current_since(all.now().saturating_sub(LIVE));
        let others = all.current().filter(|(member, note)| {
            note.source == Source::Running && note.agent != self.name && Some(*member) != except
        });
        let readings: Vec<&Reading> = others.map(|(_, note)| &note.reading).collect();
        Ok(OtherNodes::of(&readings))
    }
}

#[cfg(test)]
mod tests {
    use async_trait::async_trait;
    use quorate_attest::reading::{Alarm, AlarmSubject};

    use super::*;

    #[test]
    fn one_of_three_other_members_can_fake_neither_a_height_nor_a_stall() {
        let mut liar = Reading::at(Some(9_999));
        liar.alarms.push(Alarm::new(AlarmKind::Stalled, AlarmSubject::Cluster, "a lie"));
        let (ahead, behind) = (Reading::at(Some(100)), Reading::at(Some(90)));
        let found = OtherNodes::of(&[&liar, &ahead, &behind]);
        assert_eq!(found, Some(OtherNodes { height: 100, is_stalled: false }));
        let found = OtherNodes::of(&[&liar, &liar, &behind]);
        assert_eq!(found, Some(OtherNodes { height: 9_999, is_stalled: true }));
        assert_eq!(OtherNodes::of(&[&Reading::default()]), None);
    }

    /// A FAKE node. Its newest block has the given age in seconds, and is overdue after ten.
    #[derive(Debug)]
    struct FakeNode(watch::Receiver<u64>);

    #[async_trait]
    impl Chain for FakeNode {
        async fn state(&self, _: Duration) -> Result<ChainState, String> {
            Ok(ChainState {
                height: 7,
                age: Duration::from_secs(*self.0.borrow()),
                block_time: Duration::from_secs(1),
                overdue_at: Some(Duration::from_secs(10)),
                validators: Vec::new(),
                votes_show_within: 2,
                peers: Vec::new(),
                peer_minimum: None,
            })
        }

        async fn conflicts(&self, _: Duration) -> Vec<Conflict> {
            Vec::new()
        }

        async fn explain_stall(&self, state: &ChainState, _: Duration) -> String {
            format!("no block after {}", state.height)
        }
    }

    #[tokio::test]
    async fn a_stall_is_explained_while_a_block_is_overdue() {
        let ((age, aged), (sight, mut seen)) =
            (watch::channel(11), watch::channel(ChainSight::default()));
        let node = FakeNode(aged);
        let story = async {
            let stall = seen.wait_for(|it| it.stall.is_some()).await.unwrap().stall.clone();
            assert_eq!(stall.as_deref(), Some("no block after 7"));
            age.send_replace(0);
            assert!(seen.wait_for(|it| it.stall.is_none()).await.unwrap().state.is_some());
        };
        tokio::select! {
            () = follow_chain((&node, &drop), None, &sight) => panic!("it runs for ever"),
            told = tokio::time::timeout(Duration::from_secs(20), story) => told.unwrap(),
        }
    }
}

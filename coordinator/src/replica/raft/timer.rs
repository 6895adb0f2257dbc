//! Raft's heartbeat and election timers (Ongaro and Ousterhout 2014, section 5.2).
//!
//! openraft's own timers are off, because they have fixed lengths and start the election timeout
//! only after the leader's lease (`coordinator/design.md`). Safety does not depend on these timers:
//! openraft still checks every lease, pre-vote and vote. The election timeout is stretched while a
//! host is slow (`transport::tempo`).

use std::time::{Duration, SystemTime};

use openraft::{Instant as _, ServerState, errors::Fatal};
use quorate_store::{TypeConfig, runtime};
use tokio::{
    sync::watch,
    time::{Instant, sleep, sleep_until},
};
use tokio_util::sync::CancellationToken;

use super::{Raft, Role};
use crate::{replica::handle::Handle, runtime::config::RaftConfig};

/// Runs both timers until `stop`, or until Raft has stopped. Each change of `roles` restarts them.
pub(crate) async fn keep(
    handle: Handle,
    config: RaftConfig,
    mut roles: watch::Receiver<Role>,
    stop: CancellationToken,
) {
    let mut timer = Timer { handle, config, is_ahead: false, has_stood: false };
    loop {
        let now = roles.borrow_and_update().clone();
        let leads = now.state == ServerState::Leader;
        timer.has_stood &= now.current_leader.is_none();
        let kept = async { if leads { timer.lead().await } else { timer.follow().await } };
        tokio::select! {
            () = stop.cancelled() => return,
            changed = roles.changed() => if changed.is_err() { return },
            _ended = kept => return,
        }
    }
}

struct Timer {
    handle: Handle,
    config: RaftConfig,
    /// The last result of [`Self::heed_other_clocks`].
    is_ahead: bool,
    /// Whether it has campaigned and no leader was elected since.
    has_stood: bool,
}

impl Timer {
    async fn lead(&mut self) -> Result<!, Fatal<TypeConfig>> {
        let elected = Instant::now();
        loop {
            self.heed_other_clocks();
            let view = self.handle.raft_view();
            let is_alone = view.voters.iter().flatten().all(|id| *id == self.handle.own());
            let unconfirmed = view.quorum_age.unwrap_or_else(|| elected.elapsed());
            let patience = self.handle.patience();
            // A voter that answered well after the last majority did is within reach.
            let reaches_a_voter = view.voters.iter().flatten().any(|id| {
                let answered = view.matched.get(id).and_then(|(_, age)| *age);
                *id != self.handle.own()
                    && answered.is_some_and(|age| age + patience / 2 < unconfirmed)
            });
            let is_quiet =
                self.is_ahead || !is_alone && makes_way(unconfirmed, patience, reaches_a_voter);
            self.handle.set_quiet(is_quiet);
            if !is_quiet {
                self.handle.raft().trigger().heartbeat().await?;
            }
            sleep(self.config.heartbeat()).await;
        }
    }

    async fn follow(&mut self) -> Result<!, Fatal<TypeConfig>> {
        self.handle.set_quiet(false);
        let (config, raft) = (self.config, self.handle.raft().clone());
        let peers = self.handle.peers().clone();
        let (least, greatest) = (config.election_min(), config.election_max());
        loop {
            // Distant coordinators keep splitting the vote if their timeouts are close together.
            let greatest = if self.has_stood { greatest.max(least * 2) } else { greatest };
            let drawn = runtime::draw(least..greatest);
            let timeout = || peers.tempo().stretch(drawn);
            silence(timeout, config.heartbeat(), || {
                self.heed_other_clocks();
                last_heard(&raft)
            })
            .await;
            if !self.is_ahead {
                // With a pre-vote: a returning node must not depose the leader.
                self.has_stood = true;
                raft.trigger().elect(true).await?;
            }
        }
    }

    /// Stops heartbeats while a majority would refuse this leader's timestamps, so that another is
    /// elected. They resume once another leads or the clock is right, since this log may be the
    /// only electable one.
    fn heed_other_clocks(&mut self) {
        let leader = self.handle.leader();
        // This lasts until another leader is known, even after stepping down.
        let is_its_turn = leader == Some(self.handle.own()) || (self.is_ahead && leader.is_none());
        let is_ahead = is_its_turn && self.handle.stamp().is_none();
        if is_ahead && !self.is_ahead {
            tracing::error!(
                now = ?SystemTime::now(),
                "a majority's clocks are behind this leader's: it stops its heartbeats"
            );
        }
        self.is_ahead = is_ahead;
    }
}

/// Returns whether a leader that has lacked a majority for `unconfirmed` pauses its heartbeats.
/// Reaching one member of a healthy majority would block its election, but a majority with stalled
/// disks needs no new leader. So heartbeats and pauses alternate.
///
/// A voter within reach may be slow, and wait out up to 16 election timeouts. So every fourth pause
/// then lasts nine times the `patience`, which is at least 18 timeouts.
fn makes_way(unconfirmed: Duration, patience: Duration, reaches_a_voter: bool) -> bool {
    let turn = unconfirmed.as_millis() / patience.as_millis();
    turn % 2 == 1 || reaches_a_voter && turn % 16 >= 8
}

/// Returns the time since Raft last heard its leader or voted. The core answers only after saving a
/// pending vote, so a node never campaigns against the candidate it is voting for.
async fn last_heard(raft: &Raft) -> Option<Duration> {
    let heard = raft.with_raft_state(|state| state.vote_last_modified()).await.ok()??;
    Some(heard.elapsed())
}

/// Resolves once nothing was `heard` for `timeout`, counted from now at the earliest. A load may
/// begin during the wait, so `timeout` is read again at its end.
async fn silence<F: Future<Output = Option<Duration>>>(
    timeout: impl Fn() -> Duration,
    heartbeat: Duration,
    mut heard: impl FnMut() -> F,
) {
    let (begun, mut left) = (Instant::now(), timeout());
    while !left.is_zero() {
        let due = Instant::now() + left;
        sleep_until(due).await;
        // If this task was delayed itself, messages may be waiting unread.
        if due.elapsed() > heartbeat / 8 {
            sleep(heartbeat).await;
        }
        let ago = heard().await.unwrap_or(Duration::MAX);
        left = timeout().saturating_sub(ago.min(begun.elapsed()));
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    const TIMEOUT: Duration = Duration::from_millis(500);
    const HEARTBEAT: Duration = Duration::from_millis(150);

    #[tokio::test(start_paused = true)]
    async fn the_election_timeout_counts_from_the_last_message() {
        let begun = Instant::now();
        let last = begun + Duration::from_millis(1_234);
        silence(|| TIMEOUT, HEARTBEAT, || ready(Some(last.elapsed()))).await;
        assert_eq!(last.elapsed(), TIMEOUT);
        silence(|| TIMEOUT, HEARTBEAT, || ready(Some(last.elapsed()))).await;
        assert_eq!(last.elapsed(), TIMEOUT * 2, "an election that failed is not repeated at once");
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_process_waits_one_more_heartbeat_before_an_election() {
        let begun = Instant::now();
        tokio::join!(
            silence(|| TIMEOUT, HEARTBEAT, || ready(None)),
            tokio::time::advance(TIMEOUT * 4)
        );
        assert_eq!(begun.elapsed(), TIMEOUT * 4 + HEARTBEAT);
    }

    #[tokio::test(start_paused = true)]
    async fn a_load_that_begins_during_the_silence_postpones_the_election() {
        let begun = Instant::now();
        let timeout = || if begun.elapsed() < HEARTBEAT { TIMEOUT } else { TIMEOUT * 8 };
        silence(timeout, HEARTBEAT, || ready(Some(begun.elapsed()))).await;
        assert_eq!(begun.elapsed(), TIMEOUT * 8);
    }

    #[test]
    fn a_leader_without_a_majority_alternates_between_leading_and_yielding() {
        let config = RaftConfig::default();
        let patience = config.patience();
        for turn in 0..32_u32 {
            assert_eq!(makes_way(patience * turn, patience, false), turn % 2 == 1, "{turn}");
        }
        assert!(!makes_way(config.election_max() * 2, patience, true), "disks may stall");
    }

    #[test]
    fn a_leader_with_a_minority_pauses_for_longer_than_the_slowest_voter_waits() {
        let config = RaftConfig::default();
        let is_quiet = |unconfirmed| makes_way(unconfirmed, config.patience(), true);
        let begins = config.patience() * 7;
        assert!((0..=18).all(|timeouts| is_quiet(begins + config.election_max() * timeouts)));
        assert!([0, 2, 4, 6, 16].into_iter().all(|turn| !is_quiet(config.patience() * turn)));
    }
}

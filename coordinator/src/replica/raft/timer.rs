//! Raft's two timers: when a leader sends a heartbeat, and when anybody else stands for election
//! (Ongaro and Ousterhout 2014, section 5.2).
//!
//! openraft's own tick is off. It wakes five times for each heartbeat, and begins to count an election
//! timeout only when the leader's lease has ended (ADR 6). Nothing here bears on safety: openraft still
//! judges every lease, pre-vote and vote.

use std::{
    convert::Infallible,
    time::{Duration, SystemTime},
};

use openraft::{Instant as _, ServerState, async_runtime::WatchReceiver, errors::Fatal};
use quorate_store::{TypeConfig, runtime};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use super::Raft;
use crate::{replica::handle::Handle, runtime::config::RaftConfig};

/// Keeps both timers until `stop`, or until Raft has ended.
pub async fn keep(handle: Handle, config: RaftConfig, stop: CancellationToken) {
    let mut changes = handle.raft().server_metrics();
    let mut timer = Timer { handle, config, is_ahead: false, has_stood: false };
    loop {
        let now = changes.borrow_and_update().clone();
        let leads = now.state == ServerState::Leader;
        timer.has_stood &= now.current_leader.is_none();
        let kept = async { if leads { timer.lead().await } else { timer.follow().await } };
        tokio::select! {
            () = stop.cancelled() => return,
            // Another role, or a vote that was given: both timers begin anew.
            changed = changes.changed() => if changed.is_err() { return },
            _ended = kept => return,
        }
    }
}

struct Timer {
    handle: Handle,
    config: RaftConfig,
    /// What [`Self::heed_other_clocks`] found last.
    is_ahead: bool,
    /// Whether it has stood for election, and nobody was elected since.
    has_stood: bool,
}

impl Timer {
    async fn lead(&mut self) -> Result<Infallible, Fatal<TypeConfig>> {
        let elected = Instant::now();
        loop {
            self.heed_other_clocks();
            let view = self.handle.raft_view();
            let is_alone = view.voters.iter().flatten().all(|id| *id == self.handle.own());
            let unconfirmed = view.quorum_age.unwrap_or_else(|| elected.elapsed());
            let is_quiet = self.is_ahead || !is_alone && makes_way(unconfirmed, &self.config);
            self.handle.set_quiet(is_quiet);
            if !is_quiet {
                self.handle.raft().trigger().heartbeat().await?;
            }
            sleep(self.config.heartbeat()).await;
        }
    }

    async fn follow(&mut self) -> Result<Infallible, Fatal<TypeConfig>> {
        self.handle.set_quiet(false);
        let (config, raft) = (self.config, self.handle.raft().clone());
        let (least, greatest) = (config.election_min(), config.election_max());
        loop {
            // Those who are far apart split the vote again and again if their times lie close together.
            let greatest = if self.has_stood { greatest.max(least * 2) } else { greatest };
            silence(runtime::draw(least..greatest), config.heartbeat(), || {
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

    /// A leader whose times a majority would refuse goes quiet, so that somebody with a better clock
    /// is elected. It speaks again once somebody else leads, or its clock is right: its log may be the
    /// longest, and then nobody else can.
    fn heed_other_clocks(&mut self) {
        let leader = self.handle.leader();
        // It stays so until it hears of another leader, not only while it still leads.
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

/// Whether a leader that no majority has confirmed for so long keeps quiet. One that reaches a single
/// member of a healthy majority would block its election; but a majority whose disks stall answers
/// late too, and needs no other leader. So it speaks and keeps quiet in turn.
fn makes_way(unconfirmed: Duration, config: &RaftConfig) -> bool {
    (unconfirmed.as_millis() / config.patience().as_millis()) % 2 == 1
}

/// How long ago Raft last heard its leader, or voted. Its core is asked, and so answers only after a vote that
/// is just being saved: nobody stands against the candidate it is voting for.
async fn last_heard(raft: &Raft) -> Option<Duration> {
    let heard = raft.with_raft_state(|state| state.vote_last_modified()).await.ok()??;
    Some(heard.elapsed())
}

/// Resolves once nothing was `heard` for `timeout`, counted from now at the earliest.
async fn silence<F: Future<Output = Option<Duration>>>(
    timeout: Duration,
    heartbeat: Duration,
    mut heard: impl FnMut() -> F,
) {
    let mut left = timeout;
    while !left.is_zero() {
        let due = Instant::now() + left;
        sleep_until(due).await;
        // Whoever was held up itself has not read what came meanwhile.
        if due.elapsed() > heartbeat / 8 {
            sleep(heartbeat).await;
        }
        left = heard().await.map_or(Duration::ZERO, |ago| timeout.saturating_sub(ago));
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    const TIMEOUT: Duration = Duration::from_millis(500);
    const HEARTBEAT: Duration = Duration::from_millis(150);

    #[tokio::test(start_paused = true)]
    async fn silence_counts_from_what_was_heard_last() {
        let begun = Instant::now();
        let last = begun + Duration::from_millis(1_234);
        silence(TIMEOUT, HEARTBEAT, || ready(Some(last.elapsed()))).await;
        assert_eq!(last.elapsed(), TIMEOUT);
        silence(TIMEOUT, HEARTBEAT, || ready(Some(last.elapsed()))).await;
        assert_eq!(last.elapsed(), TIMEOUT * 2, "an election that failed is not repeated at once");
    }

    #[tokio::test(start_paused = true)]
    async fn who_was_held_up_listens_for_one_more_heartbeat() {
        let begun = Instant::now();
        tokio::join!(
            silence(TIMEOUT, HEARTBEAT, || ready(None)),
            tokio::time::advance(TIMEOUT * 4)
        );
        assert_eq!(begun.elapsed(), TIMEOUT * 4 + HEARTBEAT);
    }

    #[test]
    fn a_leader_without_a_majority_speaks_and_makes_way_in_turn() {
        let config = RaftConfig::default();
        let turns = [0, 1, 2, 3].map(|turn| makes_way(config.patience() * turn, &config));
        assert_eq!(turns, [false, true, false, true]);
        assert!(!makes_way(config.election_max() * 2, &config), "disks may stall");
    }
}

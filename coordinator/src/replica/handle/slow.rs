//! Allowances for a slow leader. openraft's lease has a fixed length, so it lapses under load
//! although the leader is alive. None of them has an effect while nothing is slow.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use quorate_platform::pace;
use tokio::time::Instant;

use super::Handle;

impl Handle {
    /// Returns the length of openraft's lease, which is the configured minimum election timeout.
    fn lease(&self) -> Duration {
        Duration::from_millis(self.raft().config().election_timeout_max)
    }

    /// Returns the time that slowness adds to the minimum election timeout.
    pub(super) fn grace(&self) -> Duration {
        self.peers().tempo().stretch(self.lease()).saturating_sub(self.lease())
    }

    /// Records the time since the previous message of `leader`. Call it before [`Self::hear`].
    pub(crate) fn note_gap(&self, leader: u64) {
        let heard = *self.inner.heard.borrow();
        if let Some((_, at)) = heard.filter(|(from, _)| *from == leader) {
            self.peers().tempo().note_gap(at.elapsed(), self.lease(), pace::factor());
        }
    }

    /// Returns whether the leader, which may be this replica, is late but not yet overdue. Otherwise
    /// one impatient `candidate` could depose it.
    pub(crate) fn awaits_slow_leader(&self, candidate: u64) -> bool {
        let heard = *self.inner.heard.borrow();
        let heard = heard.filter(|(from, _)| *from != candidate).map(|(_, at)| at.elapsed());
        let left = |silent| grace_left(silent, self.lease(), self.grace());
        self.quorum_age().or(heard).is_some_and(|silent| !left(silent).is_zero())
    }

    /// Waits for a majority to confirm this leader again, and returns whether one did before
    /// `deadline` and within the grace.
    pub(super) async fn is_confirmed_again(&self, deadline: Instant) -> bool {
        let silent = self.quorum_age().unwrap_or(self.lease());
        let left = grace_left(silent, self.lease(), self.grace());
        let left = left.min(deadline.saturating_duration_since(Instant::now()));
        if left.is_zero() {
            return false;
        }
        let before = self.raft().metrics().borrow_watched().last_quorum_acked;
        let wait = self.raft().wait(Some(left));
        wait.metrics(move |now| now.last_quorum_acked != before, "a new lease").await.is_ok()
    }
}

/// Returns how much longer a leader that was `silent` is waited for, beyond what openraft does.
fn grace_left(silent: Duration, lease: Duration, grace: Duration) -> Duration {
    grace.saturating_sub(silent.saturating_sub(lease))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_gets_grace_only_while_something_is_slow() {
        let ms = Duration::from_millis;
        let left =
            |grace| [0, 450, 1_000, 2_000].map(|ago| grace_left(ms(ago), ms(450), ms(grace)));
        assert_eq!(left(0), [Duration::ZERO; 4]);
        assert_eq!(left(900), [900, 900, 350, 0].map(ms));
    }
}

//! The peers' clocks, as carried by every message between coordinators.
//!
//! Followers refuse entries from the future ([`skew_check`](crate::replica::raft::skew_check)).
//! Such an entry would stay in the leader's log and, while that leader's vote is needed, block all
//! writes until its time. So a leader writes nothing whose timestamp a majority would refuse.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use quorate_attest::log_time::LogTime;
use quorate_platform::pace;
use tokio::{sync::watch, time::Instant};

use crate::runtime::clock;

/// The time that a message may wait unread, for each unit of this host's slowness above 1.
const UNREAD: Duration = Duration::from_millis(500);

/// Each peer's offset from this coordinator's monotonic clock. Cheap to clone.
#[derive(Debug, Clone)]
pub struct PeerClocks {
    start: Instant,
    /// Milliseconds between 1970 and `start`, as each showed them last.
    at_start: Arc<watch::Sender<BTreeMap<u64, i64>>>,
}

impl Default for PeerClocks {
    fn default() -> Self {
        Self { start: Instant::now(), at_start: Arc::new(watch::Sender::default()) }
    }
}

impl PeerClocks {
    /// Records the clock of `peer` from a message that has just arrived.
    pub(super) fn note(&self, peer: u64, ms: u64) {
        self.note_delayed(peer, ms, pace::stretch(UNREAD).saturating_sub(UNREAD));
    }

    /// Keeps the earlier reading if a `delay` explains why this one is behind it. Otherwise a slow
    /// leader would take its own backlog for a clock that is ahead, and give way.
    fn note_delayed(&self, peer: u64, ms: u64, delay: Duration) {
        let at_start = signed(ms).saturating_sub(self.passed_ms());
        let delay_ms = i64::try_from(delay.as_millis()).unwrap_or(i64::MAX);
        self.at_start.send_modify(|known| {
            let earlier = known.entry(peer).or_insert(at_start);
            if !(0..=delay_ms).contains(&earlier.saturating_sub(at_start)) {
                *earlier = at_start;
            }
        });
    }

    /// Estimates the current clock of `peer`, ignoring transit time. `None` before its first
    /// message.
    pub fn of(&self, peer: u64) -> Option<LogTime> {
        let at_start = self.at_start.borrow().get(&peer).copied()?;
        let ms = u64::try_from(at_start.saturating_add(self.passed_ms())).ok()?;
        LogTime::new(ms).ok()
    }

    /// Returns whether `peer` would take an entry of `time`, as far as is known.
    pub(crate) fn takes(&self, peer: u64, time: LogTime) -> bool {
        self.of(peer).is_some_and(|now| !clock::is_ahead(time, now))
    }

    fn passed_ms(&self) -> i64 {
        i64::try_from(self.start.elapsed().as_millis()).unwrap_or(i64::MAX)
    }
}

fn signed(ms: u64) -> i64 {
    i64::try_from(ms).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use quorate_attest::log_time::Span;

    use super::*;
    use crate::runtime::clock::Clock;

    #[test]
    fn a_peers_clock_is_extrapolated_from_its_last_reading() {
        let clocks = PeerClocks::default();
        let now = Clock::system().now();
        assert_eq!(clocks.of(2), None);
        assert!(!clocks.takes(2, now), "nothing is known of it");
        clocks.note(2, now.get());
        assert!(clocks.of(2) >= Some(now));
        assert!(clocks.takes(2, now.saturating_add(Span::from_millis(1_500))));
        let far = now.saturating_add(Span::from_secs(60));
        assert!(!clocks.takes(2, far));
        clocks.note(2, far.get());
        assert!(clocks.takes(2, far), "it was set");
        clocks.note(2, 0);
        assert!(clocks.of(2).is_none(), "it says none");
    }

    #[tokio::test(start_paused = true)]
    async fn a_message_that_waited_unread_does_not_set_its_senders_clock_back() {
        let (clocks, now) = (PeerClocks::default(), Clock::system().now());
        let delay = Duration::from_secs(5);
        clocks.note_delayed(2, now.get(), delay);
        clocks.note_delayed(2, now.get() - 3_000, delay);
        assert!(clocks.takes(2, now));
        clocks.note_delayed(2, now.get() - 6_000, delay);
        assert!(!clocks.takes(2, now), "no delay explains that");
    }
}

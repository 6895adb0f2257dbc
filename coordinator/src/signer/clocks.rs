//! Whether anybody would believe the date of a signature.
//!
//! No verifier accepts a date ahead of its own clock, and a coordinator goes back to an earlier date only
//! after a wait (`dates`). So it signs only dates that enough others would accept. The answer to each offer
//! carries the peer's clock.

use std::collections::BTreeMap;

use tokio::time::Instant;

use crate::runtime::clock::SKEW_MS_MAX;

/// What the others' clocks said.
#[derive(Debug, Default)]
pub(super) struct PeerClocks(BTreeMap<u64, Said>);

/// A clock that was read after `asked`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Said {
    /// Milliseconds since 1970; 0 where the peer does not say.
    pub(super) clock_ms: u64,
    /// When it was asked.
    pub(super) asked: Instant,
}

impl Said {
    /// Whether that peer takes `own_ms` for a time that can be. Its clock went on since it was read: by no
    /// more than has passed since it was asked.
    fn believes(&self, own_ms: u64, now: Instant) -> bool {
        self.clock_ms == 0 || own_ms <= self.at(now).saturating_add(SKEW_MS_MAX)
    }

    /// Returns the latest time that the peer's clock can show at `now`.
    fn at(&self, now: Instant) -> u64 {
        let passed = now.saturating_duration_since(self.asked).as_millis();
        self.clock_ms.saturating_add(u64::try_from(passed).unwrap_or(u64::MAX))
    }
}

impl PeerClocks {
    /// A peer has answered.
    pub(super) fn hear(&mut self, peer: u64, said: Said) {
        self.0.insert(peer, said);
    }

    /// Returns whether more peers' clocks are closer to `wall_ms` than to `held_ms`.
    pub(super) fn prefer(&self, wall_ms: u64, held_ms: u64, now: Instant) -> bool {
        let shown = self.0.values().filter(|said| said.clock_ms > 0).map(|said| said.at(now));
        let (wall, held): (Vec<u64>, Vec<u64>) =
            shown.partition(|ms| ms.abs_diff(wall_ms) < ms.abs_diff(held_ms));
        wall.len() > held.len()
    }

    /// How many of `peers` have answered and would believe what is dated `own_ms`.
    pub(super) fn believers(
        &self,
        peers: impl Iterator<Item = u64>,
        own_ms: u64,
        now: Instant,
    ) -> usize {
        let said = peers.filter_map(|peer| self.0.get(&peer));
        said.filter(|said| said.believes(own_ms, now)).count()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const NOW_MS: u64 = 1_790_000_000_000;

    #[test]
    fn a_step_is_confirmed_by_more_peers_than_contradict_it() {
        let (asked, wall_ms) = (Instant::now(), NOW_MS + 3_600_000);
        let mut clocks = PeerClocks::default();
        assert!(!clocks.prefer(wall_ms, NOW_MS, asked));
        clocks.hear(2, Said { clock_ms: wall_ms, asked });
        clocks.hear(3, Said { clock_ms: NOW_MS, asked });
        assert!(!clocks.prefer(wall_ms, NOW_MS, asked), "one peer restarted on the wrong time");
        clocks.hear(3, Said { clock_ms: wall_ms - 900, asked });
        assert!(clocks.prefer(wall_ms, NOW_MS, asked));
    }

    #[test]
    fn whoever_is_ahead_of_the_others_is_believed_by_nobody() {
        let asked = Instant::now();
        let mut clocks = PeerClocks::default();
        let believers =
            |clocks: &PeerClocks, own_ms, now| clocks.believers([2, 3].into_iter(), own_ms, now);
        assert_eq!(believers(&clocks, NOW_MS, asked), 0, "nobody has answered");
        for peer in [2, 3, 4] {
            clocks.hear(peer, Said { clock_ms: NOW_MS, asked });
        }
        assert_eq!(believers(&clocks, NOW_MS - 3_600_000, asked), 2, "a slow clock harms nobody");
        assert_eq!(believers(&clocks, NOW_MS + SKEW_MS_MAX, asked), 2);
        assert_eq!(believers(&clocks, NOW_MS + SKEW_MS_MAX + 1, asked), 0);
        let later = asked + Duration::from_secs(60);
        assert_eq!(believers(&clocks, NOW_MS + 60_000, later), 2, "their clocks go on too");
        clocks.hear(3, Said { clock_ms: NOW_MS + 3_600_000, asked });
        assert_eq!(believers(&clocks, NOW_MS + 3_600_000, asked), 1);
        clocks.hear(2, Said { clock_ms: 0, asked });
        assert_eq!(believers(&clocks, NOW_MS + 3_600_000, asked), 2, "it does not say");
    }
}

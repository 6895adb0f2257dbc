//! The factor by which Raft's timeouts are stretched while this host or its peers are slow.
//!
//! This host's slowness comes from [`pace`]. A peer's shows in late heartbeats and answers. Silence
//! and failed campaigns do not count: they also mean that a peer is gone, and the election after
//! its return must be quick. Nor do late heartbeats on an idle host, which would lead better.

use std::time::Duration;

use quorate_platform::pace;
use tokio::{sync::watch, time::Instant};

/// The greatest factor.
const FACTOR_MAX: f64 = 16.0;
/// The greatest factor that this host's own slowness causes.
const OWN_MAX: f64 = 8.0;
/// The slowness that the configured timeouts already allow for. A pause of this process, which
/// [`pace`] rates as 4, therefore does not slow the next election.
const OWN_ALLOWED: f64 = 3.0;
/// The slowness from which this host waits for a slow leader instead of replacing it.
const PATIENT_FROM: f64 = 2.0;
/// The part of the election timeout from which a delay counts. Heartbeats use at most half.
const LATE_FROM: f64 = 0.6;
/// A delay of more than this many current election timeouts is an outage, not slowness.
const OUTAGE_FROM: f64 = 4.0;
/// The election timeout that a delay asks for, in multiples of that delay.
const MARGIN: f64 = 3.0;
/// The most by which one delay multiplies the level.
const GROWTH: f64 = 4.0;
/// The time in which the level halves.
const HALF_LIFE: Duration = Duration::from_secs(10);

/// The level that recent delays ask for, and when it was set.
#[derive(Debug, Default)]
pub(crate) struct Tempo(watch::Sender<Option<(f64, Instant)>>);

impl Tempo {
    /// Records a gap between two messages of one leader, given this host's `slowness`. A starved
    /// leader cannot write, because its lease lapses, so an idle follower must not get used to it.
    pub(crate) fn note_gap(&self, gap: Duration, timeout: Duration, slowness: f64) {
        if slowness >= PATIENT_FROM {
            self.note(gap, timeout);
        }
    }

    /// Records a round trip. `timeout` is the configured minimum election timeout.
    pub(crate) fn note(&self, delay: Duration, timeout: Duration) {
        let part = delay.div_duration_f64(timeout);
        if part < LATE_FROM || part > OUTAGE_FROM * self.factor() {
            return;
        }
        // A first delay only raises the level to 1, so that one hiccup changes no timeout.
        let level = self.level();
        let raised = (part * MARGIN).min((level * GROWTH).max(1.0)).min(FACTOR_MAX);
        self.0.send_replace(Some((raised.max(level), Instant::now())));
    }

    /// Returns the factor: exactly 1 unless something is slow.
    pub(crate) fn factor(&self) -> f64 {
        of_own(pace::factor()).max(self.level())
    }

    /// Returns `limit` times [`Self::factor`].
    pub(crate) fn stretch(&self, limit: Duration) -> Duration {
        limit + limit.mul_f64(self.factor() - 1.0)
    }

    fn level(&self) -> f64 {
        let set = *self.0.borrow();
        set.map_or(0.0, |(level, at)| level / at.elapsed().div_duration_f64(HALF_LIFE).exp2())
    }
}

fn of_own(slowness: f64) -> f64 {
    (slowness - OWN_ALLOWED).clamp(1.0, OWN_MAX)
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const TIMEOUT: Duration = Duration::from_millis(450);

    async fn hear_after(tempo: &Tempo, gaps_ms: impl IntoIterator<Item = u64>) {
        for gap in gaps_ms.into_iter().map(Duration::from_millis) {
            advance(gap).await;
            tempo.note_gap(gap, TIMEOUT, PATIENT_FROM);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn punctual_heartbeats_one_hiccup_and_outages_change_no_timeout() {
        let tempo = Tempo::default();
        for gap_ms in [150, 225, 150, 1_500, 150, 5_000, 5_000, 60_000] {
            hear_after(&tempo, [gap_ms]).await;
            assert_eq!(tempo.stretch(TIMEOUT), TIMEOUT, "after {gap_ms} ms");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_timeout_stays_ahead_of_a_slowing_leader_and_returns_afterwards() {
        let tempo = Tempo::default();
        for gap_ms in [300, 400, 900, 2_000, 4_000, 6_000] {
            assert!(tempo.stretch(TIMEOUT) > Duration::from_millis(gap_ms), "{gap_ms} ms");
            hear_after(&tempo, [gap_ms]).await;
        }
        assert_eq!(tempo.factor(), FACTOR_MAX);
        hear_after(&tempo, [150; 270]).await;
        assert_eq!(tempo.stretch(TIMEOUT), TIMEOUT);
    }

    #[tokio::test(start_paused = true)]
    async fn an_idle_follower_does_not_get_used_to_a_starved_leader() {
        let tempo = Tempo::default();
        for gap in [300, 400, 400, 400].map(Duration::from_millis) {
            advance(gap).await;
            tempo.note_gap(gap, TIMEOUT, 1.0);
        }
        assert_eq!(tempo.stretch(TIMEOUT), TIMEOUT);
    }

    #[test]
    fn only_a_heavy_load_on_this_host_stretches_timeouts() {
        assert_eq!([1.0, 4.0, 6.0, 16.0].map(of_own), [1.0, 1.0, 3.0, OWN_MAX]);
    }
}

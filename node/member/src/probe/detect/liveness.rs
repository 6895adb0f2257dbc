//! Liveness: a run of fresh, failed probes raises a suspicion; one success clears it.

use std::collections::BTreeMap;

use quorate_attest::id::MemberId;
use quorate_attest::log_time::{LogTime, Span};

use super::Suspicion;
use crate::probe::Reading;

/// The gap between two timeouts of one run, in windows of freshness.
const SLOW_PROBE_WINDOWS: u64 = 3;

/// The thresholds for a suspicion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Settings {
    /// Failures in a row.
    pub failures: u32,
    /// The maximum age of an observation that counts.
    pub freshness: Span,
}

/// A member's current health, as this agent sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MemberView {
    /// It answered the newest, fresh probe.
    Up,
    /// It failed, but not often enough to be suspected.
    Failing {
        /// The newest reading.
        reading: Reading,
        /// How many in a row.
        failures: u32,
    },
    /// It failed often enough.
    Suspected(Suspicion),
    /// Nothing fresh is known: neither up nor dead.
    NotKnown,
}

#[derive(Debug, Clone, Copy)]
struct Record {
    reading: Reading,
    seen: LogTime,
    since: LogTime,
    failures: u32,
}

/// The newest reading of each member, with its run of failures.
#[derive(Debug, Clone)]
pub struct Liveness {
    settings: Settings,
    members: BTreeMap<MemberId, Record>,
}

impl Liveness {
    /// Creates a tracker without readings.
    #[must_use]
    pub fn new(settings: Settings) -> Self {
        Self { settings, members: BTreeMap::new() }
    }

    /// Takes a reading. Returns whether it differs from the one before.
    ///
    /// A gap without fresh readings resets the run of failures, so that an agent that was paused
    /// does not suspect members when it resumes. A timeout may follow another one after a longer gap,
    /// because a starved agent takes longer to wait one out.
    pub fn observe(&mut self, member: &MemberId, reading: Reading, now: LogTime) -> Change {
        let before = self.members.get(member).copied();
        let fresh = before.filter(|record| {
            let is_slow = reading == Reading::Unreachable && record.reading == reading;
            let windows = if is_slow { SLOW_PROBE_WINDOWS } else { 1 };
            now.since(record.seen).get() <= self.settings.freshness.get().saturating_mul(windows)
        });
        let (since, failures) = match (reading, fresh) {
            (Reading::Up, _) => (now, 0),
            (Reading::Down | Reading::Unreachable, Some(record)) if record.failures > 0 => {
                (record.since, record.failures.saturating_add(1))
            }
            (Reading::Down | Reading::Unreachable, _) => (now, 1),
        };
        self.members.insert(member.clone(), Record { reading, seen: now, since, failures });
        if before.is_some_and(|record| record.reading == reading) {
            Change::Same
        } else {
            Change::New
        }
    }

    /// Returns the current health of `member`.
    #[must_use]
    pub fn view(&self, member: &MemberId, now: LogTime) -> MemberView {
        let Some(record) = self.members.get(member) else { return MemberView::NotKnown };
        // A reading from the future is a clock that fell back: it is no older than now.
        if now.since(record.seen) > self.settings.freshness {
            return MemberView::NotKnown;
        }
        match record.reading {
            Reading::Up => MemberView::Up,
            Reading::Down | Reading::Unreachable if record.failures < self.settings.failures => {
                MemberView::Failing { reading: record.reading, failures: record.failures }
            }
            Reading::Down | Reading::Unreachable => MemberView::Suspected(Suspicion {
                member: member.clone(),
                reading: record.reading,
                since: record.since,
                failures: record.failures,
            }),
        }
    }

    /// Returns every recorded time, to be moved when the clock steps.
    pub fn times_mut(&mut self) -> impl Iterator<Item = &mut LogTime> {
        self.members.values_mut().flat_map(|record| [&mut record.seen, &mut record.since])
    }

    /// Returns all suspicions now.
    pub fn suspicions(&self, now: LogTime) -> Vec<Suspicion> {
        self.members
            .keys()
            .filter_map(|member| match self.view(member, now) {
                MemberView::Suspected(suspicion) => Some(suspicion),
                MemberView::Up | MemberView::Failing { .. } | MemberView::NotKnown => None,
            })
            .collect()
    }

    /// Returns the fresh readings, for the signed facts.
    pub fn readings(&self, now: LogTime) -> impl Iterator<Item = (&MemberId, Reading)> {
        self.members
            .iter()
            .filter(move |(_, record)| now.since(record.seen) <= self.settings.freshness)
            .map(|(member, record)| (member, record.reading))
    }
}

/// Whether a reading says something new.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    /// The same as before.
    Same,
    /// Another one, or the first.
    New,
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: u64 = 1_790_000_000_000;

    fn at(ms: u64) -> LogTime {
        LogTime::new(START + ms).expect("a time")
    }

    fn member() -> MemberId {
        "n4".parse().expect("a member")
    }

    fn liveness() -> Liveness {
        Liveness::new(Settings { failures: 3, freshness: Span::from_millis(15_000) })
    }

    #[test]
    fn three_failures_in_a_row_make_a_suspicion_and_two_do_not() {
        let mut liveness = liveness();
        for (ms, suspected) in [(0, 0), (1_000, 0), (2_000, 1)] {
            liveness.observe(&member(), Reading::Down, at(ms));
            assert_eq!(liveness.suspicions(at(ms)).len(), suspected, "after {ms} ms");
        }
        let suspicion = liveness.suspicions(at(2_000)).remove(0);
        assert_eq!((suspicion.since, suspicion.failures), (at(0), 3));
    }

    #[test]
    fn one_successful_probe_resets_the_failure_count() {
        let mut liveness = liveness();
        for reading in [Reading::Down, Reading::Down, Reading::Up, Reading::Down, Reading::Down] {
            liveness.observe(&member(), reading, at(0));
        }
        assert_eq!(
            liveness.view(&member(), at(0)),
            MemberView::Failing { reading: Reading::Down, failures: 2 }
        );
    }

    #[test]
    fn a_suspicion_goes_stale_and_does_not_span_a_gap() {
        let mut liveness = liveness();
        for ms in [0, 1_000, 2_000] {
            liveness.observe(&member(), Reading::Unreachable, at(ms));
        }
        assert_eq!(liveness.suspicions(at(17_000)).len(), 1);
        assert_eq!(liveness.view(&member(), at(17_001)), MemberView::NotKnown);
        liveness.observe(&member(), Reading::Unreachable, at(60_000));
        assert_eq!(
            liveness.view(&member(), at(60_000)),
            MemberView::Failing { reading: Reading::Unreachable, failures: 1 }
        );
    }

    #[test]
    fn slow_timeouts_still_make_a_suspicion() {
        for (reading, suspected) in [(Reading::Unreachable, 1), (Reading::Down, 0)] {
            let mut liveness = liveness();
            for ms in [0, 20_000, 40_000] {
                liveness.observe(&member(), reading, at(ms));
            }
            assert_eq!(liveness.suspicions(at(40_000)).len(), suspected, "{reading:?}");
        }
    }

    #[test]
    fn a_repeated_reading_is_not_a_change() {
        let mut liveness = liveness();
        assert_eq!(liveness.observe(&member(), Reading::Up, at(0)), Change::New);
        assert_eq!(liveness.observe(&member(), Reading::Up, at(1)), Change::Same);
        assert_eq!(liveness.observe(&member(), Reading::Down, at(2)), Change::New);
        assert_eq!(liveness.observe(&member(), Reading::Unreachable, at(3)), Change::New);
    }

    #[test]
    fn a_member_never_seen_is_neither_up_nor_suspected() {
        assert_eq!(liveness().view(&member(), at(0)), MemberView::NotKnown);
    }
}

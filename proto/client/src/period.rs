//! Periods of log time, and the search for the entries of one.
//!
//! Log time never falls, except where an amendment resets it. Between two resets a period is
//! therefore one range of indexes, which a binary search finds.

use std::ops::Range;
use std::time::SystemTime;

use quorate_proto::client::CallError;

use crate::error::{Error, ErrorKind};

/// A period of log time, which is the leading coordinator's clock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Period {
    /// The start, which belongs to the period.
    pub since: Option<SystemTime>,
    /// The end, which does not belong to the period.
    pub until: Option<SystemTime>,
}

/// A log in which entries with a time can be looked up.
pub(crate) trait TimedLog {
    /// Returns the index and the time of the first entry in `range` that has a time.
    async fn first_timed(&self, range: Range<u64>) -> Result<Option<(u64, SystemTime)>, CallError>;
}

impl Period {
    /// All time.
    pub const ALL: Self = Self { since: None, until: None };

    /// Leaves out what is before `time`.
    #[must_use]
    pub const fn since(self, time: SystemTime) -> Self {
        Self { since: Some(time), ..self }
    }

    /// Leaves out what is at or after `time`.
    #[must_use]
    pub const fn until(self, time: SystemTime) -> Self {
        Self { until: Some(time), ..self }
    }

    /// Refuses a period that cannot contain anything.
    #[doc(hidden)]
    pub fn check(self) -> Result<(), Error> {
        if self.since.zip(self.until).is_some_and(|(since, until)| since >= until) {
            let message = "the period is empty: `since` must be earlier than `until`";
            return Err(Error::new(ErrorKind::Filter, message));
        }
        Ok(())
    }

    /// Returns the indexes of this period within `segment`, in which time does not fall. An entry
    /// without a time is included unless its neighbours prove that it lies outside.
    pub(crate) async fn find(
        self,
        log: &impl TimedLog,
        segment: Range<u64>,
    ) -> Result<Range<u64>, CallError> {
        let mut found = segment;
        if let Some(since) = self.since {
            found.start = skip_before(since, log, found.clone()).await?;
        }
        if let Some(until) = self.until {
            let rest = skip_before(until, log, found.clone()).await?..found.end;
            found.end = log.first_timed(rest).await?.map_or(found.end, |(index, _)| index);
        }
        Ok(found)
    }
}

/// Returns the index after the last entry in `range` that is dated before `time`.
async fn skip_before(
    time: SystemTime,
    log: &impl TimedLog,
    mut range: Range<u64>,
) -> Result<u64, CallError> {
    while !range.is_empty() {
        let middle = range.start.midpoint(range.end);
        match log.first_timed(middle..range.end).await? {
            Some((index, found)) if found < time => range.start = index + 1,
            Some(_) | None => range.end = middle,
        }
    }
    Ok(range.start)
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;

    fn at(second: u64) -> SystemTime {
        UNIX_EPOCH + Duration::from_secs(second)
    }

    /// A fake log: the second of each entry, if it has one.
    struct Seconds(Vec<Option<u64>>);

    impl TimedLog for Seconds {
        async fn first_timed(
            &self,
            range: Range<u64>,
        ) -> Result<Option<(u64, SystemTime)>, CallError> {
            let mut entries = (0..).zip(&self.0).filter(|(index, _)| range.contains(index));
            Ok(entries.find_map(|(index, second)| Some((index, at((*second)?)))))
        }
    }

    #[tokio::test]
    async fn the_search_agrees_with_a_scan_for_every_period() {
        let log = Seconds(vec![None, Some(2), Some(2), None, None, Some(4), Some(7), None]);
        for (since, until) in (0..9).flat_map(|since| (since + 1..10).map(move |end| (since, end)))
        {
            let may_be_within = |index: &usize| {
                let earliest = log.0[..=*index].iter().flatten().next_back();
                let latest = log.0[*index..].iter().flatten().next();
                earliest.is_none_or(|it| *it < until) && latest.is_none_or(|it| *it >= since)
            };
            let scanned: Vec<u64> = (0..8).filter(may_be_within).map(|it| it as u64).collect();
            let found = Period::ALL.since(at(since)).until(at(until)).find(&log, 0..8).await;
            assert_eq!(Vec::from_iter(found.unwrap()), scanned, "{since} to {until}");
        }
    }

    #[tokio::test]
    async fn each_side_of_a_reset_is_searched_alone() {
        let log = Seconds(vec![Some(3), Some(900), Some(901), None, Some(4), Some(6)]);
        let period = Period::ALL.since(at(3)).until(at(5));
        assert_eq!(period.find(&log, 0..3).await.unwrap(), 0..1);
        assert_eq!(period.find(&log, 3..6).await.unwrap(), 3..5);
    }
}

//! The filters that the lists of log entries, decisions and proposals share.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::Args;
use quorate_client::{Filter, Period, query};
use quorate_ops::clock::timestamp_ms;
use quorate_ops::failure::Failure;
use quorate_ops::session::Session;
use quorate_proto::wkt::Timestamp;

/// The options that limit a list to a period of log time.
#[derive(Debug, Args)]
pub(crate) struct PeriodArgs {
    /// Only from this time on: 2026-01-31T05:00:00Z, a UTC date, or an age such as 2h
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    since: Option<SystemTime>,
    /// Only before this time, written as for --since
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    until: Option<SystemTime>,
}

impl PeriodArgs {
    pub(crate) fn period(&self) -> Result<Period, Failure> {
        let mut period = Period::ALL;
        (period.since, period.until) = (self.since, self.until);
        period.check().map_err(|error| Failure::usage(error.to_string()))?;
        Ok(period)
    }
}

/// Refuses a filter that names an unknown cluster, kind or member. Lists call this only when they
/// are empty, so that a filter which matches something is never refused.
pub(crate) async fn check(session: &Session, filter: &Filter) -> Result<(), Failure> {
    let mistake = query::mistake(&session.client, filter).await?;
    mistake.map_or(Ok(()), |error| Err(Failure::usage(error.to_string())))
}

fn parse_time(text: &str) -> Result<SystemTime, String> {
    parse_time_at(text, SystemTime::now())
}

fn parse_time_at(text: &str, now: SystemTime) -> Result<SystemTime, String> {
    let text = text.trim();
    if let Ok(age) = humantime::parse_duration(text.strip_suffix(" ago").unwrap_or(text)) {
        return Ok(now.checked_sub(age).unwrap_or(UNIX_EPOCH));
    }
    let time = text.parse::<Timestamp>().or_else(|_| format!("{text}T00:00:00Z").parse());
    let time = time.map_err(|_| {
        "write a time with its zone (2026-01-31T05:00:00Z or 2026-01-31T06:00:00+01:00), a date \
         (2026-01-31), or an age (90s, 2h, 1d)"
    })?;
    // No log has entries from before 1970.
    Ok(UNIX_EPOCH + Duration::from_millis(timestamp_ms(Some(&time)).unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_a_timestamp_with_a_zone_a_date_or_an_age() {
        let at = |ms| UNIX_EPOCH + Duration::from_millis(ms);
        let now = at(1_790_000_000_000);
        for (text, ms) in [
            ("2026-09-21T14:13:20.5Z", 1_790_000_000_500),
            ("2026-09-21 16:13:20+02:00", 1_790_000_000_000),
            ("2026-09-21", 1_789_948_800_000),
            ("1h 30m", 1_789_994_600_000),
            ("90s ago", 1_789_999_910_000),
            ("1969-01-01", 0),
        ] {
            assert_eq!(parse_time_at(text, now), Ok(at(ms)), "{text}");
        }
        for text in ["", "yesterday", "2026-09-21T14:13:20", "2026-02-30", "1790000000", "-2h"] {
            assert!(parse_time_at(text, now).unwrap_err().contains("with its zone"), "{text}");
        }
    }
}

//! This host's clock as log time. It sets the expiry of statements signed here, and is never used
//! for validation.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorate_attest::log_time::LogTime;
use quorate_proto::wkt::Timestamp;

use crate::failure::Failure;

/// Returns the current time.
///
/// # Errors
/// The clock is before 2001, so every expiry would be refused.
pub fn now() -> Result<LogTime, Failure> {
    LogTime::new(now_ms()).map_err(|error| Failure::usage(format!("the clock is wrong: {error}")))
}

/// Returns the time `span` from now.
///
/// # Errors
/// The clock is wrong, or the result is out of range.
pub fn in_span(span: Duration) -> Result<LogTime, Failure> {
    LogTime::new(now_ms().saturating_add(ms_of(span)))
        .map_err(|error| Failure::usage(format!("the duration is too long: {error}")))
}

/// Returns the current time in milliseconds since 1970.
pub fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// Converts a duration to whole milliseconds.
pub fn ms_of(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

/// Formats a duration in its two largest units, such as `1h 2m`, `3s` or `250ms`.
pub fn span(ms: u64) -> String {
    if ms < 1_000 {
        return format!("{ms}ms");
    }
    let units = [("d", 86_400_u64), ("h", 3_600), ("m", 60), ("s", 1)];
    let mut rest = ms / 1_000;
    let mut parts = Vec::new();
    for (name, seconds) in units {
        if rest >= seconds {
            parts.push(format!("{}{name}", rest / seconds));
            rest %= seconds;
        }
    }
    parts.truncate(2);
    parts.join(" ")
}

/// Converts a timestamp to milliseconds since 1970. Earlier times do not occur in a log.
pub fn timestamp_ms(time: Option<&Timestamp>) -> Option<u64> {
    let time = time?;
    let seconds = u64::try_from(time.seconds).ok()?;
    let nanos = u64::try_from(time.nanos).ok()?;
    seconds.checked_mul(1_000)?.checked_add(nanos / 1_000_000)
}

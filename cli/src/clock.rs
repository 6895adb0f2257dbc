//! This host's clock as log time. It sets the expiry of statements signed here, and is never used
//! for validation.

use std::time::Duration;

use quorate_attest::log_time::LogTime;

use crate::failure::Failure;
use crate::output::time::{ms_of, now_ms};

/// Returns the current time.
///
/// # Errors
/// The clock is before 2001, so every expiry would be refused.
pub(crate) fn now() -> Result<LogTime, Failure> {
    LogTime::new(now_ms()).map_err(|error| Failure::usage(format!("the clock is wrong: {error}")))
}

/// Returns the time `span` from now.
///
/// # Errors
/// The clock is wrong, or the result is out of range.
pub(crate) fn in_span(span: Duration) -> Result<LogTime, Failure> {
    LogTime::new(now_ms().saturating_add(ms_of(span)))
        .map_err(|error| Failure::usage(format!("the duration is too long: {error}")))
}

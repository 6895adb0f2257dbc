//! Times, counts and dates every call.
//!
//! HTTP's `date` header comes from this coordinator's clock. hyper would use the system clock,
//! which would make message sizes in a simulation depend on its speed.

use std::time::Instant;

use http::{HeaderValue, Response, header::DATE};
use jiff::{Timestamp, fmt::rfc2822::DateTimePrinter};
use metrics::{counter, histogram};

use crate::runtime::clock::Clock;

/// A call under way.
pub(crate) struct CallTimer {
    method: &'static str,
    started: Instant,
}

impl CallTimer {
    pub(crate) fn start(path: &str) -> Self {
        Self { method: label(path), started: Instant::now() }
    }

    /// Records the call, and dates its `response` by `clock`.
    pub(crate) fn finish<B>(self, response: &mut Response<B>, clock: &Clock) {
        histogram!("quorate_call_seconds", "method" => self.method)
            .record(self.started.elapsed().as_secs_f64());
        if let Some(date) = http_date(clock) {
            response.headers_mut().insert(DATE, date);
        }
        // A refusal travels in the headers; a stream that fails later has answered OK here.
        let code = match response.headers().get("grpc-status") {
            Some(code) => code.to_str().unwrap_or("?").to_owned(),
            None => response.status().as_u16().to_string(),
        };
        counter!("quorate_calls_total", "method" => self.method, "code" => code).increment(1);
    }
}

/// Returns the time as HTTP writes it; `None` beyond the year 9999.
fn http_date(clock: &Clock) -> Option<HeaderValue> {
    let now = Timestamp::from_millisecond(i64::try_from(clock.now_ms()).ok()?).ok()?;
    DateTimePrinter::new().timestamp_to_rfc9110_string(&now).ok()?.try_into().ok()
}

/// Returns the label of a path: a method of ours, a fixed HTTP path, or `other`, so that callers
/// cannot make label values.
fn label(path: &str) -> &'static str {
    crate::admission::access::known_path(path).unwrap_or("other")
}

#[cfg(test)]
mod tests {
    use std::{sync::Arc, time::Duration};

    use super::*;

    #[test]
    fn an_answer_is_dated_by_the_coordinators_own_clock() {
        let clock = Clock::of(Arc::new(|| Duration::from_secs(1_800_000_000)), Arc::default());
        assert_eq!(http_date(&clock).unwrap(), "Fri, 15 Jan 2027 08:00:00 GMT");
    }
}

//! A monotonic clock that counts the time for which a host is suspended.

use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use crate::file;

/// Linux shows `CLOCK_BOOTTIME` here, in hundredths of a second.
const PROC_UPTIME: &str = "/proc/uptime";

/// A source of the time since this host booted.
#[derive(Clone)]
pub struct Uptime(Arc<dyn Fn() -> io::Result<Duration> + Send + Sync>);

impl Uptime {
    /// Returns the kernel's clock.
    #[must_use]
    pub fn system() -> Self {
        Self(Arc::new(|| {
            let failed =
                |why: String| io::Error::other(format!("cannot read {PROC_UPTIME}: {why}"));
            let text = file::read_text(PROC_UPTIME, file::LINE_BYTES_MAX)
                .map_err(|why| failed(why.to_string()))?;
            let seconds = text.split(' ').next().and_then(|word| word.parse().ok());
            let uptime = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
            uptime.ok_or_else(|| failed("it does not begin with a number".into()))
        }))
    }

    /// Wraps the caller's clock, for simulations.
    #[must_use]
    pub fn new(now: impl Fn() -> Duration + Send + Sync + 'static) -> Self {
        Self(Arc::new(move || Ok(now())))
    }

    /// Reads the clock.
    pub fn now(&self) -> io::Result<Duration> {
        (self.0)()
    }
}

impl fmt::Debug for Uptime {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Uptime")
    }
}

//! A deadline that does not count the time for which the process was suspended, and that is
//! longer on a slow host.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use quorate_platform::pace;

/// A timer that fires later than this shows that the process did not run.
const LATE: Duration = Duration::from_secs(1);

/// The end of one call, or of one search for a coordinator to watch.
pub(super) struct Deadline(Instant);

impl Deadline {
    pub(super) fn after(span: Duration) -> Self {
        Self(Instant::now() + pace::extend(span))
    }

    pub(super) fn left(&self) -> Duration {
        self.0.saturating_duration_since(Instant::now())
    }

    /// Gives back the time since `begun` if a step that ends by `limit` took far longer.
    pub(super) fn excuse_suspension(&mut self, begun: Instant, limit: Duration) {
        if begun.elapsed() > limit + LATE {
            self.0 += begun.elapsed();
        }
    }

    pub(super) async fn pause(&mut self, pause: Duration) {
        let begun = Instant::now();
        sleep(pause).await;
        self.excuse_suspension(begun, pause);
    }
}

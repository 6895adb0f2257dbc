//! Polls for a condition until a deadline.

use std::time::Duration;

use tokio::time::Instant;

/// The deadline of a wait, and the pause between two checks.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Wait {
    end: Instant,
    pause: Duration,
}

impl Wait {
    pub(crate) fn until(end: Instant, pause: Duration) -> Self {
        Self { end, pause }
    }

    pub(crate) fn at_most(limit: Duration, pause: Duration) -> Self {
        Self::until(Instant::now() + limit, pause)
    }

    /// Pauses before the next check, at most until the deadline. Returns `false` if that has passed.
    pub(crate) async fn again(self) -> bool {
        let now = Instant::now();
        if now < self.end {
            tokio::time::sleep_until(self.end.min(now + self.pause)).await;
        }
        now < self.end
    }

    /// Pauses like [`Self::again`], but fails with `late` after the deadline.
    pub(crate) async fn again_or<E>(self, late: E) -> Result<(), E> {
        if self.again().await { Ok(()) } else { Err(late) }
    }

    /// Repeats `check` until it succeeds or the deadline has passed, and returns its last result.
    pub(crate) async fn retry<T, E, F: Future<Output = Result<T, E>>>(
        self,
        check: impl Fn() -> F,
    ) -> Result<T, E> {
        loop {
            let result = check().await;
            if result.is_ok() || !self.again().await {
                return result;
            }
        }
    }
}

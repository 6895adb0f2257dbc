//! Polls for a condition until a deadline.

use std::time::Duration;

use tokio::time::Instant;

/// The deadline of a wait, and the pause between two checks.
#[derive(Debug, Clone, Copy)]
pub struct Wait {
    end: Instant,
    pause: Duration,
}

impl Wait {
    /// Returns a wait that ends at `end`.
    pub fn until(end: Instant, pause: Duration) -> Self {
        Self { end, pause }
    }

    /// Returns a wait that ends after `limit`.
    pub fn at_most(limit: Duration, pause: Duration) -> Self {
        Self::until(Instant::now() + limit, pause)
    }

    /// Pauses before the next check, at most until the deadline. Returns `false` if that has passed.
    pub async fn again(self) -> bool {
        let now = Instant::now();
        if now < self.end {
            tokio::time::sleep_until(self.end.min(now + self.pause)).await;
        }
        now < self.end
    }

    /// Pauses like [`Self::again`], but fails with `late` after the deadline.
    pub async fn again_or<E>(self, late: E) -> Result<(), E> {
        if self.again().await { Ok(()) } else { Err(late) }
    }

    /// Repeats `check` until it succeeds or the deadline has passed, and returns its last result.
    pub async fn retry<T, E, F: Future<Output = Result<T, E>>>(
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

/// Repeats `check` until it gives a value or `limit` has passed. This call blocks.
///
/// The last check begins after the limit, so a pause of this process never ends the wait on an old answer.
pub fn poll<T>(
    limit: Duration,
    pause: Duration,
    mut check: impl FnMut() -> Option<T>,
) -> Option<T> {
    // Not tokio's clock, which a test may have stopped.
    let began = std::time::Instant::now();
    loop {
        let (is_late, value) = (began.elapsed() >= limit, check());
        if value.is_some() || is_late {
            return value;
        }
        std::thread::sleep(pause);
    }
}

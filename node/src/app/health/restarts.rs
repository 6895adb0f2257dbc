//! Notices a member that its manager starts again and again.

use std::time::Duration;

use tokio::time::Instant;

/// One new process may follow a single crash, or take over from a wrapper.
const REPLACED_MIN: u32 = 2;
/// A process that lasts this many times as long as the slowest earlier one has got further.
const OUTLASTS: u32 = 3;

/// The main processes that were seen since the member last answered or was at rest.
#[derive(Default)]
pub(super) struct Restarts {
    /// The newest one, and the time at which it was first seen.
    newest: Option<(i32, Instant)>,
    replaced: u32,
    longest: Duration,
}

impl Restarts {
    pub(super) fn follow(&mut self, main: Option<i32>) {
        if let Some(pid) = main
            && self.newest.is_none_or(|(known, _)| known != pid)
            && let Some((_, since)) = self.newest.replace((pid, Instant::now()))
        {
            // The first process may have hung for hours before it ended.
            if self.replaced > 0 {
                self.longest = self.longest.max(since.elapsed());
            }
            self.replaced = self.replaced.saturating_add(1);
        }
    }

    pub(super) fn is_loop(&self) -> bool {
        self.replaced >= REPLACED_MIN
            && self.newest.is_some_and(|(_, since)| since.elapsed() < self.longest * OUTLASTS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_loop_begins_with_the_third_process_and_ends_with_one_that_lasts() {
        let mut restarts = Restarts::default();
        for (main, seconds, is_loop) in [
            (Some(7), 3600, false),
            (None, 1, false),
            (Some(7), 1, false),
            (Some(8), 2, false),
            (Some(9), 1, true),
            (None, 1, true),
            (Some(10), 5, true),
            (Some(10), 2, false),
        ] {
            restarts.follow(main);
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            assert_eq!(restarts.is_loop(), is_loop, "{main:?} for {seconds} s");
        }
    }
}

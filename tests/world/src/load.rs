//! A FAKE overloaded host, for tests whose clock is paused.

use std::pin::pin;
use std::time::Duration;

/// Runs `work` in a fake agent that runs for 10 ms of every minute. Returns the pauses that it took.
pub async fn starved<T>(work: impl Future<Output = T>) -> (T, u32) {
    let (mut work, mut pauses) = (pin!(work), 0);
    loop {
        if let Ok(done) = tokio::time::timeout(Duration::from_millis(10), &mut work).await {
            return (done, pauses);
        }
        tokio::time::advance(Duration::from_secs(60)).await;
        pauses += 1;
    }
}

//! The right to work on the member's files, where a reading of them runs a command that may change them.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, MutexGuard, watch};
use tokio_util::sync::CancellationToken;

/// The time that a reading of the disk gets to finish before a decided action ends it.
pub const PATIENCE: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(100);

/// Ends the command that reads the disk, while one runs.
pub(crate) type Command = watch::Sender<Option<CancellationToken>>;

/// A reader's lock, without the result that it guards.
#[derive(Debug, Clone)]
pub struct DiskLock(pub Arc<Mutex<dyn fmt::Debug + Send>>, pub Arc<Command>);

/// Gives a reading `patience` to finish, and then ends it. None begins while the result is held.
pub async fn take<'a, T: ?Sized>(
    lock: &'a Mutex<T>,
    command: &Command,
    patience: Duration,
) -> MutexGuard<'a, T> {
    let mut taking = std::pin::pin!(lock.lock());
    let mut pause = patience;
    loop {
        if let Ok(guard) = tokio::time::timeout(pause, &mut taking).await {
            return guard;
        }
        command.borrow().iter().for_each(CancellationToken::cancel);
        pause = POLL;
    }
}

impl DiskLock {
    /// Runs `work` while no reading does.
    pub async fn during<T>(lock: Option<&Self>, work: impl Future<Output = T>) -> T {
        let Some(Self(lock, command)) = lock else { return work.await };
        let _held = take(lock, command, PATIENCE).await;
        work.await
    }
}

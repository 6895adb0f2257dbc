//! Tells a store that has deadlocked from one that works on its disk or waits for it.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_member::host::activity::Sample;
use tokio::sync::Mutex;

/// The last sample of a member that gave no status. The lock lets a stalled disk block only one thread.
#[derive(Debug, Clone, Default)]
pub(super) struct IdleWatch(Arc<Mutex<Option<Sample>>>);

impl IdleWatch {
    /// Returns whether the process that locks the store is known to have left its disk alone since the last call.
    pub(super) async fn is_idle(
        &self,
        data_dir: &Path,
        agent_dir: Option<&Path>,
        deadline: Duration,
    ) -> bool {
        let Ok(mut last) = Arc::clone(&self.0).try_lock_owned() else { return false };
        let data_dir = data_dir.to_owned();
        let agent_dir = agent_dir.map(Path::to_owned).unwrap_or_default();
        let compared = tokio::task::spawn_blocking(move || {
            let now = Sample::take(None, Some(&data_dir), &agent_dir);
            let is_idle = last.take().is_some_and(|before| now.is_idle_since(&before));
            *last = Some(now);
            is_idle
        });
        matches!(tokio::time::timeout(deadline, compared).await, Ok(Ok(true)))
    }
}

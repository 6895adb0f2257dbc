//! Tasks whose futures are boxed, so that tokio's task code is compiled once and not for each of them.

use std::pin::Pin;

use tokio::task::JoinHandle;

/// Erases the type of a future, for a `JoinSet` or a `TaskTracker`.
pub fn boxed(
    task: impl Future<Output = ()> + Send + 'static,
) -> Pin<Box<dyn Future<Output = ()> + Send>> {
    Box::pin(task)
}

/// Like [`tokio::spawn`], for a task without a result.
pub fn spawn(task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    tokio::spawn(boxed(task))
}

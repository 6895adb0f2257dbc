//! Blocking work: files, signatures and long searches.
//!
//! A multi-threaded runtime runs it on a separate thread, so that it delays no heartbeat. A
//! single-threaded runtime runs it inline. That suits short CLI commands, and keeps simulations
//! deterministic.

use std::any::Any;

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::{JoinError, JoinHandle, block_in_place, spawn_blocking};

/// Runs `work` and returns its result.
///
/// # Errors
/// It panicked on its thread, or the runtime is shutting down.
pub async fn run<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    if Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread {
        return Ok(work());
    }
    let result = spawn(Box::new(|| Box::new(work()))).await?;
    Ok(*result.downcast().expect("the work returned a T"))
}

/// Like [`run`], but uses a separate thread in a single-threaded runtime too.
pub async fn on_a_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    let result = spawn(Box::new(|| Box::new(work()))).await?;
    Ok(*result.downcast().expect("the work returned a T"))
}

/// Runs `work` on this thread, for a caller that cannot await. A multi-threaded runtime moves the
/// thread's other tasks away first.
pub fn in_place<T>(work: impl FnOnce() -> T) -> T {
    let flavor = Handle::try_current().ok().map(|runtime| runtime.runtime_flavor());
    if flavor == Some(RuntimeFlavor::MultiThread) { block_in_place(work) } else { work() }
}

/// The types are erased so that tokio's task code is compiled once, not for every caller.
fn spawn(work: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send>) -> JoinHandle<Box<dyn Any + Send>> {
    spawn_blocking(work)
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_multi_threaded_runtime_runs_the_work_on_another_thread() {
        let own = tokio::spawn(async { (thread::current().id(), run(thread::current).await) });
        let (own, other) = own.await.unwrap();
        assert_ne!(own, other.unwrap().id());
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn work_in_place_does_not_hold_up_the_other_tasks() {
        let waiter = tokio::spawn(async {
            let (sender, receiver) = std::sync::mpsc::channel();
            tokio::spawn(async move { sender.send(()) });
            in_place(move || receiver.recv_timeout(std::time::Duration::from_secs(20)))
        });
        assert_eq!(waiter.await.unwrap(), Ok(()));
    }

    #[test]
    fn work_in_place_needs_no_threads() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        assert_eq!((in_place(|| 1), runtime.block_on(async { in_place(|| 2) })), (1, 2));
    }

    #[tokio::test]
    async fn a_single_threaded_runtime_runs_the_work_inline() {
        assert_eq!(run(thread::current).await.unwrap().id(), thread::current().id());
    }
}

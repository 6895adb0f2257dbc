//! Work that runs on several threads at once.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::thread::{self, ScopedJoinHandle};

use quorate_ops::failure::Failure;

/// Waits for the result of `thread`, and passes its panic on.
pub(crate) fn joined<T>(thread: ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Calls `work` for all `hosts` at once.
pub(crate) fn each<H: Copy + Send + Sync, T: Send>(
    hosts: &[H],
    work: impl Fn(H) -> T + Sync,
) -> Vec<(H, T)> {
    let work = &work;
    thread::scope(|scope| {
        let calls =
            Vec::from_iter(hosts.iter().map(|host| scope.spawn(move || (*host, work(*host)))));
        calls.into_iter().map(joined).collect()
    })
}

/// Runs `job` for all hosts at once, and returns the failure of the first one that has one.
pub(crate) fn on_each<H: Copy + Send + Sync>(
    hosts: &[H],
    job: impl Fn(H) -> Result<(), Failure> + Sync,
) -> Result<(), Failure> {
    each(hosts, job).into_iter().try_for_each(|(_, done)| done)
}

/// Shares `tasks` among at most `threads` threads, and returns the results in the order of the tasks.
///
/// `work` gets a task, the state that its thread keeps between tasks, and the function that takes
/// each result. `show` sees a result as soon as it is known.
pub(crate) fn share<T: Sync, S: Default, R: Send>(
    tasks: &[T],
    threads: usize,
    work: impl Fn(&T, &mut S, &dyn Fn(R)) + Sync,
    mut show: impl FnMut(&R),
) -> Vec<R> {
    let (sender, receiver) = mpsc::channel::<(usize, R)>();
    let (next, mut results) = (AtomicUsize::new(0), Vec::<(usize, R)>::new());
    thread::scope(|scope| {
        for sender in std::iter::repeat_n(sender, threads.min(tasks.len())) {
            let (next, work) = (&next, &work);
            scope.spawn(move || {
                let mut kept = S::default();
                loop {
                    let at = next.fetch_add(1, Ordering::Relaxed);
                    let Some(task) = tasks.get(at) else { return };
                    // The receiver lives until every sender has ended.
                    work(task, &mut kept, &|result| drop(sender.send((at, result))));
                }
            });
        }
        results.extend(receiver.iter().inspect(|(_, result)| show(result)));
    });
    results.sort_by_key(|(at, _)| *at);
    results.into_iter().map(|(_, result)| result).collect()
}

#[cfg(test)]
mod tests {
    use super::share;

    #[test]
    fn shared_tasks_give_their_results_in_order() {
        let mut shown = 0;
        let results = share(
            &[10_u8, 20, 30],
            2,
            |task, _: &mut (), send| [*task, *task + 1].into_iter().for_each(send),
            |_: &u8| shown += 1,
        );
        assert_eq!((results, shown), (vec![10, 11, 20, 21, 30, 31], 6));
    }
}

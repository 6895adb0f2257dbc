//! Waits for several futures at once.

use futures::future::BoxFuture;

/// Like [`futures::future::join_all`], whose queue would be compiled again for each type of future.
pub fn join_all<'a, F>(each: impl IntoIterator<Item = F>) -> BoxFuture<'a, Vec<F::Output>>
where
    F: Future<Output: Send> + Send + 'a,
{
    let mut boxed: Vec<BoxFuture<'a, F::Output>> = Vec::new();
    for future in each {
        boxed.push(Box::pin(future));
    }
    Box::pin(outputs(boxed))
}

async fn outputs<T: Send>(each: Vec<BoxFuture<'_, T>>) -> Vec<T> {
    let mut slots = Vec::new();
    slots.resize_with(each.len(), || None);
    let mut filling: Vec<BoxFuture<'_, ()>> = Vec::new();
    for (future, slot) in each.into_iter().zip(&mut slots) {
        filling.push(Box::pin(async move { *slot = Some(future.await) }));
    }
    futures::future::join_all(filling).await;
    let mut outputs = Vec::new();
    for slot in slots {
        outputs.push(slot.expect("every future has ended"));
    }
    outputs
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::{Instant, sleep};

    #[tokio::test(start_paused = true)]
    async fn the_futures_run_at_once_and_their_outputs_keep_their_order() {
        let begun = Instant::now();
        let each = [3, 1, 2].map(|seconds| async move {
            sleep(Duration::from_secs(seconds)).await;
            seconds
        });
        assert_eq!(super::join_all(each).await, [3, 1, 2]);
        assert_eq!(begun.elapsed().as_secs(), 3);
    }
}

//! Ends a replication stream that can no longer make progress.
//!
//! openraft 0.10.0-alpha.37 can start a stream for a plan that its core has already dropped. If the entries of that
//! plan were purged meanwhile, the stream sends empty requests forever and never looks for the next plan, so the
//! follower receives no more entries. Ending the stream makes openraft read its current plan.

use futures::{Stream, StreamExt, stream};
use openraft::raft::AppendEntriesRequest;
use quorate_store::TypeConfig;

type Append = AppendEntriesRequest<TypeConfig>;

/// Yields `requests` up to and including the first one that omits committed entries which the follower lacks.
pub(super) fn until_stale(
    requests: impl Stream<Item = Append> + Unpin,
) -> impl Stream<Item = Append> {
    stream::unfold(Some(requests), |requests| async move {
        let mut requests = requests?;
        let request = requests.next().await?;
        let is_stale = request.entries.is_empty() && request.prev_log_id < request.leader_commit;
        Some((request, (!is_stale).then_some(requests)))
    })
}

#[cfg(test)]
mod tests {
    use openraft::{entry::RaftEntry, testing::log_id};
    use quorate_store::{Entry, Vote};

    use super::*;

    /// Counts how many of ten equal requests are sent.
    async fn sent(previous: u64, entries: u64, committed: u64) -> usize {
        let id = |index| log_id::<TypeConfig>(1, 1, index);
        let request = || Append {
            vote: Vote::new_committed(1, 1),
            prev_log_id: Some(id(previous)),
            leader_commit: Some(id(committed)),
            entries: (1..=entries).map(|offset| Entry::new_blank(id(previous + offset))).collect(),
        };
        until_stale(stream::repeat_with(request).take(10)).count().await
    }

    #[tokio::test]
    async fn a_stream_ends_only_when_it_cannot_send_committed_entries() {
        assert_eq!(sent(1, 0, 209).await, 1);
        assert_eq!(sent(1, 5, 209).await, 10);
        assert_eq!(sent(209, 0, 209).await, 10);
        assert_eq!(sent(209, 0, 200).await, 10);
    }
}

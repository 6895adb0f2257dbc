//! Sends heartbeats on one long-lived stream per peer.
//!
//! openraft requests a new stream for each heartbeat. Opening one costs several times the message
//! and would dominate an idle coordinator's CPU time, so the stream is reused.

use std::{pin::pin, time::Duration};

use futures::{Stream, StreamExt as _};
use openraft::raft::{AppendEntriesRequest, AppendResult};
use quorate_proto::pb::raft::v1::Message;
use quorate_store::{TypeConfig, codec::StreamAppendAnswer};
use tokio::{sync::mpsc, time::timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::network::{PeerLane, RpcResult};

/// A stream between two heartbeats.
pub(super) struct Line {
    requests: mpsc::Sender<Message>,
    answers: Streaming<Message>,
    /// The repetitions of earlier heartbeats whose answers have not been read.
    unread: u32,
}

impl PeerLane {
    /// Sends one heartbeat and returns its answer. Meanwhile it repeats the heartbeat after each
    /// `repeat`, so that a follower that answers slowly still hears its leader. Answers come in
    /// order, and those to repetitions are discarded.
    ///
    /// The call owns the stream meanwhile, so cancelling it closes the stream, and a late answer is
    /// never mistaken for the next one.
    pub(super) async fn beat(
        &mut self,
        request: &AppendEntriesRequest<TypeConfig>,
        repeat: Duration,
    ) -> RpcResult<AppendResult<TypeConfig>> {
        let message = self.seal(request);
        let mut line = match self.line.take() {
            Some(line) => {
                line.requests.send(message).await.map_err(|_| self.failed(ended()))?;
                line
            }
            None => self.dial(message).await?,
        };
        let (peers, to) = self.destination();
        let again = || peers.envelopes().seal(to, request);
        let answer =
            next_answer(&line.requests, &mut line.answers, &mut line.unread, repeat, again);
        let answer = answer.await.transpose().map_err(|status| self.failed(status))?;
        let answer = answer.ok_or_else(|| self.failed(ended()))?;
        let StreamAppendAnswer(answer) = self.open(answer)?;
        // A conflict or a higher vote ends the stream at the other end too.
        if answer.is_ok() {
            self.line = Some(line);
        }
        Ok(answer.map_err(Into::into))
    }

    async fn dial(&self, first: Message) -> RpcResult<Line> {
        let (requests, outgoing) = mpsc::channel(1);
        requests.send(first).await.map_err(|_| self.failed(ended()))?;
        let answers = self.client()?.stream_append(ReceiverStream::new(outgoing)).await;
        let answers = answers.map_err(|status| self.failed(status))?.into_inner();
        Ok(Line { requests, answers, unread: 0 })
    }
}

/// Skips the `unread` answers and returns the next, and counts in `unread` what it sent `again`.
async fn next_answer<T>(
    requests: &mpsc::Sender<T>,
    answers: &mut (impl Stream<Item = Result<T, Status>> + Unpin),
    unread: &mut u32,
    repeat: Duration,
    again: impl Fn() -> T,
) -> Option<Result<T, Status>> {
    let mut earlier = std::mem::take(unread);
    let mut own = pin!(async move {
        loop {
            match answers.next().await {
                Some(Ok(_)) if earlier > 0 => earlier -= 1,
                answer @ (Some(_) | None) => return answer,
            }
        }
    });
    loop {
        match timeout(repeat, &mut own).await {
            Ok(answer) => return answer,
            Err(_) => *unread += u32::from(requests.try_send(again()).is_ok()),
        }
    }
}

/// Returns the error for a stream that the peer closed, as it does when it stops.
fn ended() -> Status {
    Status::unavailable("the stream of heartbeats has ended")
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_follower_hears_repetitions_whose_answers_confirm_no_later_heartbeat() {
        const REPEAT: Duration = Duration::from_millis(225);
        let (requests, mut heard) = mpsc::channel(8);
        let (answer, answers) = mpsc::channel(8);
        let (mut answers, mut unread) = (ReceiverStream::new(answers), 0);
        let late = async {
            sleep(REPEAT * 5 / 2).await;
            for word in ["first", "repetition", "repetition", "second"] {
                answer.send(Ok(word)).await.unwrap();
            }
        };
        let first = next_answer(&requests, &mut answers, &mut unread, REPEAT, || "again");
        let (first, ()) = tokio::join!(first, late);
        assert_eq!((first.unwrap().unwrap(), unread), ("first", 2));
        assert_eq!((heard.len(), heard.recv().await), (2, Some("again")));
        let second = next_answer(&requests, &mut answers, &mut unread, REPEAT, || "again").await;
        assert_eq!((second.unwrap().unwrap(), unread), ("second", 0));
    }
}

//! Sends heartbeats on one long-lived stream per peer.
//!
//! openraft requests a new stream for each heartbeat. Opening one costs several times the message
//! and would dominate an idle coordinator's CPU time, so the stream is reused.

use openraft::raft::{AppendEntriesRequest, StreamAppendResult};
use quorate_proto::pb::raft::v1::Message;
use quorate_store::{TypeConfig, codec::StreamAppendAnswer};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::network::{PeerLane, RpcResult};

/// A stream with no outstanding answer.
pub(super) struct Line {
    requests: mpsc::Sender<Message>,
    answers: Streaming<Message>,
}

impl PeerLane {
    /// Sends one heartbeat and returns the answer.
    ///
    /// The call owns the stream meanwhile, so cancelling it closes the stream, and a late answer is
    /// never mistaken for the next one.
    pub(super) async fn beat(
        &mut self,
        request: &AppendEntriesRequest<TypeConfig>,
    ) -> RpcResult<StreamAppendResult<TypeConfig>> {
        let message = self.seal(request);
        let mut line = match self.line.take() {
            Some(line) => {
                line.requests.send(message).await.map_err(|_| self.failed(ended()))?;
                line
            }
            None => self.dial(message).await?,
        };
        let answer = line.answers.message().await.map_err(|status| self.failed(status))?;
        let answer = answer.ok_or_else(|| self.failed(ended()))?;
        let StreamAppendAnswer(answer) = self.open(answer)?;
        // A conflict or a higher vote ends the stream at the other end too.
        if answer.is_ok() {
            self.line = Some(line);
        }
        Ok(answer)
    }

    async fn dial(&self, first: Message) -> RpcResult<Line> {
        let (requests, outgoing) = mpsc::channel(1);
        requests.send(first).await.map_err(|_| self.failed(ended()))?;
        let answers = self.client()?.stream_append(ReceiverStream::new(outgoing)).await;
        let answers = answers.map_err(|status| self.failed(status))?.into_inner();
        Ok(Line { requests, answers })
    }
}

/// Returns the error for a stream that the peer closed, as it does when it stops.
fn ended() -> Status {
    Status::unavailable("the stream of heartbeats has ended")
}

//! An agent's check-ins, on one stream to each coordinator.
//!
//! A change is sent at once. Otherwise the agent checks in once a second while its cluster is busy, and
//! less often while it is quiet. The coordinator tells it at once when that changes,
//! so a quiet agent has no need to poll.
//!
//! Check-ins bypass Raft, because readings are needed most when the coordinators have no quorum. An agent that
//! hears from no current coordinator does not take its cluster for quiet, since it could be missing a proposal.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};
use tonic::codegen::tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Request, Status};

use super::{CallError, Client, DECODE_BYTES_MAX, Route};
use crate::pb::v1::readings_client::ReadingsClient;
use crate::pb::v1::{CheckInResponse, StreamCheckInsRequest};
use quorate_platform::pace;

/// The interval of a busy agent's check-ins, and the shortest between two attempts to open a stream.
const BUSY_EVERY: Duration = Duration::from_secs(1);
/// The time that a coordinator gets to answer a check-in.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);
/// The time for which an answer describes the cluster.
const ANSWER_LASTS: Duration = Duration::from_secs(5);
/// The channel for each coordinator's answers and failures, with its id.
type Answers = mpsc::Sender<(u64, Result<CheckInResponse, CallError>)>;

/// One coordinator's word on the agent's cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Word {
    Quiet,
    Busy,
    /// The coordinator knows of nothing, but may be behind.
    Unsure,
}

/// The check-ins of one agent. Cheap to clone.
#[derive(Clone)]
pub struct CheckIns {
    client: Client,
    next: Arc<watch::Sender<StreamCheckInsRequest>>,
    heard: Arc<watch::Sender<BTreeMap<u64, (Word, Instant)>>>,
}

impl CheckIns {
    /// The interval of a quiet agent's check-ins. It counts as silent once one is four seconds late.
    pub const QUIET_EVERY: Duration = Duration::from_millis(3_250);

    /// Prepares check-ins with the coordinators of `client`. Nothing is sent before [`Self::run`].
    #[must_use]
    pub fn new(client: Client) -> Self {
        let client = client.with_deadline(ANSWER_WITHIN);
        Self { client, next: Arc::default(), heard: Arc::default() }
    }

    /// Changes what the check-ins carry. If `change` returns true, every coordinator gets it at once.
    pub fn update(&self, change: impl FnOnce(&mut StreamCheckInsRequest) -> bool) {
        self.next.send_if_modified(change);
    }

    /// Returns whether a current coordinator has just called the agent's cluster quiet, and none busy.
    #[must_use]
    pub fn is_quiet(&self) -> bool {
        let heard = self.heard.borrow();
        let says = |word| heard.values().any(|it| it.0 == word && it.1.elapsed() < ANSWER_LASTS);
        says(Word::Quiet) && !says(Word::Busy)
    }

    /// Returns whether most coordinators answer the check-ins.
    #[must_use]
    pub fn reaches_majority(&self) -> bool {
        2 * self.heard.borrow().len() > self.client.listed().count()
    }

    /// Checks in with coordinator `id` until the future is dropped, and passes its answers and
    /// failures to `answers`.
    pub async fn run(self, id: u64, answers: Answers) {
        loop {
            let begun = Instant::now();
            let ended = Box::pin(self.stream(id, &answers)).await;
            self.heard.send_modify(|heard| _ = heard.remove(&id));
            if let Err(error) = ended {
                let _unread = answers.send((id, Err(error))).await;
            }
            sleep_until(begun + BUSY_EVERY).await;
        }
    }

    fn hear(&self, id: u64, word: Word) {
        self.heard.send_modify(|heard| _ = heard.insert(id, (word, Instant::now())));
    }

    /// Checks in on one stream, until it ends.
    async fn stream(&self, id: u64, answers: &Answers) -> Result<(), CallError> {
        let broken = |status: Status| CallError::Status(Box::new(status));
        let open = |channel: Channel, first: Request<StreamCheckInsRequest>| async move {
            let (requests, queue) = mpsc::channel(4);
            let _has_room = requests.try_send(first.into_inner()).is_ok();
            let mut client =
                ReadingsClient::new(channel).max_decoding_message_size(DECODE_BYTES_MAX);
            let opened = client.stream_check_ins(ReceiverStream::new(queue)).await;
            opened.map(|opened| opened.map(|responses| (requests, responses)))
        };
        let mut next = self.next.subscribe();
        let first = next.borrow_and_update().clone();
        let mut sent = Instant::now();
        let (requests, mut responses) = self.client.call(Route::Only(id), "", first, open).await?;
        // The pause before the next check-in; `None` until the last one is answered.
        let mut pause: Option<Duration> = None;
        loop {
            let due = sent + pause.unwrap_or_else(|| pace::extend(ANSWER_WITHIN));
            tokio::select! {
                // After a suspension, an answer that has arrived meanwhile is not late.
                biased;
                response = responses.message() => {
                    let Some(response) = response.map_err(broken)? else { return Ok(()) };
                    let word = match (response.busy, response.current) {
                        (true, _) => Word::Busy,
                        (false, true) => Word::Quiet,
                        (false, false) => Word::Unsure,
                    };
                    self.hear(id, word);
                    pause = Some(if response.busy { BUSY_EVERY } else { Self::QUIET_EVERY });
                    let answer = response.check_in.unwrap_or_default();
                    let _unread = answers.send((id, Ok(answer))).await;
                    continue;
                }
                Ok(()) = next.changed(), if pause.is_some() => {}
                () = sleep_until(due) => {}
            }
            let request = next.borrow_and_update().clone();
            // A stream to a host that is off does not end by itself, so a missing answer must end it.
            if pause.take().is_none() || requests.try_send(request).is_err() {
                return Err(broken(Status::deadline_exceeded("a check-in got no answer")));
            }
            sent = Instant::now();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{ClientOptions, Dial, Endpoint, Transport};
    use super::*;

    #[tokio::test]
    async fn a_cluster_is_quiet_only_by_a_recent_word_that_no_coordinator_contradicts() {
        let never: Dial = Arc::new(|_| Box::pin(std::future::pending()));
        let endpoints = [Endpoint { id: 1, address: "127.0.0.1:1".to_owned() }];
        let client =
            Client::with_dial(endpoints, &Transport::PlainText, ClientOptions::default(), &never);
        let check_ins = CheckIns::new(client.unwrap());
        assert!(!check_ins.is_quiet());
        let words = [(1, Word::Unsure), (2, Word::Quiet), (3, Word::Busy), (3, Word::Quiet)];
        let after = words.map(|(id, word)| {
            check_ins.hear(id, word);
            check_ins.is_quiet()
        });
        assert_eq!(after, [false, true, false, true]);
        check_ins.heard.send_modify(|heard| heard.values_mut().for_each(|it| it.1 -= ANSWER_LASTS));
        assert!(!check_ins.is_quiet());
    }
}

//! One agent's stream of check-ins: an answer to each, and another whenever its cluster turns busy or quiet.

use std::time::Duration;

use futures::stream::{self, BoxStream, StreamExt as _};
use metrics::counter;
use quorate_platform::identity::Identity;
use quorate_proto::{
    error_code::ErrorCode,
    pb::v1::{CheckInWithReadingRequest, StreamCheckInsRequest, StreamCheckInsResponse},
    problem::Problem,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};
use tonic::{Status, Streaming};

use super::{Context, executors::AGE_MAX};
use crate::{
    replica::{error::malformed, verify},
    tasks::activity::STREAMS_MAX,
};

const METHOD: &str = "/quorate.v1.Readings/StreamCheckIns";
/// The shortest time between two check-ins. The caller's rate limit sees only the start of a stream.
const PAUSE: Duration = Duration::from_millis(100);
/// A stream ends after this time without a check-in.
const SILENCE_MAX: Duration = Duration::from_secs(15);

pub(super) type Answers = BoxStream<'static, Result<StreamCheckInsResponse, Status>>;

struct CheckInStream {
    context: Context,
    caller: Identity,
    requests: Streaming<StreamCheckInsRequest>,
    is_busy: watch::Receiver<bool>,
    /// The arrival of the last check-in.
    heard: Instant,
}

/// Takes the first check-in, so that its refusal is that of the call, and returns the answers.
pub(super) async fn open(
    context: Context,
    caller: Identity,
    mut requests: Streaming<StreamCheckInsRequest>,
) -> Result<Answers, Status> {
    let first = requests.message().await?;
    let first = first.ok_or_else(|| malformed("check_in", "the stream ended without one"))?;
    context.take_reading(&caller, whole(first)).await?;
    let (name, in_force) = (caller.key_name(), verify::in_force(&context.handle)?);
    let line = in_force.charter.agent(&name);
    let line =
        line.ok_or_else(|| Status::unavailable("the charter has changed; check in again"))?;
    let is_busy = context.activity.subscribe(&name, &line.cluster);
    let is_busy = is_busy.ok_or_else(|| too_many(&caller))?;
    let mut opened = CheckInStream { context, caller, requests, is_busy, heard: Instant::now() };
    let first = opened.answer();
    let later = stream::unfold(opened, |mut opened| async move {
        let answer = opened.next_answer().await.transpose()?;
        Some((answer, opened))
    });
    Ok(stream::iter([first]).chain(later).boxed())
}

impl CheckInStream {
    /// Waits for a check-in or a change. Returns `None` once the agent has left or the process stops.
    async fn next_answer(&mut self) -> Result<Option<StreamCheckInsResponse>, Status> {
        let request = tokio::select! {
            biased;
            () = self.context.stop.cancelled() => return Ok(None),
            changed = self.is_busy.changed() => {
                return if changed.is_ok() { self.answer().map(Some) } else { Ok(None) };
            }
            request = self.requests.message() => request?,
            () = sleep_until(self.heard + SILENCE_MAX) => None,
        };
        let Some(request) = request else { return Ok(None) };
        if self.heard.elapsed() < PAUSE {
            sleep_until(self.heard + PAUSE).await;
        }
        self.heard = Instant::now();
        self.context.take_reading(&self.caller, whole(request)).await?;
        // Each is as much work as a call, so the traffic of a fleet stays visible.
        counter!("quorate_calls_total", "method" => METHOD, "code" => "200").increment(1);
        self.answer().map(Some)
    }

    fn answer(&mut self) -> Result<StreamCheckInsResponse, Status> {
        let busy = *self.is_busy.borrow_and_update();
        let agent = self.caller.key_name();
        self.context.presence.set_quiet(&agent, !busy);
        let check_in = Some(self.context.tasks_of(&agent)?);
        let current = self.context.handle.age() <= AGE_MAX;
        Ok(StreamCheckInsResponse { check_in, busy, current })
    }
}

impl Drop for CheckInStream {
    /// A running agent opens another stream at once, so its next check-in is due now.
    fn drop(&mut self) {
        self.context.presence.set_quiet(&self.caller.key_name(), false);
    }
}

fn whole(request: StreamCheckInsRequest) -> CheckInWithReadingRequest {
    let StreamCheckInsRequest { check_in, reading, backups } = request;
    CheckInWithReadingRequest { check_in, reading, backups }
}

fn too_many(caller: &Identity) -> Status {
    counter!("quorate_calls_limited_total", "reason" => "CALLER_LIMITED").increment(1);
    let what = format!("{caller} holds {STREAMS_MAX} streams of check-ins already");
    Problem::new(ErrorCode::CallerLimited, what)
        .with("limit", STREAMS_MAX)
        .retry_after(Duration::from_secs(1))
        .into()
}

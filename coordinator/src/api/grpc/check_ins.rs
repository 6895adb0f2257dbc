//! One agent's stream of check-ins: an answer to each, and another whenever its cluster turns busy or quiet.
//!
//! A stream outlasts the checks that admitted it. So it bounds its own rate, ends after a silence, and checks at
//! each check-in that the charter still lists the agent.

use std::time::Duration;

use futures::stream::{self, BoxStream, StreamExt as _};
use metrics::counter;
use quorate_attest::{
    id::Digest, position::Position, preflight::printable, reading::ReadingNote, signed::Signed,
};
use quorate_platform::identity::Identity;
use quorate_proto::{
    error_code::ErrorCode,
    pb::v1::{BackupStatus, StreamCheckInsRequest, StreamCheckInsResponse},
    problem::Problem,
    wkt::Timestamp,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};
use tonic::{Status, Streaming};

use super::{Context, executors::AGE_MAX, explain::DETAIL_BYTES_MAX, own_text};
use crate::{
    notify,
    replica::{authority, error::malformed, verify},
    tasks::activity::STREAMS_MAX,
};

const METHOD: &str = "/quorate.v1.Readings/StreamCheckIns";
/// The shortest time between two check-ins. The caller's rate limit sees only the start of a stream.
const PAUSE: Duration = Duration::from_millis(100);
/// A stream ends after this time without a check-in.
const SILENCE_MAX: Duration = Duration::from_secs(15);
/// The most bytes of a backup's problem.
const PROBLEM_BYTES_MAX: usize = 600;
/// The most bytes of a member's version.
const VERSION_BYTES_MAX: usize = 64;
/// The last second of the year 9999, after which a time has no JSON form.
const SECONDS_MAX: i64 = 253_402_300_799;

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
    take(&context, &caller, first).await?;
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
        take(&self.context, &self.caller, request).await?;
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
    /// A running agent opens another stream at once, so its next check-in is due now. One that
    /// has stopped may return with other adapters.
    fn drop(&mut self) {
        let agent = self.caller.key_name();
        self.context.presence.set_quiet(&agent, false);
        self.context.presence.set_kinds(&agent, None);
    }
}

/// Verifies and records one check-in.
async fn take(
    context: &Context,
    caller: &Identity,
    request: StreamCheckInsRequest,
) -> Result<(), Status> {
    let StreamCheckInsRequest { check_in, reading, backups, executes, description } = request;
    let (Context { handle, verifiers, presence, .. }, agent) = (context, caller.key_name());
    let (check_in, mut note, mut position) = (check_in.unwrap_or_default(), None, None);
    if !reading.is_empty() && !presence.readings.holds(&agent, &reading) {
        let signed: Signed<ReadingNote> = verify::verified(handle, verifiers, &reading).await?;
        own_text(caller, &signed.statement.agent)?;
        note = Some(signed);
    }
    authority::check_caller(handle, &agent, None).map_err(|refused| *refused)?;
    let held = presence.position(&agent).map(|held| held.to_bytes());
    if !check_in.position.is_empty() && held.as_ref() != Some(&check_in.position) {
        let signed: Signed<Position> =
            verify::verified(handle, verifiers, &check_in.position).await?;
        own_text(caller, &signed.statement.agent)?;
        position = Some(signed);
    }
    if let Some(note) = note {
        let horizon = context.now().saturating_add(verify::in_force(handle)?.charter.skew);
        presence.readings.record(note, horizon);
    }
    presence.readings.record_backups(&agent, backups.map(bounded));
    if let Some(mut description) = description {
        description.version = notify::clip(&description.version, VERSION_BYTES_MAX);
        presence.readings.record_description(&agent, description);
    }
    let progress = check_in.progress.map(|it| (it.number, printable(&it.detail, DETAIL_BYTES_MAX)));
    presence.check_in(agent.clone(), context.now(), position, progress);
    // An agent with a longer list is taken to execute anything, and its preflight tells.
    let executes =
        executes.filter(|it| it.kinds.iter().map(String::len).sum::<usize>() <= KINDS_BYTES_MAX);
    let kinds = executes.map(|it| it.kinds.into_iter().collect());
    presence.set_kinds(&agent, kinds);
    Ok(())
}

/// The most bytes that are kept of an agent's list of kinds and actions.
const KINDS_BYTES_MAX: usize = 8_192;

/// Makes an agent's report safe to show. A time that is out of range becomes unknown: refusing the
/// check-in would make a live agent look silent.
fn bounded(status: BackupStatus) -> BackupStatus {
    let fits = |seconds, nanos| {
        (0..=SECONDS_MAX).contains(&seconds) && (0..1_000_000_000).contains(&nanos)
    };
    let time = |time: Option<Timestamp>| time.filter(|it| fits(it.seconds, it.nanos));
    let restorable = status.restorable.parse::<Digest>().ok();
    BackupStatus {
        every: status.every.filter(|it| fits(it.seconds, it.nanos)),
        last_verified: time(status.last_verified),
        problem: notify::clip(&status.problem, PROBLEM_BYTES_MAX),
        problem_since: time(status.problem_since),
        restorable: restorable.map(|digest| digest.to_string()).unwrap_or_default(),
        restorable_taken: time(status.restorable_taken).filter(|_| restorable.is_some()),
    }
}

fn too_many(caller: &Identity) -> Status {
    counter!("quorate_calls_limited_total", "reason" => "CALLER_LIMITED").increment(1);
    let what = format!("{caller} holds {STREAMS_MAX} streams of check-ins already");
    Problem::new(ErrorCode::CallerLimited, what)
        .with("limit", STREAMS_MAX)
        .retry_after(Duration::from_secs(1))
        .into()
}

//! The steps of a declaration on a copy of the data, in a sandbox.
//!
//! The sandbox stands for the stop, the copy and the silence, and needs no permission. Its owner starts the
//! member between [`before`] and [`after`], which run in different processes. So only the position passes for a
//! witness. A promotion is rehearsed in the same way.

use std::time::Duration;

use quorate_attest::reading::Reading;
use quorate_member::primitive::Action;
use quorate_member::primitive::alone::{AloneSettings, Attempt, Depth, Flaw, StartAlone};
use quorate_member::service::readiness::{POLL, until_up};
use quorate_platform::wait::Wait;
use serde::{Deserialize, Serialize};

use super::survivor::is_up;
use super::verdict::compare;

/// The pause between two measurements.
const AGAIN: Duration = Duration::from_millis(500);

/// What the copy held before its start.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Kept {
    position: Option<u64>,
    /// Whether the start leaves positions out.
    skips: bool,
}

/// Reads the copy, and prepares it for its start.
pub(crate) async fn before(
    system: &dyn StartAlone,
    action: Action,
    within: Duration,
) -> Result<Kept, String> {
    let mut attempt = Attempt { is_rehearsal: true, ..Attempt::new(action) };
    system.stage(&mut attempt, within).await?;
    system.before(&mut attempt).await?;
    Ok(Kept { position: attempt.kept.position, skips: attempt.skipped.is_some() })
}

/// Runs the remaining steps, and waits until the member serves the data that was `kept`. Returns its position,
/// without the positions that it has left out.
pub(crate) async fn after(
    (system, settings): (&dyn StartAlone, &AloneSettings),
    action: Action,
    (kept, counts_anew): (Kept, bool),
    within: Duration,
) -> Result<u64, String> {
    let mut attempt =
        Attempt { is_rehearsal: true, kept: Reading::at(kept.position), ..Attempt::new(action) };
    let (time, limit) =
        settings.start_timeout.map_or((within, "action.verify_ms"), |it| (it, "start_timeout"));
    let is_up = || is_up(system, settings.probe.as_ref(), &attempt);
    until_up(None, is_up, Wait::at_most(time, POLL), limit).await?;
    system.after(&mut attempt, within).await?;
    let wait = Wait::at_most(within, AGAIN);
    let served = wait.retry(|| served(system, &attempt, counts_anew, within)).await;
    let position = served.and_then(|it| it).map_err(|flaw| flaw.to_string())?;
    Ok(kept.position.filter(|_| kept.skips).unwrap_or(position))
}

/// Measures the member as the verdict does. The outer error may pass; the inner one is final.
async fn served(
    system: &dyn StartAlone,
    attempt: &Attempt,
    counts_anew: bool,
    within: Duration,
) -> Result<Result<u64, Flaw>, Flaw> {
    let seen = system.observe(attempt, Depth::Status, within).await;
    seen.flaw.clone().map_or(Ok(()), Err)?;
    let missing = || Flaw::Unknown("the running member's reading has no position".to_owned());
    let position = seen.data.as_ref().and_then(|it| it.position).ok_or_else(missing)?;
    if let Err(lost) = compare(attempt.kept.position.unwrap_or(0), position, counts_anew) {
        return Ok(Err(lost));
    }
    match system.observe(attempt, Depth::Write, within).await.flaw {
        None => Ok(Ok(position)),
        Some(flaw @ (Flaw::Unfit(_) | Flaw::Lost(_))) => Ok(Err(flaw)),
        Some(flaw @ (Flaw::Silent(_) | Flaw::Unknown(_))) => Err(flaw),
    }
}

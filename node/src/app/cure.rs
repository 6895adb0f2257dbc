//! Finds the command that cures a cause, in this host's own files.
//!
//! Other hosts learn only the cause's name, so no agent or coordinator chooses what an operator runs.
//! The member is examined again here, because a wrong name must not run a cure that it does not need.
//!
//! A signed command in the agent's report would be simpler. But a signature only shows which host wrote the
//! command, and one compromised host could then have an operator run anything.

use std::time::Duration;

use quorate_attest::reading::health::Trouble;
use quorate_member::host::patience;
use quorate_member::primitive::{MemberReader, Symptom};

use crate::action::Permits;
use crate::config::Config;

/// The time limit of one question to the member's reader.
const ASK: Duration = Duration::from_secs(20);

/// The result of [`find_cure`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Cure {
    /// The shell command that cures the cause.
    Command(String),
    /// The member has the cause, whose cure is this instruction to a person.
    ByHand(String),
    /// The member was read, and does not have the cause.
    NotNeeded,
}

/// Examines this host's member for `cause`, and returns its cure. It needs no running agent.
///
/// # Errors
/// The member does not show that cause, and cannot be read.
pub async fn find_cure(config: &Config, cause: &str) -> Result<Cure, String> {
    let adapters = config.adapters(&Permits::default()).map_err(|why| why.to_string())?;
    let reader = adapters.reader().ok_or("its system gives no readings")?;
    let found = patience::timeout(ASK * 4, Box::pin(examine(reader, cause))).await;
    Ok(match found.map_err(|_| "it does not answer")?? {
        Some(Trouble { command: Some(command), .. }) => Cure::Command(command),
        Some(trouble) => Cure::ByHand(trouble.cure),
        None => Cure::NotNeeded,
    })
}

/// Asks the questions of the agent's own search, until one names `cause`.
async fn examine(reader: &dyn MemberReader, cause: &str) -> Result<Option<Trouble>, String> {
    let named = |found: Option<Trouble>| found.filter(|trouble| trouble.cause.as_str() == cause);
    let read = reader.read_running(ASK).await.map(|reading| reading.trouble.map(|it| *it));
    let mut found = named(read.clone().ok().flatten());
    if found.is_none() {
        found = named(reader.diagnose(Symptom::Unwell, ASK).await);
    }
    if found.is_none() && read.is_err() {
        found = named(reader.diagnose(Symptom::Stopped, ASK).await);
    }
    if found.is_none() && read.is_err() {
        found = named(reader.diagnose(Symptom::FailedStart, ASK).await);
    }
    if found.is_some() { Ok(found) } else { read.map(|_| None) }
}

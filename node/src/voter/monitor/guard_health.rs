//! Tracks whether this agent can record a vote, so that operators learn of a failure before an incident.

use std::time::Duration;

use quorate_attest::agent_statement::Fact;
use tokio::sync::mpsc;

use super::{CallResult, CallState, beside};
use crate::voter::vote::{Abstention, Guard};

/// The interval between two checks of the vote guard.
pub(super) const INTERVAL: Duration = Duration::from_secs(15);

/// The result of the last check or vote.
#[derive(Debug, Default)]
pub(super) struct GuardHealth {
    failure: Option<String>,
    checking: CallState,
}

impl GuardHealth {
    /// Starts a check. If the previous one has not returned, the disk or the lock hangs.
    pub(super) fn check(&mut self, guard: &Guard, tell: &mpsc::Sender<CallResult>) {
        if self.checking == CallState::Yes {
            self.note(Err("the vote guard's disk or lock does not answer".to_owned()));
            return;
        }
        self.checking = CallState::Yes;
        let (guard, tell) = (guard.clone(), tell.clone());
        beside(async move {
            let check = move || guard.check().map(drop).map_err(|why| why.to_string());
            let checked = quorate_platform::blocking::run(check).await;
            let result = checked.unwrap_or_else(|why| Err(why.to_string()));
            let _stopped = tell.send(CallResult::GuardChecked(result)).await;
        });
    }

    pub(super) fn checked(&mut self, result: Result<(), String>) {
        self.checking = CallState::No;
        self.note(result);
    }

    /// Takes the result of a check or a vote, and logs a change.
    pub(super) fn note(&mut self, result: Result<(), String>) {
        let failure = result.err();
        match &failure {
            _ if failure == self.failure => {}
            Some(why) => tracing::error!(%why, "cannot record votes; retrying"),
            None => tracing::info!("votes can be recorded again"),
        }
        self.failure = failure;
    }

    /// Returns the fact that makes the coordinators raise an alarm.
    pub(super) fn fact(&self) -> Option<Fact> {
        Abstention::unable(self.failure.as_ref()?)
    }
}

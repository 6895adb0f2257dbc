//! `[read] session`: a client that is costly to start stays for many readings.

use std::sync::Arc;
use std::time::Duration;

use quorate_member::host::program::{CallFailed, Session};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::adapter::FileAdapter;

/// The time between two starts. Only a new connection shows that the agent can still log in.
const LIFETIME: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
struct State {
    began: Option<Instant>,
    session: Option<Session>,
}

impl State {
    fn has_expired(&self) -> bool {
        self.began.is_none_or(|began| began.elapsed() >= LIFETIME)
    }
}

/// The client that is kept. Clones share it.
#[derive(Debug, Clone, Default)]
pub(super) struct KeptClient(Arc<Mutex<State>>);

impl FileAdapter {
    /// Returns the lines of a new reading, or `None` if `running` must give them.
    pub(super) async fn ask_session(&self, deadline: Duration) -> Result<Option<String>, String> {
        let Ok(mut state) = self.client.0.try_lock() else { return Ok(None) };
        // If the caller leaves, the session ends, so that no late answer passes for a new one.
        let Some(mut session) = state.session.take().filter(|_| !state.has_expired()) else {
            return Ok(None);
        };
        match session.ask(deadline).await {
            Ok(printed) => {
                state.session = Some(session);
                Ok(printed)
            }
            Err(why @ CallFailed::Deadline { .. }) => Err(format!("[read] session: {why}")),
            Err(why) => {
                tracing::info!(%why, "[read] running stands in for [read] session");
                Ok(None)
            }
        }
    }

    /// Starts the next session of a running agent, if one is due.
    pub(super) fn renew_session(&self) {
        if let Some(script) = &self.here.file.read.session
            && self.agent.remembered().is_some()
            && let Ok(mut state) = self.client.0.try_lock()
            && state.has_expired()
        {
            let session = Session::start(&self.here.program(script, &self.values())).ok();
            *state = State { began: Some(Instant::now()), session };
        }
    }
}

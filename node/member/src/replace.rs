//! Replaces the current run of a service by another, in the way of its manager.
//!
//! Nothing here decides whether to do so, or whether it has helped.

use std::time::Duration;

use tokio::time::Instant;

use super::service::{Manager, Service};
use super::systemd_bus::BusFailed;
use crate::host::supervisor::KILL_GRACE_MS;
use crate::host::{Running, Supervisor, SupervisorError};
use crate::service::Halted;

/// The time that a hung member gets to shut down. Its unit might wait for many minutes.
const HUNG_GRACE: Duration = Duration::from_secs(10);

/// The result of a request for another run, with its description.
#[derive(Debug)]
pub enum Replacement {
    /// The old run has ended, and another was started.
    Done(String),
    /// The manager has accepted the request, and may still drop it.
    Queued(String),
    /// Nothing was started, and nothing will be.
    Failed(String),
    /// It may yet take effect.
    Unknown(String),
}

impl Service {
    /// Stops the service if it runs, and starts it. The grace of the stop leaves time for the rest within
    /// `limit`. A unit is killed only while it `is_hung`; otherwise its own stop timeout applies.
    pub async fn replace(
        &self,
        limit: Duration,
        is_hung: &(dyn Fn() -> bool + Sync),
    ) -> Replacement {
        match &self.manager {
            Manager::Process(supervisor) => match self.replace_process(supervisor, limit).await {
                Ok(running) => Replacement::Done(format!("started {}", running.text())),
                Err(why @ (SupervisorError::NoCommand | SupervisorError::Start { .. })) => {
                    Replacement::Failed(why.to_string())
                }
                Err(why) => Replacement::Unknown(why.to_string()),
            },
            Manager::Unit(unit) => match unit.restart(HUNG_GRACE.min(limit / 2), is_hung).await {
                Ok(job) => Replacement::Queued(format!("systemd queued the job {}", job.as_str())),
                Err(BusFailed::Refused(why)) => Replacement::Failed(why),
                Err(BusFailed::Silent(why)) => Replacement::Unknown(why),
            },
            // A request that has reached the manager may take effect whatever its command answers.
            Manager::Commands(_) => {
                let restart = async {
                    self.stop_within(limit / 2).await?;
                    self.start().await
                };
                let done = |()| Replacement::Done("stopped and started".to_owned());
                restart.await.map_or_else(Replacement::Unknown, done)
            }
        }
    }

    async fn replace_process(
        &self,
        supervisor: &Supervisor,
        limit: Duration,
    ) -> Result<Running, SupervisorError> {
        let grace = limit.saturating_sub(Duration::from_millis(KILL_GRACE_MS)).max(limit / 2);
        let begin = Instant::now();
        if let Some(running) = supervisor.find() {
            supervisor.stop_for_restart(running, grace).await?;
        }
        // A container that outlived its client would keep the new one from starting.
        let (rest, ended) = (grace.saturating_sub(begin.elapsed()), async { Halted::Stopped });
        if let Halted::Runs(why) = Box::pin(self.remains.stop(rest, ended)).await {
            tracing::warn!(why, "the member may not have stopped");
        }
        supervisor.start().await
    }
}

impl Manager {
    /// Returns the service's process, if this agent is its manager.
    pub fn own_process(&self) -> Option<Running> {
        let Self::Process(supervisor) = self else { return None };
        supervisor.find()
    }

    /// Kills what an interrupted [replacement](Service::replace) has started, so that nothing of it goes
    /// on by itself, and says so. The process that ran `before` is not the replacement's.
    pub async fn kill_successor(&self, before: Option<Running>) -> Option<String> {
        let Self::Process(supervisor) = self else { return None };
        let running = supervisor.find().filter(|found| Some(*found) != before)?;
        let killed = |()| "what it had started was killed".to_owned();
        Some(supervisor.kill(running).await.map_or_else(|why| why.to_string(), killed))
    }
}

//! Decides whether the member has stopped, for every caller that stops it (*dead-stays-dead*).
//!
//! The process that the agent or systemd started may be only a wrapper. So the member has stopped when,
//! besides, its container has ended, its addresses are closed, and nothing locks its data.

use std::path::PathBuf;
use std::time::Duration;

use quorate_attest::mutant;
use quorate_platform::wait::Wait;
use tokio::time::Instant;

use super::container::Engine;
use super::service::Manager;
use crate::host::launch::Container;
use crate::host::locks::locked_file;
use crate::host::simulated;
use crate::host::supervisor::stray;
use crate::probe::{Presence, Probe};
use crate::service::Halted;

/// The time limit of one look at the member's addresses.
const LOOK: Duration = Duration::from_secs(1);
/// How long a member may outlast its wrapper. With clients attached, etcd takes seven seconds.
const LINGER: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(100);

/// What may be left of a member when the process that was started has ended.
#[derive(Debug, Clone, Default)]
pub struct Remains {
    /// The member's manager, if this agent has one.
    pub manager: Option<Manager>,
    /// The probe of the member's addresses.
    pub probe: Option<Probe>,
    /// The member's data directory, if it is known.
    pub directory: Option<PathBuf>,
}

/// The result of a look for the remains.
enum RemainsStatus {
    Runs(String),
    /// Its container's engine does not answer.
    Unknown(String),
    /// No sign of life. If `is_closed`, every address has refused a connection.
    Nothing {
        is_closed: bool,
    },
}

impl Remains {
    /// Ends the processes by `end_processes`, and the container within the rest of `grace`. The result is
    /// [`Halted::Stopped`] only if nothing remains, and this agent saw the end or the addresses confirm it.
    pub async fn stop(
        &self,
        grace: Duration,
        end_processes: impl Future<Output = Halted>,
    ) -> Halted {
        let begin = Instant::now();
        // The processes go first, because their manager might restart the container.
        let mut halted = end_processes.await;
        if matches!(halted, Halted::Runs(_)) || mutant::is("wrapper-exit-is-a-stop") {
            return halted;
        }
        let engine = self.engine().await;
        if let Some(engine) = &engine
            && engine.runs().await == Ok(true)
        {
            let grace = self.manager.as_ref().map_or(grace, |it| it.grace().min(grace));
            if let Err(why) = engine.stop(grace.saturating_sub(begin.elapsed())).await {
                tracing::warn!(why, "cannot stop the member's container");
            }
            halted = Halted::Stopped;
        }
        let is_unnamed = engine.is_none() && self.container().await.is_some();
        // Only a member that has just been stopped may still be on its way out. Any other is looked for once.
        let wait =
            Wait::at_most(if halted == Halted::Stopped { LINGER } else { Duration::ZERO }, POLL);
        loop {
            match (self.look(engine.as_ref()).await, &halted) {
                (RemainsStatus::Runs(_) | RemainsStatus::Unknown(_), _) if wait.again().await => {}
                (RemainsStatus::Runs(why), Halted::Unknown(cause)) => {
                    return Halted::Runs(format!("{cause}, and {why}"));
                }
                (RemainsStatus::Runs(why) | RemainsStatus::Unknown(why), _) => {
                    return Halted::Runs(why);
                }
                (RemainsStatus::Nothing { is_closed: true }, Halted::Ended(_)) => {
                    return Halted::Stopped;
                }
                (RemainsStatus::Nothing { is_closed: false }, Halted::Stopped) if is_unnamed => {
                    let why = "its container has no name, and no address confirms the stop; put \
                               `--name NAME` after `run` in its start command";
                    return Halted::Runs(why.to_owned());
                }
                (RemainsStatus::Nothing { .. }, _) => return halted,
            }
        }
    }

    /// Stops a member that was started past its manager. Returns `None` if there is no such process.
    /// `of_system` gives the member's data directories if the gate has none, as on PostgreSQL.
    pub async fn stop_stray(
        &self,
        of_system: impl Future<Output = Vec<PathBuf>>,
    ) -> Option<Halted> {
        let (probe, grace) = (self.probe.as_ref()?, self.manager.as_ref()?.grace());
        if probe.presence(LOOK).await != Presence::Somebody {
            return None;
        }
        if let Some(machine) = simulated::machine() {
            return machine.end_listener(probe.authorities().next()?).then_some(Halted::Stopped);
        }
        let directories = match &self.directory {
            Some(directory) => vec![directory.clone()],
            None => of_system.await,
        };
        let addresses = Vec::from_iter(probe.authorities());
        let found = directories.iter().find_map(|data| stray::find(&addresses, data))?;
        tracing::warn!(pid = found.pid, "the member was started past its closed gate; stopping it");
        let stopped = stray::stop(found, grace).await;
        Some(stopped.map_or_else(|why| Halted::Runs(why.to_string()), |()| Halted::Stopped))
    }

    /// Checks, without any effect, that nothing remains. Returns whether the addresses confirm that.
    pub async fn check(&self) -> Result<bool, String> {
        match self.look(self.engine().await.as_ref()).await {
            RemainsStatus::Runs(why) | RemainsStatus::Unknown(why) => Err(why),
            RemainsStatus::Nothing { is_closed } => Ok(is_closed),
        }
    }

    /// Checks, without any effect, that the member's container could be stopped, if it has one.
    pub async fn can_stop(&self) -> Result<(), String> {
        let Some(container) = self.container().await else { return Ok(()) };
        let unnamed = "the member's container has no name, so this agent cannot stop it; put \
                       `--name NAME` after `run` in its start command, and start it again";
        Engine::of(container).ok_or(unnamed)?.runs().await.map(drop)
    }

    async fn container(&self) -> Option<Container> {
        // Configured commands stop the member whatever runs it.
        let manager = self.manager.as_ref().filter(|it| !matches!(it, Manager::Commands(_)))?;
        manager.command().await.ok()?.container()
    }

    async fn engine(&self) -> Option<Engine> {
        Engine::of(self.container().await?)
    }

    async fn look(&self, engine: Option<&Engine>) -> RemainsStatus {
        if let Some(engine) = engine {
            match engine.runs().await {
                Ok(false) => {}
                Ok(true) => {
                    return RemainsStatus::Runs(format!(
                        "its container {} still runs",
                        engine.name
                    ));
                }
                Err(why) => return RemainsStatus::Unknown(why),
            }
        }
        let presence = match &self.probe {
            Some(probe) => probe.presence(LOOK).await,
            None => Presence::Unknown,
        };
        if presence == Presence::Somebody {
            let why = "its address still accepts connections; stop the process that listens there";
            return RemainsStatus::Runs(why.to_owned());
        }
        if let Some(directory) = self.directory.clone() {
            match quorate_platform::blocking::run(move || locked_file(&directory)).await {
                Ok(None) => {}
                Ok(Some(file)) => {
                    let file = file.display();
                    return RemainsStatus::Runs(format!(
                        "a process still locks {file}; stop that process"
                    ));
                }
                Err(why) => return RemainsStatus::Unknown(why.to_string()),
            }
        }
        RemainsStatus::Nothing { is_closed: presence == Presence::Nobody }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_member_that_still_runs_is_reported_with_the_cause_of_the_failed_stop() {
        let member = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let probe = format!("tcp://{}", member.local_addr().unwrap()).parse().unwrap();
        let remains = Remains { probe: Some(probe), ..Remains::default() };
        let failed = async { Halted::Unknown("the manager does not answer".to_owned()) };
        let halted = remains.stop(Duration::ZERO, failed).await;
        let expected = "the manager does not answer, and its address still accepts connections";
        assert!(matches!(&halted, Halted::Runs(why) if why.starts_with(expected)), "{halted:?}");
    }
}

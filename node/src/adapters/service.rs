//! The member as a service that an adapter stops and starts: the agent's process, or a systemd unit.

use std::time::Duration;

use super::registry::{Site, Table};
use super::systemd::member_unit;
use super::systemd_unit::MemberUnit;
use crate::host::Supervisor;
use crate::host::launch::Launch;

/// The manager of the member beside this agent.
#[derive(Debug, Clone)]
pub(super) enum Service {
    /// `[member_process]`.
    Process(Box<Supervisor>),
    /// `[adapter.systemd] unit`.
    Unit(MemberUnit),
}

impl Service {
    /// Returns the manager that the configuration around `table` names, if any.
    pub(super) fn of(site: &Site<'_>, table: &Table) -> Option<Self> {
        let Some(process) = site.process else { return member_unit(table).map(Self::Unit) };
        let member = format!("{}/{}", site.cluster, site.member);
        Some(Self::Process(Box::new(Supervisor::new(process.clone(), &member))))
    }

    /// Returns the id of the member's process, if one runs.
    pub(super) async fn running(&self) -> Result<Option<u32>, String> {
        match self {
            Self::Process(supervisor) => Ok(supervisor.find().map(|it| it.pid.unsigned_abs())),
            Self::Unit(unit) => Ok(Some(unit.state().await?.pid).filter(|pid| *pid != 0)),
        }
    }

    /// Returns false only if the member is known not to run and no start is queued.
    pub(super) async fn is_starting_or_running(&self) -> bool {
        match self {
            Self::Process(supervisor) => supervisor.find().is_some(),
            Self::Unit(unit) => !unit.state().await.is_ok_and(|state| state.is_at_rest()),
        }
    }

    /// Starts the member. It may not serve yet when this returns.
    pub(super) async fn start(&self) -> Result<(), String> {
        match self {
            Self::Process(supervisor) => {
                supervisor.start().await.map(drop).map_err(|error| error.to_string())
            }
            Self::Unit(unit) => unit.start().await,
        }
    }

    /// Stops the member, if it runs, and waits until it has ended.
    pub(super) async fn stop(&self) -> Result<(), String> {
        self.stop_within(Duration::MAX).await
    }

    /// Stops the member without waiting for an orderly shutdown.
    pub(super) async fn kill(&self) -> Result<(), String> {
        self.stop_within(Duration::ZERO).await
    }

    /// Stops the member, and kills it after `grace` or its configured grace, whichever is shorter.
    pub(super) async fn stop_within(&self, grace: Duration) -> Result<(), String> {
        match self {
            Self::Process(supervisor) => match supervisor.find() {
                Some(running) => {
                    supervisor.stop_within(running, grace).await.map_err(|error| error.to_string())
                }
                None => Ok(()),
            },
            Self::Unit(unit) => unit.stop(grace).await,
        }
    }

    /// Returns the complete start command, the gate included.
    pub(super) async fn command(&self) -> Result<Launch, String> {
        match self {
            Self::Process(supervisor) => {
                let config = supervisor.config();
                let added = config.environment.iter().map(|(name, it)| (name.into(), it.into()));
                let environment = std::env::vars_os().chain(added);
                Ok(Launch::new(&config.command, environment, config.directory.clone()))
            }
            Self::Unit(unit) => unit.command().await,
        }
    }

    /// Returns the member's own command: the part behind the gate, if there is one.
    pub(super) async fn launch(&self) -> Result<Launch, String> {
        let command = self.command().await?;
        Ok(command.behind_gate().unwrap_or(command))
    }

    /// Names the setting that holds the start command, for messages.
    pub(super) fn command_setting(&self) -> String {
        match self {
            Self::Process(_) => "[member_process] command".to_owned(),
            Self::Unit(unit) => format!("ExecStart= of {}", unit.name),
        }
    }
}

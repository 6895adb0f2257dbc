//! What a service manager says of its service at one moment, in terms that all managers share.
//!
//! A *run* lasts from one start of the service to its end. Its id differs from that of every other run,
//! so it tells a service that was restarted from one that has stayed up, also across a crash of the agent.

use std::fmt;

use tokio::time::Instant;

use super::service::Manager;
use super::service_commands::RunState;
use super::systemd_bus::State;
use crate::host::{Running, procfs};

/// The id of every run for which `[adapter.service] running` prints nothing.
pub const UNNAMED: &str = "unnamed";

/// The answer of a manager.
#[derive(Debug, Clone)]
pub enum Status {
    /// That of the agent's own supervisor.
    Process {
        /// The member's process, if it runs.
        running: Option<Running>,
        /// Whether the last start command still runs or has succeeded.
        is_launched: bool,
    },
    /// That of systemd.
    Unit(State),
    /// That of the configured commands.
    Commands {
        /// The state that they report.
        state: RunState,
        /// When the agent first saw that state.
        since: Instant,
    },
}

impl Manager {
    /// Asks for the status. An error means that it is unknown.
    pub async fn status(&self) -> Result<Status, String> {
        Ok(match self {
            Self::Process(supervisor) => Status::Process {
                running: supervisor.find(),
                is_launched: supervisor.start_has_not_failed(),
            },
            Self::Unit(unit) => Status::Unit(unit.state().await?),
            Self::Commands(commands) => Status::Commands {
                state: commands.state().await?,
                since: commands.unchanged_since().unwrap_or_else(Instant::now),
            },
        })
    }
}

impl Status {
    /// Returns the id of the current run. A unit has one only while it is active, but then also without
    /// a process, as a oneshot unit that stands for others.
    pub fn run(&self) -> Option<String> {
        match self {
            Self::Process { running, .. } => running.map(Running::text),
            Self::Unit(state) => (state.active == "active").then(|| state.started.to_string()),
            Self::Commands { state: RunState::Running(name), .. } => {
                Some(if name.is_empty() { UNNAMED } else { name }.to_owned())
            }
            Self::Commands { .. } => None,
        }
    }

    /// Returns the main process, if the manager names one.
    pub fn pid(&self) -> Option<i32> {
        match self {
            Self::Process { running, .. } => running.map(|it| it.pid),
            Self::Unit(state) => i32::try_from(state.pid).ok().filter(|pid| *pid != 0),
            Self::Commands { .. } => None,
        }
    }

    /// Returns whether a signal or a debugger has stopped the main process.
    pub fn is_paused(&self) -> bool {
        self.pid().and_then(procfs::stat).is_some_and(|it| it.is_paused)
    }

    /// Returns whether the manager is still carrying out a stop or a start.
    pub fn is_changing(&self) -> bool {
        matches!(self, Self::Unit(state) if state.is_changing())
    }

    /// Returns whether the manager has nothing that could answer a probe.
    pub fn is_empty(&self) -> bool {
        self.run().is_none() && self.pid().is_none() && !self.is_changing()
    }

    /// Returns whether another run may yet appear without a further request.
    pub fn may_change(&self) -> bool {
        match self {
            Self::Process { running, is_launched } => running.is_none() && *is_launched,
            Self::Unit(_) | Self::Commands { .. } => true,
        }
    }

    /// Returns whether the run that has just ended may have been a start command that forked a daemon.
    pub fn may_have_forked(&self) -> bool {
        matches!(self, Self::Process { is_launched: true, .. })
    }
}

/// Completes "it is …".
impl fmt::Display for Status {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self, self.run()) {
            (Self::Unit(state), _) => state.fmt(out),
            (Self::Process { running: Some(it), .. }, _) => write!(out, "process {}", it.pid),
            (Self::Commands { state: RunState::Pending, .. }, _) => out.write_str("due to start"),
            (_, Some(run)) => write!(out, "the run {run}"),
            (_, None) => out.write_str("not running"),
        }
    }
}

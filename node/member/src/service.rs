//! The member as a service that an adapter stops and starts: the agent's process, a systemd unit,
//! or whatever the configured commands control.
//!
//! Every action, and the gate's stopper, reaches the member through one [`Manager`]. It knows no log, order
//! or verdict. Its answers are in [`super::status`], and the proof of a stop is in [`super::stop_check`].
//!
//! * A process, a unit and configured commands give the same answers, so a procedure is written once for all three.
//! * A stop is checked beyond the manager's word. The manager knows only the process that it has started, which may
//!   be a wrapper, and nothing of a member that somebody has started by hand.
//! * A state that cannot be read is not "stopped". A survivor may start on this agent's signed stop, and would then
//!   be a second writer (*one-writer*).
//! * A start only asks. The caller measures whether the member comes up, because its gate may still refuse.

pub mod readiness;

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::time::Duration;

use futures::future::BoxFuture;

use super::service_commands::{MemberCommands, RunState, TABLE};
use super::stop_check::Remains;
use super::systemd_unit::{MemberUnit, STOP, unit_in};
use crate::host::last_run::{Ending, LastRun};
use crate::host::launch::Launch;
use crate::host::program::Program;
use crate::host::{Found, Supervisor, procfs};
use crate::site::Site;

/// The settings that give the agent a manager of its member, for messages.
pub const MANAGERS: &str = "[member_process], [adapter.systemd] unit or [adapter.service]";

/// The time that a container gets to shut down after its unit has stopped; Docker's default.
const UNIT_GRACE: Duration = Duration::from_secs(10);

/// The result of stopping the member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Halted {
    /// This agent saw it run and end.
    Stopped,
    /// Its pid file or unit shows it as ended, but this agent did not see it end. Another instance
    /// may be running.
    Ended(String),
    /// It is still running, for this reason.
    Runs(String),
    /// Its state is unknown, so it must not be reported as stopped.
    Unknown(String),
}

/// The manager of the member beside this agent.
#[derive(Debug, Clone)]
pub enum Manager {
    /// `[member_process]`.
    Process(Box<Supervisor>),
    /// `[adapter.systemd] unit`.
    Unit(MemberUnit),
    /// `[adapter.service]`.
    Commands(Box<MemberCommands>),
}

/// A running member.
#[derive(Debug, Clone)]
pub enum Run {
    /// A process, by its id.
    Process(u32),
    /// As `[adapter.service] running` names it.
    Named(String),
}

impl Run {
    /// Returns the id of its main process, if that is known.
    pub const fn pid(&self) -> Option<u32> {
        match self {
            Self::Process(pid) => Some(*pid),
            Self::Named(_) => None,
        }
    }

    /// Returns whether it is known to work in `directory`, or to have one of its files open.
    pub fn uses(&self, directory: &Path) -> bool {
        let pid = self.pid().and_then(|pid| i32::try_from(pid).ok());
        pid.is_some_and(|pid| procfs::uses(pid, directory))
    }

    /// Returns whether it is known to be a gate that has not opened yet.
    pub fn is_at_gate(&self) -> bool {
        let process = self.pid().and_then(|pid| procfs::alive(i32::try_from(pid).ok()?));
        process.is_some_and(procfs::Running::is_at_gate)
    }
}

impl fmt::Display for Run {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Process(pid) => write!(out, "process {pid}"),
            Self::Named(name) if name.is_empty() => out.write_str("a service"),
            Self::Named(name) => out.write_str(name),
        }
    }
}

impl Manager {
    /// Returns the complete start command, the gate included. It has no program if it is unknown.
    pub fn command(&self) -> BoxFuture<'_, Result<Launch, String>> {
        Box::pin(async move {
            match self {
                Self::Process(supervisor) => {
                    let config = supervisor.config();
                    let added =
                        config.environment.iter().map(|(name, it)| (name.into(), it.into()));
                    let environment = std::env::vars_os().chain(added);
                    Ok(Launch::new(&config.command, environment, config.directory.clone()))
                }
                Self::Unit(unit) => unit.command().await,
                Self::Commands(commands) => commands.command().await,
            }
        })
    }

    /// Returns the time that the member gets to shut down in order.
    pub fn grace(&self) -> Duration {
        match self {
            Self::Process(supervisor) => Duration::from_millis(supervisor.config().stop_grace_ms),
            Self::Unit(_) => UNIT_GRACE,
            Self::Commands(commands) => commands.grace,
        }
    }

    /// Returns the pause between two requests for its status. Commands cost more than a look at `/proc`.
    pub const fn pause(&self) -> Duration {
        match self {
            Self::Process(_) | Self::Unit(_) => Duration::from_millis(100),
            Self::Commands(_) => Duration::from_secs(1),
        }
    }

    /// Says what to do about a member that answers although this manager does not run it.
    pub fn stray_advice(&self) -> String {
        match self {
            Self::Process(supervisor) => {
                let file = supervisor.config().pid_file.display();
                format!("write the id of the member's process to {file}")
            }
            Self::Unit(unit) => format!("stop what answers, because {} does not run it", unit.name),
            Self::Commands(_) => format!("correct [adapter.{TABLE}] running, or stop what answers"),
        }
    }

    /// Ends the member's processes, and does nothing if there are none. Another program gets about `limit`
    /// for that. The result is [`Halted::Stopped`] only if the member was seen to run and to end.
    pub fn halt(&self, limit: Duration) -> BoxFuture<'_, Halted> {
        match self {
            // It may save its data as it stops, so it gets all of `stop_grace_ms`.
            Self::Process(supervisor) => Box::pin(halt_process(supervisor, Duration::MAX)),
            Self::Unit(unit) => Box::pin(unit.halt(limit)),
            Self::Commands(commands) => Box::pin(commands.halt(limit)),
        }
    }

    /// Like [`Self::halt`], but kills the member after `grace`.
    pub async fn halt_within(&self, grace: Duration, limit: Duration) -> Halted {
        match self {
            Self::Process(supervisor) => Box::pin(halt_process(supervisor, grace)).await,
            Self::Unit(unit) => Box::pin(unit.halt_within(grace, limit)).await,
            Self::Commands(commands) => Box::pin(commands.halt(grace.min(limit))).await,
        }
    }

    /// Ends the processes that it knows, for an action.
    async fn end_processes(&self, grace: Duration) -> Halted {
        match self {
            // Even a unit without a process passes a stop on to the units that are part of it.
            Self::Unit(unit) => unit.stop(grace, STOP).await.unwrap_or_else(Halted::Runs),
            Self::Process(supervisor) => Box::pin(halt_process(supervisor, grace)).await,
            Self::Commands(_) => self.halt(grace).await,
        }
    }
}

async fn halt_process(supervisor: &Supervisor, grace: Duration) -> Halted {
    let Found::Running(running) = supervisor.look() else {
        let file = supervisor.config().pid_file.display();
        return Halted::Ended(format!(
            "{file} names no running process, and this agent has not seen one end; a \
             `probe.address` that refuses connections would confirm the stop"
        ));
    };
    match supervisor.stop_within(running, grace).await {
        // That process has ended, but something else may have started another one meanwhile.
        Ok(()) if supervisor.find().is_none() => Halted::Stopped,
        Ok(()) => Halted::Runs("another process of the member is running".to_owned()),
        Err(failure) => Halted::Runs(failure.to_string()),
    }
}

/// The member beside this agent.
#[derive(Debug, Clone)]
pub struct Service {
    /// The manager that starts and stops the member.
    pub manager: Manager,
    /// The signs by which a stop is confirmed.
    pub remains: Remains,
}

impl Remains {
    /// Returns those of the member of `site`. `tables` are the agent's `[adapter]` tables.
    pub fn of(site: &Site<'_>, tables: &BTreeMap<String, toml::Value>) -> Self {
        let process = site.supervisor().map(|it| Manager::Process(Box::new(it)));
        let unit = || {
            let agent_dir = Some(site.data_dir.to_owned());
            Some(Manager::Unit(MemberUnit { agent_dir, ..unit_in(tables.get("systemd")?)? }))
        };
        let commands =
            || Some(Manager::Commands(Box::new(MemberCommands::of(site, tables.get(TABLE)?)?)));
        let manager = process.or_else(unit).or_else(commands);
        Self { manager, probe: site.probe.own.clone(), directory: site.gate.directory.clone() }
    }

    /// Returns those of a process of which only the command is known.
    pub fn of_process(supervisor: &Supervisor) -> Self {
        Self { manager: Some(Manager::Process(Box::new(supervisor.clone()))), ..Self::default() }
    }

    /// Returns the member as a service, if the agent knows its manager.
    pub fn service(&self) -> Option<Service> {
        Service::leaving(self.clone())
    }

    /// Returns whether the member is known to be stopped, by its manager or by its closed addresses.
    pub async fn is_member_stopped(&self) -> bool {
        match self.service() {
            Some(service) if service.is_starting_or_running().await => false,
            service => self.check().await.is_ok_and(|closed| closed || service.is_some()),
        }
    }

    /// Returns whether the member's process is a gate that has not opened yet.
    pub async fn is_member_at_gate(&self) -> bool {
        let Some(service) = self.service() else { return false };
        if matches!(service.manager, Manager::Commands(_)) {
            // Those commands name no process.
            return false;
        }
        service.running().await.ok().flatten().is_some_and(|run| run.is_at_gate())
    }

    /// Stops the member through its manager. Fails if anything of it remains.
    pub async fn stop_within(&self, grace: Duration) -> Result<(), String> {
        let manager = self.manager.as_ref().ok_or("this agent does not manage its member")?;
        match Box::pin(self.stop(grace, manager.end_processes(grace))).await {
            Halted::Stopped | Halted::Ended(_) => Ok(()),
            Halted::Runs(why) | Halted::Unknown(why) => {
                Err(format!("the member has not stopped: {why}"))
            }
        }
    }
}

impl Service {
    /// Returns the member of `remains`, if it has a manager.
    pub fn leaving(remains: Remains) -> Option<Self> {
        Some(Self { manager: remains.manager.clone()?, remains })
    }

    /// Returns a service of which only the manager is known.
    pub fn alone(manager: Manager) -> Self {
        Self { remains: Remains { manager: Some(manager.clone()), ..Remains::default() }, manager }
    }

    /// Returns the member's run, if it has a process. An error means that this is unknown.
    pub async fn running(&self) -> Result<Option<Run>, String> {
        Ok(match &self.manager {
            Manager::Process(it) => it.find().map(|it| Run::Process(it.pid.unsigned_abs())),
            Manager::Unit(it) => it.process().await?.map(Run::Process),
            Manager::Commands(it) => match it.state().await? {
                RunState::Running(name) => Some(Run::Named(name)),
                RunState::Pending | RunState::Stopped => None,
            },
        })
    }

    /// Returns false only if the member is known not to run and no start is queued.
    pub async fn is_starting_or_running(&self) -> bool {
        match &self.manager {
            Manager::Process(supervisor) => supervisor.find().is_some(),
            Manager::Unit(unit) => !unit.state().await.is_ok_and(|state| state.is_at_rest()),
            Manager::Commands(commands) => !commands.is_stopped().await,
        }
    }

    /// Returns whether its unit waits for a gate in `ExecCondition=` or `ExecStartPre=`.
    pub async fn waits_at_gate_condition(&self) -> bool {
        let Manager::Unit(unit) = &self.manager else { return false };
        let pid = unit.control_pid().await.ok().and_then(|pid| i32::try_from(pid).ok());
        pid.is_some_and(|pid| procfs::command_line(pid).get(1).is_some_and(|word| word == "gate"))
    }

    /// Returns the way in which the member has ended, as far as its manager and its `last` run tell.
    pub fn ending(&self, last: LastRun) -> BoxFuture<'_, Ending> {
        Box::pin(async move {
            match &self.manager {
                Manager::Process(supervisor) => {
                    if let Some(answered) = last.last_answer()
                        && supervisor.is_shutting_down(answered).await
                    {
                        return Ending::Stopped;
                    }
                    last.explain(supervisor.ending())
                }
                Manager::Unit(unit) => unit.ending(last.last_answer()).await,
                Manager::Commands(_) => Ending::Unknown,
            }
        })
    }

    /// Starts the member. It may not serve yet when this returns.
    pub fn start(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            match &self.manager {
                Manager::Process(supervisor) => {
                    supervisor.start().await.map(drop).map_err(|error| error.to_string())
                }
                Manager::Unit(unit) => unit.start().await,
                Manager::Commands(commands) => commands.start().await,
            }
        })
    }

    /// Stops the member, if it runs, and waits until nothing of it [remains](Remains).
    pub async fn stop(&self) -> Result<(), String> {
        self.stop_within(Duration::MAX).await
    }

    /// Stops the member without waiting for an orderly shutdown.
    pub async fn kill(&self) -> Result<(), String> {
        self.stop_within(Duration::ZERO).await
    }

    /// Stops the member, and kills it after `grace` or its configured grace, whichever is shorter.
    pub async fn stop_within(&self, grace: Duration) -> Result<(), String> {
        self.remains.stop_within(grace).await
    }

    /// Returns the complete start command, the gate included.
    pub async fn command(&self) -> Result<Launch, String> {
        self.manager.command().await
    }

    /// Returns the member's own command: the part behind the gate, if there is one.
    pub async fn launch(&self) -> Result<Launch, String> {
        let command = self.command().await?;
        Ok(command.behind_gate().unwrap_or(command))
    }

    /// Returns whether a process has passed the gate, or the manager does not tell.
    pub async fn may_run(&self) -> bool {
        !self.running().await.is_ok_and(|run| run.is_none_or(|run| run.is_at_gate()))
    }

    /// Returns whether something else starts the member, perhaps in a container. Its program then
    /// cannot be looked for on this host.
    pub fn is_started_elsewhere(&self) -> bool {
        matches!(self.manager, Manager::Commands(_))
    }

    /// Returns whether `launch` has a program that a start would find.
    pub fn finds_program(&self, launch: &Launch) -> bool {
        let is_elsewhere = self.is_started_elsewhere();
        launch.program().is_some_and(|program| is_elsewhere || launch.find(program).is_some())
    }

    /// Returns the command that runs a further program from the member's image, if there is one.
    pub fn inside(&self) -> Option<&Program> {
        match &self.manager {
            Manager::Commands(commands) => commands.inside.as_ref(),
            Manager::Process(_) | Manager::Unit(_) => None,
        }
    }

    /// Says how to put the member behind the gate.
    pub fn gate_advice(&self) -> String {
        let place = match &self.manager {
            Manager::Process(_) => self.command_setting(),
            Manager::Unit(_) => {
                format!("{}, as `sudo quorate up /etc/quorate/agent` does", self.command_setting())
            }
            Manager::Commands(_) => {
                "its container, manifest or service; after a `kubeadm upgrade` without --patches, \
                 apply the patch again"
                    .to_owned()
            }
        };
        format!("put `quorate gate --config FILE --` in front of the member's command in {place}")
    }

    /// Names the setting that holds the start command, for messages.
    pub fn command_setting(&self) -> String {
        match &self.manager {
            Manager::Process(_) => "[member_process] command".to_owned(),
            Manager::Unit(unit) => format!("ExecStart= of {}", unit.name),
            Manager::Commands(_) => format!("the command that [adapter.{TABLE}] command prints"),
        }
    }
}

//! A systemd unit: the member's own, or one that it depends on.
//!
//! systemd answers a start, a stop or a restart as soon as it has queued the job. So that answer proves nothing,
//! and every result is read from the unit's state. Units are looked up with `LoadUnit`, because systemd unloads a
//! stopped unit to which nothing refers, and `GetUnit` then fails.

use std::path::PathBuf;
use std::time::Duration;

use quorate_platform::blocking;
use quorate_platform::wait::Wait;
use tokio::time::Instant;
use zbus::{OwnedObjectPath, OwnedVariant};

use super::systemd_bus::{
    BusFailed, CALL, SERVICE, State, UNIT, call, connect, property, reset_failed, restart_reaches,
    send, within,
};
use super::unit_environment::{self, Variables};
use crate::host::last_run::Ending;
use crate::host::launch::Launch;
use crate::service::Halted;
use crate::unit_file::{expand, named_in, own_command};

const POLL: Duration = Duration::from_millis(100);
/// Longer than systemd's default `TimeoutStopSec=`.
pub const STOP: Duration = Duration::from_secs(100);
const SIGKILL: i32 = 9;

/// An entry of `ExecStart`: program, arguments, and the status of its last run.
type Exec = (String, Vec<String>, bool, u64, u64, u64, u64, u32, i32, i32);

/// A service unit, and the bus address of its manager.
#[derive(Debug, Clone)]
pub struct MemberUnit {
    /// The address of the bus.
    pub address: String,
    /// The unit's name.
    pub name: String,
    /// The directory with the record of the unit's variables.
    pub agent_dir: Option<PathBuf>,
}

/// Returns the address of the system bus.
pub fn system_bus() -> String {
    "unix:path=/run/dbus/system_bus_socket".into()
}

/// Returns the member's own unit from the table `[adapter.systemd]`. Its adapter reports mistakes.
pub(crate) fn unit_in(table: &toml::Value) -> Option<MemberUnit> {
    let text = |key: &str| table.get(key)?.as_str().map(str::to_owned);
    let address = text("address").unwrap_or_else(system_bus);
    Some(MemberUnit { name: text("unit")?, address, agent_dir: None })
}

/// The properties of a service that explain its last exit.
#[derive(Default)]
struct LastExit {
    result: Option<String>,
    restart: Option<String>,
    /// Whether `RestartPreventExitStatus=` lists the exit code.
    prevents_restart: bool,
}

impl LastExit {
    /// systemd keeps no record of a stop job, after which a unit is inactive, or failed by a timeout or by
    /// its exit code. So the run that answered was stopped, unless the unit shows a sign of a crash.
    fn ending(&self, state: &State, answered: Option<u64>) -> Ending {
        if !state.is_at_rest() {
            let has_stop_job = state.active == "deactivating" && state.job != 0;
            return if has_stop_job { Ending::Stopped } else { Ending::NotEnded };
        }
        let result = self.result.as_deref();
        if state.active == "inactive" {
            // A closed gate or a failed dependency also leaves a unit inactive.
            let is_skipped =
                result == Some("exec-condition") || (state.started == 0 && answered.is_none());
            return if is_skipped { Ending::Unknown } else { Ending::Stopped };
        }
        let has_answered = answered.is_some_and(|time| state.started <= time);
        let restart = self.restart.as_deref();
        // Where systemd restarts after an exit code, only a stop job has kept it from doing so.
        let stays_failed =
            self.prevents_restart || restart.is_some_and(|it| it != "always" && it != "on-failure");
        match result {
            Some("timeout") | None if !has_answered => Ending::Unknown,
            Some("exit-code") if stays_failed || !has_answered => Ending::Crashed,
            // A unit that hits its start limit keeps the result of its last run.
            Some("exit-code") if state.restarts > 1 => Ending::Unknown,
            Some("timeout" | "exit-code") | None => Ending::Stopped,
            Some(_) => Ending::Crashed,
        }
    }
}

impl MemberUnit {
    /// Asks systemd for the unit's state.
    pub async fn state(&self) -> Result<State, String> {
        self.ask("read", State::of(&self.address, &self.name)).await
    }

    /// Returns the way in which the unit has ended. Its member last `answered` at that time.
    pub async fn ending(&self, answered: Option<u64>) -> Ending {
        let Ok(state) = self.state().await else { return Ending::Unknown };
        let mut exit = LastExit::default();
        if state.is_at_rest() {
            exit = self.ask("read", Box::pin(self.last_exit())).await.unwrap_or_default();
        }
        exit.ending(&state, answered)
    }

    async fn last_exit(&self) -> Result<LastExit, BusFailed> {
        let bus = connect(&self.address).await?;
        let path: OwnedObjectPath = call(&bus, "LoadUnit", &self.name.as_str()).await?;
        let code: Option<i32> = property(&bus, &path, SERVICE, "ExecMainStatus").await.ok();
        let (codes, _signals): (Vec<i32>, Vec<i32>) =
            property(&bus, &path, SERVICE, "RestartPreventExitStatus").await.unwrap_or_default();
        Ok(LastExit {
            result: property(&bus, &path, SERVICE, "Result").await.ok(),
            restart: property(&bus, &path, SERVICE, "Restart").await.ok(),
            prevents_restart: code.is_some_and(|code| codes.contains(&code)),
        })
    }

    /// Returns the main process. A forking unit has none until its start command ends, so until then
    /// that command's process stands for it.
    pub async fn process(&self) -> Result<Option<u32>, String> {
        let State { mut pid, active, .. } = self.state().await?;
        if pid == 0 && active == "activating" {
            let phase: String = self.read(UNIT, "SubState").await.unwrap_or_default();
            if phase == "start" {
                pid = self.control_pid().await?;
            }
            if pid == 0 {
                // The command may have ended meanwhile.
                pid = self.state().await?.pid;
            }
        }
        Ok((pid != 0).then_some(pid))
    }

    async fn read<T>(&self, interface: &str, name: &str) -> Result<T, String>
    where
        T: TryFrom<OwnedVariant, Error: std::fmt::Display>,
    {
        let read = async {
            let bus = connect(&self.address).await?;
            let path: OwnedObjectPath = call(&bus, "LoadUnit", &self.name.as_str()).await?;
            property::<T>(&bus, &path, interface, name).await
        };
        self.ask("read", Box::pin(read)).await
    }

    /// Returns the process of a command that runs before or after the main one; 0 is none.
    pub(crate) async fn control_pid(&self) -> Result<u32, String> {
        self.read(SERVICE, "ControlPID").await
    }

    /// Returns the directories that systemd creates for each run, and removes after it.
    pub async fn runtime_directories(&self) -> Vec<PathBuf> {
        let names: Vec<String> = self.read(SERVICE, "RuntimeDirectory").await.unwrap_or_default();
        names.iter().map(|name| PathBuf::from("/run").join(name)).collect()
    }

    /// Returns whether a stop runs no command, and does not send `signal` to the main process alone.
    pub async fn stops_without(&self, signal: i32) -> Result<bool, String> {
        let commands: Vec<Exec> = self.read(SERVICE, "ExecStop").await?;
        let mode: String = self.read(SERVICE, "KillMode").await?;
        let sent: i32 = self.read(SERVICE, "KillSignal").await?;
        Ok(commands.is_empty() && (sent != signal || mode == "control-group"))
    }

    /// Kills the unit's processes. If that fails, systemd's own stop timeout ends them.
    async fn kill(&self) {
        let all = (self.name.as_str(), "all", SIGKILL);
        let kill = async { send(&connect(&self.address).await?, "KillUnit", &all).await };
        if let Err(why) = self.ask("kill", kill).await {
            tracing::warn!(why, "waiting for systemd's own stop timeout");
        }
    }

    /// Queues a start.
    pub async fn start(&self) -> Result<(), String> {
        self.ask("start", self.queue_start("StartUnit")).await.map(drop)
    }

    /// Earlier failures are cleared first, because they count towards the start limit.
    async fn queue_start(&self, method: &str) -> Result<OwnedObjectPath, BusFailed> {
        let bus = connect(&self.address).await?;
        reset_failed(&bus, &self.name).await;
        call(&bus, method, &(self.name.as_str(), "replace")).await
    }

    /// Queues a restart, and returns its job. A process that `is_hung` is killed if it outlasts `grace`.
    pub async fn restart(
        &self,
        grace: Duration,
        is_hung: &(dyn Fn() -> bool + Sync),
    ) -> Result<OwnedObjectPath, BusFailed> {
        let hung = if is_hung() { self.state().await.map_or(0, |it| it.pid) } else { 0 };
        let job = self.queue_start("RestartUnit").await?;
        let wait = Wait::at_most(grace, POLL);
        while hung != 0 && self.state().await.is_ok_and(|it| it.pid == hung && it.is_changing()) {
            if !wait.again().await {
                // The stop may have woken it, so that it now saves its data.
                if is_hung() {
                    self.kill().await;
                }
                break;
            }
        }
        Ok(job)
    }

    /// Returns whether systemd passes a restart of `dependency` on to this unit, or that is unknown.
    pub async fn is_restarted_with(&self, dependency: &Self) -> bool {
        // systemd passes a restart on only to a unit that runs.
        !self.state().await.is_ok_and(|state| state.is_at_rest())
            && within(CALL, restart_reaches(&self.address, &dependency.name, &self.name))
                .await
                .unwrap_or(true)
    }

    /// Stops the unit unless it is at rest. One that had no process says nothing of a member that was
    /// started by hand.
    pub async fn halt(&self, limit: Duration) -> Halted {
        self.halt_within(Duration::MAX, limit).await
    }

    /// Like [`Self::halt`], but kills the unit after `grace`.
    pub async fn halt_within(&self, grace: Duration, limit: Duration) -> Halted {
        let halt = async {
            let before = self.state().await?;
            let unseen = format!("{} is {}, and was not seen to run", self.name, before.active);
            if before.is_at_rest() {
                return Ok(Halted::Ended(unseen));
            }
            let halted = self.stop(grace, limit).await?;
            Ok(if halted == Halted::Stopped && before.pid == 0 {
                Halted::Ended(unseen)
            } else {
                halted
            })
        };
        halt.await.unwrap_or_else(Halted::Unknown)
    }

    /// Stops the unit, which also cancels a pending automatic restart, and waits up to `limit` for its end,
    /// because a queued job has stopped nothing. It is killed after `grace`, if that is shorter.
    pub async fn stop(&self, grace: Duration, limit: Duration) -> Result<Halted, String> {
        let name = self.name.as_str();
        let stop =
            async { call(&connect(&self.address).await?, "StopUnit", &(name, "replace")).await };
        self.ask("stop", stop).await?;
        let (begin, mut killed) = (Instant::now(), false);
        loop {
            let state = self.state().await?;
            if state.is_at_rest() {
                return Ok(Halted::Stopped);
            }
            if begin.elapsed() >= grace && grace < limit && !killed {
                killed = true;
                self.kill().await;
            }
            if !Wait::until(begin + limit, POLL).again().await {
                let (active, seconds) = (state.active, limit.as_secs());
                return Ok(Halted::Runs(format!("{name} is still {active} after {seconds} s")));
            }
        }
    }

    /// Reads `ExecStart=` with the unit's environment. A gate that will read the unit's own command is followed
    /// by that command.
    pub async fn command(&self) -> Result<Launch, String> {
        let read = async {
            let bus = connect(&self.address).await?;
            let path: OwnedObjectPath = call(&bus, "LoadUnit", &self.name.as_str()).await?;
            let commands: Vec<Exec> = property(&bus, &path, SERVICE, "ExecStart").await?;
            let lines: Vec<String> = property(&bus, &path, SERVICE, "Environment").await?;
            let files: Vec<(String, bool)> =
                property(&bus, &path, SERVICE, "EnvironmentFiles").await?;
            let directory: String = property(&bus, &path, SERVICE, "WorkingDirectory").await?;
            Ok((commands, lines, files, directory))
        };
        let (commands, lines, files, directory) = self.ask("read", read).await?;
        let words = commands.into_iter().next().map(|exec| exec.1).unwrap_or_default();
        let assigned = lines.iter().filter_map(|line| line.split_once('='));
        let mut environment: Variables =
            assigned.map(|(name, value)| (name.into(), value.into())).collect();
        if !files.is_empty() {
            let paths = files.into_iter().map(|(path, _)| path).collect();
            let has_gate = words.iter().any(|word| word == "gate");
            // systemd reports only the paths of these files. Their variables override those of `Environment=`.
            environment.extend(self.variables_of(paths, has_gate).await?);
        }
        let mut command = Vec::from_iter(words.iter().flat_map(|word| expand(word, &environment)));
        if let Some(unit) = named_in(&words, "--unit").map(str::to_owned) {
            let config = PathBuf::from(named_in(&words, "--config").unwrap_or_default());
            let variables = environment.clone();
            let own = blocking::on_a_thread(move || own_command(&config, &unit, variables));
            let own = own.await.map_err(|stopped| stopped.to_string())??;
            command.pop_if(|last| *last == "--");
            command.push("--".into());
            command.extend(own.command);
        }
        // The prefix only says that the directory may be missing. It is `-` in a unit's file, and `!` on the bus.
        let directory = directory.trim_start_matches(['!', '-']);
        let directory = PathBuf::from(if directory.is_empty() { "/" } else { directory });
        Ok(Launch::new(command, environment, Some(directory)))
    }

    /// Returns the variables of the environment files at `paths`, or else those of the unit's last start.
    async fn variables_of(&self, paths: Vec<String>, has_gate: bool) -> Result<Variables, String> {
        let read = blocking::on_a_thread(move || unit_environment::read_files(&paths));
        let why = match read.await.map_err(|stopped| stopped.to_string())? {
            Ok(variables) => return Ok(variables),
            Err(why) => why,
        };
        let (pid, directory) = (self.process().await?, self.agent_dir.clone());
        let observed = blocking::on_a_thread(move || {
            let directory = directory?;
            let recorded = unit_environment::recorded(&directory);
            // A gate changes variables for one start, so its record comes before the process.
            let pid = pid.filter(|_| !(has_gate && recorded.is_some()));
            let running = pid.and_then(Launch::of_process).filter(|it| !it.environment.is_empty());
            running.map(|launch| unit_environment::record(&directory, &launch)).or(recorded)
        });
        observed.await.ok().flatten().ok_or_else(|| {
            format!(
                "{why}, and the agent has seen no start of {name}; run `systemctl start {name}` \
                 once, even if its gate refuses, or let the agent's user read that file",
                name = self.name
            )
        })
    }

    /// Returns whether `ExecCondition=` or `ExecStartPre=` runs the gate and obeys its refusal.
    pub async fn has_gate_condition(&self) -> Result<bool, String> {
        let read = async {
            let bus = connect(&self.address).await?;
            let path: OwnedObjectPath = call(&bus, "LoadUnit", &self.name.as_str()).await?;
            let mut commands: Vec<Exec> = property(&bus, &path, SERVICE, "ExecCondition").await?;
            commands.extend(property::<Vec<Exec>>(&bus, &path, SERVICE, "ExecStartPre").await?);
            Ok(commands)
        };
        // With the prefix `-`, systemd ignores the command's exit status, so that gate would refuse in vain.
        let is_gate = |(_, words, ignores_failure, ..): &Exec| {
            !ignores_failure && words.iter().any(|word| word == "gate")
        };
        Ok(self.ask("read", read).await?.iter().any(is_gate))
    }

    async fn ask<T>(
        &self,
        verb: &str,
        asked: impl Future<Output = Result<T, BusFailed>>,
    ) -> Result<T, String> {
        within(CALL, asked).await.map_err(|failed| {
            let (name, why) = (&self.name, failed.text());
            format!("cannot {verb} {name}: {why}; check that the agent's user may manage this unit")
        })
    }
}

#[cfg(test)]
mod tests;

//! Starts a member that something else runs, for commands outside the agent.

use std::ffi::OsStr;
use std::path::Path;

use quorate_member::host::ProcessConfig;
use quorate_member::host::launch::Launch;
use quorate_member::profile::GATE_CONFIG;
use quorate_member::service::Manager;
use quorate_member::service_commands::{MemberCommands, RunState};
use quorate_member::unit_environment;
use quorate_platform::file;
use quorate_systems as systems;

use super::Config;

/// The member of `[adapter.service]`.
#[derive(Debug)]
pub struct MemberService(MemberCommands);

impl Config {
    /// Returns whether a systemd unit runs the member.
    pub fn has_unit(&self) -> bool {
        matches!(self.remains().manager, Some(Manager::Unit(_)))
    }

    /// Returns the command of the member's unit, if it has one that can be read and has no gate in it.
    pub async fn ungated_unit_command(&self) -> Option<Launch> {
        let Manager::Unit(unit) = self.remains().manager? else { return None };
        Box::pin(unit.command()).await.ok().filter(|command| command.behind_gate().is_none())
    }

    /// Records the variables of `launch` for the agent, if systemd has passed them to the member's unit.
    pub fn record_start(&self, launch: &Launch) {
        // A gate without a command may have been asked by another unit.
        let is_unit = launch.environment.contains_key(OsStr::new("INVOCATION_ID"));
        if self.has_unit() && is_unit && launch.program().is_some() {
            unit_environment::record(&self.data_dir, launch);
        }
    }

    /// Starts the member's unit, if it has one, and returns whether it was running already.
    pub async fn start_unit(&self) -> Option<Result<bool, String>> {
        let Manager::Unit(unit) = self.remains().manager? else { return None };
        let start = async {
            let runs = unit.state().await?.active == "active";
            if runs { Ok(true) } else { unit.start().await.map(|()| false) }
        };
        Some(Box::pin(start).await)
    }

    /// Does the work on the member's data that must precede `launch`, such as raising etcd's revision.
    /// This call blocks.
    ///
    /// # Errors
    /// The reason why the member must not start, with the next step.
    pub fn prepare_start(&self, launch: &Launch) -> Result<(), String> {
        for system in systems::profiles() {
            if let Some((check, data)) = system.start.zip(system.data_dir(&self.adapter)) {
                (check.prepare)(launch, &file::parent(&self.file).join(data))?;
            }
        }
        Ok(())
    }

    /// Returns the member, if commands control it.
    #[must_use]
    pub fn member_service(&self) -> Option<MemberService> {
        match self.remains().manager? {
            Manager::Commands(commands) => Some(MemberService(*commands)),
            Manager::Process(_) | Manager::Unit(_) => None,
        }
    }
}

impl MemberService {
    /// Returns the name of the current run, which may be empty, or `None` if no process runs.
    ///
    /// # Errors
    /// The reason why that is unknown.
    pub async fn running(&self) -> Result<Option<String>, String> {
        Ok(match self.0.state().await? {
            RunState::Running(name) => Some(name),
            RunState::Pending | RunState::Stopped => None,
        })
    }

    /// Starts the member, unless it runs. Its process may not exist yet when this returns.
    ///
    /// # Errors
    /// The failure of a command.
    pub async fn start(&self) -> Result<(), String> {
        self.0.start().await
    }
}

/// Returns the command of `process`. Without a working directory of its own, a gate that `init` has written
/// finds its configuration in `base`, wherever the agent runs.
pub(super) fn anchored_command(process: &ProcessConfig, base: &Path) -> Vec<String> {
    let mut command = process.command.clone();
    if let [_, gate, option, ..] = command.as_mut_slice()
        && (gate.as_str(), option.as_str(), &process.directory) == ("gate", GATE_CONFIG, &None)
        && let Ok(file) = std::path::absolute(base.join("agent.toml"))
    {
        *option = format!("--config={}", file.display());
    }
    command
}

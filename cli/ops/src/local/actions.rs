//! Gives each agent the actions of its host, in a file that its configuration includes.
//!
//! An agent reads that file only at its start. So it is stopped before the file changes, and a running
//! agent always has the actions that its file shows.

use std::path::{Path, PathBuf};

use quorate_attest::id::MemberId;
use quorate_attest::{run, shell};
use quorate_member::host::program::locate;
use quorate_node::{Agent, Config};
use quorate_platform::file::{self, Replace};
use rustix::fs::Access;
use toml::{Table, Value};

use crate::background::Daemon;
use crate::description::{Action, DeploymentFile, Host};
use crate::failure::{Failure, chain};

/// The name of the included file.
pub(super) const FILE: &str = "actions.toml";
/// Its text without any action, with which every other text begins.
pub(super) const NONE: &str = "# `quorate up` writes this file from quorate.toml.\n[adapter]\n";
/// The directory of the deployment's file, seen from an agent's folder.
const HOME: &str = "../..";

/// Refuses a script that could not be run, before anybody votes for it.
pub(super) fn check_programs(file: &DeploymentFile, directory: &Path) -> Result<(), Failure> {
    for action in file.hosts.iter().flat_map(|host| &host.actions) {
        let program = |key: &str| action.settings.get(key)?.as_array()?.first()?.as_str();
        let programs = ["command", "check", "verify"].into_iter().filter_map(program);
        let own_directory = action.settings.get("directory").and_then(Value::as_str);
        for program in programs {
            if !program.contains('/') {
                if locate(Path::new(program), directory, None).is_some() {
                    continue;
                }
                return Err(refuse(file, action, format_args!("{program} is not on the PATH"))
                    .help(format!("write ./{program} for a script in the action's directory")));
            }
            let path = directory.join(own_directory.unwrap_or_default()).join(program);
            if !path.is_file() {
                return Err(refuse(file, action, format_args!("there is no file {program}"))
                    .help("write that script, or name another one there"));
            }
            if rustix::fs::access(&path, Access::EXEC_OK).is_err() {
                let path = PathBuf::from_iter(path.components());
                return Err(refuse(file, action, format_args!("{program} is not executable"))
                    .help(shell::command(["chmod", "+x", &path.to_string_lossy()])));
            }
        }
    }
    Ok(())
}

/// The new actions of one host, which its agent accepts.
pub(super) struct Update<'a> {
    pub(super) host: &'a MemberId,
    pub(super) agent: Daemon,
    text: String,
}

impl<'a> Update<'a> {
    /// Validates the actions of `host`, and returns them unless its agent has them already.
    pub(super) fn due(
        file: &DeploymentFile,
        host: &'a Host,
        agent: Daemon,
    ) -> Result<Option<Self>, Failure> {
        let (actions, path) = (&host.actions, agent.folder().join(FILE));
        // A relative path lets the directory move, but leads elsewhere if the agent's folder is behind a link.
        let directory = file::parent(&file.path);
        let is_below = agent.folder().join(HOME).canonicalize().is_ok_and(|it| it == directory);
        let home = if is_below { Path::new(HOME) } else { directory };
        let adapters = Table::from_iter([(run::ADAPTER.to_owned(), tables(actions, home))]);
        let text = format!("{NONE}{}", Table::from_iter([("adapter".to_owned(), adapters.into())]));
        if file::read_text(&path, file::TEXT_BYTES_MAX).is_ok_and(|old| old == text) {
            return Ok(None);
        }
        // If the present settings are broken, the new ones may be the cure. The start then checks them.
        let present = Config::load(&agent.config).ok().filter(|it| Agent::check(it).is_ok());
        if let Some(mut config) = present {
            for action in actions {
                let alone = tables(std::slice::from_ref(action), home);
                config.adapter.insert(run::ADAPTER.to_owned(), alone);
                Agent::check(&config).map_err(|why| refuse(file, action, chain(&why)))?;
            }
        }
        Ok(Some(Self { host: &host.name, agent, text }))
    }

    /// Replaces the file of the agent, which must be stopped.
    pub(super) fn apply(&self) -> Result<(), Failure> {
        let path = self.agent.folder().join(FILE);
        file::replace(&path, self.text.as_bytes(), Replace::PRIVATE)
            .map_err(|error| Failure::file(&path, error))
    }
}

/// Returns the table `[adapter.run]`, whose commands run in `home`.
fn tables(actions: &[Action], home: &Path) -> Value {
    Table::from_iter(actions.iter().map(|action| action.in_directory(home))).into()
}

fn refuse(file: &DeploymentFile, action: &Action, why: impl std::fmt::Display) -> Failure {
    file.refuse(action.line, format!("the action {}: {why}", action.name))
}

//! Checks the actions of a deployment on one machine, so that a mistake is named at its line.

use std::path::{Path, PathBuf};

use quorate_attest::{run, shell};
use quorate_member::host::program::locate;
use quorate_node::{Agent, Config};
use quorate_platform::file;
use rustix::fs::Access;
use toml::{Table, Value};

use crate::description::{Action, DeploymentFile, Host};
use crate::failure::{Failure, chain};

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

/// Has the agent of `config` check each action of `host` by itself.
pub(super) fn check_settings(
    file: &DeploymentFile,
    host: &Host,
    config: &Path,
) -> Result<(), Failure> {
    let Ok(mut config) = Config::load(config) else { return Ok(()) };
    let mut check = |actions: Table| {
        config.adapter.insert(run::ADAPTER.to_owned(), actions.into());
        Agent::check(&config).map(drop).map_err(|why| chain(&why))
    };
    // A fault that is not an action's shows at the agent's start.
    if check(Table::new()).is_err() {
        return Ok(());
    }
    host.actions.iter().try_for_each(|action| {
        let alone = Table::from_iter([action.in_directory(file::parent(&file.path))]);
        check(alone).map_err(|why| refuse(file, action, why))
    })
}

fn refuse(file: &DeploymentFile, action: &Action, why: impl std::fmt::Display) -> Failure {
    file.refuse(action.line, format!("the action {}: {why}", action.name))
}

//! Finds the vote guard of a key that signs outside an agent.

use std::path::{Path, PathBuf};

use quorate_node::config::Config;
use quorate_node::voter::vote::{GUARD_DIR, Guard, GuardError};
use quorate_platform::{file, key_file};

use crate::failure::{Failure, LocalReason, chain};
use crate::files::AGENT_CONFIG;
use crate::signing::Signer;

/// Returns the guard of `signer`, checked to be complete and writable, and any warnings.
///
/// An agent's key shares that agent's guard. Any other key's guard is in the directory that
/// [`GUARD_DIR`] names, if it is set, or for a key in `ssh-agent` in the user's state directory.
/// A file beside the key always counts too.
pub fn of(signer: &Signer) -> Result<(Guard, Vec<String>), Failure> {
    let named = std::env::var_os(GUARD_DIR).filter(|value| !value.is_empty()).map(PathBuf::from);
    let mut guard = Guard::beside(signer.path());
    let directory = match agent_data(signer) {
        Err(_) if named.is_some() => named,
        found => found?.or(named),
    };
    let directory = match directory {
        None if signer.is_in_agent => Some(state_directory()?),
        found => found,
    };
    if let Some(directory) = directory {
        guard = guard.in_directory(&directory, signer.vkey());
    }
    let warnings = guard.check()?;
    Ok((guard, warnings))
}

/// Returns `$XDG_STATE_HOME/quorate`. The file of a key in `ssh-agent` is public and easily made
/// again elsewhere, so a guard beside it would not be enough.
fn state_directory() -> Result<PathBuf, Failure> {
    let absolute = |name| std::env::var_os(name).map(PathBuf::from).filter(|it| it.is_absolute());
    let state = absolute("XDG_STATE_HOME").or_else(|| Some(absolute("HOME")?.join(".local/state")));
    let help = format!("set {GUARD_DIR} to a directory that you keep");
    let Some(directory) = state.map(|state| state.join("quorate")) else {
        let message = "cannot find the vote guard of a key in ssh-agent: HOME is not set";
        return Err(Failure::local(LocalReason::FileFailed, message).help(help));
    };
    key_file::create_directory(&directory).map_err(|error| Failure::from(error).help(help))?;
    Ok(directory)
}

/// Returns the data directory of the agent on this host that has the name of `signer`.
fn agent_data(signer: &Signer) -> Result<Option<PathBuf>, Failure> {
    if signer.name().as_str().rsplit('/').nth(1) != Some("agent") {
        return Ok(None);
    }
    let beside = file::parent(signer.path()).join("agent.toml");
    for path in [beside.as_path(), Path::new(AGENT_CONFIG)].into_iter().filter(|it| it.exists()) {
        let config = Config::load(path).map_err(|error| {
            Failure::file(path, format!("cannot find this agent key's guard: {}", chain(&error)))
                .help(format!("correct that file, or set {GUARD_DIR} to the agent's data_dir"))
        })?;
        if config.name == *signer.name() && config.data_dir.exists() {
            return Ok(Some(config.data_dir));
        }
    }
    Ok(None)
}

impl From<GuardError> for Failure {
    fn from(error: GuardError) -> Self {
        let reason = match &error {
            GuardError::SignedOtherwise { .. } => LocalReason::WouldEquivocate,
            GuardError::Damaged { .. } | GuardError::Disk { .. } => LocalReason::FileFailed,
            GuardError::Key(refused) => return refused.clone().into(),
            GuardError::Permitted { member, .. } => {
                let failure = Failure::local(LocalReason::WouldEquivocate, chain(&error));
                return failure.with("member", member).help(format!(
                    "power its host off, which ends the permit, and declare again with `--stays-off \
                     {member}` or `--dead {member}=attest:stays-off`; or have its agent sign a stop"
                ));
            }
            GuardError::DeclaredDead { proposal, .. } => {
                let failure = Failure::local(LocalReason::WouldEquivocate, chain(&error));
                return failure.with("proposal", proposal).help(
                    "if it was decided, rejoin the member when the coordinators are back; if it \
                     ended undecided, add --state with a copy of another agent's gate.state",
                );
            }
        };
        Failure::local(reason, chain(&error))
    }
}

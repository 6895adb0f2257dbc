//! Checks at start that the agent can read and write everything that a recovery will need.

use std::fs::OpenOptions;
use std::io;
use std::path::{Path, PathBuf};

use quorate_attest::watch::HostMode;
use quorate_member::host::disk_identity::resolved;
use quorate_member::host::{durable, start_lock};
use quorate_platform::file;
use quorate_systems as systems;

use super::AgentError;
use crate::config::Config;
use crate::execute::record::Records;
use crate::gate::{GateState, NotKnown, used};
use crate::state::arming;
use crate::voter::vote::Guard;

/// Checks the data directory itself. Call it before the journal is opened.
pub(super) fn data_directory(config: &Config) -> Result<(), AgentError> {
    let directory = &config.data_dir;
    if !directory.exists() {
        // The missing journal is reported with its remedy.
        return Ok(());
    }
    // The agent would replace the state of a newer program, and lose what only that file holds.
    if let Err(NotKnown::Unreadable(why)) = GateState::read_any(&GateState::path(directory))
        && why.kind() == io::ErrorKind::Unsupported
    {
        return Err(refused(why));
    }
    let purpose = "the journal and the vote guard (data_dir)";
    durable::check_writable(directory).map_err(|why| unwritable(directory, purpose, &why))
}

/// Checks every other file, and copies an older vote guard into the data directory.
pub(super) fn files(config: &Config, guard: &Guard, can_hold: bool) -> Result<(), AgentError> {
    for warning in guard.check().map_err(refused)? {
        tracing::warn!("{warning}");
    }
    let records = Records::new(&config.data_dir).folder(&config.cluster);
    file::check_creatable(&records).map_err(|why| unwritable(&records, "records", &why))?;
    if can_hold {
        let lock = start_lock::lock_path(&config.data_dir);
        start_lock::nobody_starts(&config.data_dir)
            .map_err(|why| unwritable(&lock, "holds", &why))?;
    }
    match used::FILE.inside(&config.data_dir).read() {
        // A gate that runs as another user may keep the file to itself.
        Err(why) if why.kind() != io::ErrorKind::PermissionDenied => return Err(refused(why)),
        Ok(_) | Err(_) => {}
    }
    member_process(config, durable::check_writable)?;
    for (directory, purpose) in forensic_directories(config) {
        file::check_creatable(&directory).map_err(|why| unwritable(&directory, &purpose, &why))?;
    }
    warn_of_member_directory(config);
    Ok(())
}

/// Checks the permissions of the places that the agent writes to, without writing.
pub(super) fn permissions(config: &Config) -> Result<(), AgentError> {
    let mut places = vec![(config.data_dir.clone(), "the journal (data_dir)".to_owned())];
    places.extend(forensic_directories(config));
    for (directory, purpose) in places {
        file::check_creatable(&directory).map_err(|why| unwritable(&directory, &purpose, &why))?;
    }
    member_process(config, |directory| {
        directory.metadata().and_then(|_| file::check_creatable(directory))
    })
}

/// Returns whether the agent needs the right to change its member's data.
fn is_armed(config: &Config) -> bool {
    arming::read(&config.file) == HostMode::Armed
}

/// Neither fault is fatal: the agent can still vote, and restart its member.
fn warn_of_member_directory(config: &Config) {
    let gate = config.gate.directory.as_deref();
    if let Some(directory) = gate
        && is_armed(config)
        && let Err(why) = file::check_creatable(directory)
    {
        tracing::warn!(
            directory = %directory.display(), %why,
            "cannot write the member's data directory, so a rejoin or rollback here would fail; \
             check its owner and the unit's ReadWritePaths="
        );
    }
    for system in systems::profiles() {
        if let Some(key) = &system.data_key
            && let Some(data) =
                system.data_dir(&config.adapter).map(|it| file::parent(&config.file).join(it))
            && gate.is_none_or(|gate| resolved(gate) != resolved(&data))
        {
            tracing::warn!(
                data_dir = %data.display(),
                "[gate] directory is not {}'s {key}, so the gate cannot recognise this member's \
                 disk; set both to the same directory",
                system.name
            );
        }
    }
}

/// Returns the configured directories for forensic copies, each with its purpose.
fn forensic_directories(config: &Config) -> impl Iterator<Item = (PathBuf, String)> {
    systems::profiles().filter(move |_| is_armed(config)).filter_map(move |system| {
        let key = format!("{}.{}", system.name, system.forensic_key.as_ref()?);
        let path = file::parent(&config.file).join(system.forensic_dir(&config.adapter)?);
        Some((path, format!("forensic copies (adapter.{key})")))
    })
}

fn member_process(config: &Config, check: fn(&Path) -> io::Result<()>) -> Result<(), AgentError> {
    let Some(process) = &config.member_process else { return Ok(()) };
    if !quorate_member::host::supervisor::is_members_own(&process.pid_file) {
        check(file::parent(&process.pid_file))
            .map_err(|why| unwritable(&process.pid_file, "member_process.pid_file", &why))?;
    }
    let Some(log) = &process.log_file else { return Ok(()) };
    let checked = match log.metadata() {
        Ok(metadata) if metadata.is_file() || metadata.is_dir() => {
            OpenOptions::new().append(true).open(log).map(drop)
        }
        // Opening a pipe or a device could block.
        Ok(_) => Ok(()),
        Err(_) => check(file::parent(log)),
    };
    checked.map_err(|why| unwritable(log, "member_process.log_file", &why))
}

fn unwritable(path: &Path, purpose: &str, why: &io::Error) -> AgentError {
    refused(format!(
        "cannot write {}, which is needed for {purpose}: {why}; make it writable for the agent's \
         user (owner, free space, the unit's ReadWritePaths=), or configure another path",
        path.display()
    ))
}

fn refused(why: impl std::fmt::Display) -> AgentError {
    AgentError::Halted { part: "the start-up check", why: why.to_string() }
}

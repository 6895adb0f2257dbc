//! The gate's rules for the start command itself. The profiles supply each system's part.
//!
//! * Only a declaration starts a member as a single-node cluster.
//! * A readmitted member joins its cluster, and never bootstraps one.
//! * A member that has lost its data does not found a second cluster.

use std::ffi::OsString;

use quorate_attest::mutant;
use quorate_member::host::Place;
use quorate_member::host::launch::{Launch, LaunchError};
use quorate_member::profile::{AloneSetting, Founding, JoinRefused, StartCheck};
use quorate_member::service_commands;
use quorate_systems as systems;

use super::refusal::Refusal;
use crate::config::Config;
use crate::reading::check_disk;

/// Returns the start checks of all systems, each with whether this agent has that system's table.
fn checks(config: &Config) -> impl Iterator<Item = (StartCheck, bool)> {
    systems::profiles()
        .filter_map(move |it| Some((it.start?, config.adapter.contains_key(&*it.name))))
}

/// Returns whether `argument` is the system's own setting for starting alone.
fn is_alone_setting(setting: AloneSetting, argument: &OsString) -> bool {
    let name = argument.to_str().and_then(|word| word.trim_start_matches('-').split('=').next());
    name == Some(setting.name)
}

/// Returns the setting for starting alone of the system that the configuration or `arguments` name.
fn named_setting(config: &Config, arguments: &[OsString]) -> Option<AloneSetting> {
    checks(config).find_map(|(check, has_table)| {
        let setting = check.alone?;
        (has_table || arguments.iter().any(|it| is_alone_setting(setting, it))).then_some(setting)
    })
}

/// Builds the single-node start from the gate's `--alone-argument` values, or returns `None` if the
/// gate cannot start this command that way.
pub fn alone_launch(
    config: &Config,
    launch: &Launch,
    arguments: &[OsString],
) -> Option<Result<Launch, LaunchError>> {
    let system = named_setting(config, arguments);
    let others =
        arguments.iter().filter(|word| !system.is_some_and(|it| is_alone_setting(it, word)));
    let launch = launch.clone().with_arguments(others.cloned());
    match system {
        Some(system) => Some((system.turn_on)(launch)),
        None => {
            let needs_none = systems::declarations(&config.adapter).any(|it| it.keeps_command);
            (needs_none || !arguments.is_empty()).then_some(Ok(launch))
        }
    }
}

/// Checks that an ordinary start has no single-node setting. Returns a warning if that cannot be
/// checked.
///
/// # Errors
/// The setting, and where it is.
pub fn check_not_alone(
    config: &Config,
    launch: &Launch,
    arguments: &[OsString],
) -> Result<Option<String>, String> {
    let system = named_setting(config, arguments).or_else(|| {
        checks(config).find_map(|(it, _)| it.alone.filter(|_| (it.is_started_by)(launch)))
    });
    match launch.find_alone_setting(arguments, system) {
        Ok(setting) => setting.map_or(Ok(None), Err),
        // The path may be one inside a container. If it is simply wrong, the member does not start either.
        Err(unread) => {
            let setting = system.map(|it| it.name).unwrap_or_default();
            Ok(Some(format!("{setting} was not checked: {unread}")))
        }
    }
}

/// Refuses a start without data that would found a second cluster (*one-writer*).
///
/// Only a cluster's first start may found one, but a member that is late for it keeps its command. A
/// manager that restarts the member by itself repeats its first command, such as kubeadm's for the first
/// node, even on a host that remembers nothing. Such a member therefore never founds a cluster alone.
fn check_not_founding(config: &Config, launch: &Launch) -> Result<(), Refusal> {
    let Some(directory) = &config.gate.directory else { return Ok(()) };
    let is_restarted = config.adapter.contains_key(service_commands::TABLE);
    let known = || check_disk(&config.data_dir, &config.cluster, None).known;
    for (check, _) in checks(config) {
        let founding = (check.founding)(launch, directory);
        let why = match founding.map_err(|source| Refusal::Place { source }) {
            Ok(Some(Founding::Alone)) if is_restarted || known().has_run() => {
                "it has no data, and its start command would found a second cluster of itself alone"
            }
            Ok(Some(Founding::WithOthers)) if known().mark.is_some() => {
                "it has lost its data, and its start command could found a second cluster"
            }
            Err(unreadable) if is_restarted => return Err(unreadable),
            Ok(_) | Err(_) => continue,
        };
        if !mutant::is("empty-member-founds") {
            let (member, why) = (config.member.clone(), why.to_owned());
            return Err(Refusal::WouldBootstrap { member, why });
        }
    }
    Ok(())
}

/// Applies the join-only rule to a start that the gate has allowed, and returns the start to execute.
///
/// # Errors
/// [`Refusal::WouldBootstrap`] if the member has no data, and must join but would not.
pub fn join_only(config: &Config, mut launch: Launch) -> Result<Launch, Refusal> {
    let place = Place::look(&config.gate).map_err(|source| Refusal::Place { source })?;
    // The gate marks the directory of a readmitted member before it allows a start.
    let Some(directory) = place.directory.as_ref().filter(|_| place.is_readmitted()) else {
        return check_not_founding(config, &launch).map(|()| launch);
    };
    let refusal = |refused| match refused {
        JoinRefused::Unreadable(source) => Refusal::Place { source },
        JoinRefused::WouldBootstrap(why) => {
            let why = format!("it was readmitted; {why}");
            Refusal::WouldBootstrap { member: config.member.clone(), why }
        }
    };
    for (check, has_table) in checks(config) {
        if has_table || (check.is_started_by)(&launch) {
            launch = (check.join_only)(launch, directory).map_err(refusal)?;
        }
    }
    Ok(launch)
}

/// Applies that rule to a start that the gate cannot change, as from `ExecCondition=`.
///
/// # Errors
/// [`Refusal::WouldBootstrap`] if the start would join only with settings that the gate adds.
pub fn check_unchanged_start(config: &Config, launch: &Launch) -> Result<(), Refusal> {
    let joining = join_only(config, launch.clone())?;
    let Some(directory) = &config.gate.directory else { return Ok(()) };
    let founds = |launch: &Launch| {
        checks(config).any(|(check, _)| matches!((check.founding)(launch, directory), Ok(Some(_))))
    };
    if founds(launch) && !founds(&joining) {
        let why = "its unit's command would found a cluster, and only a gate in ExecStart= can change that";
        return Err(Refusal::WouldBootstrap { member: config.member.clone(), why: why.to_owned() });
    }
    Ok(())
}

//! The data directory that a start command gives a known system.
//!
//! The gate judges `[gate] directory`. A member that starts on another one could found an empty cluster
//! behind an open gate (*one-writer*).

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use quorate_attest::mutant;
use quorate_member::host::disk_identity::resolved;
use quorate_member::host::launch::{Launch, LaunchError};
use quorate_member::probe::{Presence, Probe};
use quorate_member::service::readiness::PROBE;
use quorate_member::service::{Manager, Run, Service};
use quorate_platform::blocking;

/// Checks that the gate will not refuse the start for its data directory. A unit passes, because
/// the agent may be unable to read its environment files.
pub async fn check_directory(service: &Service) -> Result<(), String> {
    let (Manager::Process(_) | Manager::Commands(_), Some(own)) =
        (&service.manager, &service.remains.directory)
    else {
        return Ok(());
    };
    let checked = check_data_directory(&service.launch().await?, own);
    checked.map_err(|other| format!("{other}; correct one of them"))
}

/// Checks that the member would keep its data in `own`. A command passes if it does not show the
/// directory, as a script or a container does not.
pub fn check_data_directory(launch: &Launch, own: &Path) -> Result<(), LaunchError> {
    let Some(used) = data_directory(launch).map(|used| resolved(&launch.path(&used))) else {
        return Ok(());
    };
    // A bind mount gives one directory two paths.
    let inode = |path: &Path| path.metadata().ok().map(|it| (it.dev(), it.ino()));
    let is_same = used == resolved(own) || inode(&used).is_some_and(|it| Some(it) == inode(own));
    if is_same || mutant::is("gate-ignores-data-directory") {
        return Ok(());
    }
    Err(LaunchError::OtherDirectory { used, own: own.to_owned() })
}

fn data_directory(launch: &Launch) -> Option<PathBuf> {
    if launch.container().is_some() {
        return None;
    }
    let mut checks = super::profiles().filter_map(|profile| profile.start);
    let named = (checks.find(|check| (check.is_started_by)(launch))?.data_directory)(launch);
    // A shell may expand variables and change its working directory.
    let is_literal = |path: &String| path.starts_with('/') && !path.contains(['$', '`']);
    named.filter(|path| launch.script_at().is_none() || is_literal(path)).map(PathBuf::from)
}

/// Returns the directory that the running member uses instead of `own`, if its process shows that.
pub async fn used_instead(service: &Service, own: &Path) -> Option<PathBuf> {
    if matches!(service.manager, Manager::Commands(_)) {
        // Those commands name no process.
        return None;
    }
    let (run, own) = (service.running().await.ok()??, own.to_owned());
    let configured = service.launch().await.unwrap_or_default();
    blocking::run(move || used_by(&run, configured, &own)).await.ok()?
}

/// Tries the process's own command, and then the `configured` one, because a server may overwrite its
/// arguments. A command may have changed since the start, so the open files must confirm it.
fn used_by(run: &Run, configured: Launch, own: &Path) -> Option<PathBuf> {
    let (process, mut started) = (Launch::of_process(run.pid()?)?, configured.clone());
    (started.command, started.environment) = (process.command, process.environment);
    // The gate's in-memory copy of a configuration has a path that means another file in this process.
    let is_readable = |launch: &Launch| {
        let mut words = launch.command.iter().chain(launch.environment.values());
        words.all(|word| !word.to_string_lossy().contains("/proc/self/"))
    };
    let launches = [started, configured].into_iter().filter(is_readable);
    launches.filter_map(|launch| named_instead(&launch, own)).find(|used| {
        let own = resolved(own);
        run.uses(used) && (used.starts_with(&own) || !run.uses(&own))
    })
}

/// Returns the directory that `launch` names instead of `own`.
pub fn named_instead(launch: &Launch, own: &Path) -> Option<PathBuf> {
    let Err(LaunchError::OtherDirectory { used, .. }) = check_data_directory(launch, own) else {
        return None;
    };
    Some(used)
}

/// Returns whether `directory` holds files of the member, unless this user cannot tell.
pub fn has_data(directory: &Path) -> Option<bool> {
    let entries = match fs::read_dir(directory) {
        Ok(entries) => entries,
        Err(why) if matches!(why.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            return Some(false);
        }
        Err(_) => return None,
    };
    for entry in entries {
        let name = entry.ok()?.file_name();
        if name != "lost+found" && !name.as_encoded_bytes().starts_with(b".quorate-") {
            return Some(true);
        }
    }
    Some(false)
}

/// Checks that the agent could stop the member that `own` probes, and that the gate knows its data. Describes
/// its state.
pub async fn can_stop(service: &Service, own: &Probe) -> Result<String, String> {
    service.remains.can_stop().await?;
    let running = service.running().await?;
    if running.is_none() && own.presence(PROBE).await == Presence::Somebody {
        let setting = service.command_setting();
        return Err(format!("the member answers, but no process of {setting} runs; stop it"));
    }
    check_directory(service).await?;
    Ok(running.map_or("stopped".to_owned(), |run| run.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_running_member_uses_the_directory_in_which_it_has_files_open() {
        let base = tempfile::tempdir().unwrap();
        let base = base.path().canonicalize().unwrap();
        let data = base.join("data");
        fs::create_dir(&data).unwrap();
        // This process stands for a member that has overwritten its arguments.
        let (_store, run) =
            (fs::File::create(data.join("db")).unwrap(), Run::Process(std::process::id()));
        for (named, own, is_found) in [
            ("data", "dtaa", true),
            ("data", "", true),
            ("data", "data", false),
            ("planned", "data", false),
            ("", "data", false),
        ] {
            let flag = format!("--data-dir={}", base.join(named).display());
            let launch = Launch::new(["etcd", flag.as_str()], [], None);
            let used = used_by(&run, launch, &base.join(own));
            assert_eq!(used, is_found.then(|| data.clone()), "{named:?} {own:?}");
        }
    }

    #[test]
    fn a_start_on_another_directory_is_found_wherever_that_is_set() {
        let base = tempfile::tempdir().unwrap();
        let base = base.path();
        std::fs::create_dir(base.join("own")).unwrap();
        std::fs::create_dir(base.join("pg")).unwrap();
        std::os::unix::fs::symlink("own", base.join("link")).unwrap();
        for (name, text) in [
            ("own.yml", "data-dir: own\n"),
            ("none.yml", "name: n1\n"),
            ("own.conf", "dir other\ndir \"own\"\n"),
            ("other.conf", "dir other\n"),
            ("pg/postgresql.conf", "data_directory = 'own' # elsewhere\n"),
        ] {
            std::fs::write(base.join(name), text).unwrap();
        }
        for (variable, command, passes) in [
            (None, "etcd|--data-dir|own", true),
            (None, "etcd|--data-dir=link/", true),
            (None, "etcd|--data-dir=own/default", false),
            (None, "etcd|--name|n1", false),
            (Some(("ETCD_DATA_DIR", "own")), "etcd", true),
            (Some(("ETCD_DATA_DIR", "other")), "etcd", false),
            (None, "etcd|--config-file=own.yml|--data-dir=other", true),
            (Some(("ETCD_DATA_DIR", "own")), "etcd|--config-file=none.yml", false),
            (None, "sh|-c|exec etcd --data-dir /other", false),
            (None, "sh|-c|exec etcd --data-dir $DATA", true),
            (None, "docker|run|image|etcd|--data-dir=/data", true),
            (None, "redis-server|own.conf", true),
            (None, "redis-server|other.conf", false),
            (None, "redis-server|own.conf|--dir|other", false),
            (None, "postgres|-D|own", true),
            (None, "postgres|-D|pg", true),
            (None, "postgres|-Dother", false),
            (Some(("PGDATA", "other")), "postgres", false),
            (None, "relay|--data-dir=other", true),
        ] {
            let environment = variable.map(|(name, value)| (name.into(), value.into()));
            let launch = Launch::new(command.split('|'), environment, Some(base.to_owned()));
            let checked = check_data_directory(&launch, &base.join("own"));
            assert_eq!(checked.is_ok(), passes, "{variable:?} {command}: {checked:?}");
        }
    }
}

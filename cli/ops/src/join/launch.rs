//! Starts the daemons of a host that has joined: as systemd's services, or in the background.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

use quorate_platform::file;

use super::accept::Joined;
use super::keys::is_in_use;
use crate::background::{Daemon, Started};
use crate::failure::Failure;
use crate::install::{self, Machine, Role, Run};

/// The file that says that a directory's folders have become services.
const INSTALLED: &str = "installed";
/// A daemon that refuses its configuration or finds its port taken usually ends within this time.
const FAILS_WITHIN: Duration = Duration::from_secs(3);

/// Returns the machine, if systemd runs it.
pub(crate) fn installer(directory: &Path) -> Result<Option<Machine>, Failure> {
    let machine = Machine::from_env();
    if !machine.has_services() {
        return Ok(None);
    }
    let refused = |need: &str, step: &str| {
        Failure::usage(format!("installing this host's services needs {need}")).help(format!(
            "{step}; or add --no-install to run the daemons only until the next boot"
        ))
    };
    if !fs::metadata("/proc/self").is_ok_and(|own| own.uid() == 0) {
        return Err(refused("root", "repeat this command with sudo"));
    }
    let absolute =
        std::path::absolute(directory).map_err(|error| Failure::file(directory, error))?;
    if ["/etc/quorate", "/var/lib/quorate", "/var/lib/quorate-agent"]
        .iter()
        .any(|it| absolute.starts_with(it))
    {
        return Err(refused("a directory outside their own", "name another one with --into"));
    }
    Ok(Some(machine))
}

pub(crate) fn is_installed(directory: &Path) -> bool {
    directory.join(INSTALLED).exists()
}

/// Installs and starts the services from the folders in `directory`.
pub(crate) fn install(machine: &Machine, directory: &Path) -> Result<(), Failure> {
    for role in [Role::Agent, Role::Coordinator] {
        let folder = directory.join(role.as_str());
        if folder.exists() {
            install::install(machine, role, &folder, Run::Real)?;
            machine.start(role, Run::Real)?;
        }
    }
    let marker = directory.join(INSTALLED);
    fs::write(&marker, "").map_err(|error| Failure::file(&marker, error))
}

/// Removes the keys and settings that were installed, with which a second daemon could sign twice.
pub(crate) fn remove_copies(directory: &Path) -> Result<(), Failure> {
    let folders = ["agent", "coordinator"].map(|role| fs::read_dir(directory.join(role)));
    let paths = folders.into_iter().flatten().flatten().flatten().map(|entry| entry.path());
    paths
        .filter(|path| path.is_file())
        .try_for_each(|path| fs::remove_file(&path).map_err(|error| Failure::file(&path, error)))
}

/// Starts each daemon that does not run yet, with `ROLE.log` and `ROLE.pid` beside its folder.
pub(crate) async fn in_background(roles: &[Joined]) -> Result<(), Failure> {
    let mut started = Vec::new();
    for Joined { identity, config, .. } in
        roles.iter().filter(|it| !is_in_use(file::parent(&it.config)))
    {
        let config = std::path::absolute(config).map_err(|error| Failure::file(config, error))?;
        let one = Daemon { role: identity.role(), config }.start()?;
        let pid_file = one.daemon.log().with_extension("pid");
        fs::write(&pid_file, format!("{}\n", one.pid()))
            .map_err(|error| Failure::file(&pid_file, error))?;
        started.push(one);
    }
    tokio::time::sleep(FAILS_WITHIN).await;
    started.iter_mut().try_for_each(Started::check_alive)
}

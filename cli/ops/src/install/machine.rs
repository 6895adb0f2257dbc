//! The host that is changed: its paths, its users and its service manager.

use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use quorate_member::unit_file::UnitFiles;
use quorate_platform::file;

use super::{Role, Run, failed, rights};
use crate::failure::{Failure, LocalReason};

/// The administrator's folder of units.
pub(super) const UNITS: &str = "/etc/systemd/system";
/// The program that the units run.
pub(super) const PROGRAM: &str = "/usr/bin/quorate";

/// This machine, or a staging directory.
#[derive(Debug, Clone)]
pub struct Machine {
    /// The directory below which the files go. With it, no user, owner or service is touched.
    stage: Option<PathBuf>,
}

impl Machine {
    /// Returns the staging directory in `$DESTDIR`, or else this machine.
    pub fn from_env() -> Self {
        Self { stage: std::env::var_os("DESTDIR").filter(|it| !it.is_empty()).map(Into::into) }
    }

    /// Returns the staging directory `root`.
    pub fn staged(root: &Path) -> Self {
        Self { stage: Some(root.to_owned()) }
    }

    /// Returns whether units have a use here: it is staged, or systemd runs it, as sd_booted(3) tells.
    pub fn has_services(&self) -> bool {
        !self.is_live() || Path::new("/run/systemd/system").exists()
    }

    /// Returns whether it is this machine, whose users and services are changed too.
    pub const fn is_live(&self) -> bool {
        self.stage.is_none()
    }

    /// Returns the daemon's folder of keys and settings.
    pub fn folder(&self, role: Role) -> PathBuf {
        self.path(&format!("/etc/quorate/{role}"))
    }

    /// Returns the directory that holds the daemon's store.
    pub fn state(&self, role: Role) -> PathBuf {
        self.path(if role == Role::Agent { "/var/lib/quorate-agent" } else { "/var/lib/quorate" })
    }

    /// Enables and starts the daemon, as far as it is not. Returns that change.
    pub fn start(&self, role: Role, run: Run) -> Result<Option<String>, Failure> {
        let unit = unit(role);
        let link = format!("{UNITS}/multi-user.target.wants/{unit}");
        if !self.is_live() || Path::new(&link).exists() && self.is_active(&unit) {
            return Ok(None);
        }
        if run == Run::Real {
            self.systemctl(&["enable", "--now", &unit])?;
        }
        Ok(Some(format!("start {unit}")))
    }

    /// Restarts the daemon, if it runs.
    pub fn restart(&self, role: Role) -> Result<(), Failure> {
        self.systemctl(&["try-restart", &unit(role)]).map(drop)
    }

    /// Runs `systemctl`, and returns its output. In a staging directory, it does nothing.
    pub fn systemctl(&self, arguments: &[&str]) -> Result<String, Failure> {
        if self.is_live() { output("systemctl", arguments) } else { Ok(String::new()) }
    }

    /// Returns whether `unit` runs.
    pub fn is_active(&self, unit: &str) -> bool {
        self.is_live() && self.systemctl(&["is-active", "--quiet", unit]).is_ok()
    }

    /// Returns the place of the absolute `path`.
    pub(super) fn path(&self, path: &str) -> PathBuf {
        self.stage.as_deref().unwrap_or(Path::new("/")).join(path.trim_start_matches('/'))
    }

    /// Reads a file in a folder of root's.
    pub(super) fn read(&self, path: &str) -> Result<Option<String>, Failure> {
        let path = self.path(path);
        let bytes = file::read_optional(&path, file::TEXT_BYTES_MAX).map_err(failed(&path))?;
        Ok(bytes.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
    }

    pub(super) fn unit_files(&self, name: &str) -> Result<Option<UnitFiles>, Failure> {
        UnitFiles::read(&self.path("/"), name).map_err(Failure::config)
    }

    /// Returns the user that a drop-in of the host's owner gives the daemon.
    pub(super) fn owners_user(&self, role: Role) -> Result<Option<String>, Failure> {
        let Some(unit) = self.unit_files(&unit(role))? else { return Ok(None) };
        let own = rights::DROP_INS.iter().fold(unit, |unit, name| unit.without(name));
        let user = own.user();
        Ok((!["quorate", "quorate-agent"].contains(&user.as_str())).then_some(user))
    }

    /// Runs a program as the owner of the agent's folder, who can edit the commands in there.
    /// Returns `None` in a staging directory, which has no member to ask.
    pub(super) fn as_agent(&self, command: &[&str]) -> Option<Result<String, Failure>> {
        self.path("/").canonicalize().ok().filter(|root| root == Path::new("/"))?;
        let owner = account(&self.folder(Role::Agent).metadata().ok()?.uid().to_string())?;
        // Without a session of its own, the program could type into root's terminal.
        Some(output("setsid", &[&["--wait", "runuser", "-u", &owner.name, "--"], command].concat()))
    }
}

pub(super) fn unit(role: Role) -> String {
    format!("quorate-{role}.service")
}

/// A user of this machine.
pub(super) struct Account {
    pub(super) name: String,
    pub(super) uid: u32,
    pub(super) gid: u32,
}

/// Finds a user by name or number. A static program cannot ask the name services itself.
pub(super) fn account(user: &str) -> Option<Account> {
    let line = output("getent", &["passwd", "--", user]).ok()?;
    let [name, _, uid, gid, ..] = Vec::from_iter(line.split(':'))[..] else { return None };
    Some(Account { name: name.to_owned(), uid: uid.parse().ok()?, gid: gid.parse().ok()? })
}

/// Runs a program out of the reach of Ctrl-C, and returns its output.
pub(super) fn output(program: &str, arguments: &[&str]) -> Result<String, Failure> {
    let mut command = Command::new(program);
    command.args(arguments).current_dir("/").stdin(Stdio::null()).process_group(0);
    let output = command.output().map_err(failed(program))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let (words, cause) = (arguments.join(" "), String::from_utf8_lossy(&output.stderr));
    let why = format!("`{program} {words}` failed: {}", cause.trim());
    Err(Failure::local(LocalReason::ServerFailed, why)
        .help("correct that, and repeat this command"))
}

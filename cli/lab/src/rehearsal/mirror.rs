//! A throw-away mirror of the agent's host.
//!
//! Like a lab's host, it has its own processes and network, sees real files only through overlays, and
//! ends with this process. A lab's user namespace would hide the owners of files, on which a rehearsal
//! depends. So root builds the mirror without one.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_node::app::rehearsal::{SANDBOX_MARK, SandboxPlan};
use quorate_platform::proc;

use super::rights::{Namespaces, Rights};
use crate::process::{self, ANNOUNCE, FirstProcess};
use crate::sandbox::{BASE, DEVICES};

const SCRIPT: &str = include_str!("mirror.sh");
/// The seconds after which a mount is given up, because its server may be gone.
const MOUNT_SECONDS: &str = "30";

/// Dropping it ends its processes, and deletes the copies.
pub(super) struct Mirror {
    namespaces: Namespaces,
    /// The mounts alone, which can be entered after the last process has ended.
    mounts: Namespaces,
    first: FirstProcess,
    /// Whether the data was written while it was copied.
    pub is_torn: bool,
}

/// Appends the call of a function of the script.
fn function<'a>(command: &'a mut Command, name: &str) -> &'a mut Command {
    command.env("BASE", BASE).args(["bash", "--norc", "-c", SCRIPT, "mirror", name])
}

fn printed(command: &mut Command) -> io::Result<String> {
    let output = process::output(command)?;
    if output.is_success() {
        Ok(output.stdout)
    } else {
        Err(io::Error::other(output.stderr.trim()))
    }
}

impl Mirror {
    /// Builds the mirror, with the copies of the data in the new directory `scratch`.
    pub(super) fn create(agent: &Rights, plan: &SandboxPlan, scratch: &Path) -> io::Result<Self> {
        // A shell that waits for a child also reaps the orphans.
        let waits = format!("{ANNOUNCE} && cat >/dev/null; exit");
        let mut launcher = agent.namespaces.enter();
        let first = FirstProcess::start(function(&mut launcher, "run").arg(scratch).arg(waits))?;
        let namespaces = Namespaces::of(first.pid, &["mnt", "net", "uts", "ipc", "pid"])?;
        let mounts = Namespaces::of(first.pid, &["mnt"])?;
        let mut mirror = Self { namespaces, mounts, first, is_torn: false };
        mirror.call("begin", [scratch])?;
        mirror.is_torn = !plan.data.is_empty() && !mirror.call("copy", &plan.data)?.is_empty();
        mirror.mount(agent, plan)?;
        let list = ["ip", "-brief", "address", "show", "scope", "global"];
        mirror.call("add_interfaces", [printed(agent.namespaces.enter().args(list))?])?;
        mirror.call("add_hosts", &plan.hosts)?;
        for directory in &plan.runtime {
            let (user, group) = (OsStr::new(&agent.user), OsStr::new(&agent.group));
            mirror.call("add_directory", [directory.as_os_str(), user, group])?;
        }
        Ok(mirror)
    }

    fn call(
        &self,
        name: &str,
        arguments: impl IntoIterator<Item = impl AsRef<OsStr>>,
    ) -> io::Result<String> {
        printed(function(&mut self.namespaces.enter(), name).args(arguments))
    }

    fn mount(&self, agent: &Rights, plan: &SandboxPlan) -> io::Result<()> {
        let mut mounts = proc::mounts(agent.pid)?;
        let is_kernels =
            |path: &Path| ["/dev", "/proc", "/sys"].iter().any(|it| path.starts_with(it));
        mounts.retain(|mount| !mount.is_automatic && !is_kernels(&mount.path));
        let paths: BTreeSet<&PathBuf> =
            mounts.iter().map(|it| &it.path).chain(&plan.data).collect();
        let mut read_only = Vec::new();
        for path in paths {
            if plan.data.iter().any(|data| path.starts_with(data)) {
                self.call("show_copy", [path])?;
            } else {
                let mut show = self.namespaces.enter();
                function(show.args(["timeout", MOUNT_SECONDS]), "show").arg(path);
                match printed(&mut show) {
                    Ok(_) => {}
                    Err(why) if path.parent().is_none() => return Err(why),
                    // A socket is left out, and a directory that cannot be an overlay stays empty.
                    Err(_) => continue,
                }
            }
            let above = mounts.iter().filter(|mount| path.starts_with(&mount.path));
            let nearest = above.max_by_key(|mount| mount.path.as_os_str().len());
            read_only.extend(nearest.filter(|mount| mount.is_read_only).map(|_| path));
        }
        self.call("finish", [SANDBOX_MARK].into_iter().chain(DEVICES))?;
        read_only.into_iter().try_for_each(|path| self.call("protect", [path]).map(drop))
    }

    /// Returns the path at which this process reaches the mirror's root.
    pub(super) fn root(&self) -> PathBuf {
        format!("/proc/{}/root{BASE}/member", self.first.pid).into()
    }

    /// Returns the start of a command line that runs inside. If it `is_agent`, it has the agent's
    /// read-only mounts.
    pub(super) fn enter(&self, is_agent: bool) -> Command {
        let mut command = self.namespaces.enter();
        command.arg("chroot").arg(Path::new(BASE).join(if is_agent { "agent" } else { "member" }));
        command
    }

    /// Returns the lines that were added to log files outside the data.
    pub(super) fn new_logs(&self) -> String {
        printed(function(&mut self.mounts.enter(), "new_logs")).unwrap_or_default()
    }

    pub(super) fn kill(&self) {
        self.first.kill();
    }
}

//! `quorate up` on a real host: makes the host's folders and daemons match the deployment's file.
//!
//! * A key gets one store, ever, because a daemon that lost its store could sign or act twice. So the
//!   folders say who this host is, and a file that contradicts them is refused (`folder`).
//! * The file admits nobody. A new key waits until the file's operators have signed it (`admission`).
//! * A daemon restarts only if its settings have changed, and only when it can be spared (`turn`).
//! * Every step can be interrupted and repeated, and one command at a time works on a host.

mod admission;
mod certificates;
mod daemons;
mod folder;
mod member_data;
mod settings;
mod turn;

use std::fs::{self, File};
use std::io::ErrorKind;
use std::net::{TcpListener, ToSocketAddrs as _};
use std::path::PathBuf;

use quorate_attest::id::Digest;
use quorate_attest::number::Epoch;
use quorate_attest::watch::HostMode;
use quorate_node::state::arming;
use quorate_platform::identity::Role;
use serde::Serialize;

use self::folder::State;
pub(crate) use self::settings::Update;
pub use self::turn::Service;
use crate::admission::Standing;
use crate::background::{self, Folder};
use crate::description::{self, DeploymentFile};
use crate::failure::Failure;
use crate::install::{Dir, Machine};
use crate::membership::{Difference, difference};

/// The roles of a host, in the order in which their daemons start.
pub const ROLES: [Role; 2] = [Role::Coordinator, Role::Agent];

/// The choices of one run.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// The host's name in the file, instead of the one whose address is this machine's.
    pub host: Option<String>,
    /// The directory for the folders. With it, the daemons run in the background, not as services.
    pub into: Option<PathBuf>,
    /// Whether it only writes files.
    pub no_start: bool,
    /// The roles whose folders are set aside, so that they join with new keys.
    pub replace: Vec<Role>,
    /// A signed grant, for a host that can fetch none.
    pub grant: Option<PathBuf>,
    /// Whether it only reports what it would change.
    pub dry_run: bool,
    /// Whether the caller repeats the run while the host waits.
    pub wait: bool,
}

/// The changes that a run has made, or would make.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// The host's name in the file.
    pub host: String,
    /// Each change, as an order such as `restart the agent`.
    pub changes: Vec<String>,
    /// Warnings for the host's owner.
    pub warnings: Vec<String>,
    /// The step that others must take before the host matches its file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiting_for: Option<String>,
    /// The digest by which the operators recognise the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<String>,
    /// The line of the request of a host that is not admitted yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,
    /// In a dry run, the path and the text of each file that would change.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub settings: Vec<(PathBuf, String)>,
    /// The agent's configuration, and whether the caller must now arm or disarm its host.
    #[serde(skip)]
    pub arming: Option<(PathBuf, bool)>,
    /// The epoch of the agent's newest charter, if the file describes another charter.
    #[serde(skip)]
    pub differs_from: Option<Epoch>,
}

impl Report {
    fn waits(&mut self, fingerprint: Digest, request: String, why: String) {
        (self.fingerprint, self.request) = (Some(fingerprint.to_string()), Some(request));
        self.waiting_for = Some(why);
    }
}

/// This machine as one host of a file, locked against other commands.
pub struct Host<'a> {
    file: &'a DeploymentFile,
    own: &'a description::Host,
    options: &'a Options,
    /// Explains a longer wait.
    say: &'a dyn Fn(&str),
    /// The directory with a folder for each role.
    directory: PathBuf,
    /// The service manager, unless the daemons run in the background.
    machine: Option<Machine>,
    _lock: Option<File>,
}

impl<'a> Host<'a> {
    /// Finds this machine in `file`, and waits until no other command works on it.
    ///
    /// # Errors
    /// The file has no such host, or this command may not write its folders.
    pub async fn open(
        file: &'a DeploymentFile,
        options: &'a Options,
        say: &'a dyn Fn(&str),
    ) -> Result<Self, Failure> {
        let own = options.host.as_ref().map_or_else(|| this_machine(file), |it| file.host(it))?;
        file.check_complete(own)?;
        let machine = options.into.is_none().then(Machine::from_env);
        let directory = match (&options.into, &machine) {
            (Some(into), _) => std::path::absolute(into).map_err(|why| Failure::file(into, why))?,
            (None, Some(machine)) if machine.has_services() => {
                quorate_platform::file::parent(&machine.folder(Role::Agent)).to_owned()
            }
            (None, _) => {
                return Err(Failure::usage("systemd does not run this machine").help(
                    "add --into DIR to keep the folders there, and to run the daemons in the background",
                ));
            }
        };
        let prepared = match (options.dry_run, directory.exists()) {
            (true, false) => Ok(()),
            (true, true) => quorate_platform::file::check_creatable(&directory),
            // The daemons' users must pass through it, under any umask.
            (false, false) if machine.is_some() => Dir::create(&directory, 0o755).map(drop),
            (false, _) => fs::create_dir_all(&directory)
                .and_then(|()| quorate_platform::file::check_writable(&directory)),
        };
        prepared.map_err(|why| {
            let help = if matches!(why.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) {
                "free space on that volume, and repeat this command"
            } else {
                "repeat this command with sudo, or add --into DIR"
            };
            Failure::file(&directory, why).help(help)
        })?;
        let directory = directory.canonicalize().unwrap_or(directory);
        let lock =
            if directory.exists() { Some(background::lock(&directory).await?) } else { None };
        Ok(Self { file, own, options, say, directory, machine, _lock: lock })
    }

    /// Makes the host match its file, as far as it can without the operators.
    ///
    /// # Errors
    /// The file contradicts the host, a grant or a setting is refused, or a daemon does not start.
    pub async fn up(&self) -> Result<Report, Failure> {
        let mut report = Report { host: self.own.name.to_string(), ..Report::default() };
        let (kept, replaced): (Vec<_>, Vec<_>) = ROLES
            .map(|role| self.folder(role))
            .into_iter()
            .partition(|it| !self.options.replace.contains(&it.role) || !it.has_been_used());
        // All folders are checked before the first is changed, so a file that contradicts them changes nothing.
        for folder in &kept {
            Box::pin(self.check(folder)).await?;
            Box::pin(self.check_member_data(folder)).await?;
        }
        self.set_aside(&replaced, &mut report)?;
        let is_new =
            |role: &Role| replaced.iter().any(|it| it.role == *role) || self.folder(*role).is_new();
        let new = Vec::from_iter(self.roles().filter(is_new));
        Box::pin(self.admit(&new, &mut report)).await?;
        for folder in ROLES.map(|role| self.folder(role)) {
            let is_ready = folder.state() == State::Joined && folder.is_certified();
            if !is_ready || self.options.dry_run && new.contains(&folder.role) {
                continue;
            }
            if self.roles().any(|role| role == folder.role) {
                Box::pin(self.converge_and_renew(&folder, &mut report)).await?;
            } else {
                Box::pin(self.retire(&folder, &mut report)).await?;
            }
        }
        if report.request.is_none() {
            self.remove_unit(&mut report)?;
        }
        if report.waiting_for.is_none() {
            Box::pin(self.plan_arming(&mut report)).await?;
            report.differs_from = self.differing_charter();
        }
        Ok(report)
    }

    /// Compares the file with the newest charter that the agent has kept, so that no coordinator is
    /// awaited. A coordinator's folder shows only the charter with which it has joined.
    fn differing_charter(&self) -> Option<Epoch> {
        self.own.member.as_ref()?;
        let agent = self.folder(Role::Agent);
        let standing = Standing::of(agent.charter().ok()?, agent.load().ok()?.coordinators());
        let compared = difference(self.file, Some(&standing), &[]);
        (!matches!(compared, Ok(Difference::None(_)))).then_some(standing.charter.epoch)
    }

    /// Reports a change, and returns whether to make it.
    fn change(&self, report: &mut Report, what: impl Into<String>) -> bool {
        report.changes.push(what.into());
        !self.options.dry_run
    }

    /// Returns the roles that the file gives this host.
    fn roles(&self) -> impl Iterator<Item = Role> {
        let wanted = [self.own.coordinator.is_some(), self.own.member.is_some()];
        ROLES.into_iter().zip(wanted).filter_map(|(role, is_wanted)| is_wanted.then_some(role))
    }

    fn folder(&self, role: Role) -> Folder {
        let state = self.machine.as_ref().map(|machine| machine.state(role));
        Folder { role, path: self.directory.join(role.as_str()), state_directory: state }
    }

    /// Asks for the mode that the file gives the host's cluster, once the host can take it.
    async fn plan_arming(&self, report: &mut Report) -> Result<(), Failure> {
        let Some((cluster, _)) = &self.own.member else { return Ok(()) };
        let Some(armed) = self.file.cluster(cluster).and_then(|it| it.armed) else { return Ok(()) };
        let (folder, verb) = (self.folder(Role::Agent), if armed { "arm" } else { "disarm" });
        let wanted = if armed { HostMode::Armed } else { HostMode::Watching };
        if folder.state() != State::Joined || arming::read(&folder.config()) == wanted {
            return Ok(());
        }
        if self.options.no_start {
            report.warnings.push(format!("with --no-start, this command does not {verb} the host"));
            return Ok(());
        }
        match Box::pin(folder.charter_in_force()).await {
            None => report.waiting_for = Some(format!("a quorum of coordinators, to {verb} it")),
            // A declaration relies on every host's gate, so the gate stays for as long as the charter allows one.
            Some(charter) if !armed && !charter.is_watched(cluster) => {
                report.waiting_for =
                    Some(format!("the operators' `quorate apply`, which disarms {cluster}"));
            }
            Some(_) => {
                let is_real = self.change(report, format!("{verb} the host"));
                report.arming = is_real.then(|| (folder.config(), armed));
            }
        }
        Ok(())
    }
}

/// Returns the only host of `file` with an address of this machine.
fn this_machine(file: &DeploymentFile) -> Result<&description::Host, Failure> {
    let is_here = |host: &&description::Host| {
        let mut addresses = (host.address.as_str(), 0).to_socket_addrs().into_iter().flatten();
        // The kernel normally binds only this machine's own addresses, and port 0 collides with no daemon.
        addresses.any(|address| TcpListener::bind(address).is_ok())
    };
    let why = match Vec::from_iter(file.hosts.iter().filter(is_here)).as_slice() {
        [only] => return Ok(only),
        [] => "no host has an address of this machine",
        _ => "several hosts have an address of this machine",
    };
    let names = Vec::from_iter(file.hosts.iter().map(|host| host.name.as_str()));
    Err(Failure::config(format!("{}: {why}", file.path.display()))
        .help(format!("correct the address, or add --host with one of {}", names.join(", "))))
}

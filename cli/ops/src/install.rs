//! Makes a host's folders, users, units, rights and gate match a daemon's settings.
//!
//! Every step computes what it wants, and changes only what differs. So a run can be repeated, goes on
//! after a crash, and has a dry form.
//!
//! * A store appears whole and once. Its daemon may have signed with it since, so it is never replaced.
//! * An installed folder belongs to the daemon's user, who can edit it. Root follows no link there, runs
//!   its commands only as that user, and takes the user's name from it only at the first installation.
//! * A refusal of the member's unit comes before the first change.

mod dir;
mod folder;
mod gate;
mod machine;
mod member;
mod rights;
mod systems;

use std::fs;
use std::path::{Path, PathBuf};

use quorate_attest::watch::HostMode;
pub use quorate_platform::identity::Role;

pub use self::dir::Dir;
use self::folder::Folder;
use self::gate::Gate;
pub use self::machine::Machine;
use self::member::Member;
use crate::failure::Failure;

/// Exists from the first change of a unit until systemd has read it, so that a crash loses no reload.
const UNLOADED: &str = "/run/quorate-install.pending";

/// Whether changes are made, or only listed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Run {
    /// Only list them.
    Dry,
    /// Make them.
    Real,
}

impl Run {
    /// Returns the run that `--dry-run` asks for.
    pub const fn of(is_dry: bool) -> Self {
        if is_dry { Self::Dry } else { Self::Real }
    }
}

/// The result of one run.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The differences, each as an order such as `write PATH`. A second run finds none.
    pub changes: Vec<String>,
    /// Sentences for the person.
    pub notes: Vec<String>,
    /// Whether a running daemon needs a restart.
    pub restart: bool,
    /// Whether the run stops a daemon, because its user changes. It starts that daemon again.
    pub stops: bool,
}

/// Returns the daemon whose settings are in `folder`.
pub fn role_of(folder: &Path) -> Option<Role> {
    let roles = [Role::Agent, Role::Coordinator];
    roles.into_iter().find(|role| folder.join(format!("{role}.toml")).exists())
}

/// Installs the folder `source`, which may be the installed one. It starts no daemon.
///
/// An installed daemon keeps its store, keys, certificates and mode, and the settings that were edited there.
pub fn install(machine: &Machine, role: Role, source: &Path, run: Run) -> Result<Outcome, Failure> {
    let mut work = Work::new(machine, run)?;
    let folder = Folder::open(machine, role, source)?;
    if role == Role::Agent {
        let mut member = Member::read(machine, &folder)?;
        if folder.is_new {
            member.check_installed()?;
        }
        let has = |mode: HostMode| folder.has(mode.as_str());
        let is_armed = !has(HostMode::Watching) || has(HostMode::Arming);
        let gate = Gate::plan(machine, &member, is_armed)?;
        work.account(&member.user)?;
        folder.copy(&mut work, member.has_own_directory())?;
        work.units(role)?;
        // Once the folder is the user's, it can no longer name that user.
        rights::set(&mut work, &member, None)?;
        if folder.is_new {
            rights::create_as_root(&mut work, &member)?;
        }
        folder.give(&mut work, &member.user)?;
        member.follow_data(&mut work)?;
        work.arm(&member, &gate, is_armed)?;
    } else {
        let user = machine.owners_user(role)?.unwrap_or_else(|| "quorate".to_owned());
        work.account(&user)?;
        folder.copy(&mut work, false)?;
        work.units(role)?;
        folder.give(&mut work, &user)?;
    }
    work.finish()
}

/// Gives the installed agent its rights and its member the gate, or takes both.
///
/// Only `quorate system disarm` knows whether a host can do without its gate, so it must be watched first.
pub fn switch(machine: &Machine, is_armed: bool, run: Run) -> Result<Outcome, Failure> {
    let mut work = Work::new(machine, run)?;
    // A host that has lost its journal or its member's package must still be able to disarm.
    let folder = Folder::as_it_is(machine, Role::Agent)?;
    let is_watched =
        folder.has(HostMode::Watching.as_str()) && !folder.has(HostMode::Arming.as_str());
    if !is_armed && !is_watched {
        return Err(Failure::usage("the gate may be all that keeps this member stopped")
            .help("run `quorate system disarm --config FILE`, which checks that"));
    }
    let member = Member::read(machine, &folder)?;
    let gate = Gate::plan(machine, &member, is_armed)?;
    work.account(&member.user)?;
    folder.give(&mut work, &member.user)?;
    work.arm(&member, &gate, is_armed)?;
    work.finish()
}

/// Lets the member start under a release before 0.2.0, whose gate needs a copy of the unit's command.
/// The next installation removes that copy again.
pub fn before_downgrade(machine: &Machine) -> Result<Outcome, Failure> {
    let mut work = Work::new(machine, Run::Real)?;
    if let Some(unit) = rights::guarded_unit(machine)? {
        gate::copy_command(&mut work, &unit)?;
    }
    work.finish()
}

/// One run, and the changes that it has found.
struct Work<'a> {
    machine: &'a Machine,
    run: Run,
    outcome: Outcome,
    /// A daemon that was stopped for a change of its user.
    stopped: Option<Role>,
}

impl<'a> Work<'a> {
    fn new(machine: &'a Machine, run: Run) -> Result<Self, Failure> {
        if !machine.has_services() {
            return Err(Failure::usage("systemd does not run this host, so it has no services")
                .help("start the daemon by `quorate agent run` or `quorate coordinator run`"));
        }
        if machine.is_live() && !rustix::process::geteuid().is_root() {
            return Err(Failure::usage("this host's services and their folders belong to root")
                .help("repeat this command with sudo"));
        }
        Ok(Self { machine, run, outcome: Outcome::default(), stopped: None })
    }

    /// Records a change, and returns whether to make it.
    fn change(&mut self, verb: &str, what: impl std::fmt::Display) -> bool {
        let change = format!("{verb} {what}");
        if !self.outcome.changes.contains(&change) {
            self.outcome.changes.push(change);
        }
        self.run == Run::Real
    }

    fn note(&mut self, sentence: String) {
        self.outcome.notes.push(sentence);
    }

    /// Makes the file at `path`, in a folder of root's, have `text` or not exist. Returns whether it differed.
    fn put(&mut self, path: &str, text: Option<&str>) -> Result<bool, Failure> {
        self.put_from(path, text, &[])
    }

    /// Does the same for a `text` with lines of the files `sources`. Such a line may hold a secret, so only
    /// root can read the result if one of them is closed.
    fn put_from(
        &mut self,
        path: &str,
        text: Option<&str>,
        sources: &[PathBuf],
    ) -> Result<bool, Failure> {
        let place = self.machine.path(path);
        if self.machine.read(path)?.as_deref() == text {
            return Ok(false);
        }
        let is_unit = path.starts_with(machine::UNITS);
        self.outcome.restart |= is_unit;
        if !self.change(if text.is_some() { "write" } else { "remove" }, place.display()) {
            return Ok(true);
        }
        if is_unit && self.machine.is_live() {
            fs::write(UNLOADED, "").map_err(failed(UNLOADED))?;
        }
        let mode = if text.is_some_and(|it| it.starts_with("#!")) { 0o755 } else { 0o644 };
        let mode = if sources.iter().any(|it| dir::is_closed(it)) { mode & 0o700 } else { mode };
        let (folder, name) = dir::split(&place);
        let written = match text {
            Some(text) => {
                Dir::create(folder, 0o755).and_then(|it| it.put(name, text.as_bytes(), mode))
            }
            None => fs::remove_file(&place),
        };
        written.map(|()| true).map_err(failed(&place))
    }

    /// Creates the daemons' users, if `user` is one of them and missing.
    fn account(&mut self, user: &str) -> Result<(), Failure> {
        if !self.machine.is_live() || machine::account(user).is_some() {
            return Ok(());
        }
        if !["quorate", "quorate-agent"].contains(&user) {
            return Err(Failure::config(format!("there is no user {user}"))
                .help("install the member's package first"));
        }
        let path = "/etc/sysusers.d/quorate.conf";
        self.put(path, Some(include_str!("../../../deploy/systemd/quorate.sysusers")))?;
        if self.change("create", format_args!("the user {user}")) {
            machine::output("systemd-sysusers", &[path])?;
        }
        Ok(())
    }

    /// Writes the daemon's unit and its slice, unless a package or a person has.
    fn units(&mut self, role: Role) -> Result<(), Failure> {
        let service = if role == Role::Agent {
            include_str!("../../../deploy/systemd/quorate-agent.service")
        } else {
            include_str!("../../../deploy/systemd/quorate-coordinator.service")
        };
        let slice = include_str!("../../../deploy/systemd/quorate.slice");
        for (name, text) in [(machine::unit(role).as_str(), service), ("quorate.slice", slice)] {
            let path = format!("{}/{name}", machine::UNITS);
            let is_packaged =
                self.machine.path(&format!("/usr/lib/systemd/system/{name}")).exists();
            match self.machine.read(&path)? {
                None if !is_packaged => drop(self.put(&path, Some(text))?),
                Some(found) if found != text => self.note(format!(
                    "{path} is not this release's; to renew it, delete it and repeat this command."
                )),
                _ => {}
            }
        }
        Ok(())
    }

    fn arm(&mut self, member: &Member, gate: &Gate, is_armed: bool) -> Result<(), Failure> {
        rights::set(self, member, Some(is_armed))?;
        gate.apply(self)?;
        systems::apply(self, member, is_armed)
    }

    fn finish(mut self) -> Result<Outcome, Failure> {
        let machine = self.machine;
        if machine.is_live() && Path::new(UNLOADED).exists() && self.change("reload", "systemd") {
            machine.systemctl(&["daemon-reload"])?;
            fs::remove_file(UNLOADED).map_err(failed(UNLOADED))?;
            self.outcome.restart = true;
        }
        if let Some(role) = self.stopped {
            machine.systemctl(&["start", &machine::unit(role)])?;
            self.outcome.restart = false;
        }
        Ok(self.outcome)
    }
}

/// Returns the conversion of an error at `path`.
fn failed(path: impl Into<PathBuf>) -> impl Fn(std::io::Error) -> Failure {
    let path = path.into();
    move |error| Failure::file(&path, error)
}

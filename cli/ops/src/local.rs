//! A deployment on one machine: `quorate.toml` describes it, and [`Local::up`] makes the machine match.
//!
//! * The deployment is founded once, and appears whole or not at all. While its folder exists, no key
//!   or store is created again: a daemon that lost its store could otherwise sign or act twice.
//! * The file authorises nothing. It sets the actions and the daemons' other settings. After the
//!   founding it changes nothing that the charter lists, because only the voters amend that.
//! * No agent is stopped while its host has a decision to carry out, because that would end the script.
//! * Every step can be interrupted and repeated, and one command at a time works on a directory.

mod actions;
mod found;

use std::collections::BTreeSet;
use std::fmt::Display;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_attest::log_time::LogTime;
use quorate_platform::identity::Role;
use quorate_platform::wait::Wait;
use quorate_platform::{pace, proc};
use quorate_proto::pb::v1::{AgentState, GetStatusRequest, MemberStatus};
use serde::Serialize;

use crate::background::{self, Folder, POLL, Started};
use crate::deployment::folder_name;
use crate::description::DeploymentFile;
use crate::door::process::Process;
use crate::failure::{Failure, LocalReason};
use crate::host::{self, Update};
use crate::session::{CLIENT_CONFIG, LOCAL_FILE, LOCAL_STATE, Options, Session};
use crate::{clock, files};

/// The time in which the coordinators elect a leader, and the agents reach it.
const READY_WITHIN: Duration = Duration::from_secs(60);
/// The time for one look at them. Daemons that have ended are noticed between two looks.
const LOOK_WITHIN: Duration = Duration::from_secs(3);

/// The directory of a deployment's file, locked against other commands.
#[derive(Debug)]
pub struct Local {
    directory: PathBuf,
    _lock: File,
}

/// The result of [`Local::up`].
#[derive(Debug, Default, Serialize)]
pub struct Changes {
    /// The name of the log.
    pub origin: String,
    /// Whether the keys, the charter and the stores were created now.
    pub founded: bool,
    /// The daemons whose settings were written now.
    pub configured: Vec<String>,
    /// The daemons that were started now.
    pub started: Vec<String>,
    /// The agents that were stopped now, because the file no longer has their hosts.
    pub stopped: Vec<String>,
}

impl Local {
    /// Waits until no other command works on `directory`.
    ///
    /// # Errors
    /// The directory cannot be opened or locked.
    pub async fn open(directory: &Path) -> Result<Self, Failure> {
        let directory = directory.canonicalize().map_err(|why| Failure::file(directory, why))?;
        Ok(Self { _lock: background::lock(&directory).await?, directory })
    }

    /// Returns the folder with the keys, stores and logs.
    pub fn state(&self) -> PathBuf {
        self.directory.join(LOCAL_STATE)
    }

    /// Reads the deployment's file.
    ///
    /// # Errors
    /// It is missing or invalid.
    pub fn file(&self) -> Result<DeploymentFile, Failure> {
        let file = DeploymentFile::read(&self.directory.join(LOCAL_FILE))?;
        match file.trial {
            Some(_) => Ok(file),
            None => {
                Err(file.refuse(1, "a trial on one machine needs voters, coordinators and port"))
            }
        }
    }

    /// Founds the deployment unless it exists, gives each host its actions, starts the daemons that do
    /// not run, and waits until a decision can be made and carried out. `say` explains a longer wait.
    ///
    /// # Errors
    /// The file contradicts the founded deployment, an action is invalid, or a daemon does not start.
    /// The other daemons go on running.
    pub async fn up(
        &self,
        file: &DeploymentFile,
        options: &host::Options,
        say: &dyn Fn(&str),
    ) -> Result<Changes, Failure> {
        let (state, daemons) = (self.state(), self.daemons_of(file));
        actions::check_programs(file, &self.directory)?;
        // A link that leads nowhere may be a volume that is not mounted.
        let mut changes =
            Changes { founded: state.symlink_metadata().is_err(), ..Changes::default() };
        if changes.founded {
            found::check_room(file, &state, &daemons)?;
            if options.dry_run {
                let started = daemons.iter().filter(|_| !options.no_start).map(Folder::name);
                return Ok(Changes { started: started.collect(), ..changes });
            }
            found::found(file, &state)?;
        }
        let charter = files::read_charter(&state.join("charter.leaf"))?;
        changes.origin = charter.origin.to_string();
        let session = self.session()?;
        found::check_unchanged(file, &charter, &session.context)?;
        // The agents of a copy would reach the original's coordinators, with the same keys.
        found::check_ports(file, &daemons).map_err(|failure| {
            failure.help(
                "stop that process; if it is a copy of this deployment, run `quorate down` there",
            )
        })?;

        let mut updates = Vec::new();
        for daemon in &daemons {
            updates.extend(self.update(file, daemon, changes.founded)?.map(|it| (daemon, it)));
        }
        let mut due = Vec::new();
        // A daemon reads its settings only at its start, so it stops before they change. Agents go first.
        for (daemon, update) in updates.iter().rev() {
            if update.changes_settings() {
                changes.configured.insert(0, daemon.name());
                due.push(*daemon);
                if !options.dry_run {
                    stop(daemon, say).await?;
                    update.apply(daemon)?;
                }
            }
            if !options.dry_run {
                update.commit(daemon)?;
            }
        }
        for daemon in daemons_in(&state).iter().filter(|it| it.role == Role::Agent) {
            if !daemons.contains(daemon)
                && daemon.process().is_some()
                && (options.dry_run || stop(daemon, say).await?)
            {
                changes.stopped.push(daemon.name());
            }
        }
        if options.no_start {
            return Ok(changes);
        }
        changes.started = if options.dry_run {
            let is_due = |it: &&Folder| due.contains(it) || it.process().is_none();
            daemons.iter().filter(is_due).map(Folder::name).collect()
        } else {
            Box::pin(self.start(&session, file, &daemons)).await?
        };
        Ok(changes)
    }

    /// Compares a daemon's settings with the file. Unreadable ones are left to the daemon's own error.
    fn update(
        &self,
        file: &DeploymentFile,
        daemon: &Folder,
        is_new: bool,
    ) -> Result<Option<Update>, Failure> {
        if daemon.load().is_err() {
            return Ok(None);
        }
        let host =
            file.hosts.iter().find(|it| folder(&self.state(), Role::Agent, &it.name) == *daemon);
        let update = Update::of(daemon, |id, around| match host {
            Some(host) => file.agent_files(host, around).map(|(files, _)| files),
            None => file.trial_coordinator_files(id.unwrap_or_default()),
        })?;
        if let Some(host) = host.filter(|_| is_new || update.changes_settings()) {
            actions::check_settings(file, host, &daemon.config())?;
        }
        Ok(Some(update))
    }

    /// Starts the `daemons` that do not run, and waits until a decision can be made and carried out.
    /// Returns the names of those that it has started.
    async fn start(
        &self,
        session: &Session,
        file: &DeploymentFile,
        daemons: &[Folder],
    ) -> Result<Vec<String>, Failure> {
        let (began, mut started) = (clock::now()?, Vec::<Started>::new());
        let wait = Wait::at_most(pace::stretch(READY_WITHIN), POLL);
        loop {
            // A daemon may still have been shutting down at the last look.
            for daemon in daemons {
                if started.iter().all(|it| it.daemon != *daemon) && daemon.process().is_none() {
                    started.push(daemon.start()?);
                }
            }
            let readiness = Box::pin(self.readiness(session, file, &started, began)).await;
            started.iter_mut().try_for_each(Started::check_alive)?;
            let Err(missing) = readiness else {
                return Ok(started.iter().map(|it| it.daemon.name()).collect());
            };
            let late = Failure::local(LocalReason::WaitTimedOut, format!("not ready: {missing}"));
            wait.again_or(late.help(format!("the logs are in {}", self.state().display()))).await?;
        }
    }

    /// Connects as the first voter.
    fn session(&self) -> Result<Session, Failure> {
        let mut options = Options::new(LOOK_WITHIN);
        options.client_config = Some(self.state().join(CLIENT_CONFIG));
        Session::open(&options)
    }

    /// Fails with what is still missing for a decision.
    async fn readiness(
        &self,
        session: &Session,
        file: &DeploymentFile,
        started: &[Started],
        began: LogTime,
    ) -> Result<(), String> {
        let request = GetStatusRequest { consistency: session.consistency, with_hashes: false };
        let status = session.client.get_status(request).await.map_err(|why| why.to_string())?;
        if status.head.is_none() || status.clusters.is_empty() {
            return Err("the coordinators have certified nothing yet".to_owned());
        }
        for (id, _) in (1..).zip(file.coordinators()) {
            let answer = Box::pin(session.client.status_of(id, false)).await;
            answer.map_err(|why| format!("coordinator {id} does not answer: {why}"))?;
        }
        for host in file.hosts.iter().map(|host| &host.name) {
            // A coordinator takes an agent for live for some seconds after its end.
            let is_new =
                started.iter().any(|one| one.daemon == folder(&self.state(), Role::Agent, host));
            let checks_in = |it: &MemberStatus| {
                let heard = it.agent_heard.and_then(|time| LogTime::try_from(time).ok());
                it.agent_state() == AgentState::Live && (!is_new || heard >= Some(began))
            };
            // The voters may have removed it from the charter.
            let listed = status.clusters.iter().flat_map(|it| &it.members);
            if !listed.filter(|it| it.member == host.as_str()).all(checks_in) {
                return Err(format!("the host {host} has not checked in"));
            }
        }
        Ok(())
    }

    /// Stops the daemons, and keeps every file. Returns the names of those that ran.
    ///
    /// # Errors
    /// There is no deployment here, or a daemon does not end.
    pub async fn down(&self, say: &dyn Fn(&str)) -> Result<Vec<String>, Failure> {
        let mut daemons = daemons_in(&self.state());
        // The folders of `up --into`.
        let of_host = host::ROLES.map(|role| Folder::new(role, self.directory.join(role.as_str())));
        let is_host = of_host.iter().any(|it| it.path.exists());
        daemons.extend(of_host.into_iter().filter(|it| it.config().is_file()));
        // The file names daemons whose folders were deleted, but a mistake in it must not prevent a stop.
        match self.file() {
            Ok(file) => daemons.extend(self.daemons_of(&file)),
            Err(failure) if daemons.is_empty() && !is_host => return Err(failure),
            Err(_) => {}
        }
        let mut stopped = Vec::new();
        if Process::of(&self.directory).close().await? {
            stopped.push("door".to_owned());
        }
        // The agents go first, so that they can still report.
        for daemon in daemons.iter().rev() {
            if stop(daemon, say).await? {
                stopped.insert(0, daemon.name());
            }
        }
        Ok(stopped)
    }

    fn daemons_of(&self, file: &DeploymentFile) -> Vec<Folder> {
        let state = self.state();
        let coordinator = |id| folder(&state, Role::Coordinator, id);
        let agents = file.hosts.iter().map(|host| folder(&state, Role::Agent, &host.name));
        (1..=file.coordinators().len()).map(coordinator).chain(agents).collect()
    }
}

/// Returns whether a daemon of the deployment in the working directory does not run.
pub fn has_stopped_daemon() -> bool {
    let state = Path::new(LOCAL_STATE).canonicalize();
    state.is_ok_and(|state| daemons_in(&state).iter().any(|daemon| daemon.process().is_none()))
}

/// Stops `daemon` once it has no decision to carry out. Returns whether it ran.
async fn stop(daemon: &Folder, say: &dyn Fn(&str)) -> Result<bool, Failure> {
    if daemon.role == Role::Agent {
        Box::pin(daemon.await_turn(say)).await?;
    }
    daemon.stop().await
}

fn folder(state: &Path, role: Role, id: impl Display) -> Folder {
    Folder::new(role, state.join(folder_name(role, id)))
}

/// Lists the daemons that have a configuration in `state`, the coordinators first.
fn daemons_in(state: &Path) -> BTreeSet<Folder> {
    let roles = |folder: PathBuf| host::ROLES.map(|it| Folder::new(it, folder.clone()));
    proc::entries(state).flat_map(roles).filter(|daemon| daemon.config().is_file()).collect()
}

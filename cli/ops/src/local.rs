//! A deployment on one machine: `quorate.toml` describes it, and [`Local::up`] makes the machine match.
//!
//! * The deployment is founded once, and appears whole or not at all. While its folder exists, no key
//!   or store is created again: a daemon that lost its store could otherwise sign or act twice.
//! * The file authorises nothing. It sets the actions, which are each host's own settings. After the
//!   founding it changes nothing that the charter lists, because only the voters amend that.
//! * No agent is stopped while its host has a decision to carry out, because that would end the script.
//! * Every step can be interrupted and repeated, and one command at a time works on a directory.

mod actions;
mod found;

use std::collections::BTreeSet;
use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_attest::id::MemberId;
use quorate_attest::log_time::LogTime;
use quorate_platform::identity::Role;
use quorate_platform::wait::Wait;
use quorate_platform::{pace, proc};
use quorate_proto::names::last;
use quorate_proto::pb::v1::{AgentState, GetStatusRequest, MemberStatus};
use serde::Serialize;

use crate::background::{Daemon, POLL, Started};
pub use crate::description::DeploymentFile;
use crate::failure::{Failure, LocalReason};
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
#[derive(Debug, Serialize)]
pub struct Changes {
    /// The name of the log.
    pub origin: String,
    /// Whether the keys, the charter and the stores were created now.
    pub founded: bool,
    /// The hosts whose actions were written now.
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
        let failed = |error| Failure::file(directory, error);
        let directory = directory.canonicalize().map_err(failed)?;
        let lock = File::open(&directory).map_err(failed)?;
        loop {
            match lock.try_lock() {
                Ok(()) => return Ok(Self { directory, _lock: lock }),
                Err(TryLockError::WouldBlock) => tokio::time::sleep(POLL).await,
                Err(TryLockError::Error(error)) => return Err(failed(error)),
            }
        }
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
    pub async fn up(&self, file: &DeploymentFile, say: &dyn Fn(&str)) -> Result<Changes, Failure> {
        let (state, daemons) = (self.state(), self.daemons_of(file));
        actions::check_programs(file, &self.directory)?;
        // A link that leads nowhere may be a volume that is not mounted.
        let founded = state.symlink_metadata().is_err();
        if founded {
            found::found(file, &state, &daemons)?;
        }
        let charter = files::read_charter(&state.join("charter.leaf"))?;
        let session = self.session()?;
        found::check_unchanged(file, &charter, &session.context)?;
        // The agents of a copy would reach the original's coordinators, with the same keys.
        found::check_ports(file, &daemons).map_err(|failure| {
            failure.help(
                "stop that process; if it is a copy of this deployment, run `quorate down` there",
            )
        })?;

        let mut pending = Vec::new();
        for host in &file.hosts {
            pending.extend(actions::Update::due(file, host, agent(&state, &host.name))?);
        }
        for update in &pending {
            self.stop(&update.agent, say).await?;
            update.apply()?;
        }
        let mut stopped = Vec::new();
        for daemon in daemons_in(&state).iter().filter(|it| it.role == Role::Agent) {
            if !daemons.contains(daemon) && self.stop(daemon, say).await? {
                stopped.push(daemon.name());
            }
        }
        let began = clock::now()?;
        let due = daemons.iter().filter(|daemon| daemon.process().is_none());
        let mut started: Vec<Started> = due.map(Daemon::start).collect::<Result<_, _>>()?;
        let wait = Wait::at_most(pace::stretch(READY_WITHIN), POLL);
        loop {
            let readiness = Box::pin(self.readiness(&session, file, &started, began)).await;
            started.iter_mut().try_for_each(Started::check_alive)?;
            let Err(missing) = readiness else { break };
            let late = Failure::local(LocalReason::WaitTimedOut, format!("not ready: {missing}"));
            wait.again_or(late.help(format!("the logs are in {}", state.display()))).await?;
        }
        Ok(Changes {
            origin: charter.origin.to_string(),
            founded,
            configured: pending.iter().map(|update| update.host.to_string()).collect(),
            started: started.iter().map(|one| one.daemon.name()).collect(),
            stopped,
        })
    }

    /// Connects as the first voter.
    fn session(&self) -> Result<Session, Failure> {
        let mut options = Options::new(LOOK_WITHIN);
        options.client_config = Some(self.state().join(CLIENT_CONFIG));
        Session::open(&options)
    }

    /// Stops `daemon` once it has no decision to carry out. Returns whether it ran.
    async fn stop(&self, daemon: &Daemon, say: &dyn Fn(&str)) -> Result<bool, Failure> {
        if daemon.role == Role::Agent
            && let Ok(session) = self.session()
        {
            let mut has_said = false;
            while daemon.process().is_some() && Box::pin(self.is_awaited(&session, daemon)).await {
                if !std::mem::replace(&mut has_said, true) {
                    let name = daemon.name();
                    say(&format!(
                        "waiting until {name} has ended its action; see `quorate status`"
                    ));
                }
                tokio::time::sleep(POLL * 4).await;
            }
        }
        daemon.stop().await
    }

    /// Returns whether a decision that is not stuck awaits the report of the agent `daemon`.
    async fn is_awaited(&self, session: &Session, daemon: &Daemon) -> bool {
        let request = GetStatusRequest { consistency: session.consistency, with_hashes: false };
        let Ok(status) = session.client.get_status(request).await else { return false };
        let actions = status.clusters.iter().filter_map(|it| it.action.as_ref());
        let mut awaited = actions.filter(|it| !it.stuck).flat_map(|it| &it.awaited);
        awaited.any(|name| last(name).parse().is_ok_and(|it| agent(&self.state(), &it) == *daemon))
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
            let is_new = started.iter().any(|one| one.daemon == agent(&self.state(), host));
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
        // The file names daemons whose folders were deleted, but a mistake in it must not prevent a stop.
        match self.file() {
            Ok(file) => daemons.extend(self.daemons_of(&file)),
            Err(failure) if daemons.is_empty() => return Err(failure),
            Err(_) => {}
        }
        let mut stopped = Vec::new();
        // The agents go first, so that they can still report.
        for daemon in daemons.iter().rev() {
            if self.stop(daemon, say).await? {
                stopped.insert(0, daemon.name());
            }
        }
        Ok(stopped)
    }

    fn daemons_of(&self, file: &DeploymentFile) -> Vec<Daemon> {
        let state = self.state();
        let coordinator = |id| daemon(Role::Coordinator, &state.join(format!("coordinator-{id}")));
        let agents = file.hosts.iter().map(|host| agent(&state, &host.name));
        (1..=file.coordinators().len()).map(coordinator).chain(agents).collect()
    }
}

/// Returns whether a daemon of the deployment in the working directory does not run.
pub fn has_stopped_daemon() -> bool {
    let state = Path::new(LOCAL_STATE).canonicalize();
    state.is_ok_and(|state| daemons_in(&state).iter().any(|daemon| daemon.process().is_none()))
}

fn daemon(role: Role, folder: &Path) -> Daemon {
    Daemon { role, config: folder.join(format!("{role}.toml")) }
}

fn agent(state: &Path, host: &MemberId) -> Daemon {
    daemon(Role::Agent, &state.join(format!("agent-{host}")))
}

/// Lists the daemons that have a configuration in `state`, the coordinators first.
fn daemons_in(state: &Path) -> BTreeSet<Daemon> {
    let roles = |folder: PathBuf| [Role::Coordinator, Role::Agent].map(|it| daemon(it, &folder));
    proc::entries(state).flat_map(roles).filter(|daemon| daemon.config.is_file()).collect()
}

//! A deployment on one machine: `quorate.toml` describes it, and [`Local::up`] makes the machine match.
//!
//! * The deployment is founded once, and appears whole or not at all. While its folder exists, no key
//!   or store is created again: a daemon that lost its store could otherwise sign or act twice.
//! * The file authorises nothing. It sets the actions, which are each host's own settings. After the
//!   founding it changes nothing that the charter lists, because only the voters amend that.
//! * Every step can be interrupted and repeated, and one command at a time works on a directory.

mod actions;
mod file;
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
use quorate_proto::pb::v1::{AgentState, GetStatusRequest, MemberStatus};
use serde::Serialize;

pub use self::file::DeploymentFile;
use crate::background::{Daemon, POLL, Started};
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
        DeploymentFile::read(&self.directory.join(LOCAL_FILE))
    }

    /// Founds the deployment unless it exists, gives each host its actions, starts the daemons that do
    /// not run, and waits until a decision can be made and carried out.
    ///
    /// # Errors
    /// The file contradicts the founded deployment, an action is invalid, or a daemon does not start.
    /// The other daemons go on running.
    pub async fn up(&self, file: &DeploymentFile) -> Result<Changes, Failure> {
        let (state, daemons) = (self.state(), self.daemons_of(file));
        actions::check_programs(file, &self.directory)?;
        // A link that leads nowhere may be a volume that is not mounted.
        let founded = state.symlink_metadata().is_err();
        if founded {
            found::found(file, &state, &daemons)?;
        }
        let charter = files::read_charter(&state.join("charter.leaf"))?;
        let mut options = Options::new(LOOK_WITHIN);
        options.client_config = Some(state.join(CLIENT_CONFIG));
        let session = Session::open(&options)?;
        found::check_unchanged(file, &charter, &session.context)?;

        let mut pending = Vec::new();
        for host in file.hosts() {
            pending.extend(actions::Update::due(file, host, agent(&state, host))?);
        }
        for update in &pending {
            update.apply().await?;
        }
        let began = clock::now()?;
        let stopped = daemons.iter().filter(|daemon| daemon.process().is_none());
        let mut started: Vec<Started> = stopped.map(Daemon::start).collect::<Result<_, _>>()?;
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
        })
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
        if status.head.is_none() {
            return Err("the coordinators have certified nothing yet".to_owned());
        }
        for id in 1..=u64::from(file.coordinators) {
            let answer = Box::pin(session.client.status_of(id, false)).await;
            answer.map_err(|why| format!("coordinator {id} does not answer: {why}"))?;
        }
        for host in file.hosts() {
            // A coordinator takes an agent for live for some seconds after its end.
            let is_new = started.iter().any(|one| one.daemon == agent(&self.state(), host));
            let checks_in = |it: &MemberStatus| {
                let heard = it.agent_heard.and_then(|time| LogTime::try_from(time).ok());
                it.member == host.as_str()
                    && it.agent_state() == AgentState::Live
                    && (!is_new || heard >= Some(began))
            };
            if !status.clusters.iter().flat_map(|it| &it.members).any(checks_in) {
                return Err(format!("the host {host} has not checked in"));
            }
        }
        Ok(())
    }

    /// Stops the daemons, and keeps every file. Returns the names of those that ran.
    ///
    /// # Errors
    /// There is no deployment here, or a daemon does not end.
    pub async fn down(&self) -> Result<Vec<String>, Failure> {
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
            if daemon.stop().await? {
                stopped.insert(0, daemon.name());
            }
        }
        Ok(stopped)
    }

    fn daemons_of(&self, file: &DeploymentFile) -> Vec<Daemon> {
        let state = self.state();
        let coordinator = |id| daemon(Role::Coordinator, &state.join(format!("coordinator-{id}")));
        let agents = file.hosts().map(|host| agent(&state, host));
        (1..=file.coordinators).map(coordinator).chain(agents).collect()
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

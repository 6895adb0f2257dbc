//! A surviving host: its coordinator, its agents, and their suspension.

use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};

use quorate_attest::charter::Charter;
use quorate_attest::failpoint::Failpoint;
use quorate_attest::id::{Nonce, Origin};
use quorate_attest::key::CosignSigner;
use quorate_attest::operator_statement::IncarnationStatement;
use quorate_attest::signed::Signed;
use quorate_coordinator::Config;
use quorate_coordinator::storage::{recovered, suspension::COLLECTION};
use quorate_platform::file::{self, Replace};
use quorate_platform::identity::Identity;
use quorate_platform::key_file;
use quorate_proto::boot_wait::{HostFile, HostRecord, HostState};

use crate::failure::{Failure, LocalReason, chain};
use crate::{files, signing};

/// The file that lists the data directories of the suspended agents, as a JSON array.
const AGENTS: &str = "recovery.agents";
/// The empty file that a `recover` command locks.
const LOCK: &str = "recovery.lock";

/// Returns whether `recover collect` has suspended the coordinator with this data directory.
pub fn is_suspended(data_dir: &Path) -> bool {
    let record = HostFile::new(data_dir).read().ok().flatten();
    record.is_some_and(|record| matches!(record.state, HostState::Suspended))
}

/// A coordinator's host. Only one `recover` command at a time has it.
pub(super) struct Host {
    pub(super) config: Config,
    /// The charter of the stored incarnation, possibly of an older epoch.
    pub(super) charter: Charter,
    pub(super) signer: CosignSigner,
    /// Whether this is the coordinator's own process, which leaves the agents' files to them.
    is_daemon: bool,
    _lock: File,
}

impl Host {
    /// Reads the coordinator's configuration and key, and locks its data directory.
    pub(super) fn open(path: &Path, may_create: bool) -> Result<Self, Failure> {
        Self::of(Config::load(path).map_err(|error| invalid(&error))?, may_create)
    }

    /// Like [`Self::open`], in the coordinator's own process.
    pub(super) fn of_daemon(config: &Config) -> Result<Self, Failure> {
        Ok(Self { is_daemon: true, ..Self::of(config.clone(), false)? })
    }

    fn of(config: Config, may_create: bool) -> Result<Self, Failure> {
        let configured = Signed::new(files::read_charter(&config.charter)?, Vec::new());
        let failed = |why| Failure::file(&config.data_dir, why);
        let charter = recovered::newest_charter(&config, configured).map_err(failed)?.statement;
        let identity = Identity::coordinator(charter.origin.network.clone(), config.id);
        let name = identity.map_err(|error| invalid(&error))?.key_name();
        let signer = CosignSigner::new(name, key_file::load(&config.cosign_key)?);
        if may_create {
            key_file::create_directory(&config.data_dir)?;
        }
        let path = config.data_dir.join(LOCK);
        let lock = File::open(&path).or_else(|_| file::create_private(&path)).map_err(|why| {
            failed(why).help("use a coordinator whose data survived, or restore a backup")
        })?;
        lock.try_lock().map_err(|why| match why {
            TryLockError::WouldBlock => {
                Failure::file(&config.data_dir, "another `quorate recover` command is using it")
                    .help("wait until that command has ended")
            }
            TryLockError::Error(why) => failed(why),
        })?;
        Ok(Self { config, charter, signer, is_daemon: false, _lock: lock })
    }

    /// Builds the failure for an error in the data directory.
    pub(super) fn failed(&self, why: impl std::fmt::Display) -> Failure {
        Failure::file(&self.config.data_dir, why)
    }

    pub(super) fn collection(&self) -> PathBuf {
        self.config.data_dir.join(COLLECTION)
    }

    /// Returns the coordinator's newest suspension, which may have ended.
    pub(super) fn record(&self) -> Result<Option<HostRecord>, Failure> {
        HostFile::new(&self.config.data_dir).read().map_err(|why| self.failed(why))
    }

    /// Returns the nonce of the suspension, while it lasts.
    pub(super) fn suspension(&self) -> Result<Option<Nonce>, Failure> {
        Ok(self.record()?.and_then(|record| record.open_suspension()))
    }

    /// Refuses once `recover apply` has committed an incarnation for the present suspension.
    pub(super) fn check_not_committed(&self) -> Result<(), Failure> {
        let committed = recovered::incarnation(&self.config).map_err(|why| self.failed(why))?;
        let own = self.suspension()?.map(|nonce| (self.config.id, nonce));
        match committed.zip(own) {
            Some((signed, own)) if signed.statement.suspensions().contains(&own) => {
                Err(refused(format!(
                    "`recover apply` has committed the incarnation {} here, and was interrupted",
                    signed.statement.origin
                ))
                .help("run the same `quorate recover apply` again"))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Returns the newest incarnation that has retired `origin` for the coordinator or for the agents
    /// with these data directories.
    pub(super) fn successor_of(
        &self,
        origin: &Origin,
        agents: &[PathBuf],
    ) -> Result<Option<Origin>, Failure> {
        let mut successors = Vec::new();
        for folder in std::iter::once(&self.config.data_dir).chain(agents) {
            let record = HostFile::new(folder).read().map_err(|why| Failure::file(folder, why))?;
            successors.extend(
                record.and_then(|it| Some(it.successor_of(origin)?.statement.origin.clone())),
            );
        }
        Ok(successors.into_iter().max_by_key(|it| it.incarnation))
    }

    /// Suspends the coordinator, then the agents with these data directories. It can be repeated.
    pub(super) fn suspend(&self, origin: &Origin, agents: &[PathBuf]) -> Result<Nonce, Failure> {
        let (suspension, mut all) = match self.suspension()? {
            Some(suspension) => (suspension, self.agents()?),
            None => (signing::nonce()?, Vec::new()),
        };
        for agent in agents {
            all.push(agent.canonicalize().map_err(|why| Failure::file(agent, why))?);
        }
        all.sort();
        all.dedup();
        // First, so that an abort finds every agent that may be suspended.
        let list = serde_json::to_vec(&all).map_err(|why| self.failed(why))?;
        file::replace(&self.config.data_dir.join(AGENTS), &list, Replace::PRIVATE)
            .map_err(|why| self.failed(why))?;
        for folder in std::iter::once(&self.config.data_dir).chain(&all) {
            let suspended = HostFile::new(folder).suspend(origin, suspension);
            suspended.map_err(|why| Failure::file(folder, why))?;
            Failpoint::RecoverySuspended.reach();
        }
        Ok(suspension)
    }

    /// Ends the suspension without an incarnation. The coordinator is first: `apply` checks it.
    pub(super) fn resume(&self, origin: &Origin) -> Result<(), Failure> {
        let agents = self.agents()?;
        for agent in agents.iter().filter(|folder| folder.exists()) {
            let record = HostFile::new(agent).read().map_err(|why| Failure::file(agent, why))?;
            if record
                .is_some_and(|it| it.origin == *origin && matches!(it.state, HostState::Retired))
            {
                return Err(refused(format!("another survivor has already replaced {origin}"))
                    .help("apply the same plan here with `quorate recover apply`"));
            }
        }
        let folders = std::iter::once(self.config.data_dir.clone()).chain(agents);
        self.end(folders, |host| host.resume(origin))
    }

    /// Ends the suspension and the old incarnation. The coordinator is last: it then starts.
    pub(super) fn retire(&self, signed: &Signed<IncarnationStatement>) -> Result<(), Failure> {
        let folders = self.agents()?.into_iter().chain([self.config.data_dir.clone()]);
        self.end(folders, |host| host.retire(&signed.statement.old_origin, &signed.to_bytes()))
    }

    fn end(
        &self,
        folders: impl Iterator<Item = PathBuf>,
        end: impl Fn(HostFile) -> std::io::Result<()>,
    ) -> Result<(), Failure> {
        for folder in folders.filter(|folder| folder.exists()) {
            end(HostFile::new(&folder)).map_err(|why| Failure::file(&folder, why))?;
            Failpoint::RecoveryEnded.reach();
        }
        // Leftovers are harmless: the next suspension replaces both files.
        drop(std::fs::remove_file(self.collection()));
        if !self.is_daemon {
            drop(std::fs::remove_file(self.config.data_dir.join(AGENTS)));
        }
        Ok(())
    }

    fn agents(&self) -> Result<Vec<PathBuf>, Failure> {
        if self.is_daemon {
            return Ok(Vec::new());
        }
        let path = self.config.data_dir.join(AGENTS);
        let read = file::read_optional(&path, file::TEXT_BYTES_MAX);
        let Some(list) = read.map_err(|why| Failure::file(&path, why))? else {
            return Ok(Vec::new());
        };
        serde_json::from_slice(&list).map_err(|why| Failure::file(&path, why))
    }
}

fn invalid(error: &dyn std::error::Error) -> Failure {
    Failure::config(chain(error))
        .help("name the surviving coordinator's configuration with `--config FILE`")
}

/// Builds the failure for a step that the host's or the plan's state does not allow.
pub(super) fn refused(message: impl Into<String>) -> Failure {
    Failure::local(LocalReason::RecoveryRefused, message)
}

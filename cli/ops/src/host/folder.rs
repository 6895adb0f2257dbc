//! One role's folder: how far it has come, and whether the file describes the same daemon.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_attest::charter::{Charter, CoordinatorAddress};
use quorate_member::host::clock::Clock;
use quorate_node::config::journal_path;
use quorate_node::gate::Gate;
use quorate_platform::identity::Role;
use quorate_platform::{file, key_file};

use super::{Host, Report};
use crate::admission::accept::{UNFINISHED, has_files};
use crate::admission::is_in_use;
use crate::background::Folder;
use crate::deployment::key_name;
use crate::failure::{Failure, LocalReason, chain};
use crate::session::{Options, Session};
use crate::{clock, files, tls};

/// The time for one question to the coordinators.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    /// It has no key yet, or one that has never had a store.
    New,
    /// The run that took its grant was interrupted.
    Unfinished,
    /// Its daemon may have run.
    Joined,
    /// Its daemon may have run, and this part is gone.
    Lacks(&'static str),
}

/// The parts of a daemon's configuration that say who it is.
pub(crate) enum Config {
    Coordinator(Box<quorate_coordinator::Config>),
    Agent(Box<quorate_node::Config>),
}

impl Folder {
    pub(crate) fn is_running(&self) -> bool {
        is_in_use(&self.path) || self.process().is_some()
    }

    pub(super) fn key(&self) -> PathBuf {
        self.path.join(key_name(self.role))
    }

    pub(super) fn state(&self) -> State {
        // A link that leads nowhere may be a volume that is not mounted.
        let is_there = |path: &Path| has_files(path) || path.is_symlink();
        let has_store = self.state_directory.as_deref().is_some_and(has_files);
        if self.config().exists() {
            State::Joined
        } else if has_store {
            State::Lacks("its settings, although its state directory has files")
        } else if !is_there(&self.path) || key_file::unused_path(&self.key()).exists() {
            State::New
        } else if self.path.join(UNFINISHED).exists() {
            State::Unfinished
        } else {
            State::Lacks("its settings")
        }
    }

    pub(super) fn is_new(&self) -> bool {
        self.state() == State::New
    }

    pub(super) fn has_been_used(&self) -> bool {
        !self.is_new()
    }

    pub(super) fn is_certified(&self) -> bool {
        !self.path.join(tls::REQUEST).exists() || self.path.join(tls::CERTIFICATE).exists()
    }

    pub(crate) fn load(&self) -> Result<Config, Failure> {
        let path = self.config();
        let loaded = if self.role == Role::Coordinator {
            let config = quorate_coordinator::Config::load(&path);
            config.map(|it| Config::Coordinator(it.into())).map_err(|why| chain(&why))
        } else {
            let config = quorate_node::Config::load(&path);
            config.map(|it| Config::Agent(it.into())).map_err(|why| chain(&why))
        };
        loaded.map_err(|why| Failure::config(why).help(format!("correct {}", path.display())))
    }

    /// Returns the newest charter that its daemon has verified and kept.
    pub(super) fn charter(&self) -> Result<Charter, Failure> {
        match self.load()? {
            Config::Coordinator(config) => files::read_charter(&config.charter),
            Config::Agent(config) => match Gate::of(&config, Clock::system()) {
                Ok(gate) => Ok(gate.newest_charter()),
                Err(_) => files::read_charter(&config.charter),
            },
        }
    }

    /// Prepares calls to the coordinators under its daemon's identity.
    pub(crate) fn session(&self) -> Result<Session, Failure> {
        let (config, mut options) = (self.load()?, Options::new(ANSWER_WITHIN));
        let mut addresses = self.charter()?.coordinator_addresses();
        addresses.extend(config.coordinators());
        options.endpoints.extend(addresses.iter().map(|(id, it)| format!("{id}={}", it.client)));
        options.identity = Some(self.path.clone());
        Session::open(&options)
    }

    /// Returns the charter that a quorum of the coordinators reports.
    pub(super) async fn charter_in_force(&self) -> Option<Charter> {
        self.session().ok()?.charter().await.ok()
    }

    /// Refuses a daemon that cannot go on with the store that it had.
    fn lacks(&self, what: &str) -> Failure {
        let (role, path) = (self.role, self.path.display());
        let message = format!(
            "{path}: this {role} lacks {what}. Nothing is created again, because it could then sign or act twice"
        );
        Failure::local(LocalReason::WouldEquivocate, message).help(format!(
            "put that back, or mount its volume. If it is lost, add --replace={role}: the folder is \
             set aside, and the operators admit a new key"
        ))
    }
}

impl Config {
    /// Returns the coordinators that it names. An agent knows only their addresses for clients.
    pub(super) fn coordinators(&self) -> BTreeMap<u64, CoordinatorAddress> {
        let address = |client: &String, peer: Option<&String>| CoordinatorAddress {
            client: client.clone(),
            peer: peer.cloned().unwrap_or_default(),
        };
        match self {
            Self::Coordinator(it) => {
                it.clients.iter().map(|(id, at)| (*id, address(at, it.peers.get(id)))).collect()
            }
            Self::Agent(it) => {
                it.endpoints.iter().map(|at| (at.id, address(&at.address, None))).collect()
            }
        }
    }
}

impl Host<'_> {
    /// Refuses a folder that has lost a part, and a file that takes it for another daemon's.
    pub(super) async fn check(&self, folder: &Folder) -> Result<(), Failure> {
        let is_wanted = self.roles().any(|role| role == folder.role);
        match folder.state() {
            State::Lacks(what) if is_wanted => return Err(folder.lacks(what)),
            State::New | State::Unfinished | State::Lacks(_) => return Ok(()),
            State::Joined => {}
        }
        let (config, charter) = (folder.load()?, folder.charter()?);
        let differs = |line: usize, what: String| {
            self.file.refuse(line, what).help(format!(
                "correct the file or --host. To make this machine another host, stop its daemons \
                 and add --replace, which sets {} aside",
                folder.path.display()
            ))
        };
        let (network, name) = (&charter.origin.network, &self.own.name);
        if *network != self.file.network {
            let what = format!("{name} is in {}, but this machine in {network}", self.file.network);
            return Err(differs(self.own.line, what));
        }
        // The agent would lose its owner's `[consent]`, and take those operators from a charter.
        if folder.role == Role::Agent && charter.has_parties() && self.own.party.is_none() {
            let why = format!("the charter has parties, and the file gives {name} none");
            return Err(self.file.refuse(self.own.line, why).help(
                "add `party` to each operator and host, as `quorate apply --export` writes it",
            ));
        }
        let (key, has_store) = match &config {
            Config::Coordinator(it) => (&it.cosign_key, has_files(&it.data_dir)),
            Config::Agent(it) => (&it.vote_key, journal_path(&it.data_dir).exists()),
        };
        // The installation finishes an interrupted move of the store.
        let is_moving =
            folder.state_directory.as_ref().is_some_and(|it| it.join("data.new").exists());
        match (is_wanted, key.exists(), has_store || is_moving) {
            (true, false, _) => return Err(folder.lacks("its key")),
            (true, _, false) => return Err(folder.lacks("its store")),
            _ => {}
        }
        let has_other_role = || self.roles().any(|role| self.folder(role).has_been_used());
        match (&config, &self.own.coordinator, &self.own.member) {
            (Config::Agent(it), _, Some((cluster, member)))
                if (cluster, member) != (&it.cluster, &it.member) =>
            {
                let (own, of) = (&it.member, &it.cluster);
                let what = format!(
                    "{name} has the agent of {cluster}/{member}, but this machine that of {of}/{own}"
                );
                Err(differs(self.own.line, what))
            }
            (Config::Coordinator(it), Some(wanted), _) => {
                let recorded = |charter: &Charter| charter.coordinator_addresses().remove(&it.id);
                let own = recorded(&charter).or_else(|| config.coordinators().remove(&it.id));
                let (own, wanted) = (own.map(|it| it.client).unwrap_or_default(), wanted.client());
                let is_same = |address: &str| address.eq_ignore_ascii_case(&wanted);
                let is_moved = |now: Charter| recorded(&now).is_some_and(|it| is_same(&it.client));
                if is_same(&own) || Box::pin(folder.charter_in_force()).await.is_some_and(is_moved)
                {
                    return Ok(());
                }
                let what =
                    format!("{name} has a coordinator at {wanted}, but this machine's is at {own}");
                Err(self.file.refuse(self.own.line, what).help(
                    "correct the file or --host. If the host has moved, stop its coordinator and add \
                     --replace=coordinator, which sets that folder aside and keeps the agent",
                ))
            }
            // A host may lose one role, but one that has none of its own left is another host.
            _ if !is_wanted && !has_other_role() => {
                let what = format!("{name} has no {}, but this machine has one", folder.role);
                Err(differs(self.own.line, what))
            }
            _ => Ok(()),
        }
    }

    /// Renames `folders` and their stores, unless a daemon uses one of them.
    pub(super) fn set_aside(&self, folders: &[Folder], report: &mut Report) -> Result<(), Failure> {
        if let Some(folder) = folders.iter().find(|it| is_in_use(&it.path)) {
            let stop = match self.machine {
                Some(_) => format!("systemctl stop quorate-{}", folder.role),
                None => format!("quorate down {}", self.directory.display()),
            };
            return Err(Failure::exists(&folder.path, "a running daemon uses it").help(format!(
                "run `{stop}` if it is to be replaced, or name the other role with --replace=ROLE"
            )));
        }
        let suffix = format!(".replaced-{}", clock::now_ms());
        for folder in folders {
            if !self.options.dry_run {
                self.stop_service(folder.role)?;
                self.forget_admission();
            }
            // The store goes first, so that an interrupted run leaves a folder which is not new.
            let paths = folder.state_directory.iter().chain([&folder.path]);
            for path in paths.filter(|it| has_files(it) || it.is_symlink()) {
                let aside = file::with_suffix(path, &suffix);
                if self.change(report, format!("move {} to {}", path.display(), aside.display())) {
                    fs::rename(path, &aside).map_err(|why| {
                        Failure::file(path, why)
                            .help("move its files aside, and repeat this command")
                    })?;
                }
            }
        }
        Ok(())
    }
}

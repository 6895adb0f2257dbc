//! Starts and stops the agent.
//!
//! Start order: configuration, pinned charter, identity and key, journal, trust, checks, log tails,
//! probes, then monitor, executor and reporter. Nothing starts if the journal cannot be read. On
//! shutdown all tasks are cancelled at once and the journal's thread ends last, so no write is
//! lost. If one task fails the agent exits; its supervisor restarts it, and it resumes from the
//! journal.

mod backups;
mod checks;
mod confirmations;
mod consent;
mod coordinators;
mod cure;
mod description;
pub mod drift;
mod environment;
mod fences;
mod first_start;
mod health;
mod hindrances;
mod inspect;
mod offline;
mod parts;
mod peer_minimum;
mod probes;
mod pulse;
pub mod rehearsal;
mod reload;
mod shared;
mod signals;
mod snapshots;
mod steps;
mod stops;
mod upkeep;
mod work;

use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use futures::future::BoxFuture;
use quorate_attest::id::{ClusterId, KeyName, MemberId};
use quorate_attest::remediation::Kind;
use quorate_attest::signed::SignedError;
use quorate_member::host::simulated;
use quorate_member::table::AdapterConfigError;
use quorate_platform::key_file::{self, KeyFileError};
use quorate_platform::tls::{TlsError, TlsMaterial};
use quorate_proto::client::{BadAddress, Transport};
use thiserror::Error;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

pub use self::confirmations::open_checks;
use self::coordinators::Coordinators;
pub use self::cure::{Cure, find_cure};
pub use self::environment::{Connect, Environment, Equip};
use self::fences::{FenceProbe, Fenced};
use self::first_start::FirstStart;
pub use self::health::{ProcessState, Signs};
use self::offline::OfflineTasks;
use self::parts::{can_hold, identify, pinned_charter, shelf, stopper, tell_gaps};
use self::probes::Probes;
pub use self::pulse::Pulse;
pub use self::reload::{CheckError, Reloader};
use self::shared::{AgentHandles, kept_trust};
use crate::action::Permits;
use crate::adapters::Adapters;
use crate::config::Config;
use crate::execute::process_nonce;
use crate::execute::record::Records;
use crate::gate::disk::follow_disk;
use crate::gate::{Gatekeeper, GatekeeperContext, Holding};
use crate::journal::{Journal, JournalFault, JournalHandle, Owner};
use crate::legacy;
use crate::log::link::Link;
use crate::log::tail::TrustKeeper;
use crate::log::trust::View;
use crate::playbook::PlaybookRefused;
use crate::state::held;
use crate::state::hold::Standstill;
use crate::telemetry::Readings;

/// The reason why an agent did not start, or stopped.
#[derive(Debug, Error)]
#[allow(missing_docs, reason = "the names describe the variants and fields")]
pub enum AgentError {
    #[error("cannot read {path}: {source}")]
    Read { path: PathBuf, source: std::io::Error },
    /// A state file cannot be used. The error names it.
    #[error(transparent)]
    State(std::io::Error),
    #[error(
        "cannot rewrite an earlier release's files in {path}: {source}; check its owner and free space"
    )]
    Migrate { path: PathBuf, source: std::io::Error },
    #[error("{path} is not a signed charter: {source}")]
    Charter { path: PathBuf, source: Box<SignedError> },
    /// The key of this agent cannot be used.
    #[error(transparent)]
    Key(#[from] KeyFileError),
    /// The TLS files cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error("the TLS certificate belongs to {found}, but the configuration names {name}")]
    OtherIdentity {
        /// The name in the certificate.
        found: KeyName,
        /// The name in the configuration.
        name: KeyName,
    },
    /// The pinned charter has no such agent with this key. It may have one in a later epoch.
    #[error(
        "the charter in {path} does not list {name} with cluster = \"{cluster}\", member = \
         \"{member}\" and this vote key; check those settings, or, after a key rotation, \
         replace that file with the output of `quorate charter show --note`"
    )]
    OtherKey { path: PathBuf, name: KeyName, cluster: ClusterId, member: MemberId },
    /// A coordinator's address is invalid.
    #[error(transparent)]
    Address(#[from] BadAddress),
    /// An adapter's table is refused.
    #[error(transparent)]
    Adapter(#[from] AdapterConfigError),
    /// A playbook is invalid. The agent does not start, because automation would silently lack it.
    #[error("{path}: {why}")]
    Playbook {
        path: PathBuf,
        /// Key, value, line and why.
        why: Box<PlaybookRefused>,
    },
    /// The journal cannot be used: nothing is started.
    #[error(transparent)]
    Journal(#[from] JournalFault),
    #[error("the pinned log state failed verification: {0}")]
    Trust(#[from] Box<crate::log::trust::TrustRefused>),
    #[error("cannot generate a nonce: {0}")]
    Random(#[from] getrandom::Error),
    #[error("cannot create the gate's socket in {path}: {source}")]
    Gate { path: PathBuf, source: std::io::Error },
    /// The system refuses a thread.
    #[error("cannot start the journal's thread: {0}")]
    Thread(std::io::Error),
    /// A task of the agent failed. The next start recovers from the journal.
    #[error("{part} stopped: {why}")]
    Halted { part: &'static str, why: String },
}

impl AgentError {
    /// Returns whether another process of this agent holds the journal.
    #[must_use]
    pub fn is_in_use(&self) -> bool {
        matches!(self, Self::Journal(JournalFault::InUse { .. }))
    }
}

/// An agent, not yet started.
#[derive(Debug)]
pub struct Agent;

/// A running agent.
pub struct Running {
    stop: CancellationToken,
    tasks: JoinSet<Result<(), AgentError>>,
    journal: Option<thread::JoinHandle<()>>,
    view: watch::Receiver<View>,
    reloader: Reloader,
    pulse: Pulse,
}

impl Agent {
    /// Starts everything, in order, as tasks of the runtime it is called in.
    ///
    /// # Errors
    /// [`AgentError`]; nothing is left running.
    ///
    /// # Panics
    /// It is called outside a tokio runtime.
    pub fn start(config: Config) -> Result<Running, AgentError> {
        quorate_member::host::orphan::set_agent(&config.name);
        Self::start_in(config, Environment::default())
    }

    /// Starts everything like [`Self::start`], in other surroundings than a real host's.
    ///
    /// # Errors
    /// [`AgentError`]; nothing is left running.
    pub fn start_in(config: Config, environment: Environment) -> Result<Running, AgentError> {
        let Environment { clock, connect, nonce, equip, monitors } = environment;
        let charter = pinned_charter(&config.charter)?;
        let tls = TlsMaterial::load(&config.tls.certificate, &config.tls.key, &config.tls.ca)?;
        let signer = Arc::new(identify(&config, &charter.statement, &tls)?);
        let journal = open_data_directory(&config)?;
        let nonce = nonce.map_or_else(|| process_nonce(&config.journal()), Ok)?;
        let trust = kept_trust(&journal, &charter, &config, &clock)?;
        let permits = Permits::default();
        let adapters = equip(consent::adapters(&config, &permits)?, &permits);
        let system = charter.statement.cluster(&config.cluster).map(|line| &line.adapter);
        let shelf = shelf(config.playbooks.as_deref(), system, &adapters)?;
        let (playbooks, shelf) = shelf.reloadable();
        let measuring = config.signals().map_err(halted_start)?;
        tell_gaps(&adapters);
        adapters.recover_data();
        let coordinators =
            Coordinators::new(&config, &charter.statement, Transport::tls(&tls)?, connect)?;
        let link = Link::new(coordinators.client.clone());
        let newest = trust.view().history().map_or(&charter.statement, |it| it.charter()).clone();
        tls.follow_charter(&charter.statement);
        tls.follow_charter(&newest);
        steps::warn(&shelf, (&newest, &config.cluster), &adapters);
        let identity = parts::host_identity(&config, &signer, &charter.statement);
        let (client, known) = (coordinators.client.clone(), (&newest, &trust.view()));
        let offline = OfflineTasks::new(&config, &tls, client, known, identity.clone())?;
        let is_new = first_start::is_new_agent(&config, &journal);
        open_checks(&config, &newest, &adapters, is_new);
        let first = FirstStart::begin(&config, is_new, &adapters);
        let (journal, thread) = spawn_journal(journal)?;
        let (keeper, inbox, view) =
            TrustKeeper::new(trust, config.cluster.clone(), journal.clone(), clock.clone());

        adapters.attach(view.clone(), &config.data_dir);
        let context = GatekeeperContext {
            who: parts::who(&config),
            journal: journal.clone(),
            permits: permits.clone(),
            clock: clock.clone(),
        };
        let (says, standstill) = watch::channel(Standstill::default());
        let (tells, told) = watch::channel(None);
        let stopper = stopper(&config, &adapters, (&journal, &identity), says, told.clone());
        let holding = Holding {
            data_dir: stopper.data_dir.clone(),
            standstill: standstill.clone(),
            told,
            can_hold: can_hold(&config, &stopper.brake),
        };
        checks::files(&config, &parts::guard(&config, &signer), holding.can_hold)?;
        let gate = Gatekeeper::bind(context, config.data_dir.clone(), view.clone())
            .map_err(|source| AgentError::Gate { path: config.data_dir.clone(), source })?
            .holding(Some(holding))
            .answering(stopper.brake.obstacle(), offline.wait(), adapters.clone())
            .for_fenceable(config.is_fenceable())
            .identified(identity.clone());

        let mut running = Running {
            stop: CancellationToken::new(),
            tasks: JoinSet::new(),
            journal: thread,
            pulse: Pulse::new(&config, &journal, view.clone(), clock.clone()),
            view: view.clone(),
            reloader: Reloader {
                tls,
                system: system.cloned(),
                adapters: adapters.clone(),
                playbooks,
            },
        };
        running.spawn("trust", async move { keeper.run().await.map_err(text) });
        running.follow_parties(&config, &charter.statement, view.clone());
        let stop = running.stop.clone();
        running.spawn("gate", async move { gate.run(stop).await.map_err(text) });
        running.spawn(
            "tail",
            coordinators.run(inbox, view.clone(), clock.clone(), running.stop.clone()),
        );
        let (probes, readings) = Probes::new(&config, adapters.clone(), clock.clone(), first);
        let probed = probes.readings();
        running.spawn("probe", probes.run(view.clone(), running.stop.clone()));
        let (records, quorum) = (Records::new(&config.data_dir), Arc::new(link.clone()));
        let mut shared =
            AgentHandles { signer, journal, adapters, quorum, view, clock, permits, records };
        let shelf = running.measure((&config, measuring), &mut shared, shelf);
        running.keep_up(&config);
        running.until_stopped("disk", follow_disk(config.clone(), shared.adapters.agent().clone()));
        running.confirm_checks(&shared.adapters);
        running.answer_inspections(&config, &shared, link.clone());
        let telemetry = shared.telemetry(&config, &running.reloader.tls, &link, probed.clone());
        running.work(shared.executor(&config, nonce), stopper, link.clone(), identity);
        running.tend_data(&config, &shared, link);
        let monitor = {
            let (cut_off, fenced) = running.fences(&config, &shared.adapters, &probed);
            offline.start(&mut running, &shared, cut_off, telemetry);
            shared.monitor(config, shelf, standstill, tells, fenced)
        };
        let stop = running.stop.clone();
        if monitors {
            running
                .spawn("monitor", async move { monitor.run(readings, stop).await.map_err(text) });
        }
        Ok(running)
    }
}

/// Opens the journal, and migrates the files of earlier releases under its lock.
fn open_data_directory(config: &Config) -> Result<Journal, AgentError> {
    let owner = Owner::new(config.name.clone(), config.cluster.clone());
    key_file::check_directory(&config.data_dir)?;
    upkeep::set_space_aside(config);
    checks::data_directory(config)?;
    let journal = Journal::open(&config.journal(), &owner)?;
    held::restore_halt(&config.data_dir).map_err(AgentError::State)?;
    legacy::migrate(&config.data_dir)
        .map_err(|source| AgentError::Migrate { path: config.data_dir.clone(), source })?;
    Ok(journal)
}

/// Gives the journal a thread. On a simulated machine it gets a task.
fn spawn_journal(
    journal: Journal,
) -> Result<(JournalHandle, Option<thread::JoinHandle<()>>), AgentError> {
    if simulated::machine().is_some() {
        return Ok((JournalHandle::task(journal), None));
    }
    let (journal, thread) = JournalHandle::spawn(journal).map_err(AgentError::Thread)?;
    Ok((journal, Some(thread)))
}

fn halted_start(why: impl ToString) -> AgentError {
    AgentError::Halted { part: "the start", why: why.to_string() }
}

impl Running {
    /// Returns the current view of the verified log.
    #[must_use]
    pub fn view(&self) -> watch::Receiver<View> {
        self.view.clone()
    }

    /// Returns the token that stops the agent; [`Running::ended`] waits for the stop.
    #[must_use]
    pub fn stopper(&self) -> CancellationToken {
        self.stop.clone()
    }

    /// Waits until the agent is stopped or a task fails.
    ///
    /// # Errors
    /// The first task that failed.
    pub async fn ended(mut self) -> Result<(), AgentError> {
        let mut first = Ok(());
        while let Some(ended) = self.tasks.join_next().await {
            let ended = ended.unwrap_or_else(|failure| {
                Err(AgentError::Halted { part: "a task", why: failure.to_string() })
            });
            if first.is_ok() {
                first = ended;
            }
            // One part alone is no agent.
            self.stop.cancel();
        }
        drop((self.view, self.reloader, self.pulse));
        // The last handle is gone: the thread has written all it was asked to.
        let _joined = quorate_platform::blocking::on_a_thread(move || {
            self.journal.map(thread::JoinHandle::join)
        })
        .await;
        first
    }

    fn spawn(
        &mut self,
        part: &'static str,
        task: impl Future<Output = Result<(), String>> + Send + 'static,
    ) {
        self.spawn_boxed(part, Box::pin(task));
    }

    /// Not generic, so that tokio's task code is compiled once for all parts.
    fn spawn_boxed(&mut self, part: &'static str, task: BoxFuture<'static, Result<(), String>>) {
        let stop = self.stop.clone();
        self.tasks.spawn(async move {
            tokio::select! {
                // The task's own way to stop first; it may have a child to bring to rest.
                ended = task => ended.map_err(|why| AgentError::Halted { part, why }),
                () = after(stop) => Ok(()),
            }
        });
    }

    /// One task per fencing device. An answer counts until the next one, and only while it is given.
    ///
    /// Returns the answers of the `[[fence]]` probes, and those together with the power devices'. Only the
    /// former refuse a peer statement: a host that asks for one has power again.
    fn fences(
        &mut self,
        config: &Config,
        adapters: &Adapters,
        probed: &Readings,
    ) -> (watch::Receiver<Fenced>, watch::Receiver<Fenced>) {
        let (probes_say, cut_off) = watch::channel(Fenced::new());
        let (says, fenced) = watch::channel(Fenced::new());
        // Only a declaration cites a proof.
        if let Some(devices) = adapters.power_proofs()
            && adapters.of(Kind::DeclareDead).is_ok()
        {
            let has_probe = |member: &MemberId| config.fence.iter().any(|it| it.member == *member);
            for member in devices.members().cloned() {
                // A probe gives the proof, but a slow device's "on" must still contradict `stays-off`.
                let says = if has_probe(&member) { watch::Sender::default() } else { says.clone() };
                let (devices, probed) = (devices.clone(), probed.clone());
                self.spawn("fence", fences::watch_power(member, devices, probed, says));
            }
        }
        for fence in config.fence.iter().cloned() {
            let probe = FenceProbe {
                fence,
                cluster: config.cluster.clone(),
                agent: adapters.agent().clone(),
                cut_off: probes_say.clone(),
                proofs: says.clone(),
            };
            self.spawn("fence", probe.run(config.probe.interval, config.probe.timeout));
        }
        (cut_off, fenced)
    }
}

/// The time that a task has to end after it was asked to stop.
const GRACE: Duration = Duration::from_secs(8);

async fn after(stop: CancellationToken) {
    stop.cancelled().await;
    tokio::time::sleep(GRACE).await;
}

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}

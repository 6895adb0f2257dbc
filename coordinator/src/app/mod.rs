//! Starts and stops a coordinator.
//!
//! Start: read files, open the store, build Raft, start the services, check for a disk rollback,
//! run Raft, recover, become ready. The services start before Raft so that coordinators that all
//! start at once can answer each other's rollback check.
//!
//! Stop: become unready, transfer leadership, drain connections, stop Raft, close the files.

mod authorities;
mod check;
mod files;
#[cfg(test)]
mod limits;
mod peers;
mod pulse;
mod replica;
mod running;
mod serve;
pub(crate) mod shutdown;
pub mod suspended;

use std::{collections::BTreeSet, io, net::SocketAddr, sync::Arc};

use futures::future::BoxFuture;
use quorate_attest::charter::Charter;
use quorate_platform::blocking;
use quorate_store::Fault;
use tokio::sync::{Notify, watch};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use self::{
    authorities::Authorities, files::Files, peers::PeerTasks, replica::Replica,
    serve::ListenerGroup,
};
pub use self::{
    check::{CheckError, inspect},
    files::StartError,
    pulse::Pulse,
    running::{Addresses, Running},
};
use crate::{
    admission::{AdmissionLayer, Verifiers, Watches},
    api::grpc::{Context, feed::Feed},
    notify::{self, Notifier},
    replica::{
        authority,
        handle::Handle,
        raft::{self, Raft, membership, rollback, server::RaftServer, skew_check::SkewCheck},
    },
    runtime::{
        Readiness,
        config::Config,
        environment::{Environment, Listener, Systems},
    },
    signer::{self, SignerHandle, exchange},
    storage::{
        catalog::{self, Catalog},
        records::Records,
        rolled_back,
        store_watch::StoreWatch,
    },
    tasks::{handover::probe::Prober, ignored, leader, readings::HeldReadings},
    telemetry,
};

/// Starts coordinators.
#[derive(Debug)]
pub struct Coordinator;

impl Coordinator {
    /// Starts a coordinator and returns once it takes part in Raft. [`Running::ready`] waits until
    /// it serves.
    pub fn start(config: Config) -> BoxFuture<'static, Result<Running, StartError>> {
        Self::start_on(config, Environment::machine())
    }

    /// Starts a coordinator in another environment, for simulations and tests.
    pub fn start_on(
        config: Config,
        environment: Environment,
    ) -> BoxFuture<'static, Result<Running, StartError>> {
        let opening = Self::open_on(config, environment, notify::Settings::default());
        Box::pin(async { opening.await?.join().await })
    }

    /// Does the part of [`Coordinator::start`] that needs no peer: opens the store and listens.
    /// It also takes the sinks and Alertmanager's token, and the planner's knowledge of the systems.
    pub fn open(
        config: Config,
        notify: notify::Settings,
        systems: Systems,
    ) -> BoxFuture<'static, Result<Opened, StartError>> {
        Self::open_on(config, Environment { systems, ..Environment::machine() }, notify)
    }

    fn open_on(
        config: Config,
        environment: Environment,
        notify: notify::Settings,
    ) -> BoxFuture<'static, Result<Opened, StartError>> {
        // Boxed here: every program that awaited the bare future would compile all of a coordinator again.
        Box::pin(async {
            telemetry::recorder();
            let files = Files::load(&config)?;
            rolled_back::check(&config.data_dir)
                .map_err(|source| io_error("an earlier run found a rollback".to_owned(), source))?;
            assemble(config, environment, files, notify).await.map(Opened)
        })
    }
}

/// A coordinator that listens, but does not take part in Raft yet.
pub struct Opened(Components);

impl Opened {
    /// Waits until enough peers have answered the check for a disk rollback, then runs Raft.
    pub fn join(self) -> BoxFuture<'static, Result<Running, StartError>> {
        Box::pin(self.0.begin())
    }
}

/// Everything that exists before Raft runs.
struct Components {
    config: Config,
    files: Files,
    replica: Replica,
    signer: SignerHandle,
    readings: HeldReadings,
    served: Servers,
    raft_gate: watch::Sender<bool>,
    stop: CancellationToken,
    tasks: TaskTracker,
}

/// The listeners, and what the services behind them share with the rest.
struct Servers {
    clients: ListenerGroup,
    peers: ListenerGroup,
    addresses: Addresses,
    readiness: Readiness,
    news: Arc<Notify>,
    notifier: Notifier,
}

async fn assemble(
    config: Config,
    environment: Environment,
    files: Files,
    notify: notify::Settings,
) -> Result<Components, StartError> {
    let replica = Replica::build(&config, &environment, &files).await?;
    // Before any listener: no peer is accepted by a charter older than the one on this disk.
    let charter = newest_charter(&replica.handle, &files.charter.statement).await?;
    replica.handle.roster().learn(&charter);
    replica.handle.learn_addresses();
    ignored::refresh(replica.handle.peers(), &config.data_dir).await;
    let configured = files.charter.statement.clone();
    let authorities =
        Authorities::start(replica.handle.clone(), files.tls.clone(), configured).await;
    let stop = CancellationToken::new();
    let raft_gate = watch::Sender::new(false);
    let skew_check = SkewCheck::new(environment.clock.clone());
    let outbox = watch::Sender::new(exchange::Outbox::default());
    let signer_parts = signer::Parts {
        handle: replica.handle.clone(),
        sign_once: replica.sign_once.clone(),
        charter: files.charter.statement.clone(),
        own: files.identity.key_name(),
        data_dir: config.data_dir.clone(),
        outbox: outbox.clone(),
        permitted: raft_gate.subscribe(),
        calm: skew_check.calm(),
    };
    let state_key = Some(files.state_key.clone());
    let signer = signer::start_resuming(signer_parts, state_key, stop.clone()).await?;
    signer.hosts().follow(&charter);
    let verifiers = Verifiers::new();
    let server = RaftServer::new(
        replica.handle.clone(),
        skew_check,
        replica.snapshots.clone(),
        raft_gate.subscribe(),
        verifiers.clone(),
    );
    let readings = HeldReadings::load(&config.data_dir, &charter);
    let serving = ServerInputs {
        readings: &readings,
        config: &config,
        environment: &environment,
        files: &files,
        replica: &replica,
    };
    let served = serving.listen(server, signer.clone(), verifiers, notify, &stop).await?;
    let tasks = TaskTracker::new();
    let following = ignored::follow(replica.handle.peers().clone(), config.data_dir.clone());
    tasks.spawn(stop.clone().run_until_cancelled_owned(following));
    tasks.spawn(stop.clone().run_until_cancelled_owned(Box::pin(authorities.run())));
    let handle = replica.handle.clone();
    PeerTasks { handle, outbox, signer: signer.clone(), stop: stop.clone(), tasks: tasks.clone() }
        .start();
    Ok(Components { config, files, replica, signer, readings, served, raft_gate, stop, tasks })
}

struct ServerInputs<'a> {
    config: &'a Config,
    environment: &'a Environment,
    files: &'a Files,
    replica: &'a Replica,
    readings: &'a HeldReadings,
}

impl ServerInputs<'_> {
    /// Starts the services. They run before Raft does.
    async fn listen(
        self,
        server: RaftServer,
        signer: SignerHandle,
        verifiers: Verifiers,
        notify: notify::Settings,
        stop: &CancellationToken,
    ) -> Result<Servers, StartError> {
        let Self { config, environment, files, replica, readings } = self;
        let (clients, peers) = (ListenerGroup::default(), ListenerGroup::default());
        let readiness = Readiness::new();
        let news = Arc::new(Notify::new());
        let place = config.peers.keys().take_while(|id| **id != replica.handle.own()).count();
        let place = (place, config.peers.len());
        let presence = crate::tasks::presence::Presence::start(
            replica.handle.clone(),
            config.data_dir.clone(),
            readings.clone(),
            stop.clone(),
        );
        let verdicts = crate::tasks::verdicts::Verdicts::new(
            replica.handle.clone(),
            signer.clone(),
            presence.clone(),
            crate::tasks::restrictions::Restrictions::start(
                replica.handle.clone(),
                &config.data_dir,
                stop.clone(),
            ),
        );
        let context = Context {
            handle: replica.handle.clone(),
            feed: Feed::start(replica.handle.clone(), &signer, place, stop.clone()),
            signer,
            catalog: Catalog::start(replica.handle.clone(), &config.data_dir, stop.clone()),
            verifiers,
            watches: Watches::new(config.limits.caller_watches),
            store: StoreWatch::start(replica.quota.clone(), stop.clone())
                .map_err(|source| io_error(config.data_dir.display().to_string(), source))?,
            records: Records::open(&config.data_dir)
                .map_err(|source| io_error(config.data_dir.display().to_string(), source))?,
            incident_search: crate::api::grpc::incidents::LastSearch::default(),
            presence,
            verdicts,
            systems: environment.systems,
            inspections: check::inspections(config.clone(), files.tls.clone()),
            relay: crate::tasks::relay::Relay::default(),
            activity: crate::tasks::activity::Activity::start(replica.handle.clone(), stop.clone()),
            notifier: Notifier::new(replica.handle.clone(), notify, &config.data_dir),
            readiness: readiness.clone(),
            news: Arc::clone(&news),
            stop: clients.drain.clone(),
            peers: config.peers.clone(),
        };
        let watched = context.clone();
        let members: notify::Members = Box::new(move || Box::pin(watched.clone().members_health()));
        let planner = context.clone();
        let (dial, tls) = (environment.dial.clone(), files.tls.client_config()?);
        let prober = Prober::new(replica.handle.clone(), dial, tls);
        let sources = notify::Sources {
            members,
            advise: Box::new(move |judged, within| planner.advise(judged, within)),
            presence: context.presence.clone(),
            verdicts: context.verdicts.clone(),
            hosts: context.signer.hosts().clone(),
            tls: (files.tls.clone(), prober),
        };
        let notifier = context.notifier.clone();
        notifier.start(sources, stop);
        let handle = replica.handle.clone();
        let plan = serve::ListenerPlan {
            config,
            environment,
            tls: &files.tls,
            context,
            server,
            admission: AdmissionLayer::new(
                files.identity.network().clone(),
                &config.limits,
                replica.handle.places().clone(),
            )
            .authorizing(move |caller, path| authority::check_call(&handle, caller, path)),
            clients: clients.clone(),
            peers: peers.clone(),
        };
        let addresses = plan.listen().await?;
        Ok(Servers { clients, peers, addresses, readiness, news, notifier })
    }
}

pub(crate) fn io_error(what: String, source: io::Error) -> StartError {
    StartError::Io { what, source }
}

impl Components {
    /// Checks for a disk rollback, then runs Raft.
    async fn begin(self) -> Result<Running, StartError> {
        let renewing = check::renew_while_refused(self.files.tls.clone(), self.config.tls.clone());
        self.tasks.spawn(self.stop.clone().run_until_cancelled_owned(renewing));
        let Replica { handle, own, sign_once, .. } = &self.replica;
        // A coordinator that a recovery left behind never passes the check, and has to retire.
        let (wait, readiness) = (self.signer.hosts().clone(), self.served.readiness.clone());
        let confirming = crate::tasks::hosts::confirm(wait, handle.clone(), readiness);
        self.tasks.spawn(self.stop.clone().run_until_cancelled_owned(Box::pin(confirming)));
        let asked = rollback::ask_newest(handle, sign_once.key(), *own).await;
        let silent = match asked {
            Ok(silent) => silent,
            Err(found) => {
                rolled_back::save(&self.config.data_dir, &found);
                self.stop.cancel();
                self.served.clients.drain.cancel();
                self.served.peers.drain.cancel();
                let Replica { handle, guard, .. } = self.replica;
                drop(handle);
                guard.close().await;
                return Err(found.into());
            }
        };
        let raft = handle.raft().clone();
        raft.run();
        self.raft_gate.send_replace(true);
        self.initialize(&raft).await?;
        self.spawn_tasks(&raft);
        self.finish_rollback_check(silent);
        Ok(Running {
            handle: self.replica.handle,
            signer: self.signer,
            readings: self.readings,
            readiness: self.served.readiness,
            addresses: self.served.addresses,
            fault: self.replica.fault,
            guard: Some(self.replica.guard),
            stop: self.stop,
            clients: self.served.clients,
            peers: self.served.peers,
            notifier: self.served.notifier,
            tasks: self.tasks,
            tls: self.files.tls,
        })
    }

    /// Returns the coordinator with the smallest id of the first charter starts the quorum, once.
    async fn initialize(&self, raft: &Raft) -> Result<(), StartError> {
        let charter = &self.files.charter.statement;
        let roster = membership::roster(charter);
        let is_first = roster.keys().next() == Some(&self.config.id);
        let is_founding = charter.previous.is_none();
        if !self.replica.is_pristine || !is_first || !is_founding {
            return Ok(());
        }
        let initialized = membership::initialize(raft, &roster).await;
        initialized.map_err(|error| StartError::Raft(error.to_string()))
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(quorate_platform::task::boxed(task));
    }

    /// Stops this replica if a peer that was `silent` at the start shows a rollback later.
    fn finish_rollback_check(&self, silent: BTreeSet<u64>) {
        if silent.is_empty() {
            return;
        }
        let (handle, sign_once) = (self.replica.handle.clone(), self.replica.sign_once.clone());
        let (fault, stop) = (self.replica.fault.clone(), self.stop.clone());
        let (data_dir, notifier) = (self.config.data_dir.clone(), self.served.notifier.clone());
        self.spawn(async move {
            let report = move |found: rollback::RolledBack| notifier.report_rollback(&found);
            let asking = Box::pin(rollback::ask_remaining(&handle, &sign_once, silent, report));
            if let Some(Err(found)) = stop.run_until_cancelled(asking).await {
                rolled_back::save(&data_dir, &found);
                fault.raise(Fault::Raft { reason: found.to_string() });
            }
        });
    }

    fn spawn_tasks(&self, raft: &Raft) {
        let (handle, stop) = (&self.replica.handle, &self.stop);
        self.spawn(raft::timer::keep(handle.clone(), self.config.raft, stop.clone()));
        self.spawn(crate::tasks::handover::keep(handle.clone(), stop.clone()));
        self.spawn(follow_charter(handle.clone(), stop.clone()));
        let leaves = handle.leaves().watch();
        self.spawn(membership::reconcile(handle.clone(), leaves, stop.clone()));
        self.spawn(raft::time_reset::compact_after_resets(handle.clone(), stop.clone()));
        self.spawn(crate::tasks::alarms::tell(handle.clone(), stop.clone()));
        self.spawn(crate::tasks::timers::tell(handle.clone(), stop.clone()));
        self.spawn(crate::telemetry::count_samples(stop.clone()));
        self.spawn(leader::support(handle.clone(), stop.clone()));
        self.spawn(leader::lead(
            leader::Parts {
                handle: handle.clone(),
                signer: self.signer.clone(),
                charter: self.files.charter.clone(),
                news: Arc::clone(&self.served.news),
            },
            stop.clone(),
        ));
        self.spawn(raft::watch_core(raft.clone(), self.replica.fault.clone(), stop.clone()));
        self.spawn(become_ready(handle.clone(), self.served.readiness.clone(), stop.clone()));
    }
}

/// Returns the newer of the log's and the file's charter. Only the leaves after the snapshot are
/// read.
async fn newest_charter(handle: &Handle, file: &Charter) -> Result<Charter, StartError> {
    let failed = |error: &dyn std::fmt::Display| StartError::Raft(error.to_string());
    let covered = handle.machine(|machine| {
        let ledger = machine.state().ledger()?;
        Some((ledger.history().size().get(), ledger.charter().clone()))
    });
    let (from, covered) = covered.map_err(|error| failed(&error))?.unzip();
    let leaves = handle.leaves().stored();
    let newest = blocking::run(move || catalog::newest_charter(&leaves?, from.unwrap_or(0))).await;
    let behind = newest.map_err(|error| failed(&error))?.map_err(|error| failed(&error))?;
    let stored = behind.or(covered);
    let newer = stored.filter(|stored| stored.origin == file.origin && stored.epoch > file.epoch);
    Ok(newer.unwrap_or_else(|| file.clone()))
}

/// Keeps the services' charter up to date.
async fn follow_charter(handle: Handle, stop: CancellationToken) {
    let mut sizes = handle.leaves().watch();
    loop {
        handle.refresh_in_force();
        tokio::select! {
            () = stop.cancelled() => return,
            changed = sizes.changed() => if changed.is_err() { return },
        }
    }
}

/// Reports readiness once this replica has recovered its state.
async fn become_ready(handle: Handle, readiness: Readiness, stop: CancellationToken) {
    tokio::select! {
        () = stop.cancelled() => {}
        recovered = handle.recovered() => if recovered {
            tracing::info!(applied = handle.applied_index(), "ready");
            readiness.ready.send_replace(true);
        }
    }
}

/// A listener on `address`.
pub(crate) async fn bind(
    environment: &Environment,
    address: SocketAddr,
) -> Result<Box<dyn Listener>, StartError> {
    let listener = (environment.listen)(address).await;
    listener.map_err(|source| io_error(format!("cannot listen on {address}"), source))
}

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
use quorate_platform::{blocking, task::boxed, tls::TlsMaterial};
use quorate_store::Fault;
use tokio::sync::watch;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use self::{
    authorities::Authorities,
    files::Files,
    peers::PeerTasks,
    replica::Replica,
    serve::{ListenerGroup, Servers},
};
pub use self::{
    check::{CheckError, inspect},
    files::StartError,
    pulse::Pulse,
    running::{Addresses, Running},
};
use crate::{
    admission::{AdmissionLayer, Verifiers, Watches},
    api::grpc::{Context, feed::Feed, incidents::LastSearch},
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
    signer::{self, exchange},
    storage::{
        catalog::{self, Catalog},
        records::Records,
        rolled_back,
        store_watch::StoreWatch,
    },
    tasks::{
        activity::Activity,
        alarms,
        handover::{self, probe::Prober},
        hosts, ignored, leader,
        presence::Presence,
        readings::HeldReadings,
        relay::Relay,
        restrictions::Restrictions,
        timers,
        verdicts::Verdicts,
    },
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
            assemble(config, environment, files, notify).await
        })
    }
}

/// A coordinator that listens, but does not take part in Raft yet.
pub struct Opened {
    config: Config,
    files: Files,
    replica: Replica,
    servers: Servers,
    raft_gate: watch::Sender<bool>,
    stop: CancellationToken,
    tasks: TaskTracker,
}

async fn assemble(
    config: Config,
    environment: Environment,
    files: Files,
    notify: notify::Settings,
) -> Result<Opened, StartError> {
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
    let verifiers = Verifiers::default();
    let server = RaftServer::new(
        replica.handle.clone(),
        skew_check,
        replica.snapshots.clone(),
        raft_gate.subscribe(),
        verifiers.clone(),
    );
    let readings = HeldReadings::load(&config.data_dir, &charter);
    let (handle, data_dir) = (&replica.handle, &config.data_dir);
    let unreadable = |source| io_error(data_dir.display().to_string(), source);
    let clients = ListenerGroup::default();
    let place = config.peers.keys().take_while(|id| **id != handle.own()).count();
    let presence = Presence::start(handle.clone(), data_dir.clone(), readings, stop.clone());
    let restrictions = Restrictions::start(handle.clone(), data_dir, stop.clone());
    let context = Context {
        handle: handle.clone(),
        feed: Feed::start(handle.clone(), &signer, (place, config.peers.len()), stop.clone()),
        signer: signer.clone(),
        catalog: Catalog::start(handle.clone(), data_dir, stop.clone()),
        verifiers,
        watches: Watches::new(config.limits.caller_watches),
        store: StoreWatch::start(replica.quota.clone(), stop.clone()).map_err(unreadable)?,
        records: Records::open(data_dir).map_err(unreadable)?,
        incident_search: LastSearch::default(),
        presence: presence.clone(),
        verdicts: Verdicts {
            handle: handle.clone(),
            signer: signer.clone(),
            presence,
            restrictions,
        },
        systems: environment.systems,
        inspections: check::inspections(config.clone(), files.tls.clone()),
        relay: Relay::default(),
        activity: Activity::start(handle.clone(), stop.clone()),
        notifier: Notifier::new(handle.clone(), notify, data_dir),
        readiness: Readiness::new(),
        news: Arc::default(),
        stop: clients.drain.clone(),
        peers: config.peers.clone(),
    };
    start_notifier(&context, &environment, &files.tls, &stop)?;
    let (network, authorizing) = (files.identity.network().clone(), handle.clone());
    let admission = AdmissionLayer::new(network, &config.limits, handle.places().clone())
        .authorizing(move |caller, path| authority::check_call(&authorizing, caller, path));
    let plan = serve::ListenerPlan {
        config: &config,
        environment: &environment,
        tls: &files.tls,
        context,
        server,
        admission,
        clients,
        peers: ListenerGroup::default(),
    };
    let (handle, servers) = (handle.clone(), plan.listen().await?);
    let tasks = TaskTracker::new();
    let opened = Opened { config, files, replica, servers, raft_gate, stop, tasks };
    opened.until_stop(ignored::follow(handle.peers().clone(), opened.config.data_dir.clone()));
    opened.until_stop(authorities.run());
    let (stop, tasks) = (opened.stop.clone(), opened.tasks.clone());
    PeerTasks { handle, outbox, signer, stop, tasks }.start();
    Ok(opened)
}

fn start_notifier(
    context: &Context,
    environment: &Environment,
    tls: &TlsMaterial,
    stop: &CancellationToken,
) -> Result<(), StartError> {
    let (watched, planner) = (context.clone(), context.clone());
    let prober =
        Prober::new(context.handle.clone(), environment.dial.clone(), tls.client_config()?);
    let sources = notify::Sources {
        members: Box::new(move || Box::pin(watched.clone().members_health())),
        advise: Box::new(move |judged, within| planner.advise(judged, within)),
        presence: context.presence.clone(),
        verdicts: context.verdicts.clone(),
        hosts: context.signer.hosts().clone(),
        tls: (tls.clone(), prober),
    };
    context.notifier.start(sources, stop);
    Ok(())
}

pub(crate) fn io_error(what: String, source: io::Error) -> StartError {
    StartError::Io { what, source }
}

impl Opened {
    /// Waits until enough peers have answered the check for a disk rollback, then runs Raft.
    pub fn join(self) -> BoxFuture<'static, Result<Running, StartError>> {
        Box::pin(self.begin())
    }

    async fn begin(self) -> Result<Running, StartError> {
        self.until_stop(check::renew_while_refused(
            self.files.tls.clone(),
            self.config.tls.clone(),
        ));
        let Replica { handle, own, sign_once, .. } = &self.replica;
        // A coordinator that a recovery left behind never passes the check, and has to retire.
        let Context { signer, readiness, .. } = &self.servers.context;
        self.until_stop(hosts::confirm(signer.hosts().clone(), handle.clone(), readiness.clone()));
        let asked = rollback::ask_newest(handle, sign_once.key(), *own).await;
        let silent = match asked {
            Ok(silent) => silent,
            Err(found) => {
                rolled_back::save(&self.config.data_dir, &found);
                self.stop.cancel();
                self.servers.clients.drain.cancel();
                self.servers.peers.drain.cancel();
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
            servers: self.servers,
            fault: self.replica.fault,
            guard: Some(self.replica.guard),
            stop: self.stop,
            tasks: self.tasks,
            tls: self.files.tls,
        })
    }

    /// Starts the quorum, once, if this coordinator has the smallest id of the first charter.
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
        self.tasks.spawn(boxed(task));
    }

    /// Runs `task` until the coordinator stops. It is dropped then even during a call, which would
    /// wait for its whole timeout once the peers have stopped.
    fn until_stop(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(self.stop.clone().run_until_cancelled_owned(boxed(task)));
    }

    /// Stops this replica if a peer that was `silent` at the start shows a rollback later.
    fn finish_rollback_check(&self, silent: BTreeSet<u64>) {
        if silent.is_empty() {
            return;
        }
        let (handle, sign_once) = (self.replica.handle.clone(), self.replica.sign_once.clone());
        let (fault, stop) = (self.replica.fault.clone(), self.stop.clone());
        let (data_dir, notifier) =
            (self.config.data_dir.clone(), self.servers.context.notifier.clone());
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
        let (Context { handle, signer, news, readiness, .. }, stop) =
            (&self.servers.context, &self.stop);
        let (new_roles, roles) = watch::channel(raft::role(raft));
        self.spawn(raft::timer::keep(
            handle.clone(),
            self.config.raft,
            roles.clone(),
            stop.clone(),
        ));
        self.until_stop(handover::keep(handle.clone()));
        self.until_stop(follow_charter(handle.clone()));
        self.spawn(membership::reconcile(
            handle.clone(),
            handle.leaves().watch(),
            roles,
            stop.clone(),
        ));
        self.until_stop(raft::time_reset::compact_after_resets(handle.clone()));
        self.until_stop(alarms::tell(handle.clone()));
        self.until_stop(timers::tell(handle.clone()));
        self.until_stop(telemetry::count_samples());
        self.until_stop(leader::support(handle.clone()));
        self.until_stop(leader::lead(leader::Parts {
            handle: handle.clone(),
            signer: signer.clone(),
            charter: self.files.charter.clone(),
            news: Arc::clone(news),
        }));
        self.spawn(raft::watch_core(
            raft.clone(),
            new_roles,
            self.replica.fault.clone(),
            stop.clone(),
        ));
        self.until_stop(become_ready(handle.clone(), readiness.clone()));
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
async fn follow_charter(handle: Handle) {
    let mut sizes = handle.leaves().watch();
    handle.refresh_in_force();
    while sizes.changed().await.is_ok() {
        handle.refresh_in_force();
    }
}

/// Reports readiness once this replica has recovered its state.
async fn become_ready(handle: Handle, readiness: Readiness) {
    if handle.recovered().await {
        tracing::info!(applied = handle.applied_index(), "ready");
        readiness.ready.send_replace(true);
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

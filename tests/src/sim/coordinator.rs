//! A simulated host that runs a real coordinator, and restarts it like a supervisor.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64};
use std::time::Duration;

use quorate_coordinator::Coordinator;
use quorate_coordinator::signer::SignerHandle;
use quorate_rig::torn::TornDisk;
use quorate_store::{Disk, Store};
use tokio::sync::watch;
use turmoil::Sim;

use super::byzantine::proxy::Proxy;
use super::environment::environment;
use super::genesis::host;
use super::stage::{LiveCoordinator, Stage};
use crate::invariants::Event;

/// The state of a host that outlives its coordinator.
#[derive(Debug, Clone)]
pub struct Machine {
    /// The coordinator's id.
    pub id: u64,
    /// Its disk.
    pub disk: TornDisk,
    /// By how much its wall clock is wrong, without a step that it could detect.
    pub shift_ms: Arc<AtomicI64>,
    /// By how much its wall clock has stepped ahead of its monotonic clock.
    pub step_ms: Arc<AtomicU64>,
    /// How long an fsync takes there.
    pub fsync: watch::Sender<Duration>,
    /// The proxy that alters its messages, if it is Byzantine.
    pub proxy: Option<Proxy>,
}

impl Machine {
    /// A new machine with the empty store that `quorate init` makes.
    #[must_use]
    pub fn new(stage: &Stage, id: u64, fsync: Duration) -> Self {
        let disk = TornDisk::default();
        let signer = stage.genesis.cosigner(id);
        let origin = &stage.genesis.charter.statement.origin;
        let simulated = Disk::Simulated(Arc::new(disk.clone()));
        Store::create(&simulated, origin, id, signer.vkey()).expect("a new store");
        let fsync = watch::Sender::new(fsync);
        Self { id, disk, shift_ms: Arc::default(), step_ms: Arc::default(), fsync, proxy: None }
    }

    /// Puts it on the network. It runs its coordinator whenever it is switched on.
    pub fn plug_in(&self, sim: &mut Sim<'_>, stage: &Rc<Stage>) {
        let (machine, stage) = (self.clone(), Rc::clone(stage));
        sim.host(host(self.id), move || run(machine.clone(), Rc::clone(&stage)));
    }
}

/// One life of a coordinator's process.
async fn run(machine: Machine, stage: Rc<Stage>) -> turmoil::Result {
    let (id, name) = (machine.id, host(machine.id));
    if stage.is_newcomer(id) {
        // It has not been set up yet.
        return Ok(());
    }
    let (shift_ms, step_ms) = (Arc::clone(&machine.shift_ms), Arc::clone(&machine.step_ms));
    let environment = environment(&machine.disk, machine.fsync.subscribe(), shift_ms, step_ms);
    let environment = match &machine.proxy {
        Some(proxy) => proxy.before(environment),
        None => environment,
    };
    let config = stage.genesis.config(id);
    let refusals = machine.disk.refusals();
    let running = match Coordinator::start_on(config, environment).await {
        Ok(running) => running,
        Err(refused) if machine.proxy.is_some() => {
            stage.note(&name, format_args!("has lied, and does not start: {refused}"));
            return Ok(());
        }
        // An injected fault hit this start. The next one, on the mended disk, must succeed.
        Err(refused) if machine.disk.is_dead() || machine.disk.refusals() > refusals => {
            stage.note(&name, format_args!("does not start on its failing disk: {refused}"));
            return Ok(());
        }
        Err(refused) => {
            stage.violated("start", format_args!("{name} does not start: {refused}"));
            return Ok(());
        }
    };
    stage.note(&name, "takes part");
    let live = LiveCoordinator {
        life: stage.next_life(),
        handle: running.handle().clone(),
        signer: running.signer().clone(),
    };
    tokio::task::spawn_local(tell_heads(Rc::clone(&stage), id, live.signer.clone()));
    stage.live.borrow_mut().insert(id, live);
    let ready = async {
        running.ready().await;
        stage.note(&name, "is ready");
        std::future::pending::<()>().await;
    };
    // As `quorate coordinator run` does it: a fault ends it before it is ready, too.
    let fault = tokio::select! {
        biased;
        fault = running.faulted() => fault,
        () = ready => return Ok(()),
    };
    stage.note(&name, format_args!("stops: {fault}"));
    stage.live.borrow_mut().remove(&id);
    // The process exits; its supervisor starts another one.
    Ok(())
}

/// Shows the checkers each head that this coordinator signs.
async fn tell_heads(stage: Rc<Stage>, id: u64, signer: SignerHandle) {
    let mut state = signer.state();
    while state.changed().await.is_ok() {
        let Some(head) = signer.newest_of(id).await else { continue };
        let (size, root) = (head.checkpoint.size.get(), head.checkpoint.root.to_string());
        let before = stage.signed.borrow_mut().insert(id, size);
        if before != Some(size) {
            stage.note(&host(id), format_args!("signs {size} {}", &root[..8]));
        }
        if !stage.faulty.borrow().contains(&id) {
            stage.see(&Event::Signed { coordinator: id, size, root });
        }
    }
}

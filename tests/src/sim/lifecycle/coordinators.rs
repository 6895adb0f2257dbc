//! Coordinators whose stores are files, so that `quorate recover` can read and replace them.

use std::fs::File;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use quorate_coordinator::Coordinator;
use quorate_coordinator::runtime::environment::{Environment, Storage};
use quorate_rig::torn::TornDisk;
use quorate_store::disk::SimulatedDisk;
use quorate_store::{Disk, Store, StoreFile};
use redb::backends::FileBackend;
use redb::{Builder, Database, DatabaseError};
use tokio::sync::watch;
use turmoil::Sim;

use super::world::World;
use crate::sim::environment::environment;
use crate::sim::genesis::host;

/// A data directory that tasks write. The threads of a real one would not be deterministic.
#[derive(Debug)]
struct Files(PathBuf);

impl SimulatedDisk for Files {
    fn database(&self, file: StoreFile, builder: &Builder) -> Result<Database, DatabaseError> {
        let file = File::options().read(true).write(true).open(self.0.join(file.file_name()));
        builder.create_with_backend(FileBackend::new(file.expect("a store")))
    }

    fn exists(&self, file: StoreFile) -> bool {
        self.0.join(file.file_name()).exists()
    }
}

/// Creates the coordinator's empty store, and puts its machine on the network.
pub(super) fn plug_in(sim: &mut Sim<'_>, world: &Rc<World>, id: u64) {
    let genesis = &world.stage.genesis;
    let (disk, origin) = (genesis.config(id).data_dir, &genesis.charter.statement.origin);
    Store::create(&Disk::from(disk), origin, id, genesis.cosigner(id).vkey()).expect("a store");
    let world = Rc::clone(world);
    sim.host(host(id), move || run(Rc::clone(&world), id));
}

async fn run(world: Rc<World>, id: u64) -> turmoil::Result {
    let mut config = world.stage.genesis.config(id);
    // Heartbeats would take most of the run's time.
    let raft = &mut config.raft;
    (raft.heartbeat_ms, raft.election_min_ms, raft.election_max_ms) = (700, 1_500, 2_000);
    let (_fsync, fsync) = watch::channel(Duration::ZERO);
    let usual = environment(&TornDisk::default(), fsync.clone(), Arc::default(), Arc::default());
    let storage = Storage::Simulated { disk: Arc::new(Files(config.data_dir.clone())), fsync };
    let running = Coordinator::start_on(config, Environment { storage, ..usual }).await?;
    let fault = running.faulted().await;
    Err(format!("{} stops: {fault}", host(id)).into())
}

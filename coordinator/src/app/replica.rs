//! Measures the disk, opens the store and builds Raft without running it.

use std::io;

use quorate_attest::key::CosignSigner;
use quorate_platform::{blocking, file, key_file, pace};
use quorate_store::{FaultCell, OpenOptions, Quota, SignOnce, SnapshotReceiver, Store, StoreGuard};

use super::{Files, StartError, io_error};
use crate::{
    admission::Permits,
    app::serve,
    replica::{
        handle::{self, Handle},
        raft::{
            self, Raft,
            network::Network,
            rollback::{self, OwnRecord},
        },
    },
    runtime::{
        config::Config,
        environment::{Environment, Storage},
    },
    transport::{envelope::EnvelopeContext, peers::Peers},
};

/// Fsyncs measured at start.
const FSYNC_ROUNDS: usize = 40;

/// An opened replica that is not running yet.
pub(super) struct Replica {
    pub(super) handle: Handle,
    /// This disk's record, for the rollback check.
    pub(super) own: OwnRecord,
    pub(super) is_pristine: bool,
    pub(super) sign_once: SignOnce,
    pub(super) snapshots: SnapshotReceiver,
    pub(super) quota: Quota,
    pub(super) fault: FaultCell,
    pub(super) guard: StoreGuard,
}

impl Replica {
    /// Opens the files, never creates them, and builds Raft.
    pub(super) async fn build(
        config: &Config,
        environment: &Environment,
        files: &Files,
    ) -> Result<Self, StartError> {
        if matches!(environment.storage, Storage::Directory) {
            check_writable(config)?;
            measure(config).await?;
        }
        let mut store = open(config, environment, files)?;
        let own = rollback::own_record(&mut store).await;
        let own = own.map_err(|error| StartError::Raft(error.to_string()))?;
        let envelopes = EnvelopeContext::new(
            files.charter.statement.origin.clone(),
            config.id,
            environment.clock.clone(),
        );
        let peers =
            Peers::new(envelopes, &config.peers, files.tls.client_config()?, &environment.dial);
        let network = Network::new(peers.clone(), config.raft.patience(), store.leaves.watch());
        let raft_config = raft::config(files.identity.network().as_str(), &config.raft)
            .map_err(|error| StartError::Raft(error.to_string()))?;
        let raft = Raft::build(config.id, raft_config, network, store.log, store.state_machine)
            .await
            .map_err(|error| StartError::Raft(error.to_string()))?;
        let handle = Handle::new(handle::Parts {
            raft,
            machine: store.machine,
            leaves: store.leaves,
            peers,
            clock: environment.clock.clone(),
            fault: store.fault.watch(),
            network: files.identity.network().clone(),
            clients: config.clients.clone(),
            places: Permits::new(config.limits.queued_writes),
            patience: config.raft.patience(),
        });
        Ok(Self {
            handle,
            own,
            is_pristine: store.is_pristine,
            sign_once: store.sign_once,
            snapshots: store.snapshots,
            quota: store.quota,
            fault: store.fault,
            guard: store.guard,
        })
    }
}

/// Checks the data directory, and the folders in it that are first written during a recovery.
fn check_writable(config: &Config) -> Result<(), StartError> {
    let folders = [crate::storage::records::FOLDER, crate::signer::HEADS_FOLDER];
    let folders = folders.map(|name| config.data_dir.join(name));
    let existing = folders.iter().filter(|folder| folder.exists());
    std::iter::once(&config.data_dir).chain(existing).try_for_each(|directory| {
        file::check_writable(directory).map_err(|why| {
            let remedy = "make it writable for the coordinator's user (owner, free space, the \
                          unit's ReadWritePaths=)";
            let source = io::Error::new(why.kind(), format!("{why}; {remedy}"));
            io_error(format!("cannot write {}", directory.display()), source)
        })
    })
}

/// Refuses a disk that is too slow for the election timeout, which would fail later under load.
async fn measure(config: &Config) -> Result<(), StartError> {
    let directory = config.data_dir.clone();
    let measured = {
        let directory = directory.clone();
        blocking::run(move || quorate_store::disk::fsync::measure(&directory, FSYNC_ROUNDS))
    };
    let times = measured
        .await
        .map_err(io::Error::other)
        .and_then(|times| times)
        .map_err(|source| io_error(format!("{}", directory.display()), source))?;
    // A slow outlier only warns; a slow median refuses. A heartbeat may wait behind two fsyncs, and
    // has half of the timeout.
    let (median, slow) = (times.percentile(50) * 4, times.percentile(99) * 4);
    let have_ms = config.raft.election_min_ms;
    // On a saturated host, an fsync also waits for a CPU, and the timeouts stretch to match.
    if median > pace::stretch(config.raft.election_min()) {
        return Err(StartError::SlowDisk {
            path: directory,
            fsync_ms: times.percentile(50).as_millis(),
            have_ms,
            want_ms: median.as_millis(),
        });
    }
    if slow.as_millis() > u128::from(have_ms) {
        tracing::warn!(
            fsync_p99_ms = %times.percentile(99).as_millis(),
            election_min_ms = have_ms,
            "the slowest fsyncs come near the election timeout: elections may fail under load"
        );
    }
    Ok(())
}

fn open(config: &Config, environment: &Environment, files: &Files) -> Result<Store, StartError> {
    key_file::check_directory(&config.data_dir)?;
    let key = key_file::load(&config.cosign_key)?;
    let (disk, mode) = environment.storage.of(config);
    let options = OpenOptions {
        origin: files.charter.statement.origin.clone(),
        node_id: config.id,
        signer: CosignSigner::new(files.identity.key_name(), key),
        quota_bytes: Some(config.store.quota_bytes),
        mode,
        observer: Some(serve::commit_observer()),
    };
    let store = Store::open(&disk, options)?;
    // A key that can sign must never get a second, empty store.
    key_file::take_unused(&config.cosign_key)?;
    Ok(store)
}

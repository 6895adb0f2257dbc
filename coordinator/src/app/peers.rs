//! Runs the tasks for each peer, and adds the peers that amendments name.

use std::collections::BTreeSet;

use tokio::sync::watch;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::{
    api::grpc::amendments,
    replica::handle::Handle,
    signer::{SignerHandle, exchange},
};

/// The inputs of the tasks that every peer gets.
pub(super) struct PeerTasks {
    pub(super) handle: Handle,
    pub(super) outbox: watch::Sender<exchange::Outbox>,
    pub(super) signer: SignerHandle,
    pub(super) stop: CancellationToken,
    pub(super) tasks: TaskTracker,
}

impl PeerTasks {
    /// Starts the tasks of the known peers now, and those of later ones as charters name them.
    pub(super) fn start(self) {
        let mut started = BTreeSet::new();
        let mut charters = self.handle.roster().watch();
        self.catch_up(&mut started);
        let (tasks, stop) = (self.tasks.clone(), self.stop.clone());
        tasks.spawn(stop.run_until_cancelled_owned(async move {
            while charters.changed().await.is_ok() {
                self.catch_up(&mut started);
            }
        }));
    }

    fn catch_up(&self, started: &mut BTreeSet<u64>) {
        self.handle.learn_addresses();
        let peers = self.handle.peers();
        for peer in peers.ids().filter(|peer| started.insert(*peer)) {
            let outbox = self.outbox.subscribe();
            let offering = exchange::offer_to(peer, peers.clone(), outbox, self.signer.clone());
            self.tasks.spawn(self.stop.clone().run_until_cancelled_owned(Box::pin(offering)));
            let presenting = amendments::present_to(peer, self.handle.clone());
            self.tasks.spawn(self.stop.clone().run_until_cancelled_owned(presenting));
        }
    }
}

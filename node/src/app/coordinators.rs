//! Follows the log at every coordinator, including those that amendments add.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::number::Incarnation;
use quorate_member::host::clock::Clock;
use quorate_proto::client::{ADDED_MAX, BadAddress, Client, Directory, Endpoint, Transport};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::environment::Connect;
use super::parts::endpoints;
use crate::config::Config;
use crate::log::tail::{TrustInbox, tail};
use crate::log::trust::View;

/// The interval at which an agent checks whether its head has become too old.
const LOOK_AGAIN: Duration = Duration::from_secs(2);

/// The agent's connections to the coordinators.
pub(super) struct Coordinators {
    /// The client that the rest of the agent shares.
    pub(super) client: Client,
    transport: Transport,
    connect: Connect,
    /// The pinned charter's coordinators. The verified log may not have reached that charter yet.
    pinned: Directory,
    incarnation: Incarnation,
}

impl Coordinators {
    /// Prepares connections to the configured coordinators and to those of the `pinned` charter.
    pub(super) fn new(
        config: &Config,
        pinned: &Charter,
        transport: Transport,
        connect: Connect,
    ) -> Result<Self, BadAddress> {
        let client = connect(endpoints(config).collect(), &transport)?;
        let incarnation = pinned.origin.incarnation;
        let coordinators =
            Self { client, transport, connect, pinned: Directory::of(pinned), incarnation };
        coordinators.add(&coordinators.pinned);
        Ok(coordinators)
    }

    /// Keeps one tail for each coordinator, so that none of them can hide the log. Runs until `stop`.
    pub(super) async fn run(
        self,
        inbox: TrustInbox,
        mut view: watch::Receiver<View>,
        clock: Clock,
        stop: CancellationToken,
    ) -> Result<(), String> {
        let mut tails = JoinSet::new();
        let mut running: BTreeMap<u64, DropGuard> = BTreeMap::new();
        let mut known = self.pinned.clone();
        let mut incarnation = self.incarnation;
        // A removed coordinator's log never grows again, unless a backup is restored on its host.
        let mut removed: BTreeSet<u64> = BTreeSet::new();
        loop {
            let verified = view.borrow_and_update().history().and_then(|history| {
                let charter = history.charter();
                let age = (charter.origin.incarnation, charter.epoch.get());
                (age > (incarnation, known.epoch)).then(|| (age.0, Directory::of(charter)))
            });
            if let Some((newest, directory)) = verified {
                incarnation = newest;
                self.add(&directory);
                removed.extend(known.coordinators.keys());
                removed.retain(|id| !directory.coordinators.contains_key(id));
                known = directory;
            }
            let is_fresh = view.borrow().is_fresh(clock.now());
            let is_followed = |id: &u64| !(is_fresh && removed.contains(id));
            running.retain(|id, _| is_followed(id));
            for endpoint in self.client.endpoints().filter(|one| is_followed(&one.id)) {
                if let Entry::Vacant(entry) = running.entry(endpoint.id) {
                    let end = stop.child_token();
                    let client = (self.connect)(vec![endpoint.clone()], &self.transport);
                    let client = client.map_err(|error| error.to_string())?;
                    tails.spawn(tail(endpoint.id, client, inbox.clone(), end.clone()));
                    entry.insert(end.drop_guard());
                }
            }
            tokio::select! {
                () = stop.cancelled() => return Ok(()),
                () = tokio::time::sleep(LOOK_AGAIN), if !removed.is_empty() => {}
                changed = view.changed() => if changed.is_err() { return Ok(()) },
                Some(ended) = tails.join_next() => ended.map_err(|error| error.to_string())?,
            }
        }
    }

    /// Adds the coordinators of `directory`. A configured address takes precedence.
    fn add(&self, directory: &Directory) {
        for endpoint in directory.endpoints() {
            let Endpoint { id, address } = &endpoint;
            if self.client.endpoints().any(|known| known.id == *id) {
                continue;
            }
            match self.client.add(&endpoint) {
                Ok(true) => tracing::info!(id, address, "learned a coordinator from the charter"),
                Ok(false) => {
                    tracing::warn!(
                        id,
                        limit = ADDED_MAX,
                        "too many new coordinators; restart the agent"
                    );
                }
                Err(error) => tracing::warn!(id, %error, "the charter has an invalid address"),
            }
        }
    }
}

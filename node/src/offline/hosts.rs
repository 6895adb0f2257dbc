//! The agent's part in the wait after a break on shared hosts.
//!
//! Coordinators have no addresses of agents, so the agent calls every coordinator in turn, both to
//! get confirmations and to give them. It calls the other agents only while it waits itself.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::id::KeyName;
use quorate_proto::blocking;
use quorate_proto::client::Client;
use quorate_proto::hosts::{Wait, WaitStatus};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::TlsPeers;
use crate::host::identity::HostIdentity;
use crate::log::trust::View;

/// The interval between two exchanges with one peer, while this agent waits and otherwise.
const WAITING: Duration = Duration::from_millis(500);
const IDLE: Duration = Duration::from_secs(2);
/// The time limit of one call to a coordinator.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// The agent's wait, and the peers that can end it.
#[derive(Clone)]
pub(crate) struct Confirmer {
    pub(crate) name: KeyName,
    pub(crate) identity: HostIdentity,
    pub(crate) wait: Wait,
    pub(crate) client: Client,
    pub(crate) peers: Option<Arc<TlsPeers>>,
}

impl Confirmer {
    /// Runs until the future is dropped.
    pub(crate) async fn run(self, mut view: watch::Receiver<View>) {
        let mut tasks = JoinSet::new();
        let mut called = BTreeSet::new();
        tasks.spawn(self.clone().call_agents());
        let mut logged = WaitStatus::NotShared;
        loop {
            if let Some(history) = view.borrow_and_update().history() {
                self.wait.set_listed(self.identity.standing(Some(history)).is_current());
                self.wait.follow(history.charter());
            }
            // Amendments add endpoints to the shared client.
            for endpoint in self.client.endpoints().filter(|one| called.insert(one.id)) {
                tasks.spawn(self.clone().call_coordinator(endpoint.id));
            }
            let status = self.wait.status();
            if status != logged {
                if status.is_open() {
                    tracing::info!(%status, "the gate no longer waits for other hosts");
                } else {
                    tracing::warn!(%status, "the gate stays closed");
                }
                logged = status;
            }
            if let Ok(Err(_closed)) = tokio::time::timeout(self.pause(), view.changed()).await {
                return;
            }
        }
    }

    fn is_waiting(&self) -> bool {
        matches!(self.wait.status(), WaitStatus::Waiting { .. })
    }

    fn pause(&self) -> Duration {
        if self.is_waiting() { WAITING } else { IDLE }
    }

    async fn call_coordinator(self, id: u64) {
        let client = self.client.clone().with_deadline(ANSWER_WITHIN);
        loop {
            let charter = self.wait.charter();
            let is_shared = charter.host_of(&self.name).is_some();
            let key =
                charter.coordinator.iter().find(|key| charter.node_id(key.name()) == Some(id));
            if let Some(key) = key.filter(|_| is_shared) {
                let reply = client.exchange_confirmations(id, self.wait.report()).await.ok();
                if let Some(answer) = reply.and_then(|it| self.wait.take_reply(key.name(), &it)) {
                    let _retried = client.exchange_confirmations(id, answer).await;
                }
            }
            sleep(self.pause()).await;
        }
    }

    async fn call_agents(self) {
        let Some(peers) = &self.peers else { return };
        loop {
            if self.is_waiting() {
                let (peers, wait, name) = (Arc::clone(peers), self.wait.clone(), self.name.clone());
                let _retried =
                    blocking::run(move || peers.collect_confirmations(&name, &wait)).await;
            }
            sleep(self.pause()).await;
        }
    }
}

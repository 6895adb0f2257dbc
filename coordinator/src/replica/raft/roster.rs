//! Authorization between coordinators: the newest known charter decides which peers are accepted.
//!
//! A TLS certificate outlives its holder's place in the charter, so every call and every message of
//! a stream is checked here. A peer is one of:
//!
//! * **Listed** in the newest charter that this replica knows, or in a later one whose operator
//!   signatures it has verified (`api::grpc::amendments`). It may call everything.
//! * **Leaving**: removed from the charter, but a Raft voter until the membership change commits.
//!   It may exchange signed statements, and hand over if it leads. It may campaign and lead only
//!   while the listed coordinators fail to elect one of their own: the change may need its log, or
//!   no listed coordinator may be a voter yet.
//! * **Neither**. It is refused.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use metrics::counter;
use quorate_attest::{charter::Charter, mutant};
use quorate_platform::identity::Role;
use quorate_proto::{error_code::ErrorCode, problem::Problem};
use tokio::{sync::watch, time::Instant};
use tonic::Status;

use crate::replica::handle::Handle;

/// A leaving coordinator may lead after the listed ones were without a leader for this many times
/// the peer timeout (6 s by default).
const FALLBACK_TIMEOUTS: u32 = 3;

/// A charter and the ids of its coordinators.
#[derive(Debug)]
pub(crate) struct Listing {
    pub(crate) charter: Charter,
    ids: BTreeSet<u64>,
}

impl Listing {
    fn new(charter: Charter) -> Arc<Self> {
        Arc::new(Self { ids: charter.node_ids().collect(), charter })
    }

    /// Returns whether the charter lists coordinator `id`.
    pub(crate) fn lists(&self, id: u64) -> bool {
        self.ids.contains(&id)
    }
}

/// The charters by which peers are authorized.
#[derive(Debug, Clone, Default)]
pub(crate) struct Charters {
    /// The newest charter of this replica's log or configuration.
    pub(crate) known: Option<Arc<Listing>>,
    /// A verified successor of `known` that a peer presented. It only adds peers: it may have been
    /// signed and never put in force.
    pub(crate) presented: Option<Arc<Listing>>,
}

impl Charters {
    /// Returns whether either charter lists coordinator `id`.
    pub(crate) fn lists(&self, id: u64) -> bool {
        self.known.iter().chain(&self.presented).any(|listing| listing.lists(id))
    }
}

/// The authorization state of one replica.
#[derive(Debug, Default)]
pub(crate) struct Roster {
    charters: watch::Sender<Charters>,
    /// The first and the latest attempt of a leaving coordinator to lead while no listed one did.
    leaderless: watch::Sender<Option<(Instant, Instant)>>,
}

impl Roster {
    pub(crate) fn charters(&self) -> Charters {
        self.charters.borrow().clone()
    }

    /// Subscribes to changes of the charters.
    pub(crate) fn watch(&self) -> watch::Receiver<Charters> {
        self.charters.subscribe()
    }

    /// Records a charter of the own log or configuration. An older one is ignored, so replaying
    /// the log after a restart readmits no coordinator.
    pub(crate) fn learn(&self, charter: &Charter) {
        self.charters.send_if_modified(|Charters { known, presented }| {
            let is_new = known.as_ref().is_none_or(|known| {
                known.charter.epoch <= charter.epoch && known.charter != *charter
            });
            if is_new {
                *known = Some(Listing::new(charter.clone()));
                presented.take_if(|presented| presented.charter.epoch <= charter.epoch);
            }
            is_new
        });
    }

    /// Records a charter whose chain of signatures from the known one was verified.
    pub(crate) fn accept_presented(&self, charter: Charter) {
        self.charters.send_if_modified(|Charters { known, presented }| {
            let is_new = known.iter().all(|known| known.charter.epoch < charter.epoch)
                && presented.iter().all(|presented| presented.charter.epoch <= charter.epoch);
            if is_new {
                *presented = Some(Listing::new(charter));
            }
            is_new
        });
    }

    fn lists(&self, id: u64) -> bool {
        self.charters.borrow().lists(id) || mutant::is("removed-coordinator-accepted")
    }

    /// Records an attempt of a leaving coordinator to lead, and returns whether such attempts have
    /// found no listed leader for `wait`. A pause of that length starts the count again.
    fn is_overdue(&self, has_listed_leader: bool, wait: Duration) -> bool {
        let now = Instant::now();
        let ongoing = self.leaderless.borrow().filter(|(_, latest)| now - *latest < wait);
        let first = ongoing.map_or(now, |(first, _)| first);
        self.leaderless.send_replace((!has_listed_leader).then_some((first, now)));
        !has_listed_leader && now - first >= wait
    }
}

impl Handle {
    /// Opens channels to the coordinators whose addresses only a charter has.
    pub(crate) fn learn_addresses(&self) {
        let Charters { known, presented } = self.roster().charters();
        for listing in known.iter().chain(&presented) {
            for (id, address) in listing.charter.coordinator_addresses() {
                if self.peers().add(id, &address.peer) {
                    tracing::info!(
                        id,
                        address = address.peer,
                        "learned a coordinator from the charter"
                    );
                }
            }
        }
    }

    /// Returns the public address of coordinator `id`: the configured one, or else the charter's.
    pub(crate) fn client_address(&self, id: u64) -> Option<String> {
        self.clients().get(&id).cloned().or_else(|| {
            let known = self.roster().charters().known?;
            Some(known.charter.coordinator_addresses().remove(&id)?.client)
        })
    }

    /// Refuses a peer that is not listed.
    pub(crate) fn authorize_listed(&self, peer: u64) -> Result<(), Status> {
        self.authorize(peer, || false)
    }

    /// Refuses a peer that is neither listed nor leaving.
    pub(crate) fn authorize_peer(&self, peer: u64) -> Result<(), Status> {
        self.authorize(peer, || self.is_leaving(peer))
    }

    /// Refuses a peer that may not campaign or lead.
    pub(crate) fn authorize_leader(&self, peer: u64) -> Result<(), Status> {
        self.authorize(peer, || {
            let roster = self.roster();
            let has_listed_leader =
                !self.may_be_behind() && self.leader().is_some_and(|leader| roster.lists(leader));
            self.is_leaving(peer)
                && roster.is_overdue(has_listed_leader, self.patience() * FALLBACK_TIMEOUTS)
        })
    }

    fn authorize(&self, peer: u64, is_exempt: impl FnOnce() -> bool) -> Result<(), Status> {
        if self.roster().lists(peer) || is_exempt() {
            return Ok(());
        }
        let labels = [("peer", peer.to_string()), ("reason", "charter".to_owned())];
        counter!("quorate_raft_messages_refused_total", &labels).increment(1);
        let epoch = self.roster().charters().known.map_or(0, |known| known.charter.epoch.get());
        let what = format!(
            "coordinator {peer} is not in the charter of epoch {epoch}, the newest that coordinator \
             {} knows; if it was removed, stop it once `quorate quorum list` no longer shows it",
            self.own()
        );
        Err(Problem::new(ErrorCode::RoleNotAllowed, what)
            .with("role", Role::Coordinator)
            .with("admits", "coordinators of the charter")
            .with("epoch", epoch)
            .into())
    }

    /// Returns whether an unlisted peer still takes part in Raft. A new replica does not know the
    /// voters before it has the log, so it goes by the addresses in its configuration.
    pub(crate) fn is_leaving(&self, peer: u64) -> bool {
        let view = self.raft_view();
        let is_joining = !view.nodes.contains_key(&self.own()) && self.roster().lists(self.own());
        view.voters.iter().flatten().any(|voter| *voter == peer)
            || (is_joining && self.peers().ids().any(|id| id == peer))
    }
}

/// Returns whether a peer refused a call because its charter does not list this coordinator.
pub(crate) fn is_refusal(status: &Status) -> bool {
    Problem::from_status(status).is_some_and(|problem| {
        problem.code() == ErrorCode::RoleNotAllowed
            && problem.fact("role") == Some(Role::Coordinator.as_str())
    })
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const WAIT: Duration = Duration::from_secs(6);

    #[tokio::test(start_paused = true)]
    async fn a_leaving_coordinator_leads_only_after_an_unbroken_time_without_a_listed_leader() {
        let roster = Roster::default();
        for expected in [false, false, true, true] {
            assert_eq!(roster.is_overdue(false, WAIT), expected);
            advance(WAIT / 2).await;
        }
        assert!(!roster.is_overdue(true, WAIT), "a listed coordinator leads");
        assert!(!roster.is_overdue(false, WAIT), "the count starts again");
        advance(WAIT * 100).await;
        assert!(!roster.is_overdue(false, WAIT), "two elections far apart are not one outage");
    }
}

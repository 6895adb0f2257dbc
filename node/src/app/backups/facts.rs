//! Records what backups need to know of the log: the deployment, and the decisions that explain a fall.

use std::time::Duration;

use quorate_attest::history::History;
use quorate_attest::id::Origin;
use quorate_attest::merkle::{Hash, Head, verify_inclusion};
use quorate_attest::number::{Incarnation, LeafIndex};
use quorate_platform::blocking;
use quorate_proto::pb::v1 as pb;
use tokio::sync::watch;

use crate::log::link::Link;
use crate::log::trust::View;
use crate::observe::agent_state::AgentState;
use crate::remediations::data::{Backups, LogFacts};

const INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Recorder {
    pub(super) backups: Backups,
    pub(super) agent: AgentState,
    pub(super) view: watch::Receiver<View>,
    pub(super) link: Link,
}

impl Recorder {
    pub(super) async fn run(&self) {
        let mut first = None;
        loop {
            let view = self.view.borrow().clone();
            if let (None, Some(history)) = (&first, view.history()) {
                first = Box::pin(self.first_origin(history)).await;
            }
            self.record(first.as_ref());
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Stores the facts if they have changed. Without `first`, the deployment stays as it is recorded.
    pub(super) fn record(&self, first: Option<&Origin>) {
        let (deployment, readings) = (self.backups.deployment(), self.agent.readings());
        let old = deployment.facts();
        let decision = readings.map(|it| it.last_data_decision()).filter(|number| *number > 0);
        let named = first.map(ToString::to_string).or_else(|| old.deployment.clone());
        let is_same = old.deployment.is_none() || old.deployment == named;
        let new = LogFacts {
            deployment: named,
            decision: decision.unwrap_or(if is_same { old.decision } else { 0 }),
            has_fallen: readings.and_then(|it| it.own()).is_some_and(|it| it.highest.is_some()),
        };
        if new != old
            && let Err(why) = blocking::in_place(|| deployment.record(&new))
        {
            // The backup that needs it reports the failure.
            tracing::debug!(%why, "the log's facts for backups are not recorded");
        }
    }

    /// Returns the origin of the first leaf of the verified log, if a coordinator proves it now.
    async fn first_origin(&self, history: &History) -> Option<Origin> {
        if history.origin().incarnation == Incarnation::MIN {
            return Some(history.origin().clone());
        }
        let (client, head) =
            (self.link.client(), Head { size: history.size(), root: history.root() });
        let request = pb::GetLeafRequest { view: pb::View::Full.into(), ..Default::default() };
        let entry = client.get_leaf(request).await.ok()?.leaf?.content;
        let request = pb::GetInclusionProofRequest { size: head.size.get(), ..Default::default() };
        let hashes = client.get_inclusion_proof(request).await.ok()?.hashes;
        let proof: Vec<Hash> = hashes.iter().filter_map(|it| Hash::from_slice(it).ok()).collect();
        verify_inclusion(LeafIndex::MIN, &entry, &proof, &head).ok()?;
        // The entry is a charter, or the first part of a long one.
        let mut lines = std::str::from_utf8(&entry).ok()?.lines();
        lines.find_map(|line| line.strip_prefix("origin "))?.parse().ok()
    }
}

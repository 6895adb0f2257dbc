//! `readmit` with `method join`: this agent's member joins the running cluster on an empty directory.
//!
//! ```text
//! remove the old entry ─► add a learner ─► start through the gate ─► caught up ─► promote
//!     ─► a voter that takes a write and holds the same keys as another member
//! ```
//! A join that fails or is cut off is undone: the learner is removed, the member stopped and the
//! directory emptied. Data is deleted only once the cluster is known not to count on it.
//!
//! * [`cluster`]: the living members. [`site`]: this host. [`check`] and [`version`]: the preconditions.
//! * [`steps`]: joining and undoing. [`verify`]: the effect.

mod check;
mod cluster;
mod site;
mod steps;
mod verify;
mod version;

use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::remediation::Kind;

use super::EtcdAdapter;
use crate::action::{
    Action, Adapter, Description, Execution, MeasuredEffect, Observation, Order, Plan, Preflight,
    PrepareRefused, Prepared,
};
use crate::host::GateConfig;
use crate::remediations::declare::readmit::with_marker;

/// The part of the etcd adapter that joins this agent's member. The gate's adapter calls it.
#[derive(Debug)]
pub(super) struct Joiner {
    pub(super) etcd: EtcdAdapter,
    pub(super) gate: GateConfig,
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl Adapter for Joiner {
    fn describe(&self) -> Description {
        Description { kinds: vec![Kind::Readmit], judges: Vec::new(), ..self.etcd.describe() }
    }

    async fn probe(&self, _: &Action, deadline: Duration) -> Observation {
        Observation::of(&self.survey(deadline).await.witness())
    }

    async fn prepare(
        &self,
        action: &Action,
        plan: &Plan,
        deadline: Duration,
    ) -> Result<Prepared, PrepareRefused> {
        let checked = self.check(action, deadline).await;
        let witness = with_marker(checked.cluster.witness(), &self.gate);
        let preconditions = checked.conditions;
        Ok(Prepared { action: action.clone(), plan: plan.clone(), witness, preconditions })
    }

    async fn preflight(
        &self,
        action: &Action,
        _: &Plan,
        deadline: Duration,
    ) -> Result<Preflight, PrepareRefused> {
        Ok(self.check(action, deadline).await.preflight(&self.gate))
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        self.join(prepared, order).await
    }

    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        self.verdict(prepared, deadline).await
    }

    async fn clean_up(&self, prepared: &Prepared) {
        if let Err(why) = self.settle(prepared).await {
            tracing::warn!(%why, "cannot clean up after an interrupted rejoin");
        }
    }

    /// The learner receives the whole database.
    fn copies(&self, kind: Kind) -> bool {
        kind == Kind::Readmit
    }

    async fn rollback(&self, _: &Prepared, _: &Order) -> Execution {
        Execution::refused("a rejoin is undone by `remove-member`")
    }
}

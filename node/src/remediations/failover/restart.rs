//! Restarts of a member of a group with one primary: none starts it without the data that it needs.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::agent_statement::Effect;

use super::replication::Group;
use crate::action::role::ClusterView;
use crate::action::{MeasuredEffect, Precondition, RestartJudge, Witness};

impl ClusterView for Group {
    fn restart_judge(&self) -> Option<Arc<dyn RestartJudge>> {
        Some(Arc::new(self.clone()))
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl RestartJudge for Group {
    async fn before(&self, _deadline: Duration) -> (Witness, Vec<Precondition>) {
        let lack = self.driver.can_start().await.err();
        let conditions = lack.map(|why| Precondition::of("has-data", Err(why)));
        (Witness::default(), conditions.into_iter().collect())
    }

    /// Adds nothing to the verdicts on the process and on the cluster's readings.
    async fn after(&self, _before: &Witness, _deadline: Duration) -> MeasuredEffect {
        MeasuredEffect {
            effect: Effect::Effective,
            after: Witness::default(),
            difference: String::new(),
        }
    }
}

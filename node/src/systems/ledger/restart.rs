//! The ledger's judgement of a restart: version A empties its state at every start.

use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::agent_statement::Effect;
use quorate_attest::shell;

use super::cluster::{Cluster, Version, heights};
use super::replica::{Comparison, Mismatch, Replica};
use super::{LedgerAdapter, POLL};
use crate::action::{MeasuredEffect, Precondition, RestartJudge, Witness};
use crate::member::wait::Wait;

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl RestartJudge for LedgerAdapter {
    async fn before(&self, deadline: Duration) -> (Witness, Vec<Precondition>) {
        let now = self.ask(deadline).await;
        let version = now.live().map(|(_, says)| says.version).next();
        let has_data = now.leader().is_none_or(|(_, says)| says.position() > 0);
        let empties = version.or_else(|| self.version_on_disk()) == Some(Version::A) && has_data;
        let fact = if empties {
            format!(
                "version A empties its state at every start and never replays it. While the others \
                 have a quorum, move the data directory aside and run `{}`; otherwise run \
                 `quorate status`",
                shell::quorate("proposal create rejoin")
                    .argument(format!("member:{}", self.member))
            )
        } else {
            "no start is known to lose data".to_owned()
        };
        (now.witness(), vec![Precondition::check("restart-keeps-data", !empties, fact)])
    }

    async fn after(&self, before: &Witness, deadline: Duration) -> MeasuredEffect {
        let wait = Wait::at_most(self.verify.min(deadline), POLL);
        let mut comparison = Comparison::new(self.caller);
        loop {
            let now = self.ask(deadline).await;
            let (effect, difference) = match self.came_back(before, &now, &mut comparison).await {
                Ok(()) => (Effect::Effective, "it holds the cluster's data".to_owned()),
                Err(Mismatch::Differs(why)) => (Effect::Harmful, why),
                Err(Mismatch::Unsettled(why)) => (Effect::Ineffective, why),
            };
            if effect == Effect::Effective || !wait.again().await {
                return MeasuredEffect { effect, after: now.witness(), difference };
            }
        }
    }
}

impl LedgerAdapter {
    /// Tells the version when no node answers: only version B writes a file `cluster_id`.
    pub(super) fn version_on_disk(&self) -> Option<Version> {
        let directory = self.directory.as_ref()?;
        if directory.join("cluster_id").exists() {
            return Some(Version::B);
        }
        directory.join("raft.db").exists().then_some(Version::A)
    }

    async fn came_back(
        &self,
        before: &Witness,
        now: &Cluster<'_>,
        comparison: &mut Comparison,
    ) -> Result<(), Mismatch> {
        let member = &self.member;
        let own = now.of(member).ok_or_else(|| Mismatch::Unsettled(now.silence(member)))?;
        if let Some(vault) = own.1.emptied() {
            return Err(Mismatch::Differs(format!("{member} lost the data of vault {vault}")));
        }
        for (vault, height) in heights(before, None) {
            if own.1.tips.get(&vault).is_none_or(|tip| tip.height < height) {
                return Err(Mismatch::Unsettled(format!(
                    "{member} has not reached {height} in vault {vault}"
                )));
            }
        }
        let is_other = |(node, _): &Replica<'_>| node.member != *member;
        let source = now.leader().filter(is_other).or_else(|| now.members().find(is_other));
        match source {
            Some(source) => comparison.all(source, own).await,
            None => Ok(()),
        }
    }
}

//! The data that a node comes back with, and the judgement of its restart. Version A empties its state
//! at every start.

use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::agent_statement::Effect;
use quorate_attest::reading::{Reading, Role};
use quorate_attest::shell;
use quorate_platform::blocking;

use super::cluster::{Cluster, Version, heights};
use super::replica::{Comparison, Mismatch, Replica};
use super::{LedgerAdapter, POLL};
use crate::action::{MeasuredEffect, Precondition, RestartJudge, Unsaved, Witness};
use crate::member::wait::Wait;

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl RestartJudge for LedgerAdapter {
    async fn before(&self, deadline: Duration) -> (Witness, Vec<Precondition>) {
        (self.ask(deadline).await.witness(), Vec::new())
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
    /// Reads what the node would come back with, if it is of version A or has older files. Either way it
    /// votes and answers reads as if it had everything.
    pub(super) async fn unsaved(&self, deadline: Duration) -> Option<Unsaved> {
        let now = self.ask(deadline / 2).await;
        let own = now.of(&self.member).map(|(_, says)| says);
        let any = || now.live().map(|(_, says)| says.version).next();
        let version = own.map(|says| says.version).or_else(|| match self.directory {
            Some(_) => self.version_on_disk(),
            None => any(),
        })?;
        let rejoin = shell::quorate("proposal create rejoin")
            .argument(format_args!("member:{}", self.member));
        let rejoin =
            format!("while the others have a quorum, move its data aside and run `{rejoin}`");
        if version == Version::B {
            let (directory, files) = (self.directory.clone()?, self.footprint.clone());
            let is_older =
                own.is_none() && blocking::run(move || files.is_older(&directory)).await.ok()?;
            return is_older.then(|| Unsaved {
                held: Some(Reading::default()),
                cause: "its files are older than those of its last run".to_owned(),
                cure: format!("put its own data back; or {rejoin}"),
                ..Unsaved::default()
            });
        }
        // A stopped node on data is taken to hold what the leader does.
        let leader = now.leader().map(|(_, says)| says).filter(|_| self.directory.is_some());
        let held = own.or(leader).map(|says| Reading::at(Some(says.position())));
        let copies = now.live().filter(|(node, _)| node.member != self.member);
        let others = copies.filter_map(|(node, says)| {
            let position = says.emptied().is_none().then(|| says.position());
            let reading = Reading { role: Some(Role::Follower), ..Reading::at(position) };
            Some((node.member.parse().ok()?, reading))
        });
        Some(Unsaved {
            others: others.collect(),
            kept: Reading::at(Some(0)),
            is_running: own.is_some(),
            held,
            cause: "version A empties its state at every start and never replays it".to_owned(),
            cure: rejoin,
        })
    }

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

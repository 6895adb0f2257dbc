//! The data that a node comes back with, and the judgement of its restart. Version A empties its state
//! at every start.

use std::path::PathBuf;
use std::time::Duration;

use quorate_attest::reading::{Reading, Role};
use quorate_attest::shell;
use quorate_member::primitive::operation::{self, Examined, Found, Operations, Watch};
use quorate_member::primitive::{Action, PrepareRefused, Unsaved, Witness};
use quorate_platform::blocking;

use super::Ledger;
use super::cluster::{Cluster, heights};
use super::replica::{Comparison, Mismatch, Replica};
use super::version::Version;

#[quorate_macros::async_impl]
impl Operations for Ledger {
    async fn examine(
        &self,
        _action: &Action,
        _before: Option<&Witness>,
        deadline: Duration,
    ) -> Result<Examined, PrepareRefused> {
        Ok(Examined::new(self.ask(deadline).await.witness(), Vec::new()))
    }

    async fn compare(
        &self,
        _action: &Action,
        before: &Witness,
        watch: &mut Watch,
    ) -> operation::Comparison {
        watch.patience = self.verify;
        let mut comparison = watch.recall().unwrap_or_else(|| Comparison::new(self.caller));
        let now = self.ask(watch.deadline).await;
        let found = match self.came_back(before, &now, &mut comparison).await {
            Ok(()) => Found::Reached("it holds the cluster's data".to_owned()),
            Err(Mismatch::Differs(why)) => Found::Behind(why),
            Err(Mismatch::Unsettled(why)) => Found::Awaited(why),
        };
        watch.keep(comparison);
        found.with(now.witness())
    }
}

impl Ledger {
    /// Reads what the node would come back with, if it is of version A or has older files. Either way it
    /// votes and answers reads as if it had everything.
    pub(super) async fn unsaved(&self, stops: bool, deadline: Duration) -> Option<Unsaved> {
        let now = self.ask(deadline / 2).await;
        let own = now.of(&self.member).map(|(_, says)| says);
        let is_running = match (own, &self.service) {
            (None, Some(service)) if stops => service.may_run().await,
            _ => own.is_some(),
        };
        let on_disk = self.version_on_disk();
        let is_readable = |it: &PathBuf| it.join("raft.db").try_exists().is_ok();
        if !is_running && on_disk.is_none() && self.directory.as_ref().is_some_and(is_readable) {
            return None;
        }
        let (agent, state) = (self.agent.clone(), self.state.clone());
        let last = blocking::run(move || agent.stored(&state).0);
        let last = last.await.ok().flatten().map(|note| note.reading);
        let last_role =
            last.filter(|it| it.role.is_some() || it.position > Some(0)).map(|it| it.role);
        let by_role =
            |role| if role == Some(Role::NotApplicable) { Version::B } else { Version::A };
        // The files of version A outweigh any answer.
        let version =
            on_disk.filter(|it| *it == Version::A).or(own.map(|says| says.version)).or(on_disk);
        let version = version.or_else(|| now.live().map(|(_, says)| says.version).next());
        let Some(version) = version.or_else(|| last_role.map(by_role)) else {
            // A stopped node that nobody has ever read is taken for a new one.
            return is_running.then(|| Unsaved {
                held: Some(Reading::default()),
                is_running,
                cause: "no node answers, and a start empties one of version A".to_owned(),
                cure: "wait until a node answers".to_owned(),
                ..Unsaved::default()
            });
        };
        let rejoin = shell::quorate("proposal create rejoin")
            .argument(format_args!("member:{}", self.member));
        let rejoin =
            format!("while the others have a quorum, move its data aside and run `{rejoin}`");
        if version != Version::A {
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
        // A silent node on data is taken to hold what the leader does, or else its last reading.
        let leader = now.leader().map(|(_, says)| says).filter(|_| on_disk.is_some());
        let is_unread = last_role.is_none() && (is_running || on_disk.is_some());
        let held = own.or(leader).map(|says| Reading::at(Some(says.position())));
        let held = held.or_else(|| is_unread.then(Reading::default));
        let copies = now.live().filter(|(node, _)| node.member != self.member);
        let others = copies.filter_map(|(node, says)| {
            let position = says.emptied().is_none().then(|| says.position());
            let reading = Reading { role: Some(Role::Follower), ..Reading::at(position) };
            Some((node.member.parse().ok()?, reading))
        });
        Some(Unsaved {
            others: others.collect(),
            kept: Reading::at(Some(0)),
            is_running,
            held,
            cause: "version A empties its state at every start and never replays it".to_owned(),
            cure: rejoin,
        })
    }

    pub(super) fn version_on_disk(&self) -> Option<Version> {
        Version::on_disk(self.directory.as_ref()?)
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

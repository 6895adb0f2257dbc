//! The table `[join]`: the primitives of a rejoin.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::id::{MemberId, ProposalId};
use quorate_attest::reading::{Reading, Role};
use quorate_member::host::GateConfig;
use quorate_member::host::pending::Pending;
use quorate_member::membership::{
    Compared, Goal, Joiner, Joins, Membership, OldData, Promotion, Reuse, Standing, Survey,
};
use quorate_member::primitive::step::Step;
use quorate_member::primitive::{Precondition, Preflight};
use quorate_member::service::readiness::until_healthy;
use tokio::time::Instant;

use super::adapter::{FileAdapter, data_in, witness_of};
use super::examine::USUAL;
use super::placeholder::Values;

/// A member that takes writes, through which another one joins.
pub(super) struct Donor {
    name: MemberId,
    pub(super) reading: Reading,
    pub(super) values: Values,
}

impl FileAdapter {
    pub(super) fn joiner(&self) -> Joiner {
        Joiner {
            system: Arc::new(self.clone()),
            lineage: self.lineage.clone(),
            disk: Some(self.disk.lock()),
            promotion: Promotion::Unlisted,
            copies: true,
            undo: Duration::ZERO,
            patience: Duration::MAX,
        }
    }

    /// Finds a member that serves: `preferred` unless there is a writer.
    pub(super) async fn donor(&self, preferred: Option<&MemberId>) -> Result<Donor, String> {
        let (all, members) = (self.agent.cluster_readings().await?, self.members());
        let serving = all.current().filter(|(name, note)| {
            let Reading { participating, serving, position, .. } = note.reading;
            **name != self.here.member
                && (participating, serving) == (Some(true), Some(true))
                && position.is_some()
        });
        let best =
            serving.filter_map(|(name, note)| Some((name, &note.reading, members.get(name)?)));
        let best = best.max_by_key(|(name, reading, _)| {
            (reading.role == Some(Role::Writer), Some(*name) == preferred, reading.forks.len())
        });
        let (name, reading, address) = best.ok_or(
            "no other member's agent reports that it takes writes; keep this member's data, and \
             follow `quorate status`",
        )?;
        let values = self.values().with_survivor(address);
        Ok(Donor { name: name.clone(), reading: reading.clone(), values })
    }

    pub(super) async fn start_unless_running(&self) -> Result<(), String> {
        if self.service.is_starting_or_running().await {
            Ok(())
        } else {
            self.service.start().await
        }
    }

    /// Runs the steps that follow the member's start.
    pub(super) async fn enter(
        &self,
        values: &Values,
        order: Option<&ProposalId>,
    ) -> Result<(), String> {
        let (join, end) = (&self.here.file.join, Instant::now() + self.here.file.start_timeout);
        self.repeat(join.on_survivor.as_ref(), values, order, end).await?;
        if join.steps.after.is_some() {
            until_healthy(&self.service, &self.own, end, "start_timeout").await?;
        }
        self.repeat(join.steps.after.as_ref(), values, order, end).await
    }

    /// Runs `before`, and leaves the arguments for the gate.
    pub(super) async fn prepare_join(
        &self,
        values: &Values,
        order: Option<&ProposalId>,
    ) -> Result<(), String> {
        let steps = &self.here.file.join.steps;
        self.make_directory()?;
        self.run(steps.before.as_ref(), values, order).await?;
        Pending::Join(steps.arguments(values)).write(&self.here.state)
    }
}

struct Joining<'a> {
    adapter: &'a FileAdapter,
    donor: Option<Donor>,
}

impl Joining<'_> {
    fn donor(&self) -> Result<&Donor, String> {
        self.donor.as_ref().ok_or_else(|| "no other member takes writes".to_owned())
    }
}

#[async_trait]
impl Joins for FileAdapter {
    async fn survey(
        &self,
        _: &GateConfig,
        _: Option<&str>,
        _: Duration,
    ) -> (Survey, Box<dyn Membership + '_>) {
        let member = &self.here.member;
        let (donor, own) = tokio::join!(Box::pin(self.donor(None)), Box::pin(self.now()));
        let others = Box::pin(self.here.other_data(&self.values())).await;
        let has_others = others
            .as_ref()
            .is_ok_and(|all| all.iter().any(|other| other.is_filled().unwrap_or(true)));
        let serves = donor.as_ref().map(|donor| format!("{} takes writes", donor.name));
        let mut conditions =
            vec![Precondition::of("cluster-serves", serves.map_err(String::clone))];
        let (is_down, fact) = match own {
            Ok(own) if own.participating == Some(true) => {
                (false, format!("{member} participates; stop it, unless it needs no rejoin"))
            }
            Ok(_) | Err(_) => (true, format!("{member} does not participate")),
        };
        conditions.push(Precondition::check("member-down", is_down, fact));
        let startable = self.startable(!self.here.file.join.steps.arguments.is_empty()).await;
        conditions.push(Precondition::of("gated-start", startable));
        let others = others.unwrap_or_else(|why| {
            conditions.push(Precondition::of("directories", Err(why)));
            Vec::new()
        });
        // The member would start on its old data, and the rejoin would empty another directory.
        if let Ok(Some(used)) = Box::pin(self.here.unguarded_data(&self.values())).await {
            let why =
                format!("{member} keeps its data in {}; set [gate] directory", used.display());
            conditions.push(Precondition::of("data-directory", Err(why)));
        }
        let mut preflight = Preflight::new(conditions);
        Box::pin(self.add_relisting(&mut preflight)).await;
        preflight.estimate = Some(USUAL);
        let emptied = others.iter().map(|other| {
            format!("its old data includes {} in {}", other.names.join(", "), other.path.display())
        });
        preflight.warnings.extend(emptied);
        if !others.is_empty() || self.has_data().await != Ok(false) {
            let aside = &self.copies.forensic_dir;
            preflight
                .warnings
                .push(format!("the old data of {member} is kept in {}", aside.display()));
        }
        let witness = witness_of(&donor.as_ref().map(|it| it.reading.clone()).unwrap_or_default());
        let name = donor.as_ref().ok().map(|donor| donor.name.to_string());
        let copies = self.copies.clone().with_others(others);
        // Data that was prepared to start alone could found a cluster.
        let is_plain = matches!(Pending::read(&self.here.state), Ok(None));
        let reuse = donor.as_ref().ok().filter(|_| self.here.file.join.keeps_data && is_plain);
        let reuse = reuse.map(|donor| {
            let reader = Arc::new(Self { disk: self.disk.lend(), ..self.clone() });
            Box::new(Reuse { reader, cluster: donor.reading.clone() })
        });
        let old_data = OldData::SetAside { copies, has_other_directories: has_others, reuse };
        let survey = Survey::new(preflight, witness, old_data, Ok(self.service.clone()));
        let joining = Joining { adapter: self, donor: donor.ok() };
        (Survey { donor: name, ..survey }, Box::new(joining))
    }
}

#[quorate_macros::async_impl]
impl Membership for Joining<'_> {
    async fn prepare(&mut self, step: &Step) -> Result<(), String> {
        let it = self.adapter;
        it.here.set_filled(&[])?;
        Box::pin(it.files.forget()).await;
        Box::pin(it.list_for_join(&step.tag)).await?;
        it.prepare_join(&self.donor()?.values, Some(&step.tag)).await
    }

    /// The file's `start_timeout` limits the steps after the start.
    async fn enter(&mut self, step: &Step) -> Result<(), String> {
        let (it, donor) = (self.adapter, self.donor()?);
        it.marker.remember(&it.here.data);
        it.lineage.adopt(donor.reading.clone());
        it.start_unless_running().await?;
        Box::pin(it.enter(&donor.values, Some(&step.tag))).await
    }

    async fn compare(&mut self, goal: Goal<'_>) -> Compared {
        let (it, cluster) = (self.adapter, data_in(goal.before));
        let now = it.now().await;
        let standing = match &now {
            Ok(now) => compare(&it.here.member, now, &cluster),
            Err(why) => Standing::Unknown(format!("it may still be copying the data: {why}")),
        };
        if goal.adopts && matches!(standing, Standing::Serves(_)) {
            it.lineage.adopt(cluster);
        }
        let now = now.unwrap_or_default();
        Compared { standing, may_vote: now.participating == Some(true), witness: witness_of(&now) }
    }
}

/// Compares a reading of the new `member` with the `cluster` before the join.
fn compare(member: &MemberId, now: &Reading, cluster: &Reading) -> Standing {
    let (Some(true), Some(position)) = (now.participating, now.position) else {
        return Standing::Unknown(format!("{member} runs, but does not participate yet"));
    };
    let wanted = cluster.position.unwrap_or(0);
    let alone =
        format!("{member} takes writes without the cluster's data; check the steps of [join]");
    if now.history == cluster.history && position >= wanted {
        Standing::Serves(format!(
            "{member} participates at position {position}; the cluster was at {wanted}"
        ))
    } else if now.history != cluster.history && position > 0 {
        Standing::Apart(alone)
    } else if now.role == Some(Role::Follower) {
        Standing::Behind(format!("{member} is at position {position} of {wanted}"))
    } else {
        Standing::Outside(alone)
    }
}

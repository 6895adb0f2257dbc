//! The table `[join]`: the primitives of a rejoin.

use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::id::{MemberId, ProposalId};
use quorate_attest::reading::{Reading, Role};
use tokio::sync::MutexGuard;
use tokio::time::Instant;

use super::adapter::{FileAdapter, PATIENCE, data_in, witness_of};
use super::disk::LastReading;
use super::examine::USUAL;
use super::placeholder::Values;
use crate::action::{Precondition, Preflight, Prepared, Witness};
use crate::host::GateConfig;
use crate::host::pending::Pending;
use crate::member::copies::Copies;
use crate::member::forensic::share_a_volume;
use crate::member::membership::{
    JoinStyle, Joins, Membership, OldData, Promotion, Standing, Step, Survey,
};
use crate::member::service::Service;
use crate::member::service::readiness::until_healthy;

/// A member that takes writes, through which another one joins.
pub(super) struct Donor {
    name: MemberId,
    pub(super) reading: Reading,
    pub(super) values: Values,
}

impl FileAdapter {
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
    /// Held while the member's files are changed and it starts.
    disk: Option<MutexGuard<'a, Option<LastReading>>>,
    /// The newest reading of the new member.
    last: Option<Reading>,
}

impl Joining<'_> {
    fn donor(&self) -> Result<&Donor, String> {
        self.donor.as_ref().ok_or_else(|| "no other member takes writes".to_owned())
    }
}

#[async_trait]
impl Joins for FileAdapter {
    fn style(&self) -> JoinStyle {
        let (undo, patience) = (Duration::ZERO, Duration::MAX);
        JoinStyle { promotion: Promotion::Unlisted, copies: true, undo, patience }
    }

    async fn membership(&self, _: &GateConfig, _: Option<&str>) -> Box<dyn Membership + '_> {
        Box::new(Joining { adapter: self, donor: None, disk: None, last: None })
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl Membership for Joining<'_> {
    async fn survey(&mut self, _: Duration) -> Survey {
        let it = self.adapter;
        let member = &it.here.member;
        let (donor, own) = tokio::join!(Box::pin(it.donor(None)), Box::pin(it.now()));
        let others = Box::pin(it.here.other_data(&it.values())).await;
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
        let startable = it.startable(!it.here.file.join.steps.arguments.is_empty()).await;
        conditions.push(Precondition::of("gated-start", startable));
        let others = others.unwrap_or_else(|why| {
            conditions.push(Precondition::of("directories", Err(why)));
            Vec::new()
        });
        // The member would start on its old data, and the rejoin would empty another directory.
        if let Ok(Some(used)) = Box::pin(it.here.unguarded_data(&it.values())).await {
            let why =
                format!("{member} keeps its data in {}; set [gate] directory", used.display());
            conditions.push(Precondition::of("data-directory", Err(why)));
        }
        let mut preflight = Preflight::new(conditions);
        Box::pin(it.add_relisting(&mut preflight)).await;
        preflight.estimate = Some(USUAL);
        let emptied = others.iter().map(|other| {
            format!("its old data includes {} in {}", other.names.join(", "), other.path.display())
        });
        preflight.warnings.extend(emptied);
        if !others.is_empty() || it.has_data().await != Ok(false) {
            let (data, aside) = (&it.here.data, &it.copies.forensic_dir);
            preflight
                .warnings
                .push(format!("the old data of {member} is kept in {}", aside.display()));
            let existing = aside.ancestors().find(|path| path.exists()).unwrap_or(aside);
            let is_moved = others
                .iter()
                .map(|other| &other.path)
                .chain([data])
                .all(|path| share_a_volume(path, existing));
            if it.here.file.join.keeps_data || !is_moved {
                it.add_space(&mut preflight).await;
            }
        }
        let witness = witness_of(&donor.as_ref().map(|it| it.reading.clone()).unwrap_or_default());
        let name = donor.as_ref().ok().map(|donor| donor.name.to_string());
        self.donor = donor.ok();
        let old_data = OldData::SetAside { has_other_directories: has_others };
        Survey { donor: name, ..Survey::new(preflight, witness, old_data) }
    }

    fn service(&self) -> Result<Service, String> {
        Ok(self.adapter.service.clone())
    }

    async fn take_data(&mut self) -> Result<Option<Copies>, String> {
        let it = self.adapter;
        self.disk = Some(it.disk.take(PATIENCE).await);
        let copies = it.all_copies().await?;
        it.make_directory()?;
        Ok(Some(copies))
    }

    async fn reusable_data(&mut self) -> Option<(Reading, Reading)> {
        let it = self.adapter;
        // Data that was prepared to start alone could found a cluster.
        let is_plain = matches!(Pending::read(&it.here.state), Ok(None));
        if !it.here.file.join.keeps_data || !is_plain {
            return None;
        }
        let own = Box::pin(it.read_held(self.disk.as_mut()?, it.step)).await.ok()?;
        Some((own, self.donor.as_ref()?.reading.clone()))
    }

    async fn prepare(&mut self, step: Step<'_>) -> Result<(), String> {
        let it = self.adapter;
        it.here.set_filled(&[])?;
        Box::pin(it.files.forget()).await;
        Box::pin(it.list_for_join(step.tag)).await?;
        it.prepare_join(&self.donor()?.values, Some(step.tag)).await
    }

    async fn launch(&mut self, _: Step<'_>) -> Result<(), String> {
        let it = self.adapter;
        it.marker.remember(&it.here.data);
        it.lineage.adopt(self.donor()?.reading.clone());
        it.start_unless_running().await
    }

    /// The file's `start_timeout` limits these steps.
    async fn promote(&mut self, step: Step<'_>) -> Result<(), String> {
        Box::pin(self.adapter.enter(&self.donor()?.values, Some(step.tag))).await
    }

    async fn may_vote(&mut self) -> bool {
        self.disk = None;
        self.adapter.now().await.is_ok_and(|now| now.participating == Some(true))
    }

    async fn standing(&mut self, before: &Prepared, _: Instant) -> Standing {
        let now = self.adapter.now().await;
        self.last = now.clone().ok();
        match now {
            Ok(now) => compare(&self.adapter.here.member, &now, &data_in(&before.witness)),
            Err(why) => Standing::Unknown(format!("it may still be copying the data: {why}")),
        }
    }

    async fn witness(&mut self) -> Witness {
        witness_of(&self.last.take().unwrap_or_default())
    }

    async fn adopt_history(&mut self, before: &Witness) {
        self.adapter.lineage.adopt(data_in(before));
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

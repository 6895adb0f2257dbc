//! `readmit` with `method join`, and the other members' start after a first or cold start.
//!
//! ```text
//! stop ─► the old data goes aside ─► its list ─► before ─► the gate opens ─► start ─► on_survivor
//!     ─► after ─► it participates in the cluster's history, and has caught up
//! ```

use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::agent_statement::Effect;
use quorate_attest::id::{MemberId, ProposalId};
use quorate_attest::reading::{Fork, Reading, Role};
use quorate_attest::remediation::Kind;
use quorate_attest::start::StartKind;
use tokio::time::Instant;

use super::adapter::{AGAIN, FileAdapter, PATIENCE, data_in, witness_of};
use super::disk::LastReading;
use super::examine::USUAL;
use super::pending::Pending;
use super::placeholder::Values;
use crate::action::role::Starts;
use crate::action::{
    Action, Adapter, Description, Execution, Interruption, MeasuredEffect, Observation, Order,
    Plan, Precondition, Preflight, PrepareRefused, Prepared,
};
use crate::member::forensic::share_a_volume;
use crate::member::wait::Wait;
use crate::reading::ended;
use crate::remediations::declare::readmit::{
    has_opened_gate, open_gate, seat_conditions, with_marker,
};
use crate::remediations::declare::survivor::until_healthy;

/// The part of the adapter that joins this agent's member. The gate's adapter calls it.
#[derive(Debug)]
pub(super) struct Joiner(pub(super) FileAdapter);

/// A member that takes writes, through which another one joins.
struct Donor {
    name: MemberId,
    reading: Reading,
    values: Values,
}

/// Returns whether `own` data has nothing that the cluster gave up. It last took part after the
/// decision `decided`, and `declared` is the newest declaration that started a survivor.
fn is_prefix(own: &Reading, cluster: &Reading, decided: u64, declared: Option<u64>) -> bool {
    let numbered = |fork: &Fork| Some((ended(fork)?.1, fork.position));
    let later: Vec<_> =
        cluster.forks.iter().filter_map(numbered).filter(|it| it.0 > decided).collect();
    let newest = later.iter().map(|(number, _)| *number).fold(decided, u64::max);
    let mut limits = later.iter().map(|(_, position)| Some(*position)).chain([cluster.position]);
    own.history == cluster.history
        && own.position.is_some()
        && declared.is_none_or(|number| number <= newest)
        && limits.all(|limit| own.position <= limit)
}

impl FileAdapter {
    /// Finds a member that serves: `preferred` unless there is a writer.
    async fn donor(&self, preferred: Option<&MemberId>) -> Result<Donor, String> {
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

    /// Starts the member unless it runs, and runs the steps that follow its start.
    async fn enter(&self, values: &Values, order: Option<&ProposalId>) -> Result<(), String> {
        let (join, end) = (&self.here.file.join, Instant::now() + self.here.file.start_timeout);
        if !self.service.is_starting_or_running().await {
            self.service.start().await?;
        }
        self.repeat(join.on_survivor.as_ref(), values, order, end).await?;
        if join.steps.after.is_some() {
            until_healthy(&self.service, &self.own, end, "start_timeout").await?;
        }
        self.repeat(join.steps.after.as_ref(), values, order, end).await
    }

    /// Runs `before`, and leaves the arguments for the gate.
    async fn prepare_join(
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

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl Starts for FileAdapter {
    fn needs(&self, start: StartKind) -> bool {
        let file = &self.here.file;
        start == StartKind::First && file.first.is_some()
            || start == StartKind::Cold && file.alone.cold_start
    }

    fn begins_history(&self) -> bool {
        self.here.file.alone.new_history
    }

    async fn tend_member(&self) {
        tokio::join!(Box::pin(self.follow_rejoins()), Box::pin(self.follow_starts()));
    }

    async fn follow(&self, start: StartKind, survivor: &MemberId) -> Result<(), String> {
        let donor = self.donor(Some(survivor)).await?;
        self.lineage.adopt(donor.reading);
        if self.now().await.is_ok_and(|now| now.participating == Some(true)) {
            return Ok(());
        }
        let mut disk = self.disk.take(PATIENCE).await;
        let is_stopped = !self.service.is_starting_or_running().await;
        if start != StartKind::First {
            if !is_stopped {
                return Ok(());
            }
            self.run(self.here.file.alone.before_return.as_ref(), &self.values(), None).await?;
            return self.service.start().await;
        }
        if is_stopped {
            // No copy is taken here, so `before` must find no data to destroy.
            let held = Box::pin(self.read_held(&mut disk, self.step)).await;
            if held.as_ref().is_ok_and(|reading| reading.position == Some(0)) {
                self.prepare_join(&donor.values, None).await?;
            } else if !matches!(Pending::read(&self.here.state)?, Some(Pending::Join(_))) {
                let why = held.map_or_else(String::from, |_| "it already holds data".to_owned());
                return Err(format!("{why}; start it, or propose a rejoin"));
            }
        }
        Box::pin(self.enter(&donor.values, None)).await
    }
}

impl Joiner {
    async fn check(&self, action: &Action) -> (Preflight, Option<Donor>) {
        let Self(it) = self;
        let member = &it.here.member;
        let (donor, own) = tokio::join!(Box::pin(it.donor(None)), Box::pin(it.now()));
        let others = Box::pin(it.here.other_data(&it.values())).await;
        let has_others = others
            .as_ref()
            .is_ok_and(|all| all.iter().any(|other| other.is_filled().unwrap_or(true)));
        let mut conditions = seat_conditions(&it.here.gate, action, has_others);
        let serves = donor.as_ref().map(|donor| format!("{} takes writes", donor.name));
        conditions.push(Precondition::of("cluster-serves", serves.map_err(String::clone)));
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
        (preflight, donor.ok())
    }

    /// Returns whether the member may start on its old data.
    async fn may_keep(&self, cluster: &Reading, disk: &mut Option<LastReading>) -> bool {
        let Self(it) = self;
        // Data that was prepared to start alone could found a cluster.
        let is_plain = matches!(Pending::read(&it.here.state), Ok(None));
        if !it.here.file.join.keeps_data || !is_plain {
            return false;
        }
        let last = it.agent.readings().and_then(|readings| readings.own());
        let Some((last, own)) = last.zip(it.read_held(disk, it.step).await.ok()) else {
            return false;
        };
        is_prefix(&own, cluster, last.decided, it.lineage.declared())
    }

    async fn join(
        &self,
        prepared: &Prepared,
        order: &Order,
        donor: &Donor,
    ) -> Result<String, String> {
        let Self(it) = self;
        let mut disk = it.disk.take(PATIENCE).await;
        let copies = it.all_copies().await?;
        it.service.stop().await?;
        it.make_directory()?;
        let (proposal, within) = (&order.proposal, order.deadline + order.copy);
        let old = if self.may_keep(&donor.reading, &mut disk).await {
            let copy = copies.keep(proposal, within).await;
            copy.map(|digest| format!("on its old data, with the copy {digest}"))
        } else {
            let aside = copies.set_aside(proposal, within).await;
            aside.map(|aside| match aside {
                Some(aside) => format!("without its old data, which is in {}", aside.display()),
                None => "without data".to_owned(),
            })
        };
        let old = old.map_err(|why| format!("cannot keep the old data: {why}"))?;
        it.here.set_filled(&[])?;
        Box::pin(it.files.forget()).await;
        Box::pin(it.list_for_join(proposal)).await?;
        it.prepare_join(&donor.values, Some(proposal)).await?;
        open_gate(&it.here.gate, &prepared.action, order.token)
            .map_err(|why| format!("cannot mark {}: {why}", it.here.data.display()))?;
        it.marker.remember(&it.here.data);
        it.lineage.adopt(donor.reading.clone());
        Box::pin(it.enter(&donor.values, Some(proposal))).await?;
        Ok(format!("started through {} {old}", donor.name))
    }

    /// Judges one reading. `is_late` says that the member has had its time to catch up.
    fn judge(&self, now: &Reading, cluster: &Reading, is_late: bool) -> (Effect, String) {
        let member = &self.0.here.member;
        let (Some(true), Some(position)) = (now.participating, now.position) else {
            return (Effect::Inconclusive, format!("{member} runs, but does not participate yet"));
        };
        let wanted = cluster.position.unwrap_or(0);
        if now.history == cluster.history && position >= wanted {
            let fact = format!(
                "{member} participates at position {position}; the cluster was at {wanted}"
            );
            return (Effect::Effective, fact);
        }
        // An ineffective rejoin stops the member. That could cost its cluster the quorum if it is only
        // slow, but ends a second cluster.
        let is_apart = now.history != cluster.history && position > 0
            || is_late && now.role != Some(Role::Follower);
        if is_apart {
            let why = "takes writes without the cluster's data; check the steps of [join]";
            return (Effect::Ineffective, format!("{member} {why}"));
        }
        (Effect::Inconclusive, format!("{member} is at position {position} of {wanted}"))
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl Adapter for Joiner {
    fn describe(&self) -> Description {
        Description { kinds: vec![Kind::Readmit], judges: Vec::new(), ..self.0.describe() }
    }

    async fn probe(&self, action: &Action, deadline: Duration) -> Observation {
        self.0.probe(action, deadline).await
    }

    async fn prepare(
        &self,
        action: &Action,
        plan: &Plan,
        _deadline: Duration,
    ) -> Result<Prepared, PrepareRefused> {
        let (Preflight { preconditions, .. }, donor) = Box::pin(self.check(action)).await;
        let witness = witness_of(&donor.map(|donor| donor.reading).unwrap_or_default());
        let witness = with_marker(witness, &self.0.here.gate);
        Ok(Prepared { action: action.clone(), plan: plan.clone(), witness, preconditions })
    }

    async fn preflight(
        &self,
        action: &Action,
        _: &Plan,
        _: Duration,
    ) -> Result<Preflight, PrepareRefused> {
        Ok(Box::pin(self.check(action)).await.0)
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        let (preflight, donor) = Box::pin(self.check(&prepared.action)).await;
        let donor = match (Precondition::require(&preflight.preconditions), donor) {
            (Ok(()), Some(donor)) => donor,
            (unmet, _) => return Execution::refused(unmet.err().unwrap_or_default()),
        };
        let why = match order.unless_abandoned(self.join(prepared, order, &donor)).await {
            Some(Ok(done)) => return Execution::applied(done),
            Some(Err(why)) => why,
            None => Interruption::Abandoned.to_string(),
        };
        // A step that reports a failure may have added the member, and the quorum may count on it.
        if self.0.now().await.is_ok_and(|now| now.participating == Some(true)) {
            return Execution::unknown(why);
        }
        match self.0.service.kill().await {
            Ok(()) => {
                Execution::failed(format!("{why}; fix the cause and propose the rejoin again"))
            }
            Err(left) => Execution::unknown(format!("{why}; {left}")),
        }
    }

    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        let Self(it) = self;
        let cluster = data_in(&prepared.witness);
        let end = Instant::now() + deadline.saturating_sub(PATIENCE.min(deadline / 2));
        loop {
            let now = it.now().await;
            let (effect, difference) = match &now {
                Ok(now)
                    if now.participating == Some(true)
                        && !has_opened_gate(&it.here.gate, prepared) =>
                {
                    let why = "it participates, but this rejoin has not marked its data directory";
                    (Effect::Ineffective, why.to_owned())
                }
                Ok(now) => self.judge(now, &cluster, Instant::now() >= end),
                Err(why) => {
                    (Effect::Inconclusive, format!("it may still be copying the data: {why}"))
                }
            };
            let after = witness_of(&now.unwrap_or_default());
            if effect == Effect::Effective {
                it.lineage.adopt(cluster);
                return MeasuredEffect { effect, after, difference };
            }
            if !it.service.is_starting_or_running().await {
                let difference = format!("{} does not run; see its log", it.here.member);
                return MeasuredEffect { effect: Effect::Ineffective, after, difference };
            }
            if effect == Effect::Ineffective || Instant::now() >= end + AGAIN {
                return MeasuredEffect { effect, after, difference };
            }
            Wait::until(end + AGAIN, AGAIN).again().await;
        }
    }

    /// The old data may have to be copied.
    fn copies(&self, kind: Kind) -> bool {
        kind == Kind::Readmit
    }

    async fn rollback(&self, _: &Prepared, _: &Order) -> Execution {
        Execution::refused("a rejoin has no rollback")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn data(history: &str, position: u64, forks: &[&str]) -> Reading {
        let mut reading = Reading::at(Some(position));
        reading.history = history.parse().ok();
        reading.forks = forks.iter().map(|fork| fork.parse().unwrap()).collect();
        reading
    }

    #[test]
    fn old_data_is_kept_only_if_no_declaration_gave_a_part_of_it_up() {
        let cluster = data("h", 200, &["h-before-3 60", "h-before-7 150"]);
        for (history, position, decided, declared, is_kept) in [
            ("h", 60, 2, 7, true),
            ("h", 61, 2, 7, false),
            ("h", 150, 4, 7, true),
            ("h", 151, 4, 7, false),
            ("h", 190, 8, 7, true),
            ("h", 201, 8, 7, false),
            ("h", 10, 8, 9, false),
            ("other", 10, 2, 7, false),
        ] {
            let found = is_prefix(&data(history, position, &[]), &cluster, decided, Some(declared));
            assert_eq!(found, is_kept, "{history} {position} {decided} {declared}");
        }
    }
}

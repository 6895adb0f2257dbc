//! `declare-dead`, and the first and the cold start: one survivor goes on alone, once.
//!
//! ```text
//! stop ─► forensic copy ─► the others are still silent ─► before ─► start through the gate ─► after
//! with `restart = false`, on a member that answers:  the gate takes the permission ─► before ─► after
//! ```

use std::os::unix::fs::DirBuilderExt as _;
use std::time::Duration;

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::id::ProposalId;
use quorate_attest::preflight::{AcceptedLoss, Loss};
use quorate_attest::reading::Reading;
use quorate_attest::start::StartKind;
use tokio::time::Instant;

use super::adapter::{AGAIN, FileAdapter, PATIENCE, data_in, witness_of};
use super::disk::LastReading;
use super::examine::{MEMORY, SOURCE, start_of};
use super::pending::Pending;
use super::script::SHELL;
use crate::action::{Action, Execution, MeasuredEffect, Order, Precondition, Prepared, Witness};
use crate::host::patience;
use crate::host::program::Program;
use crate::member::wait::Wait;
use crate::remediations::declare::lineage::forked;
use crate::remediations::declare::survivor::{
    ENDED, PROBE, Survivor, put_back, silent, until_healthy, verify_put_back,
};

const NO_COPY: &str = "it went on without a restart, so no copy of its data was taken";

/// Returns whether the data `now` has a new history whose positions do not go on from the data `kept`.
///
/// A count from 1 soon passes the old position. So a higher one counts only if a new id `is_expected`.
fn counts_anew(kept: &Reading, now: &Reading, is_expected: bool) -> bool {
    now.history != kept.history
        && kept.position > Some(0)
        && now.position.is_some()
        && (now.position < kept.position || !is_expected)
}

impl FileAdapter {
    pub(super) async fn declare(&self, prepared: &Prepared, order: &Order) -> Execution {
        let action = &prepared.action;
        if !self.survives(action) {
            return Execution::refused(format!("{} is not the survivor", self.here.member));
        }
        self.was_refused.send_replace(false);
        let mut disk = self.disk.take(PATIENCE).await;
        let running = self.now().await;
        if let Err(why) = Precondition::require(&self.conditions(action, &running, ENDED).await) {
            return Execution::refused(why);
        }
        if let Err(why) = self.take_back(order.copy).await {
            return self.unpermitted(Execution::failed(why));
        }
        let is_call = !self.here.file.alone.restart && start_of(action) != Some(StartKind::First);
        let copies = match self.all_copies().await {
            Ok(copies) => copies,
            Err(why) => return Execution::refused(why),
        };
        let survivor = Survivor { service: &self.service, copies: &copies, permits: &self.permits };
        let done = if is_call && running.is_ok() && self.own.confirms_health(PROBE).await {
            order.unless_abandoned(self.call(order)).await
        } else {
            order
                .unless_abandoned(self.restart(survivor, (prepared, order), is_call, &mut disk))
                .await
        };
        let done = match done {
            Some(done) => done,
            None => survivor.abandon().await,
        };
        match self.take_back(order.copy).await {
            Ok(()) => done,
            Err(why) => Execution::new(done.answer, format!("{}; {why}", done.detail)),
        }
    }

    async fn restart(
        &self,
        survivor: Survivor<'_>,
        (prepared, order): (&Prepared, &Order),
        is_call: bool,
        disk: &mut Option<LastReading>,
    ) -> Execution {
        let (values, proposal) = (&self.values(), Some(&order.proposal));
        let start = start_of(&prepared.action);
        let steps = self.here.file.steps_alone(start);
        if let Err(why) = self.make_directory() {
            return Execution::refused(why);
        }
        let ready = async {
            let ready = async {
                self.check_disk(prepared, disk).await?;
                Precondition::require(&silent(&self.ports(), &prepared.action, ENDED).await)?;
                let Some(before) = steps.before.as_ref().filter(|_| !is_call) else {
                    return Ok(());
                };
                Pending::Alone(order.proposal).write(&self.here.state)?;
                self.run(Some(before), values, proposal).await?;
                if start != Some(StartKind::First) && !self.here.has_data(values).await? {
                    return Err(format!("{} has removed the data", before.setting));
                }
                Ok::<_, String>(())
            };
            let Err(why) = ready.await else { return Vec::new() };
            // The member is started normally next, which needs its data as it was.
            let left = self.take_back(order.copy).await.err().map(|left| format!("; {left}"));
            vec![Precondition::of("prepared", Err(why + &left.unwrap_or_default()))]
        };
        let started = |last: Instant| async move {
            // Load extends the wait, but not beyond the permission.
            let (now, limit) = (Instant::now(), self.here.file.start_timeout);
            let end = (now + patience::for_process(limit, None)).min(last).max(now + limit);
            self.service.start().await?;
            until_healthy(&self.service, &self.own, end, "start_timeout").await
        };
        match survivor.start_alone(order, Duration::MAX, ready, started).await {
            Ok(((), done)) => self.finish(order, start, is_call, &done).await,
            Err(failed) if failed.answer == Answer::Failed => self.unpermitted(failed),
            Err(unknown) => unknown,
        }
    }

    /// Lets the running member go on alone. The gate judges that like a start, and uses the permission up.
    async fn call(&self, order: &Order) -> Execution {
        let permission = match self.permits.offer(order.token, order.deadline) {
            Ok(permission) => permission,
            Err(why) => return Execution::refused(why),
        };
        let answered = self.gate().await.succeeds_for(order).await;
        match (permission.withdraw(), answered) {
            (true, Ok(_)) => self.finish(order, None, true, "permitted to go on alone").await,
            (_, answered) => {
                let why = answered.err().unwrap_or_else(|| "it took no permission".to_owned());
                self.unpermitted(Execution::failed(format!("the gate did not permit it: {why}")))
            }
        }
    }

    /// Notes that nothing was done which could still make the member go on alone.
    fn unpermitted(&self, failed: Execution) -> Execution {
        self.was_refused.send_replace(true);
        failed
    }

    /// Returns the member's gate, in front of a command that does nothing.
    async fn gate(&self) -> Program {
        let command = self.service.command().await.unwrap_or_default();
        let named = command.command.windows(2).find(|pair| pair[1] == "gate");
        let found = named.and_then(|pair| command.find(pair[0].as_ref()));
        let program = found.and_then(|it| std::path::absolute(it).ok());
        let program = program.or_else(|| std::env::current_exe().ok()).unwrap_or_default();
        let gate = Program::new([program]).args(["gate", "--config"]).args([&self.config]);
        gate.args(["--", SHELL, "-c", "exit 0"])
    }

    /// Runs the steps for a member that answers.
    async fn finish(
        &self,
        order: &Order,
        start: Option<StartKind>,
        is_call: bool,
        done: &str,
    ) -> Execution {
        let (values, proposal) = (&self.values(), Some(&order.proposal));
        let steps = self.here.file.steps_alone(start);
        let end = Instant::now() + order.deadline;
        let finishing = async {
            self.run(steps.before.as_ref().filter(|_| is_call), values, proposal).await?;
            self.repeat(steps.after.as_ref(), values, proposal, end).await
        };
        match finishing.await {
            Ok(()) => Execution::applied(done),
            Err(why) => Execution::failed(format!("{done}; {why}")),
        }
    }

    pub(super) fn make_directory(&self) -> Result<(), String> {
        let data = &self.here.data;
        let made = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(data);
        made.map_err(|why| {
            format!("cannot create {}: {why}; create it for the agent's user", data.display())
        })
    }

    /// Checks that a member which could not be read before its stop holds the voted position.
    async fn check_disk(
        &self,
        prepared: &Prepared,
        disk: &mut Option<LastReading>,
    ) -> Result<(), String> {
        if prepared.witness.get(SOURCE).value() != Some(MEMORY) {
            return Ok(());
        }
        // Without a reading, the verdict compares the positions after the start.
        let held = self.read_held(disk, self.step).await.ok().and_then(|reading| reading.position);
        match held.zip(data_in(&prepared.witness).position) {
            Some((held, voted)) if held < voted => Err(format!(
                "its disk holds position {held}, not {voted}; stop it, and declare again for the true loss"
            )),
            Some(_) | None => Ok(()),
        }
    }

    /// Restores the copy if `before` may have run and no permitted start has followed.
    pub(super) async fn take_back(&self, within: Duration) -> Result<(), String> {
        let Ok(Some(Pending::Alone(proposal))) = Pending::read(&self.here.state) else {
            return Ok(());
        };
        self.service.kill().await?;
        let restored = self.copies.put_back(&proposal, within).await;
        restored
            .map_err(|why| format!("the copy from before the start alone is not back: {why}"))?;
        Pending::remove(&self.here.state)
    }

    pub(super) async fn verify_declaration(
        &self,
        prepared: &Prepared,
        deadline: Duration,
    ) -> MeasuredEffect {
        if self.was_refused.send_replace(false) {
            let after = witness_of(&self.now().await.unwrap_or_default());
            let difference = "the survivor has not gone on alone".to_owned();
            return MeasuredEffect { effect: Effect::Ineffective, after, difference };
        }
        // Whatever the verdict, it may take writes from here on.
        let kept = data_in(&prepared.witness);
        self.note_fork(&kept, &kept);
        let wait = Wait::at_most(deadline.saturating_sub(PATIENCE.min(deadline / 2)), AGAIN);
        loop {
            let (after, (effect, difference)) = match self.now().await {
                Ok(now) if self.is_other_data(&prepared.action, &kept, &now) => {
                    return self.stop_other_data(&prepared.action, &kept, &now).await;
                }
                Ok(now) => (witness_of(&now), self.judge(prepared, &now).await),
                Err(why) => (Witness::default(), (Effect::Inconclusive, why)),
            };
            if effect == Effect::Effective {
                Box::pin(self.here.note_lasting_setting(&self.values())).await;
            }
            if matches!(effect, Effect::Effective | Effect::Harmful) {
                return MeasuredEffect { effect, after, difference };
            }
            // An inconclusive outcome would hold the slot.
            if !self.service.is_starting_or_running().await {
                let difference = "the survivor does not run; see its log".to_owned();
                return MeasuredEffect { effect: Effect::Ineffective, after, difference };
            }
            if !wait.again().await {
                return MeasuredEffect { effect, after, difference };
            }
        }
    }

    fn has_counted_anew(&self, kept: &Reading, now: &Reading) -> bool {
        // A disk that gives no history has the cluster's name, which the running member replaces.
        let is_unnamed =
            kept.history.as_ref().is_none_or(|it| it.as_str() == self.here.cluster.as_str());
        counts_anew(kept, now, self.here.file.alone.new_history || is_unnamed)
    }

    /// Returns whether the survivor holds data that does not compare with the data `kept`, and neither
    /// the file nor the voted text allows for that. One without any data is rolled back instead.
    fn is_other_data(&self, action: &Action, kept: &Reading, now: &Reading) -> bool {
        now.position > Some(0)
            && self.has_counted_anew(kept, now)
            && !self.here.file.alone.new_history
            && !AcceptedLoss::among(&action.params).covers(Loss::UNKNOWN)
    }

    /// Stops a survivor with other data: no other one can be chosen while it serves (*last-copy*).
    async fn stop_other_data(
        &self,
        action: &Action,
        kept: &Reading,
        now: &Reading,
    ) -> MeasuredEffect {
        self.note_fork(kept, now);
        let member = &self.here.member;
        let state = match self.service.stop().await {
            Ok(()) => "is stopped again".to_owned(),
            Err(why) => format!("must be stopped ({why})"),
        };
        let next = if start_of(action).is_some() {
            format!(
                "`quorate system start` takes another member; with `--member {member}` it accepts an \
                 unknown loss"
            )
        } else {
            "Declare again with another survivor, or with `--accept-loss unknown`".to_owned()
        };
        let difference = format!(
            "{member} came up in another history than was read before, so its data may be damaged, \
             and it {state}. {next}. If the system always does that, set [alone] new_history"
        );
        MeasuredEffect { effect: Effect::Ineffective, after: witness_of(now), difference }
    }

    async fn judge(&self, prepared: &Prepared, now: &Reading) -> (Effect, String) {
        let kept = data_in(&prepared.witness);
        if now.position.is_some() {
            self.note_fork(&kept, now);
        }
        // A named cause, such as a read-only setting, has its own cure. The start has still worked.
        if now.participating != Some(true) || now.serving != Some(true) && now.trouble.is_none() {
            let why = "it runs, but takes no writes by itself; check the steps in the system file";
            return (Effect::Ineffective, why.to_owned());
        }
        let (Some(position), Some(was)) = (now.position, kept.position) else {
            return (
                Effect::Inconclusive,
                "it takes writes, but has no position to compare".to_owned(),
            );
        };
        if position == 0 && was > 0 {
            let why = format!("it takes writes without any data, and held position {was}");
            return (Effect::Harmful, why);
        }
        let counts_anew = self.has_counted_anew(&kept, now);
        if position < was && !counts_anew {
            let why = format!(
                "it takes writes at position {position}, and held {was}; if the system counts anew \
                 after a start alone, give its new id in [read] history, and set [alone] new_history"
            );
            return (Effect::Harmful, why);
        }
        if let Err(why) =
            Precondition::require(&silent(&self.ports(), &prepared.action, ENDED).await)
        {
            return (Effect::Inconclusive, format!("beside the survivor: {why}"));
        }
        let compared = if counts_anew {
            format!(
                "in a new history that counts anew, so its data is not compared with position {was}"
            )
        } else {
            format!("before {was}")
        };
        (Effect::Effective, format!("it takes writes at position {position}, {compared}"))
    }

    /// Records that the newest declaration has begun a history, forked at the data that it `kept`.
    fn note_fork(&self, kept: &Reading, now: &Reading) {
        let view = self.agent.view();
        let standing =
            view.history().and_then(|log| Some(&log.cluster(&self.here.cluster)?.standing));
        let Some(survivor) = standing.and_then(|it| it.survivor.as_ref()) else { return };
        let mut data = forked(kept.clone(), now.history.clone(), survivor.token.number.get());
        if self.has_counted_anew(kept, now) {
            // Its positions compare with no earlier one, so only the end of the old history stays.
            data.forks.retain(|fork| Some(&fork.history) != kept.history.as_ref());
            data.forks.drain(..data.forks.len().saturating_sub(1));
        }
        self.lineage.adopt(data);
    }

    pub(super) async fn roll_back(&self, order: &Order) -> Execution {
        let _disk = self.disk.take(PATIENCE).await;
        if self.copies.has(&order.proposal) {
            return put_back(Some(&self.service), &self.copies, order).await;
        }
        match self.service.stop().await {
            Ok(()) => Execution::failed(format!("stopped; {NO_COPY}")),
            Err(why) => Execution::unknown(why),
        }
    }

    pub(super) async fn verify_roll_back(&self, proposal: &ProposalId) -> MeasuredEffect {
        let verdict = verify_put_back(Some(&self.service), &self.copies, proposal).await;
        if self.copies.has(proposal) || self.service.is_starting_or_running().await {
            return verdict;
        }
        MeasuredEffect {
            effect: Effect::Ineffective,
            difference: format!("stopped; {NO_COPY}"),
            ..verdict
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_history_goes_on_from_the_old_one_only_if_it_is_expected_and_not_lower() {
        let data = |(position, history): (u64, &str)| {
            let mut reading = Reading::at(Some(position));
            reading.history = history.parse().ok();
            reading
        };
        for (kept, now, is_expected, is_anew) in [
            ((49, "a"), (1, "b"), false, true),
            ((49, "a"), (1, "b"), true, true),
            ((49, "a"), (60, "b"), false, true),
            ((49, "a"), (60, "b"), true, false),
            ((49, "a"), (1, "a"), false, false),
            ((0, "a"), (1, "b"), false, false),
        ] {
            let found = counts_anew(&data(kept), &data(now), is_expected);
            assert_eq!(found, is_anew, "{kept:?} to {now:?}, expected: {is_expected}");
        }
    }
}

//! The second half of step 12: `started`, execute, verify, `done`.

use std::ops::Range;
use std::pin::pin;
use std::time::Duration;

use quorate_attest::agent_statement::{Answer, Effect, Report, Rollback};
use quorate_attest::declaration::Declaration;
use quorate_attest::failpoint::Failpoint;
use quorate_attest::history::Orders;
use quorate_attest::id::Digest;
use quorate_attest::log_time::LogTime;
use quorate_attest::mutant;
use quorate_attest::preflight::forgoes_copy;
use quorate_attest::remediation::{Class, Kind};
use quorate_member::host::orphan::kill_orphans;
use quorate_member::host::{Contents, GateConfig, Place, patience};
use quorate_member::primitive::{Action, Measure, PREFLIGHT_MAX, PrepareRefused};
use quorate_platform::pace;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::before::at_gate;
use super::record::record_of;
use super::report::{Outcome, phase_after, summary};
use super::versions::Versions;
use super::{Executor, Halt, Settled, VerifiedDecision};
use crate::action::plan::undo_of;
use crate::action::{
    self, Adapter, Armed, Carried, Case, Execution, MeasuredEffect, Prepared, Purpose, plan_of,
};
use crate::journal::{ArmedUndo, Phase};
use crate::log::trust::{DecisionStatus, Ordered};
use crate::state::arming::NOT_ARMED;

/// How long an abandoned or overdue action has to come to rest before it is dropped.
pub(super) const REST: Duration = Duration::from_secs(5);

/// The interval at which an adapter's progress is published.
const PROGRESS_EVERY: Duration = Duration::from_secs(1);

/// The time for verifying a declaration that failed before its start alone, or a failed script. No effect
/// is awaited.
const VERIFY_UNSTARTED: Duration = Duration::from_secs(5);

/// The witness's deadline of a forensic copy. It is journaled, so it is known after a reboot.
const COPY_MS: &str = "copy-ms";

/// The slowest speed that a forensic copy is given time for: a tenth of the estimated one.
const COPY_BYTES_PER_SECOND_MIN: u64 = 5 << 20;

/// The reason why preparation failed. Nothing was changed.
#[derive(Debug)]
pub(super) enum PrepareError {
    /// It cannot be measured now.
    Waits(String),
    /// The target, a parameter or the kind is none of this adapter's, or not this adapter's to do.
    Never(String),
}

impl From<PrepareRefused> for PrepareError {
    fn from(refused: PrepareRefused) -> Self {
        let why = refused.to_string();
        match refused {
            PrepareRefused::NoWitness { .. } => Self::Waits(why),
            PrepareRefused::KindUnknown { .. }
            | PrepareRefused::OtherAdapter { .. }
            | PrepareRefused::TargetRefused { .. }
            | PrepareRefused::ParamRefused { .. } => Self::Never(why),
        }
    }
}

impl Executor {
    /// Lets the adapter use the time for which a decided action waits. No effect on the target.
    pub(super) async fn use_wait(&self, order: &VerifiedDecision) {
        let (decision, action) = (order.decision(), &order.action);
        if order.orders == Orders::Action
            && self.adapters.agent().is_armed()
            && let Ok(adapter) = self.adapters.of(action.kind)
        {
            let within = Duration::from_millis(decision.expires.since(self.clock.now()).get());
            adapter.while_waiting(action, decision.proposal.id(), within).await;
        }
    }

    /// Plan, witness and preconditions. No effect on the target.
    pub(super) async fn prepare(&self, order: &VerifiedDecision) -> Result<Prepared, PrepareError> {
        let waits = |why: &str| PrepareError::Waits(why.to_owned());
        let view = self.view.borrow().clone();
        let charter = view.history().map(|history| history.charter());
        let Some((charter, line)) = charter.and_then(|it| Some((it, it.cluster(&self.cluster)?)))
        else {
            return Err(waits("the charter no longer has this cluster"));
        };
        if !self.adapters.agent().is_armed() {
            return Err(PrepareError::Never(NOT_ARMED.to_owned()));
        }
        // Older rules would let agents approve that risk (*last-copy*).
        if forgoes_copy(&order.action.params)
            && order.action.kind.class() != Class::Irreversible
            && !charter.needs_operators_for_loss(&order.decision().proposal)
        {
            let why = "--param copy=none needs the newest rules; run `quorate upgrade`";
            return Err(PrepareError::Never(why.to_owned()));
        }
        // The voters usually have the same probe, but only the member's own agent can contradict it.
        if let Some(why) =
            self.adapters.agent().unreliable_probe(charter, &order.decision().proposal)
            && why.is_contradicted
            && order.orders == Orders::Action
        {
            return Err(PrepareError::Never(why.to_string()));
        }
        if let Some(why) = Box::pin(self.refusal_by_condition(order)).await {
            return Err(PrepareError::Never(why));
        }
        let (consent, decision) = (self.adapters.consent(), order.decision());
        let host = (charter, &self.name);
        if let Some(why) = consent.refusal_of_run(host, &decision.proposal, Some(&decision.votes)) {
            consent.note_refused(decision);
            return Err(PrepareError::Never(why.to_string()));
        }
        let plan = plan_of(&line.adapter, &order.action);
        let adapter = self.adapters.named_by(&line.adapter, order.action.kind)?;
        let (action, deadline) = (&order.action, self.deadlines.measure);
        let case = Case { action, plan: &plan, deadline, purpose: Purpose::Execute };
        // Adapters keep the deadline of each call themselves; this holds also for one that does not.
        let preparing = quorate_platform::resolve::timeout(PREFLIGHT_MAX, adapter.assess(case));
        let versions = Versions::measure(&self.adapters, charter, &order.decision().proposal);
        let (found, versions) = futures::future::join(preparing, versions).await;
        let found = found.map_err(|_| waits("the adapter's measurement timed out"))??;
        let measured = found.has_forecast.then(|| found.preflight.clone());
        let mut prepared = found.prepared(case);
        prepared.witness = versions.add_to(prepared.witness);
        if let Some(limit) = self.copy_limit(&*adapter, &order.action).await {
            let limit = Measure::Value(limit.as_millis().to_string());
            prepared.witness = prepared.witness.with(COPY_MS, limit);
        }
        // A rollback must not wait for an upgrade to end.
        if order.orders == Orders::Action {
            versions.check(&order.action, &mut prepared.preconditions);
        }
        Box::pin(self.check_cluster(order, &*adapter, (&mut prepared, measured))).await?;
        prepared.witness = prepared.witness.merged(&self.chain_before_ban(order).await);
        let needed = Box::pin(self.chain_before_restart(order)).await;
        prepared.witness = prepared.witness.merged(&needed);
        Ok(prepared)
    }

    /// fsync `started`, then the effect, then the measurement, then fsync `done` with the report.
    pub(super) async fn start_and_finish(
        &self,
        order: &VerifiedDecision,
        prepared: Prepared,
    ) -> Result<Settled, Halt> {
        let (cluster, token) = (self.cluster.clone(), order.token());
        let started = self.clock.now();
        let undo = self.undo(order, &prepared, started);
        let before = Some(prepared.clone());
        self.journal
            .with(move |journal| journal.start(&cluster, token, started, before, undo))
            .await??;
        // A crash from here on repeats nothing: the outcome is unknown and will be probed.
        Failpoint::ActionStarted.reach();
        let _armed = self.arm(order);
        self.mark_lost_directory(order);
        self.quorum.explain(token.number, "executing");
        let stop = CancellationToken::new();
        let acted = {
            let mut acting = pin!(self.act(order, &prepared, stop.clone()));
            tokio::select! {
                acted = &mut acting => Some(acted),
                () = self.given_up(order) => {
                    stop.cancel();
                    // It may still answer; what it says does not matter any more.
                    let _late = tokio::time::timeout(REST, acting).await;
                    None
                }
            }
        };
        let Some((execution, verdict)) = acted else {
            return self.abandon(order).await;
        };
        tracing::info!(token = %order.token(), answer = %execution.answer, detail = %execution.detail, "executed");
        self.records.note_answer(order.decision().proposal.id(), &execution.detail);
        let outcome =
            Outcome::measured(&execution, &prepared.witness, verdict.as_ref(), Some(started));
        Failpoint::ActionDone.reach();
        self.settle(order, outcome).await
    }

    /// Lets an adapter offer the gate the permission for a single-node start, only while this agent executes a
    /// declaration that names its member as the survivor (*one-survivor*).
    fn arm(&self, order: &VerifiedDecision) -> Option<Armed> {
        let view = self.view.borrow().clone();
        let charter = view.history()?.charter();
        let member = &charter.agent(&self.name)?.member;
        let decision = order.decision();
        let declaration = Declaration::of(charter, &decision.proposal).ok().flatten()?;
        let is_survivor = declaration.survivor == *member && order.orders == Orders::Action;
        is_survivor.then(|| {
            self.permits.arm(Carried {
                cluster: self.cluster.clone(),
                token: order.token(),
                certificate: order.bytes.clone(),
            })
        })
    }

    /// Marks a readmitted member's empty directory, as its gate would, before an action fills it.
    /// Unmarked data would look to the gate like the member's data from before its readmission.
    fn mark_lost_directory(&self, order: &VerifiedDecision) {
        let action = &order.action;
        let fills = matches!(action.kind, Kind::Resync | Kind::PromoteReplay)
            || action.param("backup").is_some();
        let view = self.view.borrow().clone();
        let readmitted = view.history().filter(|_| fills).and_then(|history| {
            let member = &history.charter().agent(&self.name)?.member;
            history.cluster(&self.cluster)?.standing.readmitted.get(member)
        });
        let Some((readmitted, (_, directory))) = readmitted.zip(self.adapters.place.as_ref())
        else {
            return;
        };
        let gate =
            GateConfig { directory: Some(directory.as_str().into()), ..GateConfig::default() };
        let marked = Place::look(&gate).and_then(|place| {
            if place.contents == Contents::Empty { place.mark(Some(readmitted)) } else { Ok(()) }
        });
        if let Err(error) = marked {
            tracing::warn!(%error, %directory, "cannot mark the data directory");
        }
    }

    /// The effect and its measurement. Nothing that was refused is measured: nothing happened.
    pub(super) async fn act(
        &self,
        order: &VerifiedDecision,
        prepared: &Prepared,
        stop: CancellationToken,
    ) -> (Execution, Option<MeasuredEffect>) {
        let adapter = match self.adapters.of(prepared.action.kind) {
            Ok(adapter) => adapter,
            Err(refused) => return (Execution::refused(refused), None),
        };
        if let Some(why) = Box::pin(self.refusal_by_condition(order)).await {
            return (Execution::refused(why), None);
        }
        if let Some(why) = Box::pin(self.refusal_of_start(order)).await {
            return (Execution::refused(why), None);
        }
        let copy =
            self.time_to_copy(order, Some(prepared), self.clock.now()..order.decision().expires);
        let under = action::Order {
            proposal: order.decision().proposal.id(),
            token: order.token(),
            deadline: self.deadlines.execute,
            copy,
            stop,
        };
        if order.orders == Orders::Action && order.action.adopts_data() {
            self.adapters.agent().set_adoption(order.token().into());
        }
        // The gate asks the same question at the start, and must know what the vote has accepted.
        let _accepting = self.adapters.agent().accept_loss(at_gate(&order.decision().proposal));
        let executing = async {
            let command = match order.orders {
                Orders::Action => adapter.execute(prepared, &under),
                Orders::Rollback => adapter.rollback(prepared, &under),
            };
            let mut running = Box::pin(self.ending_halt((order, &under), command));
            loop {
                tokio::select! {
                    biased;
                    execution = &mut running => break execution,
                    () = tokio::time::sleep(PROGRESS_EVERY) => {}
                }
                if let Some(step) = adapter.progress() {
                    self.quorum.explain(order.token().number, &step);
                }
            }
        };
        // Adapters keep the deadline themselves; this holds also for one that does not.
        let limit = self.time_to_act(order, copy);
        let execution = tokio::time::timeout(limit, executing).await.unwrap_or_else(|_| {
            kill_orphans(&under.proposal);
            Execution::unknown("no answer within the deadline")
        });
        if matches!(execution.answer, Answer::Failed | Answer::Unknown) {
            let (token, detail) = (order.token(), &execution.detail);
            tracing::warn!(%token, %detail, "the action did not complete; verifying its effect");
        }
        match execution.answer {
            Answer::RefusedPrecondition | Answer::RefusedStaleFence => (execution, None),
            Answer::Applied | Answer::AlreadyApplied | Answer::Failed | Answer::Unknown => {
                self.quorum.explain(order.token().number, "verifying the effect");
                let has_failed = execution.answer == Answer::Failed;
                let verdict = self.measure(order, prepared, has_failed).await;
                (execution, Some(verdict))
            }
        }
    }

    /// Returns the time after which an execution is dropped, if `copy` is allowed for a copy.
    pub(super) fn time_to_act(&self, order: &VerifiedDecision, copy: Duration) -> Duration {
        let adapter = self.adapters.of(order.action.kind);
        let devices = adapter.map_or(Duration::ZERO, |it| it.device_time(&order.action));
        self.deadlines.execute.saturating_add(copy).saturating_add(devices + REST)
    }

    /// Returns the deadline that the size of the action's forensic copy calls for, if that is known.
    ///
    /// It allows for the present load. It cannot grow later, because a copy of this agent's disk relies on
    /// the journaled value (*single-effect*).
    async fn copy_limit(&self, adapter: &dyn Adapter, action: &Action) -> Option<Duration> {
        if !adapter.copies(action.kind) {
            return None;
        }
        let bytes = tokio::time::timeout(self.deadlines.measure, adapter.bytes_to_copy(action));
        let seconds = bytes.await.ok()??.div_ceil(COPY_BYTES_PER_SECOND_MIN);
        Some(pace::stretch(self.deadlines.execute / 2 + Duration::from_secs(seconds)))
    }

    /// Returns the time allowed for a copy: the deadline in the witness, if it has one. A single-node start must fall
    /// within the decision's window, so a copy gets at most the `rest` of the window, and a rollback its full length.
    pub(super) fn time_to_copy(
        &self,
        order: &VerifiedDecision,
        prepared: Option<&Prepared>,
        rest: Range<LogTime>,
    ) -> Duration {
        let kind = order.action.kind;
        if !self.adapters.of(kind).is_ok_and(|adapter| adapter.copies(kind)) {
            return Duration::ZERO;
        }
        let decision = order.decision();
        let limit = prepared.and_then(|it| it.witness.get(COPY_MS).value()?.parse().ok());
        let limit = limit.map_or(Duration::MAX, Duration::from_millis);
        let (left, limit) = match order.orders {
            Orders::Action => (rest.end.since(rest.start), limit),
            // A rollback checks the copy before it copies it back.
            Orders::Rollback => {
                (decision.expires.since(decision.not_before), limit.saturating_mul(2))
            }
        };
        Duration::from_millis(left.get()).saturating_sub(self.deadlines.execute).min(limit)
    }

    /// Verifies the effect against the witness taken before.
    /// `has_failed` says that this process saw the execution end in failure.
    pub(super) async fn measure(
        &self,
        order: &VerifiedDecision,
        prepared: &Prepared,
        has_failed: bool,
    ) -> MeasuredEffect {
        if order.action.kind == Kind::Run {
            // A script may stop its cluster on purpose, so only its own `verify` judges it.
            let mut verdict = self.ask_adapter(order, prepared, has_failed).await;
            if has_failed && verdict.effect == Effect::Effective {
                verdict.effect = Effect::Ineffective;
                verdict.difference += ", but the command had failed";
            }
            return verdict;
        }
        let (ended, began) = (self.clock.now(), Instant::now());
        let verdict = tokio::select! {
            biased;
            verdict = self.ask_adapter(order, prepared, has_failed) => verdict,
            verdict = Box::pin(self.make_way(order)) => verdict,
        };
        let verdict =
            Box::pin(self.judge_cluster((order, &prepared.witness), verdict, ended)).await;
        let window = self.deadlines.verify.saturating_sub(began.elapsed());
        let verdict =
            Box::pin(self.judge_restart((order, &prepared.witness), verdict, window)).await;
        Box::pin(self.judge_ban((order, &prepared.witness), verdict, window)).await
    }

    async fn ask_adapter(
        &self,
        order: &VerifiedDecision,
        prepared: &Prepared,
        has_failed: bool,
    ) -> MeasuredEffect {
        let mut measured = prepared.clone();
        if let (Orders::Rollback, Some(undo)) = (order.orders, undo_of(prepared.action.kind)) {
            measured.action.kind = undo;
        }
        let adapter = match self.adapters.of(measured.action.kind) {
            Ok(adapter) => adapter,
            Err(refused) => return MeasuredEffect::unmeasured(refused),
        };
        let declares = order.orders == Orders::Action && measured.action.kind == Kind::DeclareDead;
        let alone = declares && adapter.starts_alone(&measured.action);
        let is_unstarted = alone
            && has_failed
            && (!self.was_permitted(order).await || mutant::is("used-permission-ignored"));
        let limit = self.deadlines.verify;
        let is_hopeless = is_unstarted || has_failed && measured.action.kind == Kind::Run;
        let limit = if is_hopeless { limit.min(VERIFY_UNSTARTED) } else { limit };
        let proposal = order.decision().proposal.id();
        let verifying = async {
            match order.orders {
                Orders::Action => adapter.verify(&measured, limit).await,
                Orders::Rollback => adapter.verify_rollback(&measured, &proposal, limit).await,
            }
        };
        let verdict = verdict_within(limit, verifying).await;
        // A member without a quorum may never answer. The journal shows that this declaration did not
        // start it alone, and the permission is not offered again (*one-survivor*).
        if is_unstarted && verdict.effect == Effect::Inconclusive {
            let difference = format!(
                "{}; the permission to start alone was not used, so remove the cause of the failure \
                 and run `quorate declare-dead {}` again",
                verdict.difference, self.cluster
            );
            return MeasuredEffect { effect: Effect::Ineffective, difference, ..verdict };
        }
        if alone && verdict.effect == Effect::Effective && !self.was_permitted(order).await {
            let why = "no gate here took the permission to start alone: the member was started in another way";
            return MeasuredEffect {
                effect: Effect::Inconclusive,
                difference: why.into(),
                ..verdict
            };
        }
        verdict
    }

    /// Whether a gate took the permission of this declaration, under whichever of its tokens, by this
    /// journal (*one-survivor*).
    async fn was_permitted(&self, order: &VerifiedDecision) -> bool {
        let proposal = order.decision().proposal.id();
        let consumed = self.journal.with(move |journal| journal.was_permitted(&proposal));
        // A journal that is closed stops this agent anyway.
        consumed.await.unwrap_or(false)
    }

    /// Writes the record, then the signed report that names it. Both are durable before they can be sent.
    pub(super) async fn settle(
        &self,
        order: &VerifiedDecision,
        outcome: Outcome,
    ) -> Result<Settled, Halt> {
        let decision = order.decision();
        let mut report = outcome.report(decision, &self.name, self.clock.now());
        let rollback = match (order.orders, decision.proposal.rollback()) {
            (Orders::Action, Some(_)) => Rollback::ToCome,
            (Orders::Action, None) | (Orders::Rollback, _) => Rollback::NoneOrOrdered,
        };
        if !outcome.told.notes.is_empty() {
            self.quorum.explain(decision.number, &outcome.told.notes.join("; "));
        }
        let phase = phase_after(&report, rollback);
        // A report with an open outcome becomes no leaf and is not binding.
        if phase == Phase::Done
            && let Some(record) = self.keep(order, &outcome, &report).await
        {
            Failpoint::RecordKept.reach();
            report = report.naming(record);
        }
        tracing::info!(token = %order.token(), report = summary(&report), "settled");
        let note = self.signer.signed(report).to_bytes();
        let (cluster, token) = (self.cluster.clone(), order.token());
        self.journal.with(move |journal| journal.report(&cluster, token, phase, note)).await??;
        Failpoint::OutcomeRecorded.reach();
        self.records.named();
        Ok(Settled::Reported(outcome))
    }

    /// Writes the record that the report is to name; none if it cannot be written. The report goes
    /// out then all the same: what happened must be known, and the slot be freed.
    async fn keep(
        &self,
        order: &VerifiedDecision,
        outcome: &Outcome,
        report: &Report,
    ) -> Option<Digest> {
        let view = self.view.borrow().clone();
        let written = match record_of(order, outcome, report, view.history()) {
            Ok(record) => {
                let (records, record) = (self.records.clone(), self.records.annotate(record));
                let writing = quorate_platform::blocking::run(move || records.write(&record)).await;
                writing.unwrap_or_else(|stopped| Err(std::io::Error::other(stopped).into()))
            }
            Err(missing) => Err(missing),
        };
        let (token, kind) = (order.token(), order.action.kind);
        let path = self.records.path(&self.cluster, token.number, kind);
        match written {
            Ok(digest) => {
                tracing::info!(%token, path = %path.display(), record = %digest, "record written");
                Some(digest)
            }
            Err(why) => {
                tracing::warn!(%token, path = %path.display(), %why, "cannot write the execution record: the report names none, and an effective \
                     outcome leaves its incident unverified until an operator closes it with \
                     `quorate incident close`");
                None
            }
        }
    }

    /// Resolves when the verified log shows that the decision no longer holds its slot.
    async fn given_up(&self, order: &VerifiedDecision) {
        let mut view = self.view.clone();
        loop {
            let ordered = Ordered {
                cluster: &self.cluster,
                token: order.token(),
                proposal: order.decision().proposal.id(),
                leaf: order.certificate.leaf,
            };
            let held = view.borrow_and_update().held(&ordered, &self.name);
            if held == DecisionStatus::Ended {
                return;
            }
            if view.changed().await.is_err() {
                // The sender is gone, because the agent is stopping.
                std::future::pending::<()>().await;
            }
        }
    }

    /// A decision with a time to live arms its own undo, in the commit that says `started`.
    fn undo(
        &self,
        order: &VerifiedDecision,
        prepared: &Prepared,
        started: LogTime,
    ) -> Option<ArmedUndo> {
        undo_of(prepared.action.kind).filter(|_| order.orders == Orders::Action)?;
        let ttl = order.decision().proposal.ttl()?;
        Some(ArmedUndo {
            cluster: self.cluster.clone(),
            token: order.token(),
            proposal: order.decision().proposal.id(),
            due: started.saturating_add(ttl),
            prepared: prepared.clone(),
        })
    }
}

/// Awaits an adapter's verdict. Load lengthens its last survey, which may begin just before `limit`. A fixed
/// deadline would cut off that survey at every attempt, and the outcome would keep the slot.
async fn verdict_within(
    limit: Duration,
    verifying: impl Future<Output = MeasuredEffect>,
) -> MeasuredEffect {
    let verdict = patience::timeout(limit.saturating_add(REST), verifying).await;
    verdict.unwrap_or_else(|_| MeasuredEffect::unmeasured("no measurement within the deadline"))
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_starved_agent_gets_its_last_survey_and_gives_up_on_an_adapter_that_hangs() {
        let limit = Duration::from_secs(10);
        let verifying = async {
            tokio::time::sleep(limit).await;
            patience::timeout(Duration::from_secs(4), pending::<()>()).await.unwrap_err();
            MeasuredEffect {
                effect: Effect::Ineffective,
                ..MeasuredEffect::unmeasured("a node is silent")
            }
        };
        let (verdict, _) = quorate_world::load::starved(verdict_within(limit, verifying)).await;
        assert_eq!(verdict.effect, Effect::Ineffective);
        let (verdict, _) = quorate_world::load::starved(verdict_within(limit, pending())).await;
        assert_eq!(verdict.effect, Effect::Inconclusive);
    }
}

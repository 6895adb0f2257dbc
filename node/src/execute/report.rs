//! Reports: the agent's signed outcomes, resent until they are acknowledged.
//!
//! The signed bytes are fsynced to the journal before they are sent. A terminal or harmful report
//! is signed once for each decision (*sign-once*); an inconclusive one may be followed by another.

use std::sync::Arc;

use quorate_attest::agent_statement::{Answer, Effect, Finality, Report, Rollback};
use quorate_attest::failpoint::Failpoint;
use quorate_attest::id::{Digest, KeyName};
use quorate_attest::leaf::Decision;
use quorate_attest::log_time::LogTime;
use quorate_attest::text::Statement as _;
use quorate_member::primitive::Witness;
use quorate_proto::record::Record;
use tokio::sync::watch;

use super::Halt;
use crate::action::{Execution, MeasuredEffect};
use crate::journal::{Delivery, Entry, JournalHandle, Phase};
use crate::log::quorum::{Asked, Quorum};
use crate::log::trust::{DecisionStatus, View};

/// The name of the witness's line that says why the survivor did not wait.
pub(super) const NO_WAIT: &str = "no-wait";

/// The outcome of an order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcome {
    /// The adapter's answer.
    pub answer: Answer,
    /// The measured effect.
    pub effect: Effect,
    /// The witness taken before.
    pub witness: Digest,
    /// The measurement after, if one was taken.
    pub after: Option<Digest>,
    /// When it started; `None` if it never did.
    pub started: Option<LogTime>,
    /// The details, for the record.
    pub told: OutcomeTexts,
}

/// The texts behind an outcome, as far as this agent has them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct OutcomeTexts {
    /// The text of the witness before.
    pub before: Option<String>,
    /// The text of the measurement after.
    pub after: Option<String>,
    /// The adapter's explanations.
    pub notes: Vec<String>,
}

impl Outcome {
    /// Returns the outcome of an action that was never started.
    #[must_use]
    pub fn refused(answer: Answer, witness: &Witness, why: &str) -> Self {
        Self {
            answer,
            effect: Effect::None,
            witness: witness.digest(),
            after: None,
            started: None,
            told: OutcomeTexts {
                before: Some(witness.text()),
                after: None,
                notes: vec![format!("not started: {why}")],
            },
        }
    }

    /// Returns the outcome of an action that was executed and then measured.
    ///
    /// An unknown answer becomes *applied* if the measurement proves the effect. No change proves
    /// nothing while the action may still be running, so the answer stays unknown (*single-effect*)
    /// until a caller that knows it has ended reports *failed*.
    #[must_use]
    pub fn measured(
        execution: &Execution,
        witness: &Witness,
        verdict: Option<&MeasuredEffect>,
        started: Option<LogTime>,
    ) -> Self {
        let effect = match (execution.answer, verdict.map(|verdict| verdict.effect)) {
            (Answer::Unknown, Some(Effect::Ineffective)) => Effect::Inconclusive,
            (_, effect) => effect.unwrap_or(Effect::None),
        };
        let answer = match (execution.answer, effect) {
            (Answer::Unknown, Effect::Effective) => Answer::AlreadyApplied,
            (Answer::Unknown, Effect::Harmful) => Answer::Applied,
            (answer, _) => answer,
        };
        let after = verdict.map(|verdict| verdict.after.digest());
        let detail = format!("execute: {}", execution.detail);
        let difference = verdict.map(|verdict| format!("verify: {}", verdict.difference));
        let no_wait = witness.get(NO_WAIT).value().map(|grounds| format!("no wait: {grounds}"));
        let told = OutcomeTexts {
            before: Some(witness.text()),
            after: verdict.map(|verdict| verdict.after.text()),
            notes: std::iter::once(detail).chain(difference).chain(no_wait).collect(),
        };
        Self { answer, effect, witness: witness.digest(), after, started, told }
    }

    /// Returns the outcome of an earlier report, with the texts of its record if that still exists.
    #[must_use]
    pub fn again(report: &Report, record: Option<Record>) -> Self {
        let record = record.filter(|record| record.check(report).is_ok());
        let told = record.map(|record| OutcomeTexts {
            before: Some(record.witness_before),
            after: record.witness_after,
            notes: record.notes,
        });
        let after = match (&told, report.effect, report.evidence.as_slice()) {
            (Some(told), _, _) => told.after.as_ref().map(|text| Digest::of(text.as_bytes())),
            // The only evidence line of a report without a record is the measurement. Two lines cannot be told apart.
            (None, Effect::None, _) => None,
            (None, _, [after]) => Some(*after),
            (None, _, _) => None,
        };
        Self {
            answer: report.answer,
            effect: report.effect,
            witness: report.witness,
            after,
            started: report.started,
            told: told.unwrap_or_default(),
        }
    }

    /// Builds the report; [`Report::naming`] adds the record.
    #[must_use]
    pub fn report(&self, decision: &Decision, agent: &KeyName, finished: LogTime) -> Report {
        Report {
            origin: decision.origin.clone(),
            epoch: decision.epoch,
            cluster: decision.cluster.clone(),
            number: decision.number,
            proposal: decision.proposal.id(),
            agent: agent.clone(),
            answer: self.answer,
            effect: self.effect,
            witness: self.witness,
            evidence: self.after.into_iter().collect(),
            started: self.started,
            finished,
        }
    }
}

/// The phase a report leaves its entry in (R10): `harmful` ends the decision for this agent too,
/// whether or not a continuation will order the rollback.
#[must_use]
pub(crate) fn phase_after(report: &Report, rollback: Rollback) -> Phase {
    match report.finality(rollback) {
        Finality::Terminal | Finality::RollbackDue => Phase::Done,
        Finality::Open => Phase::Unknown,
    }
}

/// Returns the report of an entry, read back from the signed bytes.
#[must_use]
pub(crate) fn report_of(entry: &Entry) -> Option<Report> {
    let note = &entry.report.as_ref()?.note;
    let signed = quorate_attest::signed::Signed::<Report>::parse(note).ok()?;
    Some(signed.statement)
}

/// The sender of journalled reports that the coordinators have not acknowledged.
#[derive(Debug, Clone)]
pub struct Reporter {
    name: KeyName,
    journal: JournalHandle,
    quorum: Arc<dyn Quorum>,
    view: watch::Receiver<View>,
}

/// The result of one round of sending.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Round {
    /// Everything has arrived.
    AllDelivered,
    /// Something has to be sent again.
    SomePending,
}

impl Reporter {
    /// A reporter over this journal.
    #[must_use]
    pub fn new(
        name: KeyName,
        journal: JournalHandle,
        quorum: Arc<dyn Quorum>,
        view: watch::Receiver<View>,
    ) -> Self {
        Self { name, journal, quorum, view }
    }

    /// Returns whether the log still awaits the outcome of this decision.
    fn is_awaited(&self, entry: &Entry) -> bool {
        match self.view.borrow().held(&entry.into(), &self.name) {
            DecisionStatus::Ended | DecisionStatus::Answered | DecisionStatus::Continued(_) => {
                false
            }
            DecisionStatus::InForce
            | DecisionStatus::Paused { .. }
            | DecisionStatus::Stale
            | DecisionStatus::OtherEpoch
            | DecisionStatus::OtherLeaf
            | DecisionStatus::SplitView
            | DecisionStatus::NothingKnown => true,
        }
    }

    /// Sends each pending report once.
    pub async fn send_pending(&self) -> Result<Round, Halt> {
        let waits = |entry: &Entry| {
            entry.report.as_ref().is_some_and(|it| it.delivery == Delivery::Pending)
        };
        let pending = self.journal.entries(waits).await?;
        let mut round = Round::AllDelivered;
        for entry in pending {
            let Some(report) = &entry.report else { continue };
            match self.quorum.report(&report.note).await {
                Ok(()) => {}
                // The verified log shows that the decision has ended, so the report is no longer needed.
                Err(Asked::Declined(declined)) if !self.is_awaited(&entry) => {
                    tracing::info!(token = %entry.token, %declined, "a report came too late");
                }
                Err(why) => {
                    tracing::warn!(token = %entry.token, %why, "cannot deliver the report; will retry");
                    round = Round::SomePending;
                    continue;
                }
            }
            Failpoint::ReportSent.reach();
            let report = report.clone();
            let (cluster, token, note) = (entry.cluster, entry.token, report.note);
            self.journal
                .with(move |journal| journal.acknowledged(&cluster, token, &note))
                .await??;
        }
        Ok(round)
    }
}

impl Reporter {
    /// Resends to every coordinator the reports that were acknowledged a while ago but are not in
    /// the verified log. A Byzantine coordinator may have dropped them, which would leave the slot
    /// taken.
    pub async fn send_unrecorded(&self) -> Result<(), Halt> {
        let ended = |entry: &Entry| entry.phase == Phase::Done && entry.report.is_some();
        let told = self.journal.entries(ended).await?;
        for entry in told {
            let standing = self.view.borrow().held(&(&entry).into(), &self.name);
            let Some(report) = entry.report.filter(|_| standing == DecisionStatus::InForce) else {
                continue;
            };
            tracing::warn!(token = %entry.token, "a report was accepted but is not in the log");
            self.quorum.report_everywhere(&report.note).await;
        }
        Ok(())
    }
}

/// Summarises a report in one line, for the agent's log.
#[must_use]
pub(crate) fn summary(report: &Report) -> String {
    let text = report.text();
    let wanted = ["number ", "answer ", "effect "];
    let lines = text.lines().filter(|line| wanted.iter().any(|key| line.starts_with(key)));
    lines.collect::<Vec<_>>().join(", ")
}

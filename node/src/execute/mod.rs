//! Executes a certified decision at most once, verifies its effect and reports the outcome. The
//! steps are those of `docs/reference/formats.md` section 9; the first that fails decides.
//!
//! Recovery after a crash (*no-double-execution*):
//! * before `accepted`: the journal has no entry, and the order is delivered again;
//! * after `accepted`: nothing was touched, and execution continues from the journal;
//! * after the claim: a process on a copy of this disk may have acted, so a claim that this process
//!   does not hold is `unknown` and is never executed;
//! * after `started`: the outcome is `unknown`, orphans are killed, the target is probed against
//!   the journalled witness, and the action is **never repeated**;
//! * after the record is written: nothing was signed, so the outcome is probed and a new record is
//!   written beside the old one, which no report names;
//! * after `done`: the signed report in the journal is sent again, byte for byte.

mod act;
mod before;
mod claim;
mod consent;
mod crashed;
mod end_halt;
mod hosts_off;
mod judge;
pub mod later_stops;
mod original;
pub mod preflight;
pub mod reapply;
pub mod record;
pub mod report;
mod resume;
mod run;
pub mod undo;
mod verdict;
pub(crate) mod versions;
pub mod work;

use std::sync::Arc;
use std::time::Duration;

use quorate_attest::agent_statement::Answer;
use quorate_attest::certificate::{Certificate, Trusted, verify_certificate};
use quorate_attest::failpoint::Failpoint;
use quorate_attest::history::{History, Orders};
use quorate_attest::id::{ClusterId, KeyName, Nonce};
use quorate_attest::key::NoteSigner;
use quorate_attest::leaf::Decision;
use quorate_attest::number::FencingToken;
use quorate_member::host::clock::Clock;
use quorate_member::primitive::{Action, Measure, Witness};
use thiserror::Error;
use tokio::sync::watch;

use self::act::PrepareError;
use self::claim::ClaimResult;
pub use self::hosts_off::{judge_hosts_off, judge_still_off};
use self::judge::StartCheck;
pub use self::original::{nonce_under, process_nonce};
use self::record::Records;
use self::report::{NO_WAIT, Outcome};
use crate::action::Permits;
use crate::adapters::Adapters;
use crate::journal::fence::{Admission, FenceRefused, Fenced, admit};
use crate::journal::{Entry, JournalClosed, JournalError, JournalHandle, Phase};
use crate::log::quorum::Quorum;
use crate::log::trust::View;

/// The reasons for which the machine refuses a first claim. It says so only after it has looked for
/// a claim of this agent on the action, so none of its processes can have started it.
const UNCLAIMED: [&str; 4] = ["DECLARED_DEAD", "EPOCH_MISMATCH", "OUTSIDE_WINDOW", "RULE_REFUSED"];

/// Time limits of external calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Deadlines {
    /// Measuring: witness, preconditions, probes.
    pub measure: Duration,
    /// The effect itself; the process group is killed when it is over.
    pub execute: Duration,
    /// Verifying, the stability window included.
    pub verify: Duration,
}

impl Default for Deadlines {
    fn default() -> Self {
        Self {
            measure: Duration::from_secs(5),
            execute: Duration::from_secs(60),
            verify: Duration::from_secs(120),
        }
    }
}

/// The result of handling an order once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Settled {
    /// A report is in the journal.
    Reported(Outcome),
    /// Nothing was done yet; retry later.
    Waits(String),
    /// The certificate failed verification. Another coordinator may have a valid one: each signs by
    /// its own clock, which may be ahead. The journal is untouched.
    Disbelieved(String),
    /// It is not for this agent, or not in force any more. The journal is untouched.
    NotTaken(String),
    /// The fence refused it. The journal is untouched.
    Fenced(FenceRefused),
    /// Operators abandoned it. Its processes are dead, and it is never resumed.
    Abandoned,
    /// The journal shows that it was settled before.
    Known(Phase),
    /// The claim was refused for this journal: nothing starts until an operator re-enrols it.
    RolledBack(String),
}

/// This agent must stop: its journal failed.
#[derive(Debug, Error)]
pub enum Halt {
    /// A write failed, or a step was refused that the order of these steps excludes.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The journal is closed.
    #[error(transparent)]
    Closed(#[from] JournalClosed),
}

/// The executor of decisions, one at a time. One task owns it.
#[allow(missing_docs, reason = "the names describe the fields")]
pub struct Executor {
    /// Key name of this agent.
    pub name: KeyName,
    pub cluster: ClusterId,
    /// Signs claims and reports.
    pub signer: Arc<NoteSigner>,
    /// This process's [`process_nonce`]. It is never restored from disk, so two processes with the same journal or a
    /// copy of it do not hold each other's claims.
    pub nonce: Nonce,
    pub journal: JournalHandle,
    pub adapters: Adapters,
    pub quorum: Arc<dyn Quorum>,
    /// The view of the verified log.
    pub view: watch::Receiver<View>,
    pub clock: Clock,
    /// How long outside calls may take.
    pub deadlines: Deadlines,
    /// The permission to start alone, armed while a declaration of this agent's member is executed.
    pub permits: Permits,
    pub records: Records,
}

/// The state of the wait for the other members' gates.
#[derive(Debug, Clone, PartialEq, Eq)]
enum GateWait {
    /// It applies as the decision says, if at all.
    AsDecided,
    /// It is skipped, on these grounds.
    Skipped(String),
    /// The decision allows skipping it, but this is missing.
    Kept(String),
}

/// A decision with a verified certificate, and the action that it orders.
#[derive(Debug, Clone)]
pub(crate) struct VerifiedDecision {
    /// The certificate's file, as it was verified.
    pub(crate) bytes: Vec<u8>,
    pub(crate) certificate: Certificate,
    pub(crate) action: Action,
    pub(crate) orders: Orders,
    wait: GateWait,
}

impl VerifiedDecision {
    pub(crate) fn decision(&self) -> &Decision {
        &self.certificate.decision
    }

    pub(crate) fn token(&self) -> FencingToken {
        self.certificate.token
    }
}

impl Executor {
    /// Executes the decision that `bytes` certify.
    ///
    /// # Errors
    /// [`Halt`] if the journal fails. Everything else is a [`Settled`].
    pub async fn carry_out(&self, bytes: &[u8]) -> Result<Settled, Halt> {
        self.carry_out_unless(bytes, None).await
    }

    /// Like [`Self::carry_out`], but with an `obstacle` it declines instead of starting anything. What
    /// may have started before is still probed.
    async fn carry_out_unless(
        &self,
        bytes: &[u8],
        obstacle: Option<&str>,
    ) -> Result<Settled, Halt> {
        // 1 to 6: the file, the head, k cosignatures, inclusion, the leaf, the votes.
        let order = match self.verify(bytes) {
            Ok(order) => order,
            Err(why) => return Ok(Settled::Disbelieved(why)),
        };
        // Step 7, first half: an order for another executor leaves no trace.
        if !self.is_mine(&order) {
            return Ok(Settled::NotTaken(format!("{} is not an executor", self.name)));
        }
        // 8: the stored head. 9: the fence.
        let fenced = fenced(&order);
        let admission = match self.journal.with(move |journal| admit(journal, &fenced)).await? {
            Ok(admission) => admission,
            Err(FenceRefused::NothingToContinue { .. }) => Admission::New,
            Err(refused) => return Ok(Settled::Fenced(refused)),
        };
        if let Admission::Known(entry) = admission
            && entry.phase != Phase::Accepted
        {
            // Use the journalled order, because the log may have moved on to another decision.
            let order = VerifiedDecision { orders: entry.orders, ..order };
            return self.resume(&order, *entry).await;
        }
        let begun = self.begun(&order).await?;
        let wait = if begun.is_none() {
            Box::pin(self.gate_wait(&order)).await
        } else {
            GateWait::AsDecided
        };
        let order = VerifiedDecision { wait, ..order };
        // 7 again, 10 and 11: plan and adapter; freshness, later leaves, pause; the window.
        let may = match (self.may_start(&order, begun.as_ref()), obstacle) {
            (StartCheck::Start, Some(why)) => StartCheck::Never(why.to_owned()),
            (may, _) => may,
        };
        if let StartCheck::NotNow(settled) = may {
            if begun.is_none() && matches!(settled, Settled::Waits(_)) {
                Box::pin(self.use_wait(&order)).await;
            }
            return Ok(settled);
        }
        // 12: persist token and `accepted`. A crash after this has touched nothing.
        self.accept(&order).await?;
        Failpoint::OrderAccepted.reach();
        if let Some(begun) = begun {
            return self.go_on(&order, &begun, may).await;
        }
        if let StartCheck::Never(why) = may {
            return self.refuse(&order, &why).await;
        }
        if let Some(why) = Box::pin(self.refusal_by_owner(&order, None)).await {
            return self.refuse(&order, &why).await;
        }
        match Box::pin(self.check_later_stops(&order)).await {
            StartCheck::Start => {}
            StartCheck::NotNow(settled) => return Ok(settled),
            StartCheck::Never(why) => return self.refuse(&order, &why).await,
        }
        // Witness and preconditions, taken before; then the claim, confirmed by the quorum.
        let mut prepared = match self.prepare_with_retries(&order).await {
            Ok(prepared) => prepared,
            Err(PrepareError::Waits(why)) if self.may_prepare_again(&order) => {
                return Ok(Settled::Waits(why));
            }
            // Declining frees the slot and puts the cause on record.
            Err(PrepareError::Waits(why) | PrepareError::Never(why)) => {
                return self.refuse(&order, &why).await;
            }
        };
        if let Some(why) = Box::pin(self.refusal_by_owner(&order, Some(&prepared))).await {
            return self.refuse(&order, &why).await;
        }
        if let Err(why) = Box::pin(self.check_still_off(&order)).await {
            return self.refuse(&order, &why).await;
        }
        if let GateWait::Skipped(grounds) = &order.wait {
            prepared.witness = prepared.witness.with(NO_WAIT, Measure::Value(grounds.clone()));
        }
        match self.claim(&order, Some(prepared.clone())).await? {
            ClaimResult::Start => {}
            ClaimResult::Unknown(first) => return self.claimed_before(&order, first).await,
            ClaimResult::Declined(declined) => return Ok(Settled::Waits(declined.to_string())),
            ClaimResult::No(settled) => return Ok(settled),
        }
        if let Some(why) = prepared.why_not() {
            return self.decline(&order, &prepared.witness, &why).await;
        }
        // The claim took time: what stops a start is asked once more, right before it.
        match self.may_start(&order, None) {
            StartCheck::Start => {}
            StartCheck::NotNow(settled) => return Ok(settled),
            StartCheck::Never(why) => {
                return self.decline(&order, &prepared.witness, &why).await;
            }
        }
        // fsync `started`; execute; verify; fsync `done` with the signed report; the reporter sends.
        self.start_and_finish(&order, prepared).await
    }

    /// Steps 1 to 6, by the charter that the tailed log has in force. A decision that outlived its
    /// charter is taken too, if it holds the slot there: it is never started any more, but what has
    /// started is probed, and what has not says so.
    fn verify(&self, bytes: &[u8]) -> Result<VerifiedDecision, String> {
        let view = self.view.borrow().clone();
        let Some(history) = view.history() else {
            return Err("no log head is verified yet".into());
        };
        let trusted = Trusted::by_history(history, &self.cluster);
        let certificate =
            verify_certificate(bytes, &trusted, self.clock.now()).map_err(|refused| {
                format!("certificate refused at step {}: {refused}", refused.step())
            })?;
        let action = Action::of(&certificate.decision.proposal);
        let orders = orders_of(history, &certificate.decision);
        Ok(VerifiedDecision {
            bytes: bytes.to_vec(),
            certificate,
            action,
            orders,
            wait: GateWait::AsDecided,
        })
    }

    fn is_mine(&self, order: &VerifiedDecision) -> bool {
        let decision = order.decision();
        decision.cluster == self.cluster && decision.proposal.executor.contains(&self.name)
    }

    /// Returns the entry that a continuation resumes, if this journal went beyond `accepted` with that action.
    /// Otherwise a continuation does not start the action either (R8).
    async fn begun(&self, order: &VerifiedDecision) -> Result<Option<Entry>, Halt> {
        let decision = order.decision();
        if decision.continues.is_none() {
            return Ok(None);
        }
        let (cluster, proposal, token) =
            (self.cluster.clone(), decision.proposal.id(), order.token());
        let begun =
            self.journal.with(move |journal| journal.begun(&cluster, &proposal, token).cloned());
        Ok(begun.await?)
    }

    async fn accept(&self, order: &VerifiedDecision) -> Result<(), Halt> {
        let decision = order.decision();
        let skew = self.view.borrow().history().map(|history| history.charter().skew);
        let entry = Entry {
            cluster: decision.cluster.clone(),
            token: order.token(),
            epoch: decision.epoch,
            proposal: decision.proposal.id(),
            leaf: order.certificate.leaf,
            continues: continued(decision),
            forget_after: decision
                .expires
                .max(decision.proposal.expires)
                .saturating_add(skew.unwrap_or(quorate_attest::log_time::Span::ZERO)),
            phase: Phase::Accepted,
            claim: None,
            prepared: None,
            started: None,
            report: None,
            orders: order.orders,
        };
        self.journal
            .with(move |journal| match journal.entry(&entry.cluster, entry.token) {
                Some(_) => Ok(()),
                None => journal.accept(entry),
            })
            .await??;
        Ok(())
    }

    /// Settles an order that can never be started: claimed first, so that a journal that was rolled
    /// back cannot report "nothing was done" of what it has forgotten.
    async fn refuse(&self, order: &VerifiedDecision, why: &str) -> Result<Settled, Halt> {
        // The answer says whether an earlier process of this agent has claimed the decision. That process may have
        // executed it under earlier settings, for example before its owner withdrew the consent.
        match self.claim(order, None).await? {
            // An agent without a claim has never started the action, under any journal.
            ClaimResult::Start => self.leave_untouched(order, why).await,
            ClaimResult::Declined(declined) if UNCLAIMED.contains(&declined.reason.as_str()) => {
                self.decline(order, &Witness::default(), why).await
            }
            ClaimResult::Declined(declined) => Ok(Settled::Waits(declined.to_string())),
            ClaimResult::Unknown(first) => self.claimed_before(order, first).await,
            ClaimResult::No(settled) => Ok(settled),
        }
    }

    async fn decline(
        &self,
        order: &VerifiedDecision,
        witness: &Witness,
        why: &str,
    ) -> Result<Settled, Halt> {
        let answer = Answer::RefusedPrecondition;
        tracing::warn!(token = %order.token(), %answer, why, "not started");
        self.settle(order, Outcome::refused(answer, witness, why)).await
    }
}

/// Returns what a decision orders according to the log. One that no longer holds its slot orders nothing.
fn orders_of(history: &History, decision: &Decision) -> Orders {
    let slot = history.cluster(&decision.cluster).and_then(|cluster| cluster.slot());
    let own = slot.filter(|slot| slot.token == decision.token());
    own.map_or(Orders::Action, |slot| slot.orders)
}

fn fenced(order: &VerifiedDecision) -> Fenced {
    let decision = order.decision();
    Fenced {
        cluster: decision.cluster.clone(),
        token: order.token(),
        proposal: decision.proposal.id(),
        leaf: order.certificate.leaf,
        continues: continued(decision),
    }
}

/// A continuation is of the same epoch, hence of the same incarnation.
fn continued(decision: &Decision) -> Option<FencingToken> {
    let incarnation = decision.origin.incarnation;
    decision.continues.map(|number| FencingToken { incarnation, number })
}

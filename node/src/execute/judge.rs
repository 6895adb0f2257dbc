//! Steps 7, 10 and 11: whether an order may be started now, later or never.

use std::time::Duration;

use quorate_attest::certificate::{HeadRelation, OutsideWindow, judge_window, relate_heads};
use quorate_attest::charter::Charter;
use quorate_attest::declaration::Declaration;
use quorate_attest::history::Orders;
use quorate_attest::id::KeyName;
use quorate_attest::log_time::Span;
use quorate_attest::mutant;

use super::act::PrepareError;
use super::claim::RECOVERED;
use super::{Executor, GateWait, Settled, VerifiedDecision, orders_of};
use crate::action::{Prepared, fencing, plan, plan_of};
use crate::journal::Entry;
use crate::log::trust::DecisionStatus;

/// The time after a decision's not-before for which an agent tries to take its witness.
const PREPARE_WITHIN: Span = Span::from_secs(15);
/// The number of further attempts once that time is over.
const LAST_RETRIES: u32 = 2;
/// The pause before each of them.
const RETRY_AFTER: Duration = Duration::from_secs(2);

const UPGRADE_PENDING: &str = "the charter's rules are too old to act by; run `quorate upgrade`, and propose the action again";
const NO_RESEAT: &str =
    "this release has no method `reseat`; leave the survivor running, and follow `quorate status`";

/// Whether an order goes on with what the journal shows as started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Resumption {
    Yes,
    No,
}

/// Whether an order may be started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum StartCheck {
    Start,
    /// Not now, or it is not for the journal at all.
    NotNow(Settled),
    /// Never: it is settled by a report that says so.
    Never(String),
}

impl Executor {
    /// Asks the verified log, the plan and the clock. `begun` is what a continuation goes on from:
    /// what has started already needs no permission to start, only its slot.
    pub(super) fn may_start(&self, order: &VerifiedDecision, begun: Option<&Entry>) -> StartCheck {
        let now = self.clock.now();
        let resumes = match begun {
            Some(begun) if begun.orders == order.orders => Resumption::Yes,
            Some(_) | None => Resumption::No,
        };
        let view = self.view.borrow().clone();
        let decision = order.decision();
        let Some(history) = view.history() else {
            return StartCheck::NotNow(Settled::Waits("no log head is verified yet".into()));
        };
        // 8: the stored head.
        if let Some(stored) = view.head() {
            let found = order.certificate.verified.checkpoint();
            match relate_heads(stored.checkpoint(), found) {
                HeadRelation::SplitView | HeadRelation::OtherOrigin => {
                    return StartCheck::NotNow(Settled::NotTaken(
                        "its head contradicts the log".into(),
                    ));
                }
                // A later leaf may stop it, and is not read yet.
                HeadRelation::Newer => {
                    return StartCheck::NotNow(Settled::Waits(
                        "its head is ahead of the log".into(),
                    ));
                }
                HeadRelation::Same | HeadRelation::Older => {}
            }
        }
        // A rollback is not taken for its action: what is ordered is read from the same log.
        if orders_of(history, decision) != order.orders {
            return StartCheck::NotNow(Settled::Waits("the log has advanced meanwhile".into()));
        }
        // 10: what the leaves after it say, and how fresh they are.
        let standing = view.standing(decision, order.certificate.leaf, &self.name, now);
        let is_recovered = decision.origin != *history.origin();
        if is_recovered && standing == DecisionStatus::OtherEpoch && resumes == Resumption::No {
            return StartCheck::Never(RECOVERED.to_owned());
        }
        // Any entry can turn a proposal that old rules have approved into a decision. Declining it frees
        // the slot for the upgrade (*authority*).
        if view.is_upgrade_pending()
            && begun.is_none()
            && matches!(standing, DecisionStatus::InForce | DecisionStatus::Paused { .. })
            && !mutant::is("old-rules-start-actions")
        {
            return StartCheck::Never(UPGRADE_PENDING.to_owned());
        }
        let has_expired = now > decision.expires;
        if let Some(may) = by_standing(&standing, has_expired, resumes) {
            return may;
        }
        if decision.continues.is_some() && begun.is_none() {
            let why = "this journal shows nothing to continue".to_owned();
            return StartCheck::Never(why);
        }
        // 11: the window, by this machine's clock.
        let window =
            judge_window(history.charter(), decision, now).and_then(|()| match order.wait {
                GateWait::Skipped(_) => Ok(()),
                GateWait::AsDecided | GateWait::Kept(_) => {
                    view.check_outdated(history, &order.certificate, now)
                }
            });
        match window {
            Ok(()) => self
                .out_of_turn(history, order)
                .unwrap_or_else(|| self.by_plan(history.charter(), order)),
            Err(early @ OutsideWindow::NotYet { .. }) => {
                StartCheck::NotNow(Settled::Waits(match &order.wait {
                    GateWait::Kept(why) => format!("{early}; the wait is not skipped: {why}"),
                    GateWait::AsDecided | GateWait::Skipped(_) => early.to_string(),
                }))
            }
            Err(late @ (OutsideWindow::Expired { .. } | OutsideWindow::OtherEpoch { .. })) => {
                StartCheck::Never(format!("OUTSIDE_WINDOW: {late}"))
            }
        }
    }

    /// Returns whether an order that cannot be prepared now is tried again instead of declined.
    pub(super) fn may_prepare_again(&self, order: &VerifiedDecision) -> bool {
        let (view, decision) = (self.view.borrow().clone(), order.decision());
        let Some(history) = view.history() else { return true };
        let mut from = decision.not_before;
        // The not-before does not include a wait that may be skipped, and skipping may come late in it.
        if history.may_skip_wait(&decision.proposal) {
            let charter = history.charter();
            from =
                from.saturating_add(charter.outdated(&self.cluster)).saturating_add(charter.skew);
        }
        self.clock.now() < from.saturating_add(PREPARE_WITHIN)
    }

    /// Prepares an order. An agent that comes to it late still gets a few attempts before it declines.
    pub(super) async fn prepare_with_retries(
        &self,
        order: &VerifiedDecision,
    ) -> Result<Prepared, PrepareError> {
        let mut prepared = self.prepare(order).await;
        for _ in 0..LAST_RETRIES {
            if !matches!(prepared, Err(PrepareError::Waits(_))) || self.may_prepare_again(order) {
                break;
            }
            tokio::time::sleep(RETRY_AFTER).await;
            prepared = self.prepare(order).await;
        }
        prepared
    }

    /// 7, second half: the plan computed here is the one that was voted on, and an adapter does it.
    fn by_plan(&self, charter: &Charter, order: &VerifiedDecision) -> StartCheck {
        let never = StartCheck::Never;
        let proposal = &order.decision().proposal;
        let Some(line) = charter.cluster(&proposal.cluster) else {
            return never("the charter no longer has this cluster".into());
        };
        let declaration = Declaration::of(charter, proposal).ok().flatten();
        if order.orders != Orders::Rollback && declaration.is_some_and(|it| it.readmits.is_some()) {
            return never(NO_RESEAT.into());
        }
        // Only an operator's signature justifies stopping a member that works (*authority*).
        let votes = &order.decision().votes.lines;
        let has_voted = |name: &KeyName| votes.iter().any(|vote| vote.name == name.as_str());
        let approving = || charter.full_operators().filter(|name| has_voted(name));
        if order.action.is_planned_restart()
            && !charter.is_ordered_by_operators(proposal, approving())
        {
            return never("no operator has approved this planned restart".into());
        }
        if fencing::is_attested(&order.action) && !charter.has_enough_operators(approving(), 2) {
            let who = if charter.has_parties() { "a quorum of parties" } else { "two operators" };
            return never(format!("an attested isolation needs the approvals of {who}"));
        }
        let here = plan_of(&line.adapter, &order.action);
        if let Err(differs) = plan::check(&here, proposal.plan, proposal.rollback()) {
            return never(differs.to_string());
        }
        match self.adapters.named_by(&line.adapter, order.action.kind) {
            Ok(_) => StartCheck::Start,
            Err(refused) => never(refused.to_string()),
        }
    }
}

/// Decides from the log alone, or returns `None` if the window and the plan must be checked too.
fn by_standing(
    standing: &DecisionStatus,
    has_expired: bool,
    resumes: Resumption,
) -> Option<StartCheck> {
    let says = || explain(standing);
    match (standing, resumes) {
        // A started action is only probed, which needs no permission.
        (
            DecisionStatus::InForce | DecisionStatus::Stale | DecisionStatus::OtherEpoch,
            Resumption::Yes,
        ) => Some(StartCheck::Start),
        (DecisionStatus::InForce, Resumption::No) => None,
        (DecisionStatus::OtherEpoch, Resumption::No) => Some(StartCheck::Never(says())),
        // Refuse an action that waited until its expiry, or the slot would never be freed.
        (DecisionStatus::Paused { .. }, _) if has_expired => Some(StartCheck::Never(says())),
        (DecisionStatus::Stale, Resumption::No)
        | (DecisionStatus::Paused { .. } | DecisionStatus::NothingKnown, _) => {
            Some(StartCheck::NotNow(Settled::Waits(says())))
        }
        (
            DecisionStatus::Answered
            | DecisionStatus::Continued(_)
            | DecisionStatus::Ended
            | DecisionStatus::OtherLeaf
            | DecisionStatus::SplitView,
            _,
        ) => Some(StartCheck::NotNow(Settled::NotTaken(says()))),
    }
}

fn explain(standing: &DecisionStatus) -> String {
    let text = match standing {
        DecisionStatus::InForce => "the decision is in force",
        DecisionStatus::Answered => "the log has this agent's outcome already",
        DecisionStatus::Continued(token) => {
            return format!("decision {token} continues the action");
        }
        DecisionStatus::Ended => "the decision has ended",
        DecisionStatus::Paused { .. } => "automation is paused",
        DecisionStatus::Stale => "the newest verified head of the log is too old",
        DecisionStatus::OtherEpoch => "the charter has changed since the decision",
        DecisionStatus::OtherLeaf => "the log has another leaf under this token",
        DecisionStatus::SplitView => "the log contradicts itself",
        DecisionStatus::NothingKnown => "no head of the log is verified yet",
    };
    text.to_owned()
}

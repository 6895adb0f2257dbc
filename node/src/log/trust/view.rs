//! The view: queries of the verified log about an order or a member (steps 8 and 10).

use std::fmt;
use std::sync::Arc;

use quorate_attest::certificate::{
    Certificate, OutsideWindow, judge_amended_since, judge_freshness, judge_outdated,
};
use quorate_attest::head::{CosignedHead, VerifiedHead};
use quorate_attest::history::{History, Slot};
use quorate_attest::id::{ClusterId, KeyName, ProposalId};
use quorate_attest::leaf::Decision;
use quorate_attest::log_time::LogTime;
use quorate_attest::merkle::Hash;
use quorate_attest::number::{FencingToken, TreeSize};

use super::{
    Amendments, Bans, HeadConfirmations, Imposed, Isolations, Recall, VerifiedLog, is_dated_ahead,
};
use crate::journal::{Entry, Pinned};

/// The rule that operators can lift for one proposal.
const PAUSE_RULE: &str = "pause";

/// Two contradicting cosigned heads. This agent starts nothing until an operator intervenes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Alarm {
    heads: [Vec<u8>; 2],
}

impl Alarm {
    /// From the two heads, exact bytes.
    #[must_use]
    pub fn new(heads: [Vec<u8>; 2]) -> Self {
        Self { heads }
    }

    /// Returns the two heads, which are evidence against each key that signed both.
    #[must_use]
    pub fn heads(&self) -> &[Vec<u8>; 2] {
        &self.heads
    }
}

impl fmt::Display for Alarm {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("split view: two cosigned heads contradict each other")?;
        for head in &self.heads {
            match CosignedHead::parse(head) {
                Ok(head) => {
                    let checkpoint = head.checkpoint;
                    write!(out, "; size {} root {}", checkpoint.size, checkpoint.root)?;
                }
                Err(refused) => write!(out, "; one that cannot be read: {refused}")?,
            }
        }
        Ok(())
    }
}

/// A decision's status in the verified log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DecisionStatus {
    /// It holds its cluster's slot and this agent's answer is awaited.
    InForce,
    /// It holds the slot, and the log has this agent's outcome already.
    Answered,
    /// A later decision continues the same action.
    Continued(FencingToken),
    /// It no longer holds the slot: it was abandoned or voided, or every executor has reported.
    Ended,
    /// It holds the slot, but automation is paused and it has not started.
    Paused {
        /// The end of the pause, or `None` until an operator resumes automation.
        until: Option<LogTime>,
    },
    /// The newest head is too old to say.
    Stale,
    /// The charter changed: a decision of an older epoch starts nothing.
    OtherEpoch,
    /// The log shows another leaf under this token.
    OtherLeaf,
    /// The log contradicts itself.
    SplitView,
    /// No head is verified yet.
    NothingKnown,
}

/// A snapshot of the verified log. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct View {
    history: Option<Arc<History>>,
    head: Option<Arc<VerifiedHead>>,
    note: Option<Arc<[u8]>>,
    alarm: Option<Arc<Alarm>>,
    is_heard: bool,
    served: Option<TreeSize>,
    amendments: Amendments,
    bans: Bans,
    isolations: Isolations,
    imposed: Imposed,
    pub(super) recall: Recall,
}

impl View {
    /// Returns whether the charter's rules are too old to decide by. Until operators upgrade them, the
    /// agent reports, and finishes what it had started, but starts nothing.
    #[must_use]
    pub fn is_upgrade_pending(&self) -> bool {
        self.history().is_some_and(|history| history.charter().is_upgrade_pending())
    }
    pub(super) fn new(
        trusted: Option<&VerifiedLog>,
        alarm: Option<Alarm>,
        hearing: &HeadConfirmations,
        amendments: &Amendments,
        recall: Recall,
    ) -> Self {
        Self {
            recall,
            amendments: amendments.clone(),
            bans: trusted.map(|trusted| trusted.bans.clone()).unwrap_or_default(),
            isolations: trusted.map(|trusted| trusted.isolations.clone()).unwrap_or_default(),
            imposed: trusted.map(|trusted| trusted.imposed.clone()).unwrap_or_default(),
            is_heard: hearing.enough,
            served: hearing.served,
            history: trusted.map(|trusted| Arc::new(trusted.history.clone())),
            head: trusted.map(|trusted| Arc::new(trusted.verified.clone())),
            note: trusted.map(|trusted| trusted.head.to_bytes().into()),
            alarm: alarm.map(Arc::new),
        }
    }

    /// Returns the verified head and history in their stored form, if there are any.
    #[must_use]
    pub fn pinned(&self) -> Option<Pinned> {
        let mut history = borsh::to_vec(self.history()?).ok()?;
        self.bans.write(&mut history).ok()?;
        self.isolations.write(&mut history).ok()?;
        self.imposed.write(&mut history).ok()?;
        self.recall.write(self.history()?, &mut history).ok()?;
        self.amendments.write(&mut history).ok()?;
        Some(Pinned { head: self.note.as_ref()?.to_vec(), history })
    }

    /// Checks that no gate can still act on a head from before a certified declaration.
    ///
    /// # Errors
    /// [`OutsideWindow::NotYet`] with the time at which that holds.
    pub(crate) fn check_outdated(
        &self,
        history: &History,
        certificate: &Certificate,
        now: LogTime,
    ) -> Result<(), OutsideWindow> {
        judge_outdated(history, certificate, |leaf| self.amendments.certified(leaf), now)
    }

    /// Checks that no gate can still act on a head from before the newest amendment.
    ///
    /// # Errors
    /// [`OutsideWindow::NotYet`] with the time at which that holds.
    pub(crate) fn check_amended(
        &self,
        history: &History,
        certificate: &Certificate,
        now: LogTime,
    ) -> Result<(), OutsideWindow> {
        let (amended, certified) = (self.amendments.newest(), |at| self.amendments.certified(at));
        judge_amended_since(history, certificate, amended, certified, now)
    }

    /// Returns the number of leaves that k coordinators have shown as certified to this process. It is
    /// tracked only while a declaration holds a slot.
    pub(crate) fn served(&self) -> TreeSize {
        self.served.unwrap_or(TreeSize::MIN)
    }

    /// Returns the history of the verified leaves.
    #[must_use]
    pub fn history(&self) -> Option<&History> {
        self.history.as_deref()
    }

    /// Returns the bans and unbans that have not expired.
    pub(crate) fn bans(&self) -> &Bans {
        &self.bans
    }

    /// Returns the members whose gates a decision has closed.
    pub(crate) fn isolations(&self) -> &Isolations {
        &self.isolations
    }

    /// Returns the restrictions that only the guarded system holds.
    pub(crate) fn imposed(&self) -> &Imposed {
        &self.imposed
    }

    /// Returns the newest head.
    #[must_use]
    pub fn head(&self) -> Option<&VerifiedHead> {
        self.head.as_deref()
    }

    /// Returns the newest head, exact bytes.
    #[must_use]
    pub fn note(&self) -> Option<&[u8]> {
        self.note.as_deref()
    }

    /// Returns whether enough coordinators have sent their newest head to this process.
    #[must_use]
    pub fn is_heard(&self) -> bool {
        self.is_heard
    }

    /// Returns the contradiction, if there is one.
    #[must_use]
    pub fn alarm(&self) -> Option<&Alarm> {
        self.alarm.as_deref()
    }

    /// Returns the decision in the slot of `cluster`, if `agent` has to answer for it.
    #[must_use]
    pub fn order_for(&self, cluster: &ClusterId, agent: &KeyName) -> Option<&Slot> {
        self.slot(cluster).filter(|slot| slot.awaited.contains(agent))
    }

    /// Returns whether k coordinators cosigned the newest head within the charter's maximal age.
    #[must_use]
    pub fn is_fresh(&self, now: LogTime) -> bool {
        let (Some(history), Some(head)) = (&self.history, &self.head) else { return false };
        judge_freshness(history.charter(), head, now).is_ok() && !self.is_dated_ahead(now)
    }

    /// Returns whether the newest head is dated after `now`: a clock is wrong, or was.
    pub(crate) fn is_dated_ahead(&self, now: LogTime) -> bool {
        self.history().zip(self.head()).is_some_and(|(log, head)| is_dated_ahead(log, head, now))
    }

    /// Returns whether the log still lets a decision *start*.
    #[must_use]
    pub fn standing(
        &self,
        decision: &Decision,
        leaf: Hash,
        agent: &KeyName,
        now: LogTime,
    ) -> DecisionStatus {
        let order = Ordered {
            cluster: &decision.cluster,
            token: decision.token(),
            proposal: decision.proposal.id(),
            leaf,
        };
        let held = self.held(&order, agent);
        if held != DecisionStatus::InForce {
            return held;
        }
        let Some(history) = &self.history else { return DecisionStatus::NothingKnown };
        if decision.epoch != history.epoch() || decision.origin != *history.origin() {
            return DecisionStatus::OtherEpoch;
        }
        if !self.is_fresh(now) {
            return DecisionStatus::Stale;
        }
        let overridden = history
            .overrides_for(&order.proposal, now)
            .any(|found| found.rule.as_str() == PAUSE_RULE);
        match history.pauses_of(&decision.proposal, now).first() {
            // A pause never stops a continuation.
            Some(pause) if decision.continues.is_none() && !overridden => {
                DecisionStatus::Paused { until: pause.until }
            }
            Some(_) | None => DecisionStatus::InForce,
        }
    }

    /// Returns whether a decision still holds its slot, whatever may start now.
    #[must_use]
    pub fn held(&self, order: &Ordered<'_>, agent: &KeyName) -> DecisionStatus {
        if self.alarm.is_some() {
            return DecisionStatus::SplitView;
        }
        if self.history.is_none() {
            return DecisionStatus::NothingKnown;
        }
        match self.slot(order.cluster) {
            Some(slot) if slot.token == order.token && slot.hash != order.leaf => {
                DecisionStatus::OtherLeaf
            }
            Some(slot) if slot.token == order.token && slot.awaited.contains(agent) => {
                DecisionStatus::InForce
            }
            Some(slot) if slot.token == order.token => DecisionStatus::Answered,
            Some(slot) if slot.proposal == order.proposal && slot.token > order.token => {
                DecisionStatus::Continued(slot.token)
            }
            Some(_) | None => DecisionStatus::Ended,
        }
    }

    fn slot(&self, cluster: &ClusterId) -> Option<&Slot> {
        self.history.as_ref()?.cluster(cluster)?.slot()
    }
}

/// The identity of a decision.
#[derive(Debug, Clone)]
#[allow(missing_docs, reason = "the names describe the fields")]
pub struct Ordered<'a> {
    pub cluster: &'a ClusterId,
    pub token: FencingToken,
    pub proposal: ProposalId,
    pub leaf: Hash,
}

impl<'a> From<&'a Entry> for Ordered<'a> {
    fn from(entry: &'a Entry) -> Self {
        let Entry { cluster, token, proposal, leaf, .. } = entry;
        Self { cluster, token: *token, proposal: *proposal, leaf: *leaf }
    }
}

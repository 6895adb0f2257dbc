//! Validation of voids: a proposal that ended without effect, or a decision that was refused (R14)
//! or never claimed (R17).

use std::collections::BTreeSet;

use super::authority::{check_in_force, validate_votes};
use super::veto::{effect_of_vetoes, is_vetoed};
use super::{Change, End, History, LeafRefused, Orders};
use crate::charter::Charter;
use crate::id::{ClusterId, KeyName, ProposalId};
use crate::leaf::{Void, VoidCause};
use crate::mutant;
use crate::note::SignatureLine;
use crate::number::DecisionNumber;
use crate::proposal::Proposal;
use crate::quorum::{Electorate, Silenced};
use crate::signed::Signatures;
use crate::vote::VoteChoice;

struct VoidSigners {
    approvers: BTreeSet<KeyName>,
    rejecters: BTreeSet<KeyName>,
    vetoers: BTreeSet<KeyName>,
}

impl History {
    pub(super) fn validate_void(
        &self,
        void: &Void,
        signatures: Signatures,
    ) -> Result<Change, LeafRefused> {
        let proposal = &void.proposal;
        if proposal.cluster != void.cluster {
            let (leaf, inner) = (void.cluster.clone(), proposal.cluster.clone());
            return Err(LeafRefused::OtherCluster { leaf, inner });
        }
        let charter = self.charter_of(void)?;
        let said = Self::validate_notes(charter, void, signatures)?;
        let id = proposal.id();
        let mut history = self.clusters.get(&void.cluster).cloned().unwrap_or_default();
        if let Some(number) = self.cancelled_by(void) {
            let is_it =
                history.slot().is_some_and(|it| it.token.number == number && it.proposal == id);
            let may_end = if void.is_release() { Self::may_release } else { Self::may_cancel };
            if !is_it || !may_end(self, &void.cluster) {
                return Err(LeafRefused::NotCancellable { number });
            }
            let last_before = self.action(&void.cluster).and_then(|action| action.last_before);
            let changed = Self::restored_by(void, last_before);
            (history.standing.slot, history.refusable, history.untouched) = (None, None, None);
            let cluster = void.cluster.clone();
            return Ok(Change::Cluster { cluster, history, ended: None, changed });
        }
        let mut changed = None;
        match void.refused() {
            Some(number) => {
                // Only the newest decision, and only while no outcome shows that an executor acted.
                let named = history.number == Some(number);
                let refusable = history.refusable.take().filter(|found| found.proposal == id);
                let Some(refusable) = refusable.filter(|_| named) else {
                    return Err(LeafRefused::NotRefusable { number });
                };
                changed = Self::restored_by(void, refusable.last_before);
                history.standing = *refusable.before;
                if mutant::is("void-gives-number-back") {
                    history.number = DecisionNumber::new(number.get() - 1).ok();
                }
                history.untouched = None;
            }
            None => {
                let holds = history.slot().is_some_and(|slot| slot.proposal == id);
                if holds || self.ended.contains(&id) {
                    return Err(LeafRefused::AlreadyEnded { proposal: id });
                }
                self.validate_cause(charter, void, id, &said)?;
            }
        }
        // After a refused continuation the original decision resumes, and its proposal stays
        // decided.
        let runs_again = history.slot().is_some_and(|slot| slot.proposal == id);
        let ended = (!runs_again).then_some((id, proposal.expires, End::Void(void.cause)));
        Ok(Change::Cluster { cluster: void.cluster.clone(), history, ended, changed })
    }

    /// Returns whether the leaves allow cancelling the decision in the slot (R17). Whether it is
    /// certified and unclaimed is for the coordinators to check.
    pub fn may_cancel(&self, cluster: &ClusterId) -> bool {
        let slot = self.cluster(cluster).and_then(|history| history.slot());
        slot.zip(self.action(cluster)).is_some_and(|(slot, action)| {
            // `recover` can lose the claims on a decision of an earlier incarnation.
            slot.token.incarnation == self.origin().incarnation
                && self.charter_of_epoch(slot.epoch).is_some()
                && slot.orders == Orders::Action
                && !action.started
        })
    }

    /// Returns the decision that a void cancels. Under version 1 its detail is only a sentence.
    fn cancelled_by(&self, void: &Void) -> Option<DecisionNumber> {
        void.cancelled().filter(|_| self.charter.is_v2()).map(|(number, _)| number)
    }

    /// Returns the proposal's charter: the current one, or the previous one for proposals that the
    /// amendment left open and for its refused or cancelled decisions.
    fn charter_of(&self, void: &Void) -> Result<&Charter, LeafRefused> {
        let proposal = &void.proposal;
        let charter = match &self.previous {
            Some(previous)
                if (void.cause == VoidCause::Epoch
                    || void.refused().is_some()
                    || self.cancelled_by(void).is_some())
                    && previous.id() == proposal.charter =>
            {
                previous
            }
            Some(_) | None if proposal.charter == self.charter_id => &self.charter,
            Some(_) | None => {
                let (expected, found) = (self.charter_id, proposal.charter);
                return Err(LeafRefused::OtherCharter { expected, found });
            }
        };
        check_in_force(charter, &proposal.origin, proposal.epoch)?;
        if charter.cluster(&proposal.cluster).is_none() {
            return Err(LeafRefused::UnknownCluster { cluster: proposal.cluster.clone() });
        }
        Ok(charter)
    }

    fn validate_notes(
        charter: &Charter,
        void: &Void,
        signatures: Signatures,
    ) -> Result<VoidSigners, LeafRefused> {
        let proposal = &void.proposal;
        let votes = |votes: &Option<_>, verdict| match votes {
            Some(votes) => {
                validate_votes(charter, (proposal, proposal.id()), votes, verdict, signatures)
            }
            None => Ok(BTreeSet::new()),
        };
        let approvers = votes(&void.approve, VoteChoice::Approve)?;
        let rejecters = votes(&void.reject, VoteChoice::Reject)?;
        let vetoers = Self::validate_veto(charter, proposal, void, signatures)?;
        Ok(VoidSigners { approvers, rejecters, vetoers })
    }

    /// Validates the veto note, signed by operators or by the proposer.
    fn validate_veto(
        charter: &Charter,
        proposal: &Proposal,
        void: &Void,
        signatures: Signatures,
    ) -> Result<BTreeSet<KeyName>, LeafRefused> {
        let Some(veto) = &void.veto else { return Ok(BTreeSet::new()) };
        let expected = proposal.id();
        if veto.statement.proposal != expected {
            let found = veto.statement.proposal;
            return Err(LeafRefused::OtherVeto { expected, found });
        }
        check_in_force(charter, &veto.statement.origin, veto.statement.epoch)?;
        let lookup = |line: &SignatureLine| {
            let proposer = || charter.agent_of_line(line);
            let proposer = || proposer().filter(|key| *key.name() == proposal.proposer);
            charter.operator_of_line(line).or_else(proposer)
        };
        let signers = veto
            .verify_strict(signatures, lookup)
            .map_err(|source| LeafRefused::Lines { what: "veto note", source })?;
        Ok(signers.into_iter().map(|key| key.name().clone()).collect())
    }

    fn validate_cause(
        &self,
        charter: &Charter,
        void: &Void,
        id: ProposalId,
        said: &VoidSigners,
    ) -> Result<(), LeafRefused> {
        let proposal = &void.proposal;
        let shown = match void.cause {
            VoidCause::Rejected => {
                let tombstoned = self.tombstoned(&void.cluster);
                let silenced = Silenced { tombstoned: &tombstoned };
                let equivocators = self.equivocators(&id);
                Electorate::of_proposal(charter, proposal, silenced).is_some_and(|electorate| {
                    let (approvers, rejecters) = (&said.approvers, &said.rejecters);
                    electorate.tally(approvers, rejecters, &equivocators).is_lost()
                })
            }
            VoidCause::Vetoed => is_vetoed(charter, proposal, &said.vetoers),
            VoidCause::Withdrawn => {
                effect_of_vetoes(charter, proposal, &said.vetoers, &said.approvers)
                    == Some(VoidCause::Withdrawn)
            }
            VoidCause::Expired => void.time >= proposal.expires,
            // The leaf cannot prove these two causes.
            VoidCause::Superseded | VoidCause::Epoch => true,
        };
        if shown { Ok(()) } else { Err(LeafRefused::CauseNotShown { cause: void.cause }) }
    }
}

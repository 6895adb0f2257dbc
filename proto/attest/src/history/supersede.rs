//! Proposals that an override supersedes (version 2).
//!
//! Votes were cast on the rules as they stood, and a tally is never reset, because old votes could be
//! replayed. An override of a proposal that has votes therefore ends it and opens a successor whose text
//! names the override. The overrides of a proposal hold for its successors.

use std::collections::BTreeSet;

use super::History;
use crate::id::{Digest, ProposalId};
use crate::leaf::{Leaf, Void, VoidCause};
use crate::operator_statement::{OVERRIDE_MAX, Override};
use crate::proposal::Proposal;
use crate::shared::Until;
use crate::text::{Statement, TextError};

/// For each successor, the proposals that it replaces, directly or not.
pub(super) type Predecessors = Until<ProposalId, BTreeSet<ProposalId>>;

impl Override {
    /// Returns the proposal that replaces `proposal`: the same text with this override's digest as
    /// further evidence, open at least as long as this override.
    ///
    /// # Errors
    /// The text has no room for more evidence.
    pub fn successor(&self, proposal: &Proposal) -> Result<Proposal, TextError> {
        let mut successor = proposal.clone();
        successor.evidence.push(self.digest());
        successor.expires = proposal.expires.max(self.expires);
        Proposal::parse(&successor.text())
    }
}

impl Void {
    /// Returns the detail of a void by which the override `lifted` replaces a proposal by `successor`.
    pub fn superseding_detail(lifted: Digest, successor: ProposalId) -> String {
        format!("override {lifted} {successor}")
    }

    /// Returns the override's digest and the successor, if an override superseded the proposal.
    pub fn superseding(&self) -> Option<(Digest, ProposalId)> {
        let rest = self.detail.as_str().strip_prefix("override ");
        let (lifted, successor) =
            rest.filter(|_| self.cause == VoidCause::Superseded)?.split_once(' ')?;
        Some((lifted.parse().ok()?, successor.parse().ok()?))
    }
}

impl History {
    /// Returns the successor that `void` names, if it is the one that a recorded override of this
    /// proposal gives. Any other detail passes no override on.
    fn successor_in(&self, void: &Void) -> Option<Proposal> {
        let (lifted, named) = void.superseding().filter(|_| self.charter.is_v2())?;
        let lifted = self.overrides.get(&lifted).filter(|it| it.scope == void.proposal.id())?;
        lifted.successor(&void.proposal).ok().filter(|successor| successor.id() == named)
    }

    /// Passes a superseded proposal's overrides on to its successor.
    pub(super) fn note_supersession(&mut self, leaf: &Leaf) {
        let Leaf::Void(void) = leaf else { return };
        let Some(successor) = self.successor_in(void) else { return };
        let id = void.proposal.id();
        let mut replaced = self.v2.predecessors.get(&id).cloned().unwrap_or_default();
        replaced.insert(id);
        // An inherited override expires no later than the successor; decisions are checked later.
        let until = successor.expires.saturating_add(OVERRIDE_MAX);
        self.v2.predecessors.insert(successor.id(), until, replaced);
    }

    /// Returns whether an override with this `scope` holds for `proposal`.
    pub(super) fn covers(&self, scope: &ProposalId, proposal: &ProposalId) -> bool {
        scope == proposal || self.v2.predecessors.get(proposal).is_some_and(|it| it.contains(scope))
    }
}

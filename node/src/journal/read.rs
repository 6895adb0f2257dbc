//! Queries of the journal. They return only durable state.

use std::collections::BTreeSet;

use quorate_attest::id::{ClusterId, Digest, JournalInstance, KeyName, Nonce, ProposalId};
use quorate_attest::number::{FencingToken, Sequence};

use super::table::entry_key;
use super::{Accused, ArmedUndo, Entry, Journal, Phase, Pinned, Tombstone, Used};
use crate::action::Prepared;

impl Journal {
    /// Returns the name of the agent that owns this journal.
    pub(crate) fn agent(&self) -> &KeyName {
        &self.state.owner.name
    }

    /// Returns this journal's instance id.
    #[must_use]
    pub fn instance(&self) -> JournalInstance {
        self.state.instance
    }

    /// Returns the number of the newest change.
    #[must_use]
    pub fn sequence(&self) -> Sequence {
        self.state.sequence
    }

    /// Returns the highest token ever accepted for `cluster`.
    #[must_use]
    pub fn highest(&self, cluster: &ClusterId) -> Option<FencingToken> {
        self.state.fence.get(cluster).copied()
    }

    /// Returns the entry of one decision.
    #[must_use]
    pub fn entry(&self, cluster: &ClusterId, token: FencingToken) -> Option<&Entry> {
        self.state.entries.get(&entry_key(cluster, token))
    }

    /// Returns the newest entry under an earlier token of the same proposal that got beyond
    /// `accepted`. The tokens in between may be missing or never started.
    #[must_use]
    pub fn begun(
        &self,
        cluster: &ClusterId,
        proposal: &ProposalId,
        before: FencingToken,
    ) -> Option<&Entry> {
        let begun = self.entries().filter(|entry| {
            entry.cluster == *cluster
                && entry.proposal == *proposal
                && entry.token < before
                && entry.phase != Phase::Accepted
        });
        begun.max_by_key(|entry| entry.token)
    }

    /// Returns the witness from before the first claim that may have been sent for the same action or rollback, under
    /// this token or an earlier one, and the processes that have claimed since. If the newest such entry lacks them,
    /// they are lost.
    pub(super) fn asked(&self, entry: &Entry) -> Option<(&Prepared, &BTreeSet<Nonce>)> {
        let asked = self.entries().filter_map(|asked| {
            let is_same = asked.cluster == entry.cluster
                && asked.proposal == entry.proposal
                && asked.orders == entry.orders
                && asked.token <= entry.token;
            Some((asked, asked.claim.as_ref().filter(|_| is_same)?))
        });
        let (newest, claim) = asked.max_by_key(|(asked, _)| asked.token)?;
        Some((newest.prepared.as_ref()?, &claim.by))
    }

    /// Returns all entries, by cluster and rising token.
    pub fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.state.entries.values()
    }

    /// Returns the token under which a proposal was used, if any.
    #[must_use]
    pub fn used(&self, proposal: &ProposalId) -> Option<&Used> {
        self.state.used.get(proposal)
    }

    /// Returns the tombstones, each with its decision.
    pub fn tombstones(&self) -> impl Iterator<Item = &Tombstone> {
        self.state.tombstones.iter()
    }

    /// Returns the undos that wait for their time.
    pub fn undos(&self) -> impl Iterator<Item = &ArmedUndo> {
        self.state.undos.values()
    }

    /// Returns the trust that was pinned last.
    #[must_use]
    pub fn pinned(&self) -> Option<&Pinned> {
        self.state.pinned.as_ref()
    }

    /// Two heads that contradict each other, exact bytes, if this agent ever saw such.
    #[must_use]
    pub fn alarm(&self) -> Option<&[Vec<u8>; 2]> {
        self.state.alarm.as_ref()
    }

    /// Returns the exact bytes of the two heads of an unresolved doubt.
    #[must_use]
    pub fn doubted(&self) -> Option<&[Vec<u8>; 2]> {
        self.state.doubt.as_ref()
    }

    /// Returns the agent that a verified evidence leaf accuses.
    #[must_use]
    pub fn evidence(&self, leaf: &Digest) -> Option<&Accused> {
        self.state.evidence.get(leaf)
    }
}

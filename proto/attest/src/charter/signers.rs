//! Counts operators' signatures: as persons, or as parties where the charter names them.
//!
//! Every verifier counts through these functions, so that they cannot disagree (*authority*, *consent*).

use std::collections::BTreeSet;

use super::{Charter, Party};
use crate::id::KeyName;
use crate::key::VerifierKey;
use crate::mutant;
use crate::note::SignatureLine;
use crate::proposal::{Proposal, Target};
use crate::remediation::{Class, Kind};

impl Charter {
    /// Returns the keys of the coordinators, then of the agents, and then of the operators.
    pub fn keys(&self) -> impl Iterator<Item = &VerifierKey> {
        let agents = self.agent.iter().map(|line| &line.key);
        self.coordinator.iter().chain(agents).chain(self.operator.iter().map(|line| &line.key))
    }

    /// Returns whether `name` is an operator that may do more than vote.
    pub fn has_full_rights(&self, name: &KeyName) -> bool {
        self.operator(name).is_some()
            && (!self.only_votes(name) || mutant::is("vote-only-key-has-rights"))
    }

    /// Returns the operator with full rights that a signature line names.
    pub fn full_operator_of_line(&self, line: &SignatureLine) -> Option<&VerifierKey> {
        self.operator_of_line(line).filter(|key| self.has_full_rights(key.name()))
    }

    /// Returns the names of the operators with full rights.
    pub fn full_operators(&self) -> impl Iterator<Item = &KeyName> {
        self.operator.iter().map(|line| line.key.name()).filter(|name| self.has_full_rights(name))
    }

    /// Returns the smallest number that is more than half of the operators with full rights.
    pub(crate) fn full_majority(&self) -> u32 {
        u32::try_from(self.full_operators().count() / 2 + 1).unwrap_or(u32::MAX)
    }

    /// Counts the operators with full rights among `names`. With parties, it counts their parties.
    pub fn count_operators<'a>(&self, names: impl IntoIterator<Item = &'a KeyName>) -> u32 {
        let names: BTreeSet<_> = names.into_iter().filter(|it| self.has_full_rights(it)).collect();
        let count = if self.has_parties() && !mutant::is("operators-count-as-parties") {
            self.parties_of(names).len()
        } else {
            names.len()
        };
        u32::try_from(count).unwrap_or(u32::MAX)
    }

    /// Returns the count that a statement needs, given the operators that it needs without parties.
    pub fn operators_needed(&self, without_parties: u32) -> u32 {
        if self.has_parties() && !mutant::is("few-parties-speak-for-all") {
            self.party_quorum()
        } else {
            without_parties
        }
    }

    /// Returns whether `names` reach [`Charter::operators_needed`].
    pub fn has_enough_operators<'a>(
        &self,
        names: impl IntoIterator<Item = &'a KeyName>,
        without_parties: u32,
    ) -> bool {
        self.count_operators(names) >= self.operators_needed(without_parties)
    }

    /// Returns the count that a veto, a pause or an act needs: one operator, or f + 1 parties.
    pub fn objectors_needed(&self) -> u32 {
        if mutant::is("one-party-objects") { 1 } else { self.party_faults() + 1 }
    }

    /// Returns the clause that ends the advice to run an act, which is empty if one operator is enough.
    pub fn cosigning_advice(&self) -> &'static str {
        if self.objectors_needed() > 1 {
            "; that writes a file for other parties to cosign"
        } else {
            ""
        }
    }

    /// Returns the plural noun for what [`Charter::count_operators`] counts.
    pub fn signer_unit(&self) -> &'static str {
        if self.has_parties() { "parties" } else { "operators" }
    }

    /// Returns whether the keys `names` belong to more than f parties, so that one of them is honest.
    /// Without parties, one key is enough.
    pub fn includes_honest_party<'a>(&self, names: impl IntoIterator<Item = &'a KeyName>) -> bool {
        if self.has_parties() && !mutant::is("one-party-is-believed") {
            self.parties_of(names).len() > self.party_faults() as usize
        } else {
            names.into_iter().next().is_some()
        }
    }

    /// Returns whether the executors `reporters` are enough to roll a ban back on every host. With
    /// parties, fewer only lift it on their own hosts.
    pub fn confirms_harm<'a>(&self, reporters: impl IntoIterator<Item = &'a KeyName>) -> bool {
        if mutant::is("one-party-rolls-ban-back") {
            return reporters.into_iter().next().is_some();
        }
        self.includes_honest_party(reporters)
    }

    /// Returns whether the reports of the executors `harmed` order the rollback of a `kind`, where the
    /// executors `effective` have succeeded. From rules version 5, f parties take back only their own work,
    /// and never that of another party (*consent*).
    pub fn orders_rollback(
        &self,
        kind: Kind,
        harmed: &BTreeSet<KeyName>,
        effective: &BTreeSet<KeyName>,
    ) -> bool {
        if !self.has_parties() || self.confirms_harm(harmed) {
            return true;
        }
        kind != Kind::BanPeer
            && (!self.is_v5()
                || self.parties_of(effective).is_subset(&self.parties_of(harmed))
                || mutant::is("one-party-rolls-back"))
    }

    /// Returns whether two keys belong to one party. Without parties, all keys do.
    pub fn is_same_party(&self, first: &KeyName, second: &KeyName) -> bool {
        self.party_of(first) == self.party_of(second)
    }

    /// Returns whether `operator` may give orders about the agent or coordinator `subject` alone.
    pub fn speaks_for(&self, operator: &KeyName, subject: &KeyName) -> bool {
        self.has_full_rights(operator)
            && (self.is_same_party(operator, subject) || mutant::is("operator-speaks-for-others"))
    }

    /// Returns the party that owns the member or key that `proposal` targets.
    pub fn party_of_target(&self, proposal: &Proposal) -> Option<Party> {
        if !self.has_parties() {
            return None;
        }
        if let Target::Key(key) = proposal.target()
            && let Some(party) = self.party_of(&key)
        {
            return Some(party);
        }
        let member = self.member_named(&proposal.cluster, &proposal.target)?;
        self.party_of_member(&proposal.cluster, &member)
    }

    /// Returns the target's party, if that party also owns every executor.
    pub fn owner_of_action(&self, proposal: &Proposal) -> Option<Party> {
        let owner = self.party_of_target(proposal)?;
        let is_own = |agent| self.party_of(agent).as_ref() == Some(&owner);
        (!proposal.executor.is_empty() && proposal.executor.iter().all(is_own)).then_some(owner)
    }

    /// Returns the party for which `proposal` is a `local` action on its own member and host.
    pub fn owner_of_local_action(&self, proposal: &Proposal) -> Option<Party> {
        self.owner_of_action(proposal).filter(|_| proposal.kind.class() == Class::Local)
    }

    /// Returns whether operators have ordered `proposal` with these approvals. That takes one operator.
    /// With parties it takes a quorum of them, or the owner's for a local action on its own member.
    pub fn is_ordered_by_operators<'a>(
        &self,
        proposal: &Proposal,
        approvers: impl IntoIterator<Item = &'a KeyName>,
    ) -> bool {
        let operators: Vec<_> =
            approvers.into_iter().filter(|it| self.has_full_rights(it)).collect();
        let owner = self.owner_of_local_action(proposal);
        owner.is_some() && operators.iter().any(|name| self.party_of(name) == owner)
            || self.has_enough_operators(operators, 1)
    }

    /// Returns whether an action goes on although the executors `absent` cannot take part. A `run` does
    /// while enough hosts remain. With parties, a ban or unban does if the absent belong to at most f
    /// parties, and another executor remains.
    pub fn can_lack_executors<'a>(
        &self,
        proposal: &Proposal,
        absent: impl IntoIterator<Item = &'a KeyName>,
    ) -> bool {
        let absent: BTreeSet<&KeyName> = absent.into_iter().collect();
        if proposal.kind == crate::remediation::Kind::Run {
            return proposal.executor.len() >= proposal.executors_needed() + absent.len();
        }
        proposal.kind.changes_bans()
            && self.has_parties()
            && proposal.executor.iter().any(|agent| !absent.contains(agent))
            && !self.includes_honest_party(absent)
    }
}

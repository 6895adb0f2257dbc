//! The electorate and the tally of a charter with parties (*consent*).
//!
//! The released [`Electorate`] cannot grow, so its voices carry the parties: each lists all keys of one
//! party, operators included. The owner of a local action has the only voice that is not a domain.

use std::collections::{BTreeMap, BTreeSet};

use super::{Electorate, Tally, TallyResult, Voice, VoteCount, VoteStatus};
use crate::charter::{Charter, ClassPolicy};
use crate::id::KeyName;
use crate::mutant;
use crate::proposal::Proposal;
use crate::remediation::Class;

impl Electorate {
    /// Gives each party one voice, made of its keys among `voters`. The class's fraction does not apply.
    pub(super) fn of_parties<'a>(
        charter: &Charter,
        (class, policy): (Class, ClassPolicy),
        voters: impl Iterator<Item = &'a KeyName>,
    ) -> Self {
        let mut observers: BTreeMap<Voice, BTreeSet<KeyName>> = BTreeMap::new();
        for name in voters {
            if let Some(party) = charter.party_of(name) {
                observers.entry(Voice::Domain(party)).or_default().insert(name.clone());
            }
        }
        let voices = u32::try_from(observers.len()).unwrap_or(u32::MAX);
        let need = charter.party_quorum() - u32::from(mutant::is("party-quorum-minus-one"));
        let operators = charter.full_operators().cloned().collect();
        Self { class, policy, observers, operators, voices, need }
    }

    /// Marks the party for which `proposal` is a local action on its own member.
    pub(crate) fn mark_owner(&mut self, charter: &Charter, proposal: &Proposal) {
        if let Some(owner) = charter.owner_of_local_action(proposal)
            && let Some(executor) = proposal.executor.first()
            && let Some(keys) = self.observers.remove(&Voice::Domain(owner))
        {
            self.observers.insert(Voice::Observer(executor.clone()), keys);
        }
    }

    /// Returns whether the voices are parties. Every party has an operator, so one voice shows it.
    pub fn has_parties(&self) -> bool {
        self.observers.values().next().is_some_and(|keys| !keys.is_disjoint(&self.operators))
    }

    /// Counts the parties, given the vote of each key.
    pub(super) fn tally_of_parties(&self, vote: &dyn Fn(&KeyName) -> VoteStatus) -> Tally {
        let voices = || self.observers.values();
        let parties = if mutant::is("keys-vote-as-parties") {
            VoteCount::of(voices().flatten().map(vote))
        } else {
            VoteCount::of(voices().map(|keys| self.vote_of_party(keys, vote)))
        };
        let operators = VoteCount::of(voices().map(|keys| self.vote_of_operators(keys, vote)));
        let needs_operators = self.policy.operators > 0 && !mutant::is("operators-not-needed");
        let operators_need = if needs_operators { self.need } else { 0 };
        let owner = self.observers.iter().find(|(voice, _)| !matches!(voice, Voice::Domain(_)));
        let owner = owner.filter(|_| !needs_operators).map(|(_, keys)| {
            let is_assumed = mutant::is("local-action-without-owner");
            if is_assumed { VoteStatus::For } else { self.vote_of_party(keys, vote) }
        });
        let with_owner = self.voices.saturating_sub(1) / 3 + 1;
        let (need, least) = match owner {
            Some(VoteStatus::For) => (with_owner, with_owner),
            Some(VoteStatus::Open) => (self.need, with_owner),
            Some(VoteStatus::Against) | None => (self.need, self.need),
        };
        let result = if parties.approving >= need && operators.approving >= operators_need {
            TallyResult::Won
        } else if parties.approving + parties.open < least
            || operators.approving + operators.open < operators_need
        {
            TallyResult::Lost
        } else {
            TallyResult::Pending
        };
        Tally {
            result,
            have: parties.approving,
            need,
            voices: self.voices,
            operators_have: operators.approving,
            operators_need,
        }
    }

    /// Lists the keys whose approval would add to the tally: the operators, then the others by party.
    pub(super) fn missing_of_parties(&self, vote: &dyn Fn(&KeyName) -> VoteStatus) -> Vec<KeyName> {
        let (mut operators, mut others) = (Vec::new(), Vec::new());
        for keys in self.observers.values() {
            let party = self.vote_of_party(keys, vote);
            let wants_operator = self.vote_of_operators(keys, vote) == VoteStatus::Open
                && (party != VoteStatus::For || self.policy.operators > 0);
            for name in keys.iter().filter(|name| vote(name) == VoteStatus::Open) {
                if !self.operators.contains(name) {
                    others.extend((party == VoteStatus::Open).then(|| name.clone()));
                } else if wants_operator {
                    operators.push(name.clone());
                }
            }
        }
        operators.extend(others);
        operators
    }

    /// Returns a party's vote: that of its operators, or else that of its other keys.
    fn vote_of_party(
        &self,
        keys: &BTreeSet<KeyName>,
        vote: &dyn Fn(&KeyName) -> VoteStatus,
    ) -> VoteStatus {
        match self.vote_of_operators(keys, vote) {
            VoteStatus::Open => joint(keys.iter().map(vote)),
            cast @ (VoteStatus::For | VoteStatus::Against) => cast,
        }
    }

    fn vote_of_operators(
        &self,
        keys: &BTreeSet<KeyName>,
        vote: &dyn Fn(&KeyName) -> VoteStatus,
    ) -> VoteStatus {
        joint(keys.intersection(&self.operators).map(vote))
    }
}

/// Returns the vote of keys that speak for each other. If they disagree, they do not approve.
fn joint(votes: impl Iterator<Item = VoteStatus>) -> VoteStatus {
    let mut joint = VoteStatus::Open;
    for vote in votes {
        match vote {
            VoteStatus::Against => return vote,
            VoteStatus::For => joint = vote,
            VoteStatus::Open => {}
        }
    }
    joint
}

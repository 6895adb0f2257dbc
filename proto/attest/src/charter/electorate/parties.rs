//! The electorate and the tally of a charter with parties (*consent*).
//!
//! Each voice lists all keys of one party, operators included.

use std::collections::{BTreeMap, BTreeSet};

use super::{Counting, Electorate, Tally, TallyResult, Voice, VoteCount, VoteStatus};
use crate::charter::{Charter, ClassPolicy, Party};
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
        let (voices, counting) = (observers.len(), Counting::Parties { owner: None });
        let need = charter.party_quorum() - u32::from(mutant::is("party-quorum-minus-one"));
        Self { need, ..Self::new(charter, (class, policy), observers, voices, counting) }
    }

    /// Marks the party for which `proposal` is a local action on its own member.
    pub(crate) fn mark_owner(&mut self, charter: &Charter, proposal: &Proposal) {
        if let Counting::Parties { owner } = &mut self.counting {
            *owner = charter.owner_of_local_action(proposal);
        }
    }

    /// Returns whether the voices are parties.
    pub fn has_parties(&self) -> bool {
        matches!(self.counting, Counting::Parties { .. })
    }

    fn keys_of(&self, party: Option<&Party>) -> Option<&BTreeSet<KeyName>> {
        self.observers.get(&Voice::Domain(party?.clone()))
    }

    /// Counts the parties, given the vote of each key.
    pub(super) fn tally_of_parties(
        &self,
        owner: Option<&Party>,
        vote: &mut dyn FnMut(&KeyName) -> VoteStatus,
    ) -> Tally {
        let voices = || self.observers.values();
        let parties = if mutant::is("keys-vote-as-parties") {
            VoteCount::of(voices().flatten().map(&mut *vote))
        } else {
            VoteCount::of(voices().map(|keys| self.vote_of_party(keys, vote)))
        };
        let operators = VoteCount::of(voices().map(|keys| self.vote_of_operators(keys, vote)));
        let needs_operators = self.policy.operators > 0 && !mutant::is("operators-not-needed");
        let operators_need = if needs_operators { self.need } else { 0 };
        let owner = self.keys_of(owner).filter(|_| !needs_operators).map(|keys| {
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
        } else if parties.possible() < least || operators.possible() < operators_need {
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
    pub(super) fn missing_of_parties(
        &self,
        vote: &mut dyn FnMut(&KeyName) -> VoteStatus,
    ) -> Vec<KeyName> {
        let (mut operators, mut others) = (Vec::new(), Vec::new());
        let mut parties: Vec<_> = self.observers.values().collect();
        // Stored answers list the keys of a local action's owner last.
        if let Counting::Parties { owner } = &self.counting {
            parties.sort_by_key(|keys| Some(*keys) == self.keys_of(owner.as_ref()));
        }
        for keys in parties {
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
        vote: &mut dyn FnMut(&KeyName) -> VoteStatus,
    ) -> VoteStatus {
        match self.vote_of_operators(keys, vote) {
            VoteStatus::Open => joint(keys.iter().map(vote)),
            cast @ (VoteStatus::For | VoteStatus::Against) => cast,
        }
    }

    fn vote_of_operators(
        &self,
        keys: &BTreeSet<KeyName>,
        vote: &mut dyn FnMut(&KeyName) -> VoteStatus,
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

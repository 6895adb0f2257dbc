//! Parties: organisations that do not trust each other (rules version 4).
//!
//! The line `rule * parties on` makes each failure domain a party. An operator's and a member's line
//! then name their owner, and an agent belongs to the owner of its member. Three more rules complete
//! the picture:
//!
//! * `rule * party-<coordinator id> <party>` names the owner of a coordinator.
//! * `rule * authority-<party> <digest>` pins the public key of a party's TLS authority.
//! * `rule * rights-<operator id> vote` limits a key to votes. It needs no parties.

use std::collections::BTreeSet;

use super::{Charter, OperatorLine};
use crate::id::{ClusterId, Digest, Domain, IdError, KeyName, MemberId};
use crate::key::VerifierKey;
use crate::operator_statement::Scope;

pub(super) const PARTIES_RULE: &str = "parties";
pub(super) const ON: &str = "on";
const COORDINATOR_PREFIX: &str = "party-";
pub(super) const AUTHORITY_PREFIX: &str = "authority-";
pub(super) const RIGHTS_PREFIX: &str = "rights-";
pub(super) const VOTE_ONLY: &str = "vote";

/// The name of a party.
pub type Party = Domain;

impl Charter {
    /// Returns whether each failure domain is a party with one vote.
    pub fn has_parties(&self) -> bool {
        self.value(&Scope::All, PARTIES_RULE) == Some(ON) && self.is_v4()
    }

    /// Returns the parties, which are the domains of the operators. Empty without parties.
    pub fn parties(&self) -> BTreeSet<Party> {
        let mut parties = BTreeSet::new();
        if self.has_parties() {
            parties.extend(self.operator.iter().filter_map(|line| line.domain.clone()));
        }
        parties
    }

    /// Returns the party that owns an operator, an agent or a coordinator.
    pub fn party_of(&self, name: &KeyName) -> Option<Party> {
        if !self.has_parties() {
            return None;
        }
        if let Some(operator) = self.operator(name) {
            return operator.domain.clone();
        }
        if let Some(agent) = self.agent(name) {
            return self.party_of_member(&agent.cluster, &agent.member);
        }
        let id = self.node_id(name).filter(|id| self.node_ids().any(|listed| listed == *id))?;
        self.party_of_coordinator(id)
    }

    /// Returns the party that owns a member.
    pub fn party_of_member(&self, cluster: &ClusterId, member: &MemberId) -> Option<Party> {
        self.member(cluster, member)?.domain.clone().filter(|_| self.has_parties())
    }

    /// Returns the party that owns coordinator `id`.
    pub fn party_of_coordinator(&self, id: u64) -> Option<Party> {
        let party = self.value(&Scope::All, &format!("{COORDINATOR_PREFIX}{id}"))?;
        party.parse().ok().filter(|_| self.has_parties())
    }

    /// Returns the parties that own at least one of `names`.
    pub fn parties_of<'a>(&self, names: impl IntoIterator<Item = &'a KeyName>) -> BTreeSet<Party> {
        let mut parties = BTreeSet::new();
        parties.extend(names.into_iter().filter_map(|name| self.party_of(name)));
        parties
    }

    /// Returns f = ⌊(n − 1) / 3⌋, the number of dishonest parties that n parties tolerate.
    pub fn party_faults(&self) -> u32 {
        self.party_count().saturating_sub(1) / 3
    }

    /// Returns ⌊(n + f) / 2⌋ + 1, the parties that decide. Any two such sets share an honest party.
    pub fn party_quorum(&self) -> u32 {
        (self.party_count() + self.party_faults()) / 2 + 1
    }

    fn party_count(&self) -> u32 {
        u32::try_from(self.parties().len()).unwrap_or(u32::MAX)
    }

    /// Returns the digest of the DER-encoded public key of a party's TLS authority, if it is pinned.
    pub fn authority_of(&self, party: &Party) -> Option<Digest> {
        let digest = self.value(&Scope::All, &format!("{AUTHORITY_PREFIX}{party}"))?;
        digest.parse().ok().filter(|_| self.has_parties())
    }

    /// Returns whether `name` is listed as an operator, but may only vote.
    pub fn only_votes(&self, name: &KeyName) -> bool {
        let rights =
            self.operator(name).and_then(|line| self.value(&Scope::All, &rights_rule(line)));
        rights == Some(VOTE_ONLY) && self.is_v4()
    }

    /// Returns the parties under whose names `next` adds a key, although none of their present operators
    /// is among the `signers`. Such a key would cast that party's vote (*consent*).
    pub fn unconsented_parties(&self, next: &Self, signers: &[&VerifierKey]) -> BTreeSet<Party> {
        let mut parties = self.parties();
        parties.retain(|party| {
            let mut own = self.operator.iter().filter(|line| line.domain.as_ref() == Some(party));
            !own.any(|line| signers.contains(&&line.key) && self.has_full_rights(line.key.name()))
                && (!self.keys_gained(next, party).is_empty() || self.gains_authority(next, party))
        });
        parties
    }

    /// Lists the keys of `party` in `next` that it lacks here, or that have fewer rights here.
    pub fn keys_gained<'a>(&self, next: &'a Self, party: &Party) -> Vec<&'a VerifierKey> {
        let (before, mut keys) = (self.keys_of(party), next.keys_of(party));
        keys.retain(|key| {
            !before.contains(key)
                || next.has_full_rights(key.name()) && !self.has_full_rights(key.name())
        });
        keys
    }

    /// Returns whether `next` pins another TLS authority for `party`.
    pub fn gains_authority(&self, next: &Self, party: &Party) -> bool {
        next.authority_of(party).is_some_and(|pin| Some(pin) != self.authority_of(party))
    }

    /// Lists the keys of a party's operators, agents and coordinators.
    pub fn keys_of(&self, party: &Party) -> Vec<&VerifierKey> {
        let operators = self.operator.iter().map(|line| &line.key);
        let keys =
            operators.chain(self.agent.iter().map(|line| &line.key)).chain(&self.coordinator);
        keys.filter(|key| self.party_of(key.name()).as_ref() == Some(party)).collect()
    }

    /// Makes each failure domain a party.
    pub fn set_parties(&mut self) {
        self.set_valid(Scope::All, PARTIES_RULE, ON);
    }

    /// Records that `party` owns coordinator `id`.
    pub fn set_party_of_coordinator(&mut self, id: u64, party: &Party) {
        self.set_valid(Scope::All, &format!("{COORDINATOR_PREFIX}{id}"), party.as_str());
    }

    /// Pins the TLS authority of `party`. Fails if the party's name has more than 53 bytes.
    pub fn set_authority(&mut self, party: &Party, digest: Digest) -> Result<(), IdError> {
        self.set_value(Scope::All, &format!("{AUTHORITY_PREFIX}{party}"), &digest.to_string())
    }

    /// Limits an operator's key to votes. Fails if the operator's id has more than 56 bytes.
    pub fn set_only_votes(&mut self, operator: &OperatorLine) -> Result<(), IdError> {
        self.set_value(Scope::All, &rights_rule(operator), VOTE_ONLY)
    }

    /// Removes the lines about parties and rights whose subject is no longer in the charter.
    pub fn drop_unused_party_rules(&mut self) {
        let coordinators = self.node_ids().map(|id| format!("{COORDINATOR_PREFIX}{id}"));
        let parties = self.parties().into_iter().map(|party| format!("{AUTHORITY_PREFIX}{party}"));
        let used: Vec<String> =
            coordinators.chain(parties).chain(self.operator.iter().map(rights_rule)).collect();
        self.rule.retain(|line| {
            let rule = line.rule.as_str();
            let prefixes = [COORDINATOR_PREFIX, AUTHORITY_PREFIX, RIGHTS_PREFIX];
            !prefixes.iter().any(|prefix| rule.starts_with(prefix))
                || used.iter().any(|name| name == rule)
        });
    }
}

pub(super) fn rights_rule(operator: &OperatorLine) -> String {
    let name = operator.key.name().as_str();
    format!("{RIGHTS_PREFIX}{}", name.rsplit('/').next().unwrap_or(name))
}

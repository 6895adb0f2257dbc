//! Claims: the right to start a decision (*no-double-execution*).
//!
//! An agent records its journal's instance and sequence here before it starts an action. A restored
//! disk has a lower sequence, a cloned one claims twice, and a new journal has another instance.
//! All are rejected until an operator enrols the agent again. A disk copied between claim and start
//! has the same sequence, but its process has another nonce. If another process holds the claim,
//! the outcome is unknown, and the agent only probes. A claim on any number of a re-issued action
//! is a claim on the action.

use std::collections::BTreeMap;

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::agent_statement::Claim;
use quorate_attest::charter::Charter;
use quorate_attest::id::{ClusterId, JournalInstance, KeyName, Nonce};
use quorate_attest::number::{DecisionNumber, Sequence};
use quorate_attest::shared::Shared;

use crate::message::outcome::Novelty;
use crate::message::rejection::Rejection;

/// The recorded state of an agent's journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Journal {
    /// Its instance.
    pub instance: JournalInstance,
    /// The highest sequence of its claims, if it has made one.
    pub sequence: Option<Sequence>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RecordedClaim {
    /// The journal sequence under which it is held.
    pub sequence: Sequence,
    /// Whether only the requesting process holds it.
    pub by_asking: bool,
    /// The process that holds it.
    pub by: Nonce,
    /// Whether it was recorded just now.
    pub novelty: Novelty,
}

/// The holder of a claim. Equal only for the same request from the same process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Claimant {
    pub instance: JournalInstance,
    sequence: Sequence,
    pub nonce: Nonce,
}

impl Claimant {
    fn of(claim: &Claim) -> Self {
        let Claim { instance, sequence, nonce, .. } = *claim;
        Self { instance, sequence, nonce }
    }
}

type ClaimKey = (ClusterId, DecisionNumber, KeyName);

/// All claims of unresolved decisions, and every agent's journal.
///
/// Invariant: a claim's instance is its agent's, and its sequence is not above the recorded one.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Claims {
    #[borsh(deserialize_with = "crate::encoding::read_shared_map")]
    held: Shared<BTreeMap<ClaimKey, Claimant>>,
    #[borsh(deserialize_with = "crate::encoding::read_shared_map")]
    journals: Shared<BTreeMap<KeyName, Journal>>,
}

impl Claims {
    /// Records a claim, or returns the same journal's existing one.
    ///
    /// The holder may repeat its request and gets the same answer, since it cannot have started
    /// without one. Another process with that journal, or a copy of it, cannot know whether the
    /// first one started (*no-double-execution*).
    pub(crate) fn take(&mut self, claim: &Claim) -> Result<RecordedClaim, Rejection> {
        let journal = self.journals.get(&claim.agent).copied();
        if let Some(journal) = journal
            && journal.instance != claim.instance
        {
            return Err(rolled_back(claim, journal));
        }
        let claimant = Claimant::of(claim);
        let key = (claim.cluster.clone(), claim.number, claim.agent.clone());
        let recorded = journal.and_then(|journal| journal.sequence);
        if let (Some(held), Some(journal)) = (self.held.get(&key), journal) {
            // The journal may have grown since; it may not have shrunk. A claim of an earlier
            // journal stays: the new one has no entry for it, so its outcome is unknown.
            let by_asking = *held == claimant;
            let is_older = held.instance == claim.instance && claim.sequence < held.sequence;
            if !by_asking && is_older {
                return Err(rolled_back(claim, journal));
            }
            let Claimant { sequence, nonce: by, .. } = *held;
            return Ok(RecordedClaim { sequence, by_asking, by, novelty: Novelty::Repeated });
        }
        if let (Some(recorded), Some(journal)) = (recorded, journal)
            && claim.sequence <= recorded
        {
            return Err(rolled_back(claim, journal));
        }
        self.held.insert(key, claimant);
        self.journals.insert(
            claim.agent.clone(),
            Journal { instance: claim.instance, sequence: Some(claim.sequence) },
        );
        let Claim { sequence, nonce: by, .. } = *claim;
        Ok(RecordedClaim { sequence, by_asking: true, by, novelty: Novelty::New })
    }

    /// Returns whether this claim is recorded for the same process.
    pub(crate) fn is_of(&self, claim: &Claim) -> bool {
        let key = (claim.cluster.clone(), claim.number, claim.agent.clone());
        self.held.get(&key) == Some(&Claimant::of(claim))
    }

    /// Returns whether the agent holds a claim on this number.
    pub(crate) fn has(&self, claim: &Claim) -> bool {
        self.held.contains_key(&(claim.cluster.clone(), claim.number, claim.agent.clone()))
    }

    /// Returns the process that holds `number` of the same cluster for the agent of `claim`.
    pub(crate) fn holder(&self, claim: &Claim, number: DecisionNumber) -> Option<Claimant> {
        self.held.get(&(claim.cluster.clone(), number, claim.agent.clone())).copied()
    }

    /// Records an agent's new journal. The old journal's claims remain.
    pub(crate) fn enrol(&mut self, agent: &KeyName, instance: JournalInstance) {
        let known = self.journals.get(agent);
        if known.is_none_or(|journal| journal.instance != instance) {
            self.journals.insert(agent.clone(), Journal { instance, sequence: None });
        }
    }

    /// Drops the claims of decisions that hold no slot. The journals' sequences remain.
    pub(crate) fn retain_held(&mut self, holds: impl Fn(&ClusterId, DecisionNumber) -> bool) {
        self.held.keep(|(cluster, number, _), _| holds(cluster, *number));
    }

    /// Drops the journals of agents that left the charter and hold no claim. An agent that returns
    /// before its decision has ended may have started it.
    pub(crate) fn retain(&mut self, charter: &Charter) {
        let held = &self.held;
        self.journals.keep(|agent, _| {
            charter.agent(agent).is_some() || held.keys().any(|(_, _, holder)| holder == agent)
        });
    }

    /// Returns whether any agent holds a claim on a decision.
    #[must_use]
    pub fn is_claimed(&self, cluster: &ClusterId, number: DecisionNumber) -> bool {
        self.holders(cluster, number).next().is_some()
    }

    /// Returns the agents that hold a claim on a decision, with their sequences.
    pub fn holders<'a>(
        &'a self,
        cluster: &'a ClusterId,
        number: DecisionNumber,
    ) -> impl Iterator<Item = (&'a KeyName, Sequence)> {
        self.held
            .iter()
            .filter(move |((of, held, _), _)| of == cluster && *held == number)
            .map(|((_, _, agent), claimant)| (agent, claimant.sequence))
    }

    /// Returns the recorded state of an agent's journal.
    #[must_use]
    pub fn journal(&self, agent: &KeyName) -> Option<Journal> {
        self.journals.get(agent).copied()
    }

    /// Returns whether the invariant holds.
    pub(crate) fn is_consistent(&self) -> bool {
        self.held.keys().all(|(_, _, agent)| self.journals.contains_key(agent))
    }
}

fn rolled_back(claim: &Claim, journal: Journal) -> Rejection {
    Rejection::JournalRolledBack {
        agent: claim.agent.clone(),
        held: journal.instance,
        instance: claim.instance,
        recorded: journal.sequence.unwrap_or(Sequence::MIN),
        have: claim.sequence,
    }
}

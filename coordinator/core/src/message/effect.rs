//! Side effects of an entry: leaves for the decision log, and alarms for operators.
//!
//! The state machine performs none itself. The store persists the leaves with the applied entry,
//! and notifies watchers afterwards.

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::id::{ClusterId, IncidentId, KeyName, ProposalId, Word};
use quorate_attest::ladder::Severity;
use quorate_attest::number::{DecisionNumber, FencingToken, LeafIndex};

/// An effect that the caller must perform, in the listed order.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Effect {
    /// Append `bytes` to the decision log at `index`, in the same transaction as the entry.
    Leaf {
        /// The leaf's index, which follows the last one without a gap.
        index: LeafIndex,
        /// The exact bytes of the leaf.
        bytes: Vec<u8>,
    },
    /// Notify operators.
    Raise(Alarm),
}

/// An event that needs an operator's attention. Every replica raises it once.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize, derive_more::Display)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub enum Alarm {
    /// A decision holds its slot past its time and `awaited` have not reported.
    #[display("stuck {cluster} {token}: awaits{}", listed(awaited))]
    Stuck {
        /// The guarded cluster whose slot is held.
        cluster: ClusterId,
        /// The decision that holds it.
        token: FencingToken,
        /// The executors whose terminal report is missing.
        awaited: Vec<KeyName>,
    },
    /// A key signed two conflicting statements. The evidence is in the log.
    #[display("equivocation of {key}, evidence at leaf {evidence}")]
    Equivocation { key: KeyName, evidence: LeafIndex },
    /// A target has used up its attempts and is blocked until an operator resets it.
    #[display("breaker open: {cluster} {target}")]
    BreakerOpen { cluster: ClusterId, target: Word },
    /// A playbook's attempts have failed, and the incident is escalated to operators. Raised once
    /// per incident.
    #[display("escalated: {cluster} {incident} {severity}")]
    Escalated { cluster: ClusterId, incident: IncidentId, severity: Severity },
    /// A playbook's attempt succeeded but names no execution record, so the incident stays open
    /// until an operator closes it. Raised once per incident.
    #[display("unverified: {cluster} {incident} since decision {number}")]
    Unverified {
        cluster: ClusterId,
        incident: IncidentId,
        /// The first decision without a record.
        number: DecisionNumber,
    },
    /// An executor cannot determine the result. The slot stays taken.
    #[display("inconclusive {cluster} {token}, says {agent}")]
    Inconclusive {
        cluster: ClusterId,
        token: FencingToken,
        /// The executor.
        agent: KeyName,
    },
    #[display("harmful {cluster} {token}")]
    Harmful { cluster: ClusterId, token: FencingToken },
    /// Enough coordinators refused to certify a decision; it is void and its slot is free.
    #[display("decision refused: {cluster} {token}")]
    DecisionRefused {
        /// The guarded cluster.
        cluster: ClusterId,
        /// The decision that was never certified.
        token: FencingToken,
        proposal: ProposalId,
    },
    /// An agent's journal was rolled back or replaced since its last claim.
    #[display("journal rolled back: {agent}")]
    JournalRolledBack { agent: KeyName },
}

/// Returns the names, each after a space.
fn listed(names: &[KeyName]) -> String {
    names.iter().map(|name| format!(" {name}")).collect()
}

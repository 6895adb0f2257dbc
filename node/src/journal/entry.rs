//! A journal entry: this agent's state for one decision that it must execute.

use std::collections::BTreeSet;

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::history::Orders;
use quorate_attest::id::{ClusterId, Nonce, ProposalId};
use quorate_attest::log_time::LogTime;
use quorate_attest::merkle::Hash;
use quorate_attest::number::{Epoch, FencingToken, Sequence};
use thiserror::Error;

use crate::action::Prepared;

/// The progress of a decision on this agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, BorshSerialize, BorshDeserialize)]
pub enum Phase {
    /// Its certificate was verified and its token is the highest. Nothing was touched.
    Accepted,
    /// The effect may have happened from here on: written before it, so a crash is never mistaken
    /// for "nothing happened".
    Started,
    /// A crash, a hang or an answer that cannot be read: only a probe can tell. Never repeated.
    Unknown,
    /// The outcome is known and the signed terminal report is in the entry.
    Done,
    /// Operators abandoned it. Its process group is dead and it is never resumed.
    Abandoned,
}

impl Phase {
    /// Whether the effect may be under way or half done: single-effect allows one such entry.
    #[must_use]
    pub(crate) const fn is_under_way(self) -> bool {
        match self {
            Self::Started | Self::Unknown => true,
            Self::Accepted | Self::Done | Self::Abandoned => false,
        }
    }

    /// Returns whether nothing can follow.
    #[must_use]
    pub(crate) const fn is_final(self) -> bool {
        match self {
            Self::Done | Self::Abandoned => true,
            Self::Accepted | Self::Started | Self::Unknown => false,
        }
    }

    /// Whether `next` may follow. Never backwards: no path leads from `Started` to `Accepted`, and
    /// none leaves a final phase (*no-double-execution*).
    #[must_use]
    pub(crate) const fn may_become(self, next: Self) -> bool {
        match (self, next) {
            (Self::Accepted, _)
            | (Self::Started, Self::Unknown | Self::Done | Self::Abandoned)
            | (Self::Unknown, Self::Unknown | Self::Done | Self::Abandoned)
            | (Self::Done, Self::Done)
            | (Self::Abandoned, Self::Abandoned) => true,
            (Self::Started, Self::Accepted | Self::Started)
            | (Self::Unknown, Self::Accepted | Self::Started)
            | (Self::Done, Self::Accepted | Self::Started | Self::Unknown | Self::Abandoned)
            | (Self::Abandoned, Self::Accepted | Self::Started | Self::Unknown | Self::Done) => {
                false
            }
        }
    }
}

/// Whether the coordinators have acknowledged the newest report of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Delivery {
    /// It is sent again until they have.
    Pending,
    /// They have.
    Acknowledged,
}

/// A signed report, as it was and will be sent.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct SentReport {
    /// The signed note, exact bytes.
    pub note: Vec<u8>,
    /// Whether it has arrived.
    pub delivery: Delivery,
}

/// The journal's state for one decision.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
#[allow(missing_docs, reason = "the names describe the fields")]
pub struct Entry {
    pub cluster: ClusterId,
    pub token: FencingToken,
    pub epoch: Epoch,
    /// The proposal: the idempotency key, equal across re-issues.
    pub proposal: ProposalId,
    /// The hash of its leaf: the same token with another leaf is a fork.
    pub leaf: Hash,
    /// The decision whose action this one continues.
    pub continues: Option<FencingToken>,
    /// When the proposal's id may be forgotten: expiry and skew.
    pub forget_after: LogTime,
    pub phase: Phase,
    /// Its claim, written before each attempt.
    pub claim: Option<Claiming>,
    /// Plan and witness: before `Started` those of the first attempt to claim, then its own.
    pub prepared: Option<Prepared>,
    pub started: Option<LogTime>,
    /// The newest signed report.
    pub report: Option<SentReport>,
    /// Whether `phase` and `report` refer to the action or to its rollback.
    pub orders: Orders,
}

/// The sequence and the processes with which a decision was claimed.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Claiming {
    /// The journal's sequence at the first attempt. It never changes.
    pub sequence: Sequence,
    /// The nonces of the processes that claimed with this journal since its witness was taken. The
    /// witness is valid for the first claimant only if that is one of them. Being listed never
    /// permits a start, because a copy of this disk has the same list (*no-double-execution*).
    pub by: BTreeSet<Nonce>,
}

/// A step that the journal refuses. Nothing was written.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[allow(missing_docs, reason = "the names describe the variants and fields")]
pub enum StepRefused {
    #[error("the journal has no decision {token} of {cluster}")]
    NoEntry { cluster: ClusterId, token: FencingToken },
    /// The phase does not allow it.
    #[error("decision {token} of {cluster} is {from:?} and cannot become {to:?}")]
    Backwards {
        cluster: ClusterId,
        token: FencingToken,
        /// The present phase.
        from: Phase,
        /// The phase that was asked for.
        to: Phase,
    },
    /// Another action of this cluster is between `Started` and its end (*single-effect*).
    #[error("decision {other} of {cluster} is under way; {token} cannot start")]
    OtherUnderWay {
        cluster: ClusterId,
        /// The token that wants to start.
        token: FencingToken,
        /// The one under way.
        other: FencingToken,
    },
    /// It would start without a claim.
    #[error("decision {token} of {cluster} was never claimed; it cannot start")]
    NotClaimed { cluster: ClusterId, token: FencingToken },
    /// Another terminal or harmful report was signed for this decision (*sign-once*).
    #[error("another report of decision {token} of {cluster} was signed before:\n{before}")]
    OtherReport {
        cluster: ClusterId,
        token: FencingToken,
        /// The text of the one signed before.
        before: String,
    },
    /// Only a decision started by this agent process may start its member alone.
    #[error("decision {token} of {cluster} is {phase:?}: it does not permit starting alone")]
    NotUnderWay { cluster: ClusterId, token: FencingToken, phase: Phase },
    /// Its permission to start alone was taken before (*one-survivor*).
    #[error("the permission of decision {token} of {cluster} to start alone was taken before")]
    Consumed { cluster: ClusterId, token: FencingToken },
    /// The sequence is exhausted, which cannot happen in normal operation.
    #[error("the journal's sequence numbers are exhausted")]
    SequenceUsedUp,
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: [Phase; 5] =
        [Phase::Accepted, Phase::Started, Phase::Unknown, Phase::Done, Phase::Abandoned];

    #[test]
    fn only_an_accepted_entry_can_become_started() {
        for from in ALL {
            assert_eq!(from.may_become(Phase::Started), from == Phase::Accepted, "{from:?}");
        }
    }

    #[test]
    fn a_final_phase_has_no_transition() {
        for from in ALL.into_iter().filter(|phase| phase.is_final()) {
            for to in ALL {
                assert_eq!(from.may_become(to), from == to, "{from:?} {to:?}");
            }
        }
    }

    #[test]
    fn started_and_unknown_end_only_by_an_outcome_or_an_abandon() {
        for from in [Phase::Started, Phase::Unknown] {
            let ends: Vec<_> = ALL.into_iter().filter(|to| from.may_become(*to)).collect();
            assert_eq!(ends, [Phase::Unknown, Phase::Done, Phase::Abandoned]);
        }
    }
}

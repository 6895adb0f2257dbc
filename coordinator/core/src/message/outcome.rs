//! The results of applying a command.
//!
//! An [`Outcome`] or a [`Rejection`](crate::Rejection) is the same on every replica. A disk error
//! is neither: it is a fault that stops the replica.

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::id::{KeyName, Nonce, ProposalId};
use quorate_attest::log_time::LogTime;
use quorate_attest::number::{DecisionNumber, Epoch, FencingToken, LeafIndex, Sequence};
use quorate_attest::quorum::Tally;
use quorate_attest::shared::Shared;
use quorate_attest::words;

use crate::message::command::MachineVersion;
use crate::message::effect::Effect;
use crate::message::rejection::Rejection;

/// The result and effects of one entry.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Applied {
    /// The answer to the client.
    pub outcome: Result<Outcome, Rejection>,
    /// The effects to perform, in order. A rejection can have some: equivocation leaves evidence,
    /// and advancing time can end other proposals.
    pub effects: Vec<Effect>,
}

impl Applied {
    /// Returns whether the command changes anything but the time, and so needs a Raft entry.
    #[must_use]
    pub fn is_worth_an_entry(&self) -> bool {
        self.leaves().next().is_some()
            || self.outcome.as_ref().is_ok_and(|outcome| !outcome.is_repeat())
    }

    /// Returns the leaves that were appended, in order.
    pub fn leaves(&self) -> impl Iterator<Item = (LeafIndex, &[u8])> {
        self.effects.iter().filter_map(|effect| match effect {
            Effect::Leaf { index, bytes } => Some((*index, bytes.as_slice())),
            Effect::Raise(_) => None,
        })
    }
}

/// Whether an entry was new or a repetition.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize, derive_more::Display,
)]
pub enum Novelty {
    /// It was recorded.
    #[display("")]
    New,
    /// It was recorded before; nothing changed.
    #[display(" again")]
    Repeated,
}

/// The answer to a command that was accepted.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub enum Outcome {
    /// The log has begun, or a charter is in force.
    Chartered {
        /// The epoch now in force.
        epoch: Epoch,
        index: LeafIndex,
    },
    Opened {
        /// Its id. If automation repeats an open proposal, this is the *first* one's id.
        proposal: ProposalId,
        /// Whether it was opened by this entry.
        novelty: Novelty,
        standing: ProposalStatus,
    },
    Voted {
        proposal: ProposalId,
        novelty: Novelty,
        standing: ProposalStatus,
    },
    Ended {
        proposal: ProposalId,
        ending: Ending,
        index: LeafIndex,
    },
    Observed {
        /// Whether it was newer than the recorded one.
        novelty: Novelty,
    },
    /// The right to start is recorded.
    Claimed {
        token: FencingToken,
        /// The journal sequence under which it is held.
        sequence: Sequence,
        /// Whether the requesting process may start, because no other can have under any number of
        /// this action. Otherwise the agent must only probe: another process, perhaps an earlier
        /// one with the same journal, may have started.
        fresh: bool,
        /// The process that claimed the action first. No other can have started it.
        by: Nonce,
        /// Whether this entry recorded it.
        novelty: Novelty,
    },
    Reported {
        token: FencingToken,
        novelty: Novelty,
        /// Its leaf, for terminal and `harmful` reports.
        index: Option<LeafIndex>,
        slot: SlotChange,
    },
    /// An operator statement became a leaf.
    Recorded {
        index: LeafIndex,
        novelty: Novelty,
    },
    /// Refusals are recorded. With enough of them the decision is void.
    Refused {
        /// Distinct coordinators so far.
        have: u64,
        /// The number needed.
        need: u64,
        /// The void leaf, once there is one.
        index: Option<LeafIndex>,
        novelty: Novelty,
    },
    /// A decision was re-issued under a higher token.
    Continued {
        token: FencingToken,
        index: LeafIndex,
    },
    /// The version in force, after a coordinator's statement.
    Supported {
        /// The version in force now.
        version: MachineVersion,
        novelty: Novelty,
    },
    Ticked,
}

impl Outcome {
    /// Returns whether the command was a repetition that changed nothing.
    #[must_use]
    pub fn is_repeat(&self) -> bool {
        match self {
            Self::Opened { novelty, .. }
            | Self::Voted { novelty, .. }
            | Self::Observed { novelty }
            | Self::Claimed { novelty, .. }
            | Self::Reported { novelty, .. }
            | Self::Recorded { novelty, .. }
            | Self::Refused { novelty, .. }
            | Self::Supported { novelty, .. } => *novelty == Novelty::Repeated,
            Self::Chartered { .. } | Self::Ended { .. } | Self::Continued { .. } | Self::Ticked => {
                false
            }
        }
    }
}

/// The effect of a report on its cluster's slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum SlotChange {
    /// Other executors, or a later report, are still awaited.
    Held,
    /// Every executor has finished, and the slot is free.
    Freed,
    /// A continuation that orders the planned rollback was issued.
    RollbackOrdered,
}

words! {
    /// The way in which a proposal ended.
    #[derive(PartialOrd, Ord, BorshSerialize, BorshDeserialize)]
    pub enum Ending {
        /// It became a decision.
        Decided => "decided",
        /// Enough validators rejected it.
        Rejected => "rejected",
        /// An operator vetoed it.
        Vetoed => "vetoed",
        /// Its proposer withdrew it.
        Withdrawn => "withdrawn",
        /// It expired.
        Expired => "expired",
        /// It was no longer needed.
        Superseded => "superseded",
        /// The charter changed.
        Epoch => "epoch",
    }
}

/// The status of an open proposal: its tally and its blockers.
///
/// Clones share the lists of names, because every answer is also cached.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct ProposalStatus {
    /// The approvals counted and needed.
    pub tally: Tally,
    /// The keys whose approval counts.
    pub approved_by: Shared<Vec<KeyName>>,
    /// The keys whose rejection counts.
    pub rejected_by: Shared<Vec<KeyName>>,
    /// The keys that may still vote.
    pub may_vote: Shared<Vec<KeyName>>,
    /// The time of approval.
    pub approved: Option<LogTime>,
    /// The blockers: named rules first, then the slot, budgets and cooldowns. Before approval,
    /// those that would apply if it were approved now.
    pub waiting_for: Vec<Rejection>,
    /// The remainder of its budgets.
    pub budget: Vec<BudgetLeft>,
    /// The decision, if there is one already.
    pub decision: Option<DecisionNumber>,
}

/// The remainder of one budget key.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct BudgetLeft {
    /// The key.
    pub key: crate::message::budget_key::BudgetKey,
    /// Units that could be taken now.
    pub left: u64,
    /// The burst.
    pub burst: u64,
    /// One unit comes back per this many milliseconds.
    pub period_ms: u64,
}

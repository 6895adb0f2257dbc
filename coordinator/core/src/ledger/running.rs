//! The decision that holds a cluster's slot, with its proposal and votes.
//!
//! [`Slot`](quorate_attest::history::Slot) tracks the awaited executors. This module keeps what is
//! needed to re-issue the action and to account for its result.

use std::collections::BTreeSet;

use borsh::io::{Error, ErrorKind, Read, Result as IoResult, Write};
use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::agent_statement::Report;
use quorate_attest::history::Orders;
use quorate_attest::id::ProposalId;
use quorate_attest::leaf::{Decision, Leaf};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::number::{DecisionNumber, FencingToken};
use quorate_attest::proposal::Proposal;

use crate::ledger::retry::AttemptEnd;

/// The chain of decisions that holds a slot: one action, under one or more tokens.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Running {
    #[borsh(serialize_with = "write_decision", deserialize_with = "read_decision")]
    head: Decision,
    since: LogTime,
    chain: BTreeSet<DecisionNumber>,
    /// The first number of the chain that orders the rollback.
    rolls_back_from: Option<DecisionNumber>,
    went_well: bool,
    /// Executors that have reported no effect at all.
    without_effect: u64,
}

impl Running {
    /// Moves every recorded time `by` into the past.
    pub(super) fn set_back(&mut self, by: Span) {
        let Decision { time, approved, not_before, expires, .. } = &mut self.head;
        for time in [time, approved, not_before, expires, &mut self.since] {
            *time = time.saturating_sub(by);
        }
    }

    pub(super) fn begin(decision: &Decision) -> Self {
        Self {
            head: decision.clone(),
            since: decision.time,
            chain: BTreeSet::from([decision.number]),
            rolls_back_from: None,
            went_well: true,
            without_effect: 0,
        }
    }

    /// Extends the chain by a re-issue or a rollback.
    pub(super) fn go_on(&mut self, decision: &Decision, orders: Orders) {
        self.head = decision.clone();
        self.chain.insert(decision.number);
        if orders == Orders::Rollback {
            self.rolls_back_from.get_or_insert(decision.number);
        }
    }

    /// Records a report that became a leaf. Anything but a success fails the attempt.
    pub(super) fn note(&mut self, report: &Report) {
        self.without_effect = self.without_effect.saturating_add(report.is_untouched().into());
        self.went_well &= report.is_success();
    }

    /// Returns whether every executor left the target untouched. False after a re-issue, because
    /// the action may have started under an earlier number.
    pub(super) fn did_nothing(&self) -> bool {
        self.head.continues.is_none()
            && self.without_effect == self.proposal().executor.len() as u64
    }

    pub(super) fn end(&self) -> AttemptEnd {
        if self.went_well { AttemptEnd::Well } else { AttemptEnd::Badly }
    }

    /// Returns the newest decision of the chain.
    #[must_use]
    pub fn head(&self) -> &Decision {
        &self.head
    }

    /// Returns the proposal.
    #[must_use]
    pub fn proposal(&self) -> &Proposal {
        &self.head.proposal
    }

    /// Returns the proposal's id, which is the idempotency key under every token of the chain.
    #[must_use]
    pub fn proposal_id(&self) -> ProposalId {
        self.head.proposal.id()
    }

    /// Returns the newest number.
    #[must_use]
    pub fn newest(&self) -> DecisionNumber {
        self.head.number
    }

    /// Returns the newest token.
    #[must_use]
    pub fn token(&self) -> FencingToken {
        self.head.token()
    }

    /// Returns the end of the start window.
    #[must_use]
    pub fn expires(&self) -> LogTime {
        self.head.expires
    }

    /// Returns when the slot was taken.
    #[must_use]
    pub fn since(&self) -> LogTime {
        self.since
    }

    /// Returns the numbers the same action had before the newest one.
    pub(crate) fn earlier(&self) -> impl Iterator<Item = DecisionNumber> {
        self.chain.iter().copied().filter(|number| *number != self.head.number)
    }

    /// Returns what a number of this chain orders. All numbers after a rollback order the rollback.
    pub(crate) fn orders(&self, number: DecisionNumber) -> Orders {
        match self.rolls_back_from {
            Some(first) if first <= number => Orders::Rollback,
            Some(_) | None => Orders::Action,
        }
    }

    /// Returns whether a number belongs to this chain.
    #[must_use]
    pub fn has(&self, number: DecisionNumber) -> bool {
        self.chain.contains(&number)
    }
}

fn write_decision<W: Write>(decision: &Decision, writer: &mut W) -> IoResult<()> {
    Leaf::Decision(decision.clone()).serialize(writer)
}

fn read_decision<R: Read>(reader: &mut R) -> IoResult<Decision> {
    let Leaf::Decision(decision) = Leaf::deserialize_reader(reader)? else {
        let why = "the leaf that holds the slot is not a decision";
        return Err(Error::new(ErrorKind::InvalidData, why));
    };
    Ok(decision)
}

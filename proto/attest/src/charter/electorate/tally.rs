//! Counted votes.

use std::ops::Add;

use borsh::{BorshDeserialize, BorshSerialize};

/// The vote of one voice so far.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum VoteStatus {
    For,
    Open,
    Against,
}

/// The voices that approve, and those that have not voted.
#[derive(Clone, Copy, Default)]
pub(super) struct VoteCount {
    pub(super) approving: u32,
    pub(super) open: u32,
}

impl VoteCount {
    pub(super) fn of(votes: impl Iterator<Item = VoteStatus>) -> Self {
        let mut count = Self::default();
        votes.for_each(|vote| count.record(vote));
        count
    }

    pub(super) fn record(&mut self, vote: VoteStatus) {
        match vote {
            VoteStatus::For => self.approving += 1,
            VoteStatus::Open => self.open += 1,
            VoteStatus::Against => {}
        }
    }

    /// Returns the most approvals that these voices can still reach.
    pub(super) fn possible(self) -> u32 {
        self.approving + self.open
    }

    /// Returns a domain's vote, which needs more than half of its observers.
    pub(super) fn as_voice(self, members: usize) -> VoteStatus {
        let is_most = |some: u32| some as usize * 2 > members;
        if is_most(self.approving) {
            VoteStatus::For
        } else if is_most(self.possible()) {
            VoteStatus::Open
        } else {
            VoteStatus::Against
        }
    }
}

impl Add for VoteCount {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { approving: self.approving + other.approving, open: self.open + other.open }
    }
}

/// The status of a tally.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum TallyResult {
    /// More votes can decide it.
    Pending,
    /// Enough approvals, operators among them.
    Won,
    /// The remaining votes cannot win it.
    Lost,
}

/// The votes on one proposal, counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Tally {
    /// Pending, won or lost.
    pub result: TallyResult,
    /// Voices that approve.
    pub have: u32,
    /// Approvals needed.
    pub need: u32,
    /// n: the number of voices that the fraction applies to.
    pub voices: u32,
    /// Operators that approve.
    pub operators_have: u32,
    /// Operators needed among the approvals.
    pub operators_need: u32,
}

impl Tally {
    /// Returns whether enough approve.
    pub fn is_won(&self) -> bool {
        self.result == TallyResult::Won
    }

    /// Returns whether it can no longer be won.
    pub fn is_lost(&self) -> bool {
        self.result == TallyResult::Lost
    }
}

//! Two models of organisations that do not trust each other, of which f use all their keys freely.
//!
//! [`Abuse`] shows what they cannot bring about, and [`Obstruction`] what they cannot prevent. Honest
//! parties are interchangeable, so both models only count them.

mod abuse;
mod obstruction;

pub use abuse::{ALLOWED, Abuse, FOUNDED, SINGLE};
pub use obstruction::{BOUNDED, Obstruction, UNBLOCKED};

/// A rule that can be taken away, to see that the models need it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Guard {
    /// A party has one vote, however many keys it has.
    OneVote,
    /// Decisions and amendments need ⌊(n + f) / 2⌋ + 1 parties, and not just a majority.
    Quorum,
    /// A host checks its owner's settings before it acts.
    HostConsent,
    /// A host knows its operators from its own settings, and not from the newest charter.
    LocalOperators,
    /// A veto needs f + 1 parties.
    SharedVeto,
    /// A pause needs f + 1 parties.
    SharedPause,
    /// An override, which discards the votes so far, needs f + 1 parties.
    SharedOverride,
    /// An expelled party's pause ends.
    ExpulsionEndsPause,
    /// A withdrawal does not bar automation from proposing the same.
    WithdrawalBarsNothing,
    /// A party opens its own proposal, even if another party has opened the same.
    OwnProposal,
    /// An agent approves each proposal on an offence, until one of them is decided.
    VoteOnEach,
    /// A ban that is too short to matter does not use up its evidence.
    ShortBanSpendsNothing,
    /// No party can use up the others' share of the open proposals.
    ShareOfProposals,
    /// Only Byzantine parties leave. The product assumes this: f shrinks with n.
    HonestPartiesStay,
}

/// The most Byzantine parties, which seven parties tolerate.
const BYZANTINE_MAX: usize = 2;

/// The parameters of both models.
#[derive(Debug, Clone, Copy)]
pub struct Parties {
    /// The number of parties, from 4 to 7.
    pub count: u8,
    /// The rule that is missing, if any.
    pub without: Option<Guard>,
}

impl Parties {
    fn has(self, guard: Guard) -> bool {
        self.without != Some(guard)
    }

    fn byzantine(self) -> u8 {
        faults(self.count)
    }

    fn honest(self) -> u8 {
        self.count - self.byzantine()
    }

    /// Returns the votes that decide among `parties`.
    fn quorum(self, parties: u8) -> u8 {
        let overlap = if self.has(Guard::Quorum) { faults(parties) } else { 0 };
        (parties + overlap) / 2 + 1
    }
}

const fn faults(parties: u8) -> u8 {
    (parties - 1) / 3
}

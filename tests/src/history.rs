//! The responses that clients received.
//!
//! `unknown` never counts as failed, because the log may settle it either way. Only acknowledged writes must be found
//! again (*acknowledged-never-lost*).

use std::fmt;

use quorate_attest::id::{KeyName, ProposalId};
use quorate_attest::vote::VoteChoice;
use quorate_proto::client::CallError;

/// A request.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names and types say the rest")]
pub enum Act {
    /// To open a proposal.
    Open(ProposalId),
    /// To count a vote.
    Vote { proposal: ProposalId, voter: KeyName, verdict: VoteChoice },
    /// To end a proposal by a veto or a withdrawal.
    Veto(ProposalId),
    /// To see a proposal decided.
    Decide {
        proposal: ProposalId,
        /// The number read.
        number: u64,
        /// The index of its leaf.
        leaf: u64,
    },
    /// To see the outcome of a decision.
    Outcome {
        /// The number of the decision.
        number: u64,
    },
}

/// Its result, as the client saw it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answer {
    /// Acknowledged.
    Ok,
    /// Refused: it has not happened.
    Fail,
    /// It may have happened.
    Unknown,
}

/// Classifies a response.
pub fn answer_of<T>(answered: &Result<T, CallError>) -> Answer {
    match answered {
        Ok(_) => Answer::Ok,
        // Another status than ours may come after the write.
        Err(
            CallError::OutcomeUnknown { .. } | CallError::NotServed { .. } | CallError::Status(_),
        ) => Answer::Unknown,
        Err(CallError::Refused(_) | CallError::Unreachable { .. }) => Answer::Fail,
    }
}

/// All clients' requests, in the order of their responses.
#[derive(Debug, Default)]
pub struct History {
    entries: Vec<(Act, Answer)>,
    sent: Vec<Act>,
}

impl History {
    /// Notes a call before it is made: it can take effect although its caller never gets an answer.
    pub fn send(&mut self, act: Act) {
        self.sent.push(act);
    }

    /// Notes what a call answered.
    pub fn note<T>(&mut self, act: Act, answered: &Result<T, CallError>) {
        self.entries.push((act, answer_of(answered)));
    }

    /// Notes something that was read, which is an acknowledgement too.
    pub fn saw(&mut self, act: Act) {
        self.entries.push((act, Answer::Ok));
    }

    /// Records a write that a Byzantine coordinator acknowledged, which may or may not have happened.
    pub fn lied(&mut self, act: Act) {
        self.entries.push((act, Answer::Unknown));
    }

    /// Everything that was asked for, whether it was answered or is still in flight.
    pub fn asked(&self) -> impl Iterator<Item = &Act> {
        self.sent.iter().chain(self.entries.iter().map(|(act, _)| act))
    }

    /// Returns the acknowledged requests.
    pub fn acknowledged(&self) -> impl Iterator<Item = &Act> {
        self.entries.iter().filter(|(_, answer)| *answer == Answer::Ok).map(|(act, _)| act)
    }

    /// Counts the requests with this result.
    #[must_use]
    pub fn count(&self, answer: Answer) -> usize {
        self.entries.iter().filter(|(_, found)| *found == answer).count()
    }
}

impl fmt::Display for History {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let of = |answer| self.count(answer);
        write!(
            out,
            "{} ok, {} fail, {} unknown",
            of(Answer::Ok),
            of(Answer::Fail),
            of(Answer::Unknown)
        )
    }
}

//! Votes and vetoes.
//!
//! All who approve a proposal sign the same bytes, and those signatures are the decision's
//! authority. The text omits the decision number, which coordinators assign later.

use borsh::{BorshDeserialize, BorshSerialize};

use crate::id::{Origin, ProposalId, Sentence};
use crate::log_time::LogTime;
use crate::note::MAX_VOTE_LINES;
use crate::number::Epoch;
use crate::proposal::Proposal;
use crate::text::{Statement, TextError, TextReader, TextWriter, borsh_as_text, words};

words! {
    /// A validator's verdict on a proposal.
    #[derive(PartialOrd, Ord, Hash, BorshSerialize, BorshDeserialize)]
    #[allow(missing_docs, reason = "the words of the grammar")]
    pub enum VoteChoice {
        Approve => "approve",
        Reject => "reject",
    }
}

/// `quorate-vote/v1`, signed by validators.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are the lines of the grammar")]
pub struct Vote {
    pub origin: Origin,
    pub epoch: Epoch,
    pub proposal: ProposalId,
    pub verdict: VoteChoice,
    /// The proposal's expiry, repeated so that signers see it.
    pub expires: LogTime,
}

impl Vote {
    /// Returns the one text that a validator signs to say `verdict` of `proposal`.
    pub fn on(proposal: &Proposal, verdict: VoteChoice) -> Self {
        Self::on_known(proposal.id(), proposal, verdict)
    }

    /// Like [`Vote::on`], with the proposal's id already computed.
    pub fn on_known(id: ProposalId, proposal: &Proposal, verdict: VoteChoice) -> Self {
        Self {
            origin: proposal.origin.clone(),
            epoch: proposal.epoch,
            proposal: id,
            verdict,
            expires: proposal.expires,
        }
    }
}

impl Statement for Vote {
    const FIRST_LINE: &'static str = "quorate-vote/v1";
    const SIGNERS_MAX: usize = MAX_VOTE_LINES;

    fn write(&self, writer: &mut TextWriter) {
        writer
            .line("origin", &self.origin)
            .line("epoch", self.epoch)
            .line("proposal", self.proposal)
            .line("verdict", self.verdict)
            .line("expires", self.expires);
    }

    fn read(reader: &mut TextReader<'_>) -> Result<Self, TextError> {
        Ok(Self {
            origin: reader.value("origin")?,
            epoch: reader.value("epoch")?,
            proposal: reader.value("proposal")?,
            verdict: reader.value("verdict")?,
            expires: reader.value("expires")?,
        })
    }
}

borsh_as_text!(Vote);

/// `quorate-veto/v1`: by an operator it vetoes, by the proposer's key it withdraws.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are the lines of the grammar")]
pub struct Veto {
    pub origin: Origin,
    pub epoch: Epoch,
    pub proposal: ProposalId,
    pub reason: Sentence,
}

impl Veto {
    /// Returns the text that all parties sign to veto the same proposal. A void leaf holds one veto note,
    /// so vetoes with different reasons cannot be counted together.
    #[must_use]
    pub fn joint(&self) -> Self {
        Self { reason: Sentence::none(), ..self.clone() }
    }
}

impl Statement for Veto {
    const FIRST_LINE: &'static str = "quorate-veto/v1";
    const BYTES_MAX: usize = crate::text::WITH_REASON_BYTES_MAX;

    fn reason(&self) -> Option<&Sentence> {
        Some(&self.reason)
    }

    fn write(&self, writer: &mut TextWriter) {
        writer
            .line("origin", &self.origin)
            .line("epoch", self.epoch)
            .line("proposal", self.proposal)
            .line("reason", &self.reason);
    }

    fn read(reader: &mut TextReader<'_>) -> Result<Self, TextError> {
        Ok(Self {
            origin: reader.value("origin")?,
            epoch: reader.value("epoch")?,
            proposal: reader.value("proposal")?,
            reason: reader.reason()?,
        })
    }
}

borsh_as_text!(Veto);

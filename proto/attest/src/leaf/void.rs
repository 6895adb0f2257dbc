//! The void leaf: a proposal that ended without effect, with the votes counted so far.

use borsh::{BorshDeserialize, BorshSerialize};

use super::LeafError;
use super::block::Blocks;
use crate::id::{ClusterId, Origin, Sentence};
use crate::log_time::LogTime;
use crate::number::{DecisionNumber, Epoch};
use crate::proposal::Proposal;
use crate::signed::Signed;
use crate::text::{Statement, TextReader, TextWriter, words};
use crate::vote::{Veto, Vote, VoteChoice};

words! {
    /// The reason why a proposal ended.
    #[derive(PartialOrd, Ord, Hash, BorshSerialize, BorshDeserialize)]
    #[allow(missing_docs, reason = "a comment would only repeat the name")]
    pub enum VoidCause {
        /// The remaining votes could no longer approve it.
        Rejected => "rejected",
        Vetoed => "vetoed",
        Withdrawn => "withdrawn",
        Expired => "expired",
        /// It was no longer needed, or coordinators refused to cosign it because of a newer fact or
        /// clock skew.
        Superseded => "superseded",
        /// The charter changed.
        Epoch => "epoch",
    }
}

words! {
    /// The reason for cancelling a decision that no executor claimed (R17).
    pub enum CancelCause {
        /// An executor stopped reporting.
        ExecutorSilent => "executor-silent",
        /// The decision was automatic, and an operator's proposal needed the slot.
        OperatorsFirst => "operators-first",
        /// Its start window ended.
        Expired => "expired",
        /// Some hosts of a `run` have reported, and it is cancelled only for the rest (rules
        /// version 5).
        RestUnclaimed => "rest-unclaimed",
    }
}

impl CancelCause {
    /// Describes the cause and the next step.
    pub const fn explain(self) -> &'static str {
        match self {
            Self::ExecutorSilent => {
                "an executor was silent; start its agent or name another one with --executor, then \
                 propose the action again"
            }
            Self::OperatorsFirst => {
                "an operator's proposal needed the slot; automation proposes the action again if it \
                 is still needed"
            }
            Self::Expired => {
                "no executor claimed it within its start window; check the executors' logs, then \
                 propose the action again"
            }
            Self::RestUnclaimed => {
                "the hosts without a report never claimed it, and were left out; to run it there, \
                 start their agents and repeat `quorate run` with --host"
            }
        }
    }
}

/// `quorate-void/v1`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are the lines and blocks of the grammar")]
pub struct Void {
    pub origin: Origin,
    pub epoch: Epoch,
    pub time: LogTime,
    pub cluster: ClusterId,
    pub cause: VoidCause,
    /// `-`, or `refused <number>` for a decision that coordinators refused to cosign (R14), or
    /// `cancelled <number> <cause>` for one that no executor claimed (R17), or free text.
    pub detail: Sentence,
    pub proposal: Proposal,
    /// The approving votes, if there are any.
    pub approve: Option<Signed<Vote>>,
    /// The rejecting votes, if there are any.
    pub reject: Option<Signed<Vote>>,
    /// The veto or withdrawal, if there is one.
    pub veto: Option<Signed<Veto>>,
}

impl Void {
    /// The first line.
    pub const FIRST_LINE: &'static str = "quorate-void/v1";

    /// Returns the detail of a void that names a refused decision.
    pub fn refused_detail(number: DecisionNumber) -> Sentence {
        let detail = format!("refused {number}");
        Sentence::new(detail).unwrap_or_else(|_| Sentence::none())
    }

    /// Returns the refused decision that this void names.
    pub fn refused(&self) -> Option<DecisionNumber> {
        self.detail.as_str().strip_prefix("refused ").and_then(|number| number.parse().ok())
    }

    /// Builds the detail of a void that cancels a decision.
    pub fn cancelled_detail(number: DecisionNumber, cause: CancelCause) -> Sentence {
        Sentence::new(format!("cancelled {number} {cause}")).unwrap_or_else(|_| Sentence::none())
    }

    /// Returns the decision that this void cancels, and the cause.
    pub fn cancelled(&self) -> Option<(DecisionNumber, CancelCause)> {
        let (number, cause) = self.detail.as_str().strip_prefix("cancelled ")?.split_once(' ')?;
        let cancelled = (number.parse().ok()?, cause.parse().ok()?);
        (self.cause == VoidCause::Superseded).then_some(cancelled)
    }

    /// Returns whether it only frees the slot of a `run`, whose decision and reports stand.
    pub fn is_release(&self) -> bool {
        matches!(self.cancelled(), Some((_, CancelCause::RestUnclaimed)))
    }

    /// Returns the refused or cancelled decision that this void ends; `None` if it ends an open
    /// proposal.
    pub fn decision(&self) -> Option<DecisionNumber> {
        self.refused().or_else(|| self.cancelled().map(|(number, _)| number))
    }

    pub(super) fn parse(text: &str) -> Result<Self, LeafError> {
        let mut blocks = Blocks::split(text)?;
        let header = blocks.next("the header")?;
        let proposal = blocks.statement("the proposal")?;
        let (approve, reject) = Self::parse_votes(&mut blocks)?;
        let veto = match blocks.peek() {
            Some(_) => Some(blocks.signed("the veto note")?),
            None => None,
        };
        blocks.finish()?;
        let mut reader = TextReader::start(header, Self::FIRST_LINE)?;
        let void = Self {
            origin: reader.value("origin")?,
            epoch: reader.value("epoch")?,
            time: reader.value("time")?,
            cluster: reader.value("cluster")?,
            cause: reader.value("cause")?,
            detail: reader.value("detail")?,
            proposal,
            approve,
            reject,
            veto,
        };
        reader.finish()?;
        Ok(void)
    }

    /// Returns the approve note and the reject note, in this order, each at most once.
    #[allow(clippy::type_complexity, reason = "two notes, named by the caller")]
    fn parse_votes(
        blocks: &mut Blocks<'_>,
    ) -> Result<(Option<Signed<Vote>>, Option<Signed<Vote>>), LeafError> {
        let (mut approve, mut reject) = (None, None);
        while blocks.peek() == Some(Vote::FIRST_LINE) {
            let votes: Signed<Vote> = blocks.signed("a vote note")?;
            let place = match votes.statement.verdict {
                VoteChoice::Approve if approve.is_none() && reject.is_none() => &mut approve,
                VoteChoice::Reject if reject.is_none() => &mut reject,
                VoteChoice::Approve | VoteChoice::Reject => {
                    let found = format!("a second vote note: {}", votes.statement.verdict);
                    return Err(LeafError::ExtraBlock { found });
                }
            };
            *place = Some(votes);
        }
        Ok((approve, reject))
    }

    pub(super) fn to_text(&self) -> String {
        let mut writer = TextWriter::start(Self::FIRST_LINE);
        writer
            .line("origin", &self.origin)
            .line("epoch", self.epoch)
            .line("time", self.time)
            .line("cluster", &self.cluster)
            .line("cause", self.cause)
            .line("detail", &self.detail);
        let mut text = format!("{}\n{}", writer.finish(), self.proposal.text());
        let votes = [&self.approve, &self.reject].into_iter().flatten().map(Signed::note);
        for note in votes.chain(self.veto.iter().map(Signed::note)) {
            text.push('\n');
            text.push_str(&note.to_string());
        }
        text
    }
}

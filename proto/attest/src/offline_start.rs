//! Signed statements that allow a normal start without a fresh head: peer statements and the
//! operators' emergency permit (rules version 2).
//!
//! Both name one gate's nonce, so neither can be reused for a later start. This module checks texts
//! and signatures; the gate checks tombstones, holds and time.

use std::collections::BTreeSet;

use thiserror::Error;

use crate::charter::{AgentLine, Charter};
use crate::history::History;
use crate::id::{ClusterId, KeyName, MemberId, Nonce, Origin, ProposalId, Sentence};
use crate::log_time::{LogTime, Span};
use crate::mutant;
use crate::number::{DecisionNumber, Epoch, LeafIndex};
use crate::operator_statement::{Override, PERMIT_EXPIRES_MS, PERMIT_RULE};
pub use crate::operator_statement::{PERMIT_OPERATORS, is_permit};
use crate::proposal::Proposal;
use crate::signed::{LinesRefused, Signatures, Signed};
use crate::text::{Repeat, Statement, TextError, TextReader, TextWriter, or_word, zero_or};

/// The time for which a gate accepts statements, counted from drawing their nonce.
pub const STATEMENT_LIFETIME: Span = Span::from_secs(10);

/// The time for which a gate accepts a permit, counted from drawing its request.
pub const PERMIT_LIFETIME: Span = Span::from_secs(3_600);

/// The most ended declarations that a request names.
const ENDED_MAX: usize = 64;

/// The reason why a statement or a permit does not count.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum OfflineStartRefused {
    /// It names another log, cluster, member, agent or nonce.
    #[error("it was signed for another start")]
    OtherStart,
    /// The signer knows an amendment or a readmission that the gate does not know.
    #[error("its agent knows a charter amendment or a readmission that this host has not seen")]
    NewerRoster,
    /// The signer does not know its own member's readmission: it may be on the former host.
    #[error("its agent has not seen the readmission of its own member")]
    FormerHost,
    /// A signature is invalid, or by a key that may not sign it.
    #[error(transparent)]
    Lines(#[from] LinesRefused),
    /// Too few operators signed.
    #[error("{found} of {need} operators have signed it")]
    TooFewOperators {
        /// The number of operators who signed.
        found: u32,
        /// The number who must.
        need: u32,
    },
    /// Operators of too few parties signed.
    #[error("{found} of {need} parties have signed it")]
    TooFewParties {
        /// The number of parties that signed.
        found: u32,
        /// The parties' quorum.
        need: u32,
    },
}

/// `quorate-peer-statement/v1`: an agent's statement that it knows no tombstone for another member
/// and has no declaration pending. Never a leaf.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are the lines of the grammar")]
pub struct PeerStatement {
    pub origin: Origin,
    pub epoch: Epoch,
    pub cluster: ClusterId,
    /// The signer's [`History::roster_index`].
    pub roster: LeafIndex,
    pub agent: KeyName,
    /// The member that wants to start.
    pub member: MemberId,
    pub nonce: Nonce,
}

impl PeerStatement {
    /// Builds the statement of the agent `giver`, which has verified `history`.
    pub fn new(history: &History, giver: &AgentLine, member: MemberId, nonce: Nonce) -> Self {
        Self {
            origin: history.origin().clone(),
            epoch: history.epoch(),
            cluster: giver.cluster.clone(),
            roster: history.roster_index(&giver.cluster),
            agent: giver.key.name().clone(),
            member,
            nonce,
        }
    }

    /// Checks a statement of `giver` for the gate of `member`, which knows `history` and drew `nonce`.
    ///
    /// # Errors
    /// It is for another start, is not signed by `giver`, or names a roster that is newer than
    /// `history` or from before `giver` joined.
    pub fn verify(
        signed: &Signed<Self>,
        history: &History,
        giver: &AgentLine,
        member: &MemberId,
        nonce: Nonce,
    ) -> Result<(), OfflineStartRefused> {
        let (found, own) = (&signed.statement, Self::new(history, giver, member.clone(), nonce));
        if *found != (Self { epoch: found.epoch, roster: found.roster, ..own.clone() }) {
            return Err(OfflineStartRefused::OtherStart);
        }
        signed.verify_strict(Signatures::Verify, |line| {
            history.charter().agent_of_line(line).filter(|key| **key == giver.key)
        })?;
        // The newer roster may have a member that this gate did not ask.
        let is_newer = found.epoch > own.epoch || found.roster > own.roster;
        if is_newer && !mutant::is("statement-of-newer-roster") {
            return Err(OfflineStartRefused::NewerRoster);
        }
        let is_former = found.roster < history.joined_at(&found.agent);
        if is_former && !mutant::is("statement-of-former-host") {
            return Err(OfflineStartRefused::FormerHost);
        }
        Ok(())
    }
}

impl Statement for PeerStatement {
    const FIRST_LINE: &'static str = "quorate-peer-statement/v1";

    fn write(&self, writer: &mut TextWriter) {
        writer
            .line("origin", &self.origin)
            .line("epoch", self.epoch)
            .line("cluster", &self.cluster)
            .line("roster", self.roster)
            .line("agent", &self.agent)
            .line("member", &self.member)
            .line("nonce", self.nonce);
    }

    fn read(reader: &mut TextReader<'_>) -> Result<Self, TextError> {
        Ok(Self {
            origin: reader.value("origin")?,
            epoch: reader.value("epoch")?,
            cluster: reader.value("cluster")?,
            roster: reader.value("roster")?,
            agent: reader.value("agent")?,
            member: reader.value("member")?,
            nonce: reader.value("nonce")?,
        })
    }
}

/// `quorate-start-request/v1`: a waiting gate's request for a permit, with how much of the log the
/// gate knows. Not signed.
///
/// The permit names the request's digest and the gate accepts only the permit for its own request,
/// so a request that overstates what the gate knows yields a permit that starts nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are the lines of the grammar")]
pub struct StartRequest {
    pub origin: Origin,
    pub epoch: Epoch,
    pub cluster: ClusterId,
    pub member: MemberId,
    /// The cluster's newest decision that the gate knows.
    pub decision: Option<DecisionNumber>,
    /// The log time of the newest leaf that the gate knows.
    pub time: LogTime,
    /// Declarations whose end the gate knows and whose expiry `time` has not passed.
    pub ended: Vec<ProposalId>,
    pub nonce: Nonce,
}

impl StartRequest {
    /// Builds the request of the gate of `member`, which has verified `history`.
    pub fn new(history: &History, cluster: &ClusterId, member: &MemberId, nonce: Nonce) -> Self {
        Self {
            origin: history.origin().clone(),
            epoch: history.epoch(),
            cluster: cluster.clone(),
            member: member.clone(),
            decision: history.cluster(cluster).and_then(|known| known.number),
            time: history.time(),
            // Leaving one out only makes an operator's guard refuse.
            ended: history.ended_declarations(cluster).take(ENDED_MAX).collect(),
            nonce,
        }
    }

    /// Returns whether the gate knows how `proposal` ended, and so knows any tombstone it made.
    pub fn knows_end_of(&self, proposal: &Proposal) -> bool {
        self.epoch > proposal.epoch
            || self.time > proposal.expires
            || self.ended.contains(&proposal.id())
    }

    /// Builds the text that the operators sign: an override of the rule `start-permit`.
    ///
    /// The request determines all of it, so the operators can sign independently.
    ///
    /// # Panics
    /// Never: the rule's name is a label.
    pub fn permit(&self) -> Override {
        let reason = format!("start {} without a fresh head", self.member);
        Override {
            origin: self.origin.clone(),
            epoch: self.epoch,
            cluster: self.cluster.clone(),
            rule: PERMIT_RULE.parse().expect("a label"),
            scope: ProposalId(self.digest()),
            reason: Sentence::new(reason).unwrap_or_else(|_| Sentence::none()),
            expires: LogTime::new(PERMIT_EXPIRES_MS).unwrap_or(LogTime::MAX),
            nonce: self.nonce,
        }
    }

    /// Checks that `signed` is the permit for this request, and returns the operators who signed.
    ///
    /// # Errors
    /// It is for another request, or as [`permit_signers`].
    pub fn verify_permit(
        &self,
        signed: &Signed<Override>,
        charter: &Charter,
    ) -> Result<BTreeSet<KeyName>, OfflineStartRefused> {
        if signed.statement != self.permit() && !mutant::is("permit-for-any-start") {
            return Err(OfflineStartRefused::OtherStart);
        }
        permit_signers(signed, charter)
    }
}

impl Statement for StartRequest {
    const FIRST_LINE: &'static str = "quorate-start-request/v1";

    fn write(&self, writer: &mut TextWriter) {
        writer
            .line("origin", &self.origin)
            .line("epoch", self.epoch)
            .line("cluster", &self.cluster)
            .line("member", &self.member)
            .line("decision", or_word(self.decision.as_ref(), "0"))
            .line("time", self.time)
            .lines("ended", &self.ended)
            .line("nonce", self.nonce);
    }

    fn read(reader: &mut TextReader<'_>) -> Result<Self, TextError> {
        Ok(Self {
            origin: reader.value("origin")?,
            epoch: reader.value("epoch")?,
            cluster: reader.value("cluster")?,
            member: reader.value("member")?,
            decision: reader.value_with("decision", zero_or)?,
            time: reader.value("time")?,
            ended: reader.values("ended", Repeat::up_to(ENDED_MAX))?,
            nonce: reader.value("nonce")?,
        })
    }
}

/// Verifies the signatures under a permit, and returns the operators who signed.
///
/// # Errors
/// A signature is invalid or not an operator's, or too few signed. It takes [`PERMIT_OPERATORS`], or a
/// quorum of parties. From rules version 5 it takes more than half of the operators, so that one of the
/// signers has a part in any declaration, and that signer's guard refuses (*dead-stays-dead*).
pub fn permit_signers(
    signed: &Signed<Override>,
    charter: &Charter,
) -> Result<BTreeSet<KeyName>, OfflineStartRefused> {
    let keys =
        signed.verify_strict(Signatures::Verify, |line| charter.full_operator_of_line(line))?;
    let names: BTreeSet<KeyName> = keys.into_iter().map(|key| key.name().clone()).collect();
    let needs_majority = charter.is_v5() && !mutant::is("minority-permits");
    let least = if needs_majority { charter.full_majority() } else { 0 }.max(PERMIT_OPERATORS);
    let (found, need) = (charter.count_operators(&names), charter.operators_needed(least));
    if found >= need || mutant::is("one-operator-permits") {
        Ok(names)
    } else if charter.has_parties() {
        Err(OfflineStartRefused::TooFewParties { found, need })
    } else {
        Err(OfflineStartRefused::TooFewOperators { found, need })
    }
}

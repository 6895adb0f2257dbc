//! Evidence of equivocation: two conflicting signatures by one key (R11, *sign-once*).
//!
//! Note A is the one whose text sorts first, so each equivocation has exactly one leaf. A missing
//! proof is not evidence: the two signed texts must contradict each other.

use borsh::{BorshDeserialize, BorshSerialize};
use thiserror::Error;

use crate::agent_statement::{Finality, Report, Rollback};
use crate::checkpoint::{Checkpoint, CheckpointError};
use crate::cosignature::{Cosignature, CosignatureError};
use crate::id::{Digest, Origin, ProposalId};
use crate::key::VerifierKey;
use crate::log_time::LogTime;
use crate::merkle::{ConsistencyError, Hash, Head, verify_consistency};
use crate::note::Note;
use crate::number::Epoch;
use crate::text::{Statement, TextError, words};
use crate::vote::Vote;

words! {
    /// The kind of statement that was signed twice.
    #[derive(PartialOrd, Ord, Hash, BorshSerialize, BorshDeserialize)]
    pub enum EvidenceKind {
        /// Two votes of one validator on one proposal.
        Vote => "vote",
        /// Two terminal reports of one agent on one decision.
        Report => "report",
        /// Two inconsistent heads of one coordinator.
        Head => "head",
    }
}

/// `quorate-evidence/v1`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are the lines and blocks of the grammar")]
pub struct Evidence {
    pub origin: Origin,
    pub epoch: Epoch,
    pub time: LogTime,
    pub kind: EvidenceKind,
    pub key: VerifierKey,
    /// For heads of unequal size: the root that head B's log has at the size of head A.
    pub prefix: Option<Hash>,
    /// The proof that `prefix`, at the size of A, is consistent with head B.
    pub proof: Vec<Hash>,
    pub a: Note,
    pub b: Note,
}

/// The reason why two notes are not evidence.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum EvidenceRefused {
    /// A statement cannot be parsed.
    #[error(transparent)]
    Text(#[from] TextError),
    /// A head cannot be parsed.
    #[error(transparent)]
    Checkpoint(#[from] CheckpointError),
    #[error(transparent)]
    Cosignature(#[from] CosignatureError),
    #[error("a note of evidence must have exactly one signature, by {key}")]
    Lines { key: String },
    #[error("the signature of {key} is invalid")]
    BadSignature { key: String },
    /// Note A does not sort strictly before note B.
    #[error("the notes of evidence are equal or out of order")]
    Order,
    /// The two statements are about different things.
    #[error("the two notes have different subjects: {what}")]
    OtherQuestion { what: &'static str },
    /// A report that is not terminal may be followed by another one.
    #[error("only two terminal reports conflict")]
    NotTerminal,
    /// `prefix` and `proof` are missing for heads of unequal size, or present otherwise.
    #[error(
        "`prefix` and `proof` are required for heads of unequal size, and not allowed otherwise"
    )]
    Proof,
    #[error("the two heads do not conflict")]
    Consistent,
    /// The proof does not show that B's log has `prefix` there.
    #[error(transparent)]
    BadProof(#[from] ConsistencyError),
}

/// A proven equivocation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Equivocation {
    /// That key's vote on that proposal does not count.
    Vote(ProposalId),
    /// That agent reported twice.
    Report,
    /// That coordinator signed two logs.
    Head,
}

impl Evidence {
    /// The first line.
    pub const FIRST_LINE: &'static str = "quorate-evidence/v1";

    /// Checks R11: two different texts on one subject, both validly signed by one key.
    pub fn check(&self) -> Result<Equivocation, EvidenceRefused> {
        if self.a.text >= self.b.text && self.kind != EvidenceKind::Head {
            return Err(EvidenceRefused::Order);
        }
        match self.kind {
            EvidenceKind::Vote => self.check_votes(),
            EvidenceKind::Report => self.check_reports(),
            EvidenceKind::Head => self.check_heads(),
        }
    }

    /// Returns the digest of key and subject. The log holds one evidence leaf for each.
    pub fn question(&self) -> Digest {
        let subject = match self.kind {
            EvidenceKind::Vote => {
                Vote::parse(&self.a.text).map(|vote| vote.proposal.to_string()).unwrap_or_default()
            }
            EvidenceKind::Report => Report::parse(&self.a.text)
                .map(|report| format!("{} {}", report.cluster, report.number))
                .unwrap_or_default(),
            // One proof of a coordinator's equivocation per origin is enough.
            EvidenceKind::Head => self.origin.to_string(),
        };
        Digest::of(format!("{} {} {subject}", self.kind, self.key).as_bytes())
    }

    fn check_votes(&self) -> Result<Equivocation, EvidenceRefused> {
        self.check_no_proof()?;
        let (a, b) = (self.statement::<Vote>(&self.a)?, self.statement::<Vote>(&self.b)?);
        same("origin", &a.origin, &b.origin)?;
        same("epoch", &a.epoch, &b.epoch)?;
        same("proposal", &a.proposal, &b.proposal)?;
        Ok(Equivocation::Vote(a.proposal))
    }

    fn check_reports(&self) -> Result<Equivocation, EvidenceRefused> {
        self.check_no_proof()?;
        let (a, b) = (self.statement::<Report>(&self.a)?, self.statement::<Report>(&self.b)?);
        same("origin", &a.origin, &b.origin)?;
        same("cluster", &a.cluster, &b.cluster)?;
        same("number", &a.number, &b.number)?;
        same("agent", &a.agent, &b.agent)?;
        // Without the plan at hand `harmful` counts as not terminal: harmful, then the rollback's
        // report, is what an honest agent signs.
        let terminal = |report: &Report| report.finality(Rollback::ToCome) == Finality::Terminal;
        if !terminal(&a) || !terminal(&b) {
            return Err(EvidenceRefused::NotTerminal);
        }
        Ok(Equivocation::Report)
    }

    fn check_heads(&self) -> Result<Equivocation, EvidenceRefused> {
        let (a, b) = (self.head(&self.a)?, self.head(&self.b)?);
        same("origin", &a.origin, &b.origin)?;
        if a.size == b.size {
            if self.prefix.is_some() || !self.proof.is_empty() {
                return Err(EvidenceRefused::Proof);
            }
            if a.root == b.root {
                return Err(EvidenceRefused::Consistent);
            }
            return if self.a.text < self.b.text {
                Ok(Equivocation::Head)
            } else {
                Err(EvidenceRefused::Order)
            };
        }
        if a.size > b.size {
            return Err(EvidenceRefused::Order);
        }
        let prefix = self.prefix.ok_or(EvidenceRefused::Proof)?;
        if prefix == a.root {
            return Err(EvidenceRefused::Consistent);
        }
        let older = Head { size: a.size, root: prefix };
        verify_consistency(&older, &b.head(), &self.proof)?;
        Ok(Equivocation::Head)
    }

    fn check_no_proof(&self) -> Result<(), EvidenceRefused> {
        if self.prefix.is_some() || !self.proof.is_empty() {
            return Err(EvidenceRefused::Proof);
        }
        Ok(())
    }

    /// Reads a statement whose one line is the key's.
    fn statement<S: Statement>(&self, note: &Note) -> Result<S, EvidenceRefused> {
        let [line] = note.lines.as_slice() else {
            return Err(EvidenceRefused::Lines { key: self.key.name().to_string() });
        };
        if !line.signs_text(&self.key, &note.text) {
            return Err(EvidenceRefused::BadSignature { key: self.key.name().to_string() });
        }
        Ok(S::parse(&note.text)?)
    }

    /// Reads a head whose one line is the key's cosignature.
    fn head(&self, note: &Note) -> Result<Checkpoint, EvidenceRefused> {
        let [line] = note.lines.as_slice() else {
            return Err(EvidenceRefused::Lines { key: self.key.name().to_string() });
        };
        let checkpoint = Checkpoint::parse(&note.text)?;
        Cosignature::from_line(line)?.verify(&self.key, &checkpoint)?;
        Ok(checkpoint)
    }
}

fn same<V: PartialEq>(what: &'static str, a: &V, b: &V) -> Result<(), EvidenceRefused> {
    if a == b { Ok(()) } else { Err(EvidenceRefused::OtherQuestion { what }) }
}

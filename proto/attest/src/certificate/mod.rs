//! Verification of a decision's certificate, which needs only the charter (*authority*).
//!
//! [`verify_certificate`] runs steps 1 to 6 in order and returns the first failure. Steps that need
//! the verifier's stored state are separate: [`relate_heads`], [`judge_freshness`] and
//! [`judge_window`]. The verifier checks the token against its journal, and later leaves against
//! its history of the log.

mod proved;
mod start;

use std::collections::{BTreeMap, BTreeSet};

use thiserror::Error;

pub use proved::{ProvedLeaf, verify_leaf};
pub use start::{
    HeadRelation, OutsideWindow, judge_amended_since, judge_freshness, judge_outdated,
    judge_window, relate_heads,
};

use crate::charter::Charter;
use crate::head::{CosignedHead, HeadPolicy, HeadPolicyError, HeadRefused, VerifiedHead};
use crate::history::{History, LeafRefused, judge_authority};
use crate::id::{CharterId, ClusterId, KeyName, MemberId};
use crate::leaf::{Decision, Leaf, LeafError, LeafKind};
use crate::log_time::LogTime;
use crate::merkle::{Hash, InclusionError};
use crate::number::{FencingToken, LeafIndex};
use crate::proof::ProofRefused;
use crate::quorum::{Silenced, Tally};
use crate::signed::Signatures;

/// The trust roots for verifying a certificate.
#[derive(Debug, Clone)]
pub struct Trusted {
    /// Charters by the leaf at which each takes effect. The pinned one applies from the start.
    epochs: BTreeMap<LeafIndex, (CharterId, Charter)>,
    /// Members whose observers could not vote when the decision was made.
    silenced: BTreeSet<MemberId>,
    /// Keys whose votes on it did not count.
    equivocators: BTreeSet<KeyName>,
    /// A leaf of an older epoch that the verifier already validated while following the log.
    judged: Option<Hash>,
}

impl Trusted {
    /// Trusts one charter, for the whole log.
    pub fn pin(charter: Charter) -> Self {
        let epochs = BTreeMap::from([(LeafIndex::MIN, (charter.id(), charter))]);
        let (silenced, equivocators) = (BTreeSet::new(), BTreeSet::new());
        Self { epochs, silenced, equivocators, judged: None }
    }

    /// Trusts a later charter from its leaf on. The caller must have verified each amendment.
    #[must_use]
    pub fn then(mut self, leaf: LeafIndex, charter: Charter) -> Self {
        self.epochs.insert(leaf, (charter.id(), charter));
        self
    }

    /// Trusts the current charter of a log that the verifier follows, with the voters that the log
    /// excludes from the decision in the cluster's slot.
    ///
    /// A decision keeps the slot after an amendment or a recovery, until its executors report. Its votes were
    /// validated when its leaf was read, so for that exact leaf of an older epoch the head is proof
    /// enough. It can no longer be started: see [`judge_window`].
    pub fn by_history(history: &History, cluster: &ClusterId) -> Self {
        let mut trusted = Self::pin(history.charter().clone());
        match history.cluster(cluster).and_then(|cluster| cluster.slot()) {
            Some(slot) => {
                trusted.silenced.clone_from(&slot.silenced);
                trusted.equivocators.clone_from(&slot.equivocators);
                trusted.judged = (slot.epoch != history.epoch()).then_some(slot.hash);
            }
            None => trusted.silenced = history.tombstoned(cluster),
        }
        trusted
    }

    /// Returns the charter that applies to the leaf at this index.
    pub fn charter_at(&self, leaf: LeafIndex) -> Option<&Charter> {
        self.in_force(leaf.get()).map(|(_, charter)| charter)
    }

    /// Returns the newest charter before this position, which applies to its leaf or head.
    fn in_force(&self, position: u64) -> Option<&(CharterId, Charter)> {
        let before = self.epochs.iter().rev().find(|(leaf, _)| leaf.get() < position);
        before.or_else(|| self.epochs.first_key_value()).map(|(_, charter)| charter)
    }
}

/// A decision that k coordinators certified and enough validators approved.
#[derive(Debug, Clone)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub struct Certificate {
    pub decision: Decision,
    pub token: FencingToken,
    pub index: LeafIndex,
    pub leaf: Hash,
    /// The approvals. `None` for a decision of an older epoch, whose votes the verifier counted
    /// while following the log.
    pub tally: Option<Tally>,
    /// The head that includes it, with the cosignature times.
    pub verified: VerifiedHead,
    /// The same head as received, for the verifier to store.
    pub head: CosignedHead,
}

/// A failure to verify a certificate. [`CertificateRefused::step`] gives the step.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum CertificateRefused {
    /// Steps 1 to 4: the file, its head, the cosignatures or the inclusion proof.
    #[error(transparent)]
    Proof(#[from] ProofRefused),
    /// The trusted charter gives no valid head policy.
    #[error(transparent)]
    Policy(#[from] HeadPolicyError),
    /// No charter is trusted.
    #[error("no charter is trusted")]
    NothingTrusted,
    /// Step 5: the entry is not a valid leaf.
    #[error(transparent)]
    Leaf(#[from] LeafError),
    /// Step 5: a leaf of another kind.
    #[error("the certificate holds a leaf of kind {found:?}, not a decision")]
    NotADecision {
        /// The kind found.
        found: LeafKind,
    },
    /// Steps 5 and 6: a rule of the log.
    #[error(transparent)]
    Judged(#[from] LeafRefused),
}

impl CertificateRefused {
    /// Returns the step of the verification that failed, 1 to 6.
    pub fn step(&self) -> u8 {
        match self {
            Self::Proof(refused) => step_of_proof(refused),
            Self::Policy(_) | Self::NothingTrusted => 3,
            Self::Leaf(_) | Self::NotADecision { .. } => 5,
            Self::Judged(refused) => {
                let in_force = matches!(
                    refused,
                    LeafRefused::Form(_)
                        | LeafRefused::OtherOrigin { .. }
                        | LeafRefused::OtherEpoch { .. }
                        | LeafRefused::OtherCharter { .. }
                        | LeafRefused::OtherCluster { .. }
                        | LeafRefused::UnknownCluster { .. }
                );
                if in_force { 5 } else { 6 }
            }
        }
    }
}

fn step_of_proof(refused: &ProofRefused) -> u8 {
    match refused {
        ProofRefused::Head(HeadRefused::Checkpoint(_) | HeadRefused::OriginMismatch { .. })
        | ProofRefused::Inclusion(InclusionError::IndexOutOfRange { .. }) => 2,
        ProofRefused::Head(HeadRefused::Note(_)) => 1,
        ProofRefused::Head(
            HeadRefused::Cosignature(_)
            | HeadRefused::LogLine { .. }
            | HeadRefused::TooFewCosignatures { .. }
            | HeadRefused::TimeInFuture { .. }
            | HeadRefused::Stale { .. },
        ) => 3,
        ProofRefused::Inclusion(_) => 4,
        ProofRefused::TooLarge { .. }
        | ProofRefused::EntryTooLarge { .. }
        | ProofRefused::Characters(_)
        | ProofRefused::BadHeader
        | ProofRefused::NoFinalNewline
        | ProofRefused::BadLine { .. }
        | ProofRefused::BadBase64 { .. }
        | ProofRefused::BadIndex(_)
        | ProofRefused::BadHashLength { .. }
        | ProofRefused::TooManyHashes
        | ProofRefused::NoEntry => 1,
    }
}

/// Verifies a certificate: steps 1 to 6, in order.
pub fn verify_certificate(
    bytes: &[u8],
    trusted: &Trusted,
    now: LogTime,
) -> Result<Certificate, CertificateRefused> {
    // 1. to 4. The file, the head, the coordinators' lines, the path.
    let ProvedLeaf { leaf, index, hash, verified, head } = verify_leaf(bytes, trusted, now)?;
    // 5. The leaf, and the charter it was made under.
    let found = leaf.kind();
    let Leaf::Decision(decision) = leaf else {
        return Err(CertificateRefused::NotADecision { found });
    };
    let (charter_id, charter) =
        trusted.in_force(index.get()).ok_or(CertificateRefused::NothingTrusted)?;
    // 6. The votes: one text, enough distinct validators, operators and domains, times in order.
    let silenced = Silenced { tombstoned: &trusted.silenced };
    let tally = if trusted.judged == Some(hash) {
        None
    } else {
        Some(judge_authority(
            charter,
            *charter_id,
            &decision,
            silenced,
            &trusted.equivocators,
            Signatures::Verify,
        )?)
    };
    let token = decision.token();
    Ok(Certificate { decision, token, index, leaf: hash, tally, verified, head })
}

impl Charter {
    /// Returns the keys that may cosign a head, and the threshold.
    ///
    /// # Errors
    /// Never for a parsed charter.
    pub fn head_policy(&self) -> Result<HeadPolicy, HeadPolicyError> {
        let threshold = usize::try_from(self.threshold).unwrap_or(usize::MAX);
        let (coordinators, log) = (self.coordinator.iter().cloned(), self.log.iter().cloned());
        HeadPolicy::new(self.origin.clone(), coordinators, log, threshold)
    }
}

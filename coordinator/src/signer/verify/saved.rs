//! The verifier's state in a file, so that a restart verifies only the leaves after it.
//!
//! The file is trusted as far as the sign-once record is, and no further (*authority*):
//!
//! * it is signed with a key that is derived from the cosigning key, so neither damage nor another
//!   coordinator's file passes;
//! * its leaves must be a prefix of the head that this coordinator cosigned last.
//!
//! Any other file is ignored, and the whole log is replayed. `coordinator/store/design.md` has the layout.

use std::collections::BTreeMap;

use borsh::{BorshDeserialize, BorshSerialize};
use ed25519_dalek::{Signature, Signer as _, SigningKey};
use quorate_attest::{
    charter::Charter,
    head::HeadPolicy,
    id::{CharterId, ClusterId, Digest},
    key::{SecretKey, VerifierKey},
    leaf::Leaf,
    merkle::{HashReader, Head, root_at},
    mutant,
    number::DecisionNumber,
};
use quorate_core::Ledger;
use zeroize::Zeroizing;

use super::{Pinned, Uncertified, Verifier};

/// The first line of the file.
const HEADER: &[u8] = b"quorate-verified-state/v1\n";

/// The key that authenticates saved state. It can sign no head.
#[derive(Clone)]
pub struct StateKey(SigningKey);

impl StateKey {
    /// Derives it from a coordinator's cosigning key.
    pub fn of(cosign_key: &SecretKey) -> Self {
        let input = Zeroizing::new([HEADER, cosign_key.to_pem().as_bytes()].concat());
        Self(SigningKey::from_bytes(Digest::of(&input).as_bytes()))
    }
}

/// The reason why saved state is ignored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Unusable {
    /// It is truncated, or of another version.
    #[error("it has an unknown format")]
    Format,
    /// Its signature is invalid.
    #[error("it is damaged, or was written with another key")]
    Signature,
    /// It has leaves that the sign-once record does not cover.
    #[error("it is ahead of the head that this coordinator cosigned last")]
    NotCosigned,
    /// The stored tree contradicts it, or the sign-once record.
    #[error("it does not belong to the stored log")]
    OtherLog,
    /// Its log has another charter than the pinned one at that epoch.
    #[error("its log does not have the configured charter")]
    OtherCharter,
}

/// The verifier's state after some leaves.
#[derive(Debug, Clone)]
pub struct SavedState {
    ledger: Ledger,
    terms: Vec<Term>,
    newest_of: BTreeMap<ClusterId, (DecisionNumber, u64)>,
    /// Those of the newest decisions that were not certified yet. No void can name another one.
    uncertified: Vec<Uncertified>,
}

/// A past charter's identity and cosigners.
#[derive(Debug, Clone, BorshSerialize, BorshDeserialize)]
pub(super) struct Term {
    index: u64,
    origin: String,
    epoch: u64,
    id: CharterId,
    coordinators: Vec<String>,
    log: Vec<String>,
    threshold: u32,
}

impl Term {
    pub(super) fn of(index: u64, charter: &Charter) -> Self {
        let texts = |keys: &[VerifierKey]| keys.iter().map(ToString::to_string).collect();
        Self {
            index,
            origin: charter.origin.to_string(),
            epoch: charter.epoch.get(),
            id: charter.id(),
            coordinators: texts(&charter.coordinator),
            log: texts(&charter.log),
            threshold: charter.threshold,
        }
    }

    fn policy(&self) -> Option<(u64, HeadPolicy)> {
        let keys = |texts: &[String]| {
            texts.iter().map(|text| text.parse().ok()).collect::<Option<Vec<VerifierKey>>>()
        };
        let (origin, threshold) = (self.origin.parse().ok()?, self.threshold.try_into().ok()?);
        let policy =
            HeadPolicy::new(origin, keys(&self.coordinators)?, keys(&self.log)?, threshold);
        Some((self.index, policy.ok()?))
    }

    fn contradicts(&self, pinned: &Pinned) -> bool {
        self.epoch == pinned.epoch.get()
            && self.origin == pinned.origin.to_string()
            && self.id != pinned.id
    }
}

/// The signed part of the file.
#[derive(BorshSerialize, BorshDeserialize)]
struct Body {
    ledger: Ledger,
    terms: Vec<Term>,
    newest_of: BTreeMap<ClusterId, (DecisionNumber, u64)>,
    uncertified: Vec<StoredDecision>,
}

#[derive(BorshSerialize, BorshDeserialize)]
struct StoredDecision {
    index: u64,
    leaf: Vec<u8>,
    voided: Option<u64>,
    abandoned: Option<u64>,
}

impl StoredDecision {
    fn of(Uncertified { index, decision, voided, abandoned }: Uncertified) -> Self {
        Self { index, leaf: Leaf::Decision(decision).to_bytes(), voided, abandoned }
    }

    fn parse(self) -> Option<Uncertified> {
        let Self { index, leaf, voided, abandoned } = self;
        let Ok(Leaf::Decision(decision)) = Leaf::parse(&leaf) else { return None };
        Some(Uncertified { index, decision, voided, abandoned })
    }
}

impl SavedState {
    /// Returns the number of leaves that it covers.
    pub fn size(&self) -> u64 {
        self.ledger.history().size().get()
    }

    /// Returns the signed file.
    ///
    /// # Errors
    /// A part is too long to encode.
    pub fn seal(self, key: &StateKey) -> std::io::Result<Vec<u8>> {
        let Self { ledger, terms, newest_of, uncertified } = self;
        let uncertified = uncertified.into_iter().map(StoredDecision::of).collect();
        let body = borsh::to_vec(&Body { ledger, terms, newest_of, uncertified })?;
        let signature = key.0.sign(Digest::of(&body).as_bytes());
        Ok([HEADER, &signature.to_bytes(), &body].concat())
    }

    /// Reads a file. Nothing is decoded before its signature is verified.
    ///
    /// # Errors
    /// [`Unusable::Format`] or [`Unusable::Signature`].
    pub fn open(bytes: &[u8], key: &StateKey) -> Result<Self, Unusable> {
        let parts = bytes.strip_prefix(HEADER).and_then(<[u8]>::split_first_chunk);
        let (signature, body) = parts.ok_or(Unusable::Format)?;
        let signature = Signature::from_bytes(signature);
        let is_own = key.0.verify_strict(Digest::of(body).as_bytes(), &signature).is_ok();
        if !is_own && !mutant::is("saved-state-believed") {
            return Err(Unusable::Signature);
        }
        let Body { ledger, terms, newest_of, uncertified } =
            borsh::from_slice(body).map_err(|_| Unusable::Format)?;
        let uncertified: Option<_> = uncertified.into_iter().map(StoredDecision::parse).collect();
        Ok(Self { ledger, terms, newest_of, uncertified: uncertified.ok_or(Unusable::Format)? })
    }
}

impl Verifier {
    /// Returns the state to save, or `None` before the first charter.
    pub fn save(&self) -> Option<SavedState> {
        let newest = self.newest_of.values().filter_map(|(_, index)| self.suspects.get(index));
        Some(SavedState {
            ledger: self.ledger.clone()?,
            terms: self.terms.clone(),
            newest_of: self.newest_of.clone(),
            uncertified: newest.cloned().collect(),
        })
    }

    /// Continues after the leaves of `saved`. `signed` is the head in the sign-once record, and
    /// `tree` must reach that far. Returns each charter's leaf index and policy for heads.
    ///
    /// An [expectation](Self::expect) is dropped, so the caller must state it again.
    ///
    /// # Errors
    /// The state is not covered by `signed`, or is of another log. Nothing has changed then.
    pub fn resume(
        &mut self,
        saved: SavedState,
        signed: Head,
        tree: &impl HashReader,
    ) -> Result<Vec<(u64, HeadPolicy)>, Unusable> {
        let head = saved.ledger.history().head();
        if head.size > signed.size && !mutant::is("saved-state-believed") {
            return Err(Unusable::NotCosigned);
        }
        if [head, signed].iter().any(|head| root_at(tree, head.size).ok() != Some(head.root)) {
            return Err(Unusable::OtherLog);
        }
        if saved.terms.iter().any(|term| term.contradicts(&self.pinned)) {
            return Err(Unusable::OtherCharter);
        }
        let policies: Option<_> = saved.terms.iter().map(Term::policy).collect();
        let policies = policies.ok_or(Unusable::Format)?;
        let SavedState { ledger, terms, newest_of, uncertified } = saved;
        *self = Self {
            newest: Some(ledger.history().time()),
            ledger: Some(ledger),
            terms,
            newest_of,
            suspects: uncertified.into_iter().map(|suspect| (suspect.index, suspect)).collect(),
            forgets: self.forgets,
            ..Self::new(self.pinned.clone(), self.trusted)
        };
        Ok(policies)
    }
}

//! A coordinator's signed refusal to cosign one decision (R14).
//!
//! n − k + 1 + f refusals prove that the decision alone can never be certified, so the state
//! machine may void it and free the slot. n − k + 1 would not suffice, because f Byzantine
//! coordinators could refuse *and* cosign. Invalid votes are not a cause for refusal: they mean
//! divergence, and the coordinator stops and reports it.

use borsh::{BorshDeserialize, BorshSerialize};

use thiserror::Error;

use crate::cosignature::{Cosignature, CosignatureError};
use crate::id::{ClusterId, Origin};
use crate::key::{CosignSigner, VerifierKey};
use crate::log_time::CosignTime;
use crate::note::SignatureLine;
use crate::number::{DecisionNumber, Epoch, LeafIndex};
use crate::signed::Signed;
use crate::text::{Statement, TextError, TextReader, TextWriter, borsh_as_text, words};

words! {
    /// The reason why a coordinator does not cosign a decision.
    #[derive(PartialOrd, Ord, Hash, BorshSerialize, BorshDeserialize)]
    pub enum Cause {
        /// It holds a veto that counts and came before certification.
        Vetoed => "vetoed",
        /// It holds a newer observation that contradicts the decision, or the log holds a void of
        /// it.
        Contradicted => "contradicted",
        /// The leaf's time is off its own clock by more than the charter's skew.
        Clock => "clock",
    }
}

/// `quorate-refusal/v1`, signed by a coordinator with its cosignature key.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are the lines of the grammar")]
pub struct Refusal {
    pub origin: Origin,
    /// The decision's epoch, even after an amendment.
    pub epoch: Epoch,
    pub cluster: ClusterId,
    pub number: DecisionNumber,
    /// The decision's index in the log.
    pub leaf: LeafIndex,
    pub cause: Cause,
}

impl Statement for Refusal {
    const FIRST_LINE: &'static str = "quorate-refusal/v1";

    fn write(&self, writer: &mut TextWriter) {
        writer
            .line("origin", &self.origin)
            .line("epoch", self.epoch)
            .line("cluster", &self.cluster)
            .line("number", self.number)
            .line("leaf", self.leaf)
            .line("cause", self.cause);
    }

    fn read(reader: &mut TextReader<'_>) -> Result<Self, TextError> {
        Ok(Self {
            origin: reader.value("origin")?,
            epoch: reader.value("epoch")?,
            cluster: reader.value("cluster")?,
            number: reader.value("number")?,
            leaf: reader.value("leaf")?,
            cause: reader.value("cause")?,
        })
    }
}

borsh_as_text!(Refusal);

/// The reason why a signed refusal does not count.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum RefusalNotSigned {
    #[error("a refusal has {lines} signatures, not one")]
    Lines { lines: usize },
    /// The line names no coordinator whose refusals count.
    #[error("{name} is not a coordinator that can refuse this decision")]
    UnknownKey { name: String },
    /// The line is malformed or not by that key over this text.
    #[error(transparent)]
    Cosignature(#[from] CosignatureError),
}

impl Signed<Refusal> {
    /// Verifies the signature with the key from `of_line`, and returns that key.
    ///
    /// # Errors
    /// Not exactly one line, an unknown key, or an invalid signature.
    pub fn signer<'k>(
        &self,
        of_line: impl FnOnce(&SignatureLine) -> Option<&'k VerifierKey>,
    ) -> Result<&'k VerifierKey, RefusalNotSigned> {
        let [line] = self.lines.as_slice() else {
            return Err(RefusalNotSigned::Lines { lines: self.lines.len() });
        };
        let key = of_line(line)
            .ok_or_else(|| RefusalNotSigned::UnknownKey { name: line.name.clone() })?;
        Cosignature::from_line(line)?.verify_text(key, &self.statement.text())?;
        Ok(key)
    }
}

impl CosignSigner {
    /// Signs that this coordinator does not cosign a decision. It must not cosign a head that holds
    /// the decision alone afterwards.
    #[must_use]
    pub fn refuse(&self, refusal: &Refusal, time: CosignTime) -> SignatureLine {
        self.sign_text(&refusal.text(), time).to_line()
    }
}

//! A statement with its signature lines.
//!
//! Parsing verifies nothing, so a statement can be stored, forwarded and shown unverified. Only
//! [`Signed::verify`] and [`Signed::verify_strict`] return its signers.

use std::cell::{LazyCell, RefCell};
use std::sync::Arc;

use thiserror::Error;

use crate::key::{KeyId, KeyType, NoteSigner, SignRefused, SigningKey, StatementText, VerifierKey};
use crate::mutant;
use crate::note::{self, KeyRing, Note, NoteError, SignatureLine};
use crate::text::{Statement, TextError, TextWriter};

/// A statement and its signature lines, well formed but not verified.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Signed<S> {
    /// The statement.
    pub statement: S,
    /// The unverified signatures.
    pub lines: Vec<SignatureLine>,
}

/// The time at which signatures are verified. Verification dominates the cost, and needs only the
/// key, text and line.
#[derive(Debug, Clone, Copy)]
pub enum Signatures<'a> {
    /// Check every line now.
    Verify,
    /// This process verified them at admission. Check everything except the signatures.
    Trust,
    /// Check everything except the signatures, and collect those. Trust nothing until they verify.
    Defer(&'a Deferred),
}

/// A collection of signatures to verify later.
#[derive(Debug, Default)]
pub struct Deferred(RefCell<Vec<DeferredLine>>);

impl Deferred {
    /// Returns the signatures in the order in which they were collected.
    pub fn into_lines(self) -> Vec<DeferredLine> {
        self.0.into_inner()
    }
}

/// One signature that is checked later, by any thread.
#[derive(Debug, Clone)]
pub struct DeferredLine {
    key: VerifierKey,
    line: SignatureLine,
    text: Arc<str>,
}

impl DeferredLine {
    /// Verifies the signature.
    pub fn verify(&self) -> Result<(), LinesRefused> {
        if self.line.signs_text(&self.key, &self.text) {
            return Ok(());
        }
        Err(LinesRefused::BadSignature { name: self.line.name.clone(), key_id: self.line.key_id })
    }
}

/// A failure to parse a signed statement.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum SignedError {
    /// Not a note.
    #[error(transparent)]
    Note(#[from] NoteError),
    /// The note's text is not this statement.
    #[error(transparent)]
    Text(#[from] TextError),
}

/// The reason why the signatures of a note in a leaf are rejected (R3).
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum LinesRefused {
    #[error("a note in a leaf has no signature line")]
    NoLine,
    #[error("{name}+{key_id} is not a key that may sign this statement")]
    UnknownKey { name: String, key_id: KeyId },
    #[error("{name}+{key_id} is a {found:?} key and cannot sign statements")]
    WrongKeyType { name: String, key_id: KeyId, found: KeyType },
    /// The signature is not by that key, or not over this text.
    #[error("the signature of {name}+{key_id} is invalid")]
    BadSignature { name: String, key_id: KeyId },
    /// Lines out of order, or one of them twice.
    #[error("the signatures are not strictly sorted by name and key id at {name}+{key_id}")]
    NotAscending { name: String, key_id: KeyId },
    #[error("{name} signed twice under one public key")]
    SameKeyTwice { name: String },
}

impl<S: Statement> Signed<S> {
    /// Attaches signatures to a statement, sorted and without duplicates.
    pub fn new(statement: S, mut lines: Vec<SignatureLine>) -> Self {
        lines.sort_unstable_by(|a, b| (&a.name, a.key_id).cmp(&(&b.name, b.key_id)));
        lines.dedup();
        Self { statement, lines }
    }

    /// Reads a note of this statement; nothing is verified yet.
    ///
    /// # Errors
    /// Not a note, or the note of another text.
    pub fn parse(bytes: &[u8]) -> Result<Self, SignedError> {
        // Only a charter may be longer than a log entry; its bound includes the signature lines.
        let (text, lines) = if S::BYTES_MAX <= note::MAX_NOTE_BYTES {
            note::split(bytes, S::SIGNERS_MAX)?
        } else if bytes.len() <= S::BYTES_MAX {
            note::split_any_length(bytes, S::SIGNERS_MAX)?
        } else {
            return Err(TextError::TooLong { length: bytes.len(), max: S::BYTES_MAX }.into());
        };
        Ok(Self { statement: S::parse(text)?, lines })
    }

    /// Returns the note.
    pub fn note(&self) -> Note {
        Note { text: self.statement.text(), lines: self.lines.clone() }
    }

    /// Returns the bytes of the note.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = TextWriter::start(S::FIRST_LINE);
        self.statement.write(&mut writer);
        writer.signatures(&self.lines);
        // Notes are stored, so drop the writer's spare capacity.
        writer.finish().as_bytes().to_vec()
    }

    /// Verifies a standalone note, ignoring unknown keys, and returns each signer once.
    ///
    /// # Errors
    /// A known key's signature is invalid, or no key is known.
    pub fn verify<'k>(&self, ring: &'k KeyRing) -> Result<Vec<&'k VerifierKey>, NoteError> {
        note::open(&self.statement.text(), &self.lines, ring)
    }

    /// Verifies a note in a leaf (R3). Every line must be valid, of type 0x01, by a distinct key
    /// that `lookup` returns, and sorted by name and key id.
    pub fn verify_strict<'k>(
        &self,
        signatures: Signatures,
        lookup: impl Fn(&SignatureLine) -> Option<&'k VerifierKey>,
    ) -> Result<Vec<&'k VerifierKey>, LinesRefused> {
        // Lazy, because `apply` trusts the signatures and needs no text.
        let text = LazyCell::new(|| Arc::<str>::from(self.statement.text()));
        let mut signers: Vec<&VerifierKey> = Vec::with_capacity(self.lines.len());
        let mut last: Option<&SignatureLine> = None;
        for line in &self.lines {
            let (name, key_id) = (|| line.name.clone(), line.key_id);
            if last.is_some_and(|last| (&last.name, last.key_id) >= (&line.name, line.key_id)) {
                return Err(LinesRefused::NotAscending { name: name(), key_id });
            }
            last = Some(line);
            let Some(key) = lookup(line) else {
                return Err(LinesRefused::UnknownKey { name: name(), key_id });
            };
            if key.key_type() != KeyType::Note {
                return Err(LinesRefused::WrongKeyType {
                    name: name(),
                    key_id,
                    found: key.key_type(),
                });
            }
            if signers.iter().any(|signer| signer.public() == key.public()) {
                return Err(LinesRefused::SameKeyTwice { name: name() });
            }
            let is_false = match signatures {
                Signatures::Verify => !line.signs_text(key, &text),
                Signatures::Trust => false,
                Signatures::Defer(deferred) => {
                    let (key, line, text) = (key.clone(), line.clone(), Arc::clone(&text));
                    deferred.0.borrow_mut().push(DeferredLine { key, line, text });
                    false
                }
            };
            if is_false && !mutant::is("forged-votes-count") {
                return Err(LinesRefused::BadSignature { name: name(), key_id });
            }
            signers.push(key);
        }
        if signers.is_empty() { Err(LinesRefused::NoLine) } else { Ok(signers) }
    }
}

impl<S: Statement> borsh::BorshSerialize for Signed<S> {
    fn serialize<W: borsh::io::Write>(&self, writer: &mut W) -> borsh::io::Result<()> {
        borsh::BorshSerialize::serialize(&self.to_bytes(), writer)
    }
}

impl<S: Statement> borsh::BorshDeserialize for Signed<S> {
    fn deserialize_reader<R: borsh::io::Read>(reader: &mut R) -> borsh::io::Result<Self> {
        let bytes = Vec::<u8>::deserialize_reader(reader)?;
        Self::parse(&bytes).map_err(crate::number::invalid_data)
    }
}

impl<S: Statement> Signed<S> {
    /// Signs `statement` with a key that may refuse.
    pub fn by(key: &dyn SigningKey, statement: S) -> Result<Self, SignRefused> {
        let signature = key.signature(StatementText(&statement.text()))?;
        Ok(Self::new(statement, vec![SignatureLine::of(key.vkey(), signature)]))
    }
}

impl NoteSigner {
    /// Signs a statement's canonical text.
    pub fn sign<S: Statement>(&self, statement: &S) -> SignatureLine {
        self.sign_text(&statement.text())
    }

    /// Signs a statement and attaches the signature.
    pub fn signed<S: Statement>(&self, statement: S) -> Signed<S> {
        let line = self.sign(&statement);
        Signed::new(statement, vec![line])
    }
}

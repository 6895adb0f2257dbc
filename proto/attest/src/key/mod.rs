//! Ed25519 keys, their names, and signers.
//!
//! A signer is identified by its public key, not its name. A key loads only if it is canonical, not
//! weak and torsion-free, so that all implementations agree on what it signed. Verification always
//! uses `verify_strict`. The public API signs only typed statements, never raw bytes, so a key
//! cannot be tricked into signing for another purpose.

mod public;
mod secret;
mod signer;
mod verifier;

pub use public::PublicKey;
pub use secret::SecretKey;
pub use signer::{CosignSigner, LogSigner, NoteSigner, SignRefused, SigningKey, StatementText};
pub use verifier::{KeyId, VerifierKey};

use thiserror::Error;

use crate::id::{IdError, KeyName};

/// An invalid key or key text. It never contains secret bytes.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum KeyError {
    #[error("public key {public} is not a point on the curve")]
    NoPoint { public: String },
    /// A second encoding of a point that has a canonical one.
    #[error("public key {public} is not in its canonical encoding")]
    NotCanonical { public: String },
    /// A point of small order, whose signatures prove nothing.
    #[error("public key {public} is weak: it is of small order")]
    Weak { public: String },
    /// A point with a small-order part: verifiers would disagree.
    #[error("public key {public} is not free of torsion")]
    Torsion { public: String },
    /// Not `name+hash+key`.
    #[error(
        "a verifier key must be <name>+<key id>+<key>, and this has {parts} of the three parts"
    )]
    VkeyShape { parts: usize },
    #[error("the name of the verifier key is invalid")]
    Name(#[from] IdError),
    #[error(
        "the key id must be 8 lower-case hexadecimal digits, not {:?}",
        crate::redact::value(text)
    )]
    KeyIdText {
        /// The input, cut at 16 characters.
        text: String,
    },
    #[error("the key of {name} is not canonical base64")]
    Base64 { name: KeyName },
    #[error("the key of {name} has {len} bytes, expected 33 (type and public key)")]
    Length { name: KeyName, len: usize },
    /// A signature type that Quorate does not use.
    #[error("the key of {name} is of type {found:#04x}, only 0x01 and 0x04 are supported")]
    UnsupportedType { name: KeyName, found: u8 },
    /// The key id does not match the name, type and key.
    #[error("the key id of {name} is {computed}, the text says {written}")]
    KeyIdMismatch { name: KeyName, written: KeyId, computed: KeyId },
    /// The PEM text holds no Ed25519 private key, or one whose public key is not its own.
    #[error("the text is not a PKCS#8 Ed25519 private key")]
    PrivateKey,
}

/// The signature type of a key in C2SP signed notes. Quorate uses only these two.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum KeyType {
    /// 0x01: Ed25519 over the text of a note. Validators, agents, and the log's own lines.
    Note,
    /// 0x04: timestamped Ed25519 cosignature. Coordinators.
    Cosignature,
}

impl KeyType {
    /// Returns the type byte.
    #[must_use]
    pub const fn byte(self) -> u8 {
        match self {
            Self::Note => 0x01,
            Self::Cosignature => 0x04,
        }
    }
}

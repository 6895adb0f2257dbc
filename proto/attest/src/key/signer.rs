//! Signers, one per purpose. Each signs only typed statements.

use std::panic::{RefUnwindSafe, UnwindSafe};

use thiserror::Error;

use super::{KeyType, PublicKey, SecretKey, VerifierKey};
use crate::id::{KeyName, Origin};

/// The canonical text of a typed statement. Only a [`NoteSigner`] creates one, so
/// an [`ExternalKey`] cannot be asked to sign arbitrary bytes.
#[derive(Debug, Clone, Copy)]
pub struct StatementText<'a>(&'a str);

impl StatementText<'_> {
    /// Returns the bytes to sign.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

/// The reason why an [`ExternalKey`] gave no signature.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{message}")]
pub struct SignRefused {
    /// The operation and the cause.
    pub message: String,
    /// The next step.
    pub help: String,
}

impl SignRefused {
    /// Creates a refusal with its next step.
    pub const fn new(message: String, help: String) -> Self {
        Self { message, help }
    }
}

/// An Ed25519 private key that another program holds, such as `ssh-agent`.
pub trait ExternalKey: Send + Sync + UnwindSafe + RefUnwindSafe {
    /// Returns the signature over `text`. An implementation that cannot get a valid signature must
    /// not return; it unwinds instead.
    fn sign(&self, text: StatementText<'_>) -> [u8; 64];

    /// Like [`Self::sign`], but a key that can refuse returns its refusal.
    fn try_sign(&self, text: StatementText<'_>) -> Result<[u8; 64], SignRefused> {
        Ok(self.sign(text))
    }
}

/// A signer of statements for a validator or agent (type 0x01).
pub struct NoteSigner {
    vkey: VerifierKey,
    key: Box<dyn ExternalKey>,
}

/// A key in this process. It is private, so that a [`SecretKey`] signs only through a signer.
struct LocalKey(SecretKey);

impl ExternalKey for LocalKey {
    fn sign(&self, text: StatementText<'_>) -> [u8; 64] {
        self.0.sign_bytes(text.as_bytes())
    }
}

impl NoteSigner {
    /// Creates a signer with this key name.
    #[must_use]
    pub fn new(name: KeyName, secret: SecretKey) -> Self {
        Self::external(name, secret.public(), Box::new(LocalKey(secret)))
    }

    /// Creates a signer whose private key, the other half of `public`, is held elsewhere.
    #[must_use]
    pub fn external(name: KeyName, public: PublicKey, key: Box<dyn ExternalKey>) -> Self {
        Self { vkey: VerifierKey::new(name, KeyType::Note, public), key }
    }

    /// Returns the signature over the text of a statement.
    pub(crate) fn signature(&self, text: &str) -> [u8; 64] {
        self.key.sign(StatementText(text))
    }

    /// Returns the signature over the text of a statement, or the key's refusal.
    pub(crate) fn try_signature(&self, text: &str) -> Result<[u8; 64], SignRefused> {
        self.key.try_sign(StatementText(text))
    }

    /// Returns the key that verifies its lines.
    #[must_use]
    pub const fn vkey(&self) -> &VerifierKey {
        &self.vkey
    }
}

/// A coordinator's signer of timestamped cosignatures and refusals (type 0x04).
pub struct CosignSigner {
    vkey: VerifierKey,
    pub(crate) secret: SecretKey,
}

impl CosignSigner {
    /// Creates a signer with this key name.
    #[must_use]
    pub fn new(name: KeyName, secret: SecretKey) -> Self {
        let vkey = VerifierKey::new(name, KeyType::Cosignature, secret.public());
        Self { vkey, secret }
    }

    /// Returns the key that verifies its lines.
    #[must_use]
    pub const fn vkey(&self) -> &VerifierKey {
        &self.vkey
    }
}

/// A signer of heads with the log's own key (type 0x01, named like the origin), for tools that
/// expect one. It gives no authority, and the sign-once rule applies.
pub struct LogSigner(NoteSigner);

impl LogSigner {
    /// Creates a signer for one origin.
    #[must_use]
    pub fn new(origin: &Origin, secret: SecretKey) -> Self {
        Self(NoteSigner::new(origin.key_name(), secret))
    }

    /// Returns the key that verifies its lines.
    #[must_use]
    pub const fn vkey(&self) -> &VerifierKey {
        self.0.vkey()
    }

    /// Returns the statement signer inside.
    pub(crate) const fn notes(&self) -> &NoteSigner {
        &self.0
    }
}

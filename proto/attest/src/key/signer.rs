//! Signers, one per purpose. Each signs only typed statements.

use thiserror::Error;

use super::{KeyType, SecretKey, VerifierKey};
use crate::id::{KeyName, Origin};

/// The canonical text of a typed statement. Only this crate creates one, so a [`SigningKey`]
/// cannot be asked to sign arbitrary bytes.
#[derive(Debug, Clone, Copy)]
pub struct StatementText<'a>(pub(crate) &'a str);

impl StatementText<'_> {
    /// Returns the bytes to sign.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

/// The reason why a [`SigningKey`] gave no signature.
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

/// A key that signs statements. One that another program holds, such as `ssh-agent`, may refuse.
pub trait SigningKey: Send + Sync {
    /// Returns the key that verifies its signatures.
    fn vkey(&self) -> &VerifierKey;

    /// Returns the Ed25519 signature over `text`.
    fn signature(&self, text: StatementText<'_>) -> Result<[u8; 64], SignRefused>;
}

/// A signer of statements for a validator or agent (type 0x01), with its key in this process.
pub struct NoteSigner {
    vkey: VerifierKey,
    pub(crate) secret: SecretKey,
}

impl SigningKey for NoteSigner {
    fn vkey(&self) -> &VerifierKey {
        &self.vkey
    }

    fn signature(&self, text: StatementText<'_>) -> Result<[u8; 64], SignRefused> {
        Ok(self.secret.sign_bytes(text.as_bytes()))
    }
}

impl NoteSigner {
    /// Creates a signer with this key name.
    #[must_use]
    pub fn new(name: KeyName, secret: SecretKey) -> Self {
        Self { vkey: VerifierKey::new(name, KeyType::Note, secret.public()), secret }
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

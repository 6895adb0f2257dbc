//! Signers, one per purpose. Each signs only typed statements.

use super::{KeyType, SecretKey, VerifierKey};
use crate::id::{KeyName, Origin};

/// A signer of statements for a validator or agent (type 0x01).
pub struct NoteSigner {
    vkey: VerifierKey,
    pub(crate) secret: SecretKey,
}

impl NoteSigner {
    /// Creates a signer with this key name.
    #[must_use]
    pub fn new(name: KeyName, secret: SecretKey) -> Self {
        let vkey = VerifierKey::new(name, KeyType::Note, secret.public());
        Self { vkey, secret }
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

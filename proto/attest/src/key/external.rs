//! Keys that another program holds, such as `ssh-agent`.

use std::panic::{RefUnwindSafe, UnwindSafe};

/// The canonical text of a typed statement. Only a [`NoteSigner`](super::NoteSigner) creates one, so
/// an [`ExternalKey`] cannot be asked to sign arbitrary bytes.
#[derive(Debug, Clone, Copy)]
pub struct StatementText<'a>(pub(super) &'a str);

impl StatementText<'_> {
    /// Returns the bytes to sign.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

/// An Ed25519 private key outside this process.
pub trait ExternalKey: Send + Sync + UnwindSafe + RefUnwindSafe {
    /// Returns the signature over `text`. An implementation that cannot get a valid signature must
    /// not return; it unwinds instead.
    fn sign(&self, text: StatementText<'_>) -> [u8; 64];
}

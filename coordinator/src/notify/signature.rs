//! Asymmetric signatures of the Standard Webhooks specification (`v1a`).

use std::path::Path;

use base64ct::{Base64, Encoding as _};
use ed25519_dalek::{Signer as _, SigningKey, pkcs8::DecodePrivateKey as _};
use quorate_proto::{inspection::causes, key_file};

/// A key that signs webhooks and nothing else.
#[derive(Clone)]
pub(super) struct WebhookKey(SigningKey);

impl WebhookKey {
    pub(super) fn load(path: &Path) -> Result<Self, String> {
        let key = key_file::load(path).map_err(|error| causes(&error))?;
        SigningKey::from_pkcs8_pem(&key.to_pem()).map(Self).map_err(|error| error.to_string())
    }

    /// Returns the public key as receivers configure it.
    pub(super) fn public(&self) -> String {
        format!("whpk_{}", Base64::encode_string(self.0.verifying_key().as_bytes()))
    }

    /// Returns one value of the header `webhook-signature`.
    pub(super) fn sign(&self, id: &str, timestamp: u64, body: &str) -> String {
        let signature = self.0.sign(format!("{id}.{timestamp}.{body}").as_bytes());
        format!("v1a,{}", Base64::encode_string(&signature.to_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use quorate_attest::id::Digest;

    use super::*;

    /// Frozen: receivers verify these bytes.
    #[test]
    fn the_test_vector_is_reproduced() {
        let seed = Digest::of(b"quorate test key, do not use: webhook");
        let key = WebhookKey(SigningKey::from_bytes(seed.as_bytes()));
        assert_eq!(key.public(), "whpk_3+jxlr7CdIuYdGgZqUpdjQJdkjxr/zqeDr7TWtu7FVw=");
        let body = r#"{"type":"quorate.decision.certified","timestamp":"2026-01-01T00:00:00Z","data":{"decision":1}}"#;
        assert_eq!(
            key.sign("msg_0001", 1_767_225_600, body),
            "v1a,fm0KPhjYkc/64XHEbVcHUoetYKyf+Eh5rzf25LaJaEk6hDmcpZlS31tqL5stB3Y+47FxTdeQWhZfzKs90m6FAg=="
        );
    }
}

//! The signatures of the Standard Webhooks specification: `v1a` by a key, and `v1` by a shared secret.

use std::{ops::RangeInclusive, path::Path};

use base64ct::{Base64, Encoding as _};
use ed25519_dalek::{Signer as _, SigningKey, pkcs8::DecodePrivateKey as _};
use quorate_platform::key_file;
use quorate_proto::inspection::causes;
use ring::hmac;
use zeroize::Zeroizing;

/// The specification's bounds on the length of a shared secret.
const SECRET_BYTES: RangeInclusive<usize> = 24..=64;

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
}

/// The source of one of a webhook's signatures.
pub(super) enum Signer {
    Key(Box<WebhookKey>),
    Secret(Box<hmac::Key>),
}

impl Signer {
    /// Parses a shared secret. The error does not repeat it.
    pub(super) fn secret(text: &str) -> Result<Self, String> {
        let bytes = text.strip_prefix("whsec_").and_then(|text| Base64::decode_vec(text).ok());
        let bytes = bytes.map(Zeroizing::new).filter(|bytes| SECRET_BYTES.contains(&bytes.len()));
        let bytes = bytes.ok_or(
            "`secret_file` must hold `whsec_` and 24 to 64 bytes in base64, as printed by \
             `echo whsec_$(openssl rand -base64 32)`",
        )?;
        Ok(Self::Secret(Box::new(hmac::Key::new(hmac::HMAC_SHA256, &bytes))))
    }

    /// Returns one value of the header `webhook-signature`.
    pub(super) fn sign(&self, id: &str, timestamp: u64, body: &str) -> String {
        let signed = format!("{id}.{timestamp}.{body}");
        match self {
            Self::Key(key) => {
                let signature = key.0.sign(signed.as_bytes());
                format!("v1a,{}", Base64::encode_string(&signature.to_bytes()))
            }
            Self::Secret(secret) => {
                let tag = hmac::sign(secret, signed.as_bytes());
                format!("v1,{}", Base64::encode_string(tag.as_ref()))
            }
        }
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
            Signer::Key(Box::new(key)).sign("msg_0001", 1_767_225_600, body),
            "v1a,fm0KPhjYkc/64XHEbVcHUoetYKyf+Eh5rzf25LaJaEk6hDmcpZlS31tqL5stB3Y+47FxTdeQWhZfzKs90m6FAg=="
        );
    }

    /// The expected value is that of the Python library `standardwebhooks` 1.4.2.
    #[test]
    fn a_shared_secret_signs_as_the_reference_library_does() {
        let secret =
            format!("whsec_{}", Base64::encode_string(b"quorate test secret, do not use!"));
        let signature = Signer::secret(&secret).unwrap().sign("msg_0001", 1_767_225_600, "{}");
        assert_eq!(signature, "v1,6gpIUbrAxCjRs7Eb0cSFpbl58raSMNq/a4L3ibWcu7c=");
        for wrong in [&secret["whsec_".len()..], "whsec_c2hvcnQ=", "whsec_!"] {
            assert!(Signer::secret(wrong).is_err(), "{wrong}");
        }
    }
}

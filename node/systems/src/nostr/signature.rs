//! Verifies the ids and Schnorr signatures of events (NIP-01).

use k256::schnorr::{Signature, VerifyingKey};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::{is_pubkey, unhex};

/// Computes the id that an event's author signs. The event's own `id` field is only a claim.
pub(super) fn id_of(event: &Value) -> [u8; 32] {
    let text = json!([
        0,
        event["pubkey"],
        event["created_at"],
        event["kind"],
        event["tags"],
        event["content"]
    ]);
    Sha256::digest(text.to_string().as_bytes()).into()
}

pub(super) fn is_signed(pubkey: &str, hash: &[u8; 32], sig: &str) -> bool {
    match (key(pubkey), signature(sig)) {
        (Some(key), Some(signature)) => key.verify_raw(hash, &signature).is_ok(),
        _ => false,
    }
}

pub(super) fn key(text: &str) -> Option<VerifyingKey> {
    let bytes = unhex(text).filter(|_| is_pubkey(text))?;
    VerifyingKey::from_slice(&bytes).ok()
}

pub(super) fn signature(text: &str) -> Option<Signature> {
    let bytes = unhex(text).filter(|bytes| bytes.len() == 64)?;
    Signature::try_from(bytes.as_slice()).ok()
}

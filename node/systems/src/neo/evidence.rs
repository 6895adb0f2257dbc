//! `format = "neo"`: two dBFT Commit payloads of one height and view, for different blocks.
//!
//! No other pair proves misbehaviour. A neo-go validator forgets its round when it restarts, so an
//! honest one may sign a second `PrepareRequest` or `PrepareResponse` in the same view, or commit to
//! another block in a later view. To commit twice in one view it must see two prepare quorums there,
//! which takes more than f faulty or restarted validators. The listener withholds such a pair.
//!
//! A Commit holds only the validator's signature of a block, and ECDSA signatures of one block can
//! differ. [`signed_points`] tells whether two of them are of the same block without knowing the block.

use base64ct::{Base64, Encoding as _};
use data_encoding::HEXLOWER_PERMISSIVE as HEX;
use p256::ecdsa::{Signature, VerifyingKey};
use p256::{ProjectivePoint, PublicKey};
use quorate_member::primitive::evidence::{Protocol, Tip};
use serde_json::{Value, json};

use super::message::{Body, Message, Payload};

/// Its chain id is the network magic.
pub const PROTOCOL: Protocol = Protocol {
    key,
    tip_calls: || vec![("getversion", json!([])), ("getblockcount", json!([]))],
    tip,
    conflict,
};

fn key(text: &str) -> Result<Vec<u8>, &'static str> {
    let key = HEX.decode(text.as_bytes()).ok();
    let key = key.and_then(|bytes| VerifyingKey::from_sec1_bytes(&bytes).ok());
    key.map(|key| key.to_sec1_bytes().into())
        .ok_or("a secp256r1 public key in hex, as `neo-go wallet dump-keys` prints it")
}

fn tip(results: &[Value]) -> Option<Tip> {
    let [version, count] = results else { return None };
    let magic = u32::try_from(version["protocol"]["network"].as_u64()?).ok()?;
    Some(Tip { chain: magic.to_string(), height: count.as_u64()?.checked_sub(1)? })
}

fn conflict(evidence: &str, key: &[u8], magic: &str) -> Result<u64, String> {
    let key = VerifyingKey::from_sec1_bytes(key).map_err(|why| why.to_string())?;
    let magic = magic.parse::<u32>().map_err(|why| why.to_string())?;
    let words: Vec<&str> = evidence.split_whitespace().collect();
    let [first, second] = words.as_slice() else {
        let count = words.len();
        return Err(format!("the evidence has {count} words, not two payloads in hex or base64"));
    };
    let (first, second) = (decode(first, "first")?, decode(second, "second")?);
    double_commit([first.as_slice(), second.as_slice()], &key, magic)
}

/// Returns the evidence that two payloads of one key make, if they conflict. Their order does not matter.
pub(super) fn of_pair(one: &[u8], other: &[u8], magic: u32) -> Option<String> {
    let key = VerifyingKey::from_sec1_bytes(&Payload::parse(one)?.key).ok()?;
    if one == other || double_commit([one, other], &key, magic).is_err() {
        return None;
    }
    Some(format!("{}\n{}\n", HEX.encode(one.min(other)), HEX.encode(one.max(other))))
}

fn decode(text: &str, place: &str) -> Result<Vec<u8>, String> {
    let bytes = HEX.decode(text.as_bytes()).ok().or_else(|| Base64::decode_vec(text).ok());
    bytes.ok_or_else(|| format!("the {place} payload is neither hex nor base64"))
}

/// Returns the height at which the payloads are conflicting Commits of `key`.
fn double_commit(pair: [&[u8]; 2], key: &VerifyingKey, magic: u32) -> Result<u64, String> {
    let first = open(pair[0], key, magic).map_err(|why| format!("the first payload {why}"))?;
    let second = open(pair[1], key, magic).map_err(|why| format!("the second payload {why}"))?;
    let (Body::Commit(one), Body::Commit(other)) = (&first.body, &second.body) else {
        return Err("the payloads are not both Commits; an honest validator may repeat other \
                    messages after a restart"
            .to_owned());
    };
    if (first.block, first.view) != (second.block, second.view) {
        return Err(format!(
            "the Commits do not conflict: one is of height {} view {}, the other of height {} \
             view {}",
            first.block, first.view, second.block, second.view
        ));
    }
    let points = signed_points(other, key);
    if one == other || signed_points(one, key).iter().any(|point| points.contains(point)) {
        return Err("the Commits do not conflict: they are for the same block".to_owned());
    }
    Ok(first.block)
}

/// Reads a payload and verifies that `key` signed it for the network `magic`.
fn open<'a>(bytes: &'a [u8], key: &VerifyingKey, magic: u32) -> Result<Message<'a>, String> {
    let payload = Payload::parse(bytes).ok_or("is not a signed dBFT extensible payload")?;
    if VerifyingKey::from_sec1_bytes(&payload.key).ok().as_ref() != Some(key) {
        return Err("is signed with another key than the target's".to_owned());
    }
    if !payload.is_signed(magic) {
        return Err(format!(
            "has no valid signature for network {magic}: it is forged or of another chain"
        ));
    }
    payload.message().ok_or_else(|| "holds no consensus message".to_owned())
}

/// Returns the candidates for `z·G`, where `z` is the signed hash; none if malformed.
///
/// ECDSA verifies `s·R = z·G + r·Q`, and `r` determines `R` up to its sign. Two signatures of the same
/// hash therefore have a candidate in common.
fn signed_points(signature: &[u8], key: &VerifyingKey) -> Vec<ProjectivePoint> {
    let Ok(parsed) = Signature::from_slice(signature) else { return Vec::new() };
    let compressed: Vec<u8> =
        std::iter::once(2).chain(signature.iter().copied().take(32)).collect();
    let Ok(nonce) = PublicKey::from_sec1_bytes(&compressed) else { return Vec::new() };
    let s_r = nonce.to_projective() * *parsed.s();
    let r_q = ProjectivePoint::from(*key.as_affine()) * *parsed.r();
    vec![s_r - r_q, -s_r - r_q]
}

//! `format = "neo"`: two dBFT Commit payloads of one height and view, for different blocks.
//!
//! No other pair proves misbehaviour. A neo-go validator forgets its round when it restarts, so an
//! honest one may sign a second `PrepareRequest` or `PrepareResponse` in the same view, or commit to
//! another block in a later view. To commit twice in one view it must see two prepare quorums there,
//! which takes more than f faulty or restarted validators.
//!
//! A Commit holds only the validator's signature of a block, and ECDSA signatures of one block can
//! differ. [`signed_points`] tells whether two of them are of the same block without knowing the block.

use async_trait::async_trait;
use base64ct::{Base64, Encoding as _};
use data_encoding::HEXLOWER_PERMISSIVE as HEX;
use p256::ecdsa::signature::Verifier as _;
use p256::ecdsa::{Signature, VerifyingKey};
use p256::{ProjectivePoint, PublicKey};
use serde_json::json;
use sha2::{Digest as _, Sha256};

use crate::probe::json_rpc;
use crate::remediations::ban::evidence::chain::Protocol;
use crate::transport::HttpAddress;

/// The category of consensus payloads.
const CATEGORY: &[u8] = b"dBFT";
/// The message type of a Commit.
const COMMIT: u8 = 0x30;

#[derive(Debug, Clone)]
pub(crate) struct Neo;

#[async_trait]
impl Protocol for Neo {
    type Key = VerifyingKey;
    /// The network magic.
    type ChainId = u32;

    fn key(text: &str) -> Result<VerifyingKey, &'static str> {
        let key = HEX.decode(text.as_bytes()).ok();
        let key = key.and_then(|bytes| VerifyingKey::from_sec1_bytes(&bytes).ok());
        key.ok_or("a secp256r1 public key in hex, as `neo-go wallet dump-keys` prints it")
    }

    async fn tip(rpc: &HttpAddress) -> Result<(u32, u64), String> {
        let params = json!([]);
        let (version, count) = tokio::try_join!(
            json_rpc(rpc, "getversion", &params),
            json_rpc(rpc, "getblockcount", &params),
        )
        .map_err(|why| why.to_string())?;
        let magic = version["protocol"]["network"].as_u64().and_then(|it| u32::try_from(it).ok());
        let height = count.as_u64().and_then(|count| count.checked_sub(1));
        magic.zip(height).ok_or_else(|| "it reports no network magic or height".to_owned())
    }

    fn conflict(evidence: &str, key: &VerifyingKey, magic: &u32) -> Result<u64, String> {
        let words: Vec<&str> = evidence.split_whitespace().collect();
        let [first, second] = words.as_slice() else {
            let count = words.len();
            return Err(format!(
                "the evidence has {count} words, not two payloads in hex or base64"
            ));
        };
        let open = |text: &str, place: &str| {
            Message::open(text, key, *magic).map_err(|why| format!("the {place} payload {why}"))
        };
        let (first, second) = (open(first, "first")?, open(second, "second")?);
        if first.kind != COMMIT || second.kind != COMMIT {
            return Err("the payloads are not both Commits; an honest validator may repeat other \
                        messages after a restart"
                .to_owned());
        }
        if (first.height, first.view) != (second.height, second.view) {
            return Err(format!(
                "the Commits do not conflict: one is of height {} view {}, the other of height {} \
                 view {}",
                first.height, first.view, second.height, second.view
            ));
        }
        let points = signed_points(&second.body, key);
        let is_same_block = first.body == second.body
            || signed_points(&first.body, key).iter().any(|point| points.contains(point));
        if is_same_block {
            return Err("the Commits do not conflict: they are for the same block".to_owned());
        }
        Ok(u64::from(first.height))
    }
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

/// The consensus message in an extensible payload.
struct Message {
    kind: u8,
    height: u32,
    view: u8,
    body: Vec<u8>,
}

impl Message {
    /// Decodes a payload and verifies that `key` signed it for the network `magic`.
    fn open(text: &str, key: &VerifyingKey, magic: u32) -> Result<Self, String> {
        let bytes = HEX.decode(text.as_bytes()).ok().or_else(|| Base64::decode_vec(text).ok());
        let bytes = bytes.ok_or("is neither hex nor base64")?;
        let payload = Payload::parse(&bytes).ok_or("is not a signed dBFT extensible payload")?;
        // The witness is outside the signature, so its key only selects the error message.
        if VerifyingKey::from_sec1_bytes(payload.key).ok().as_ref() != Some(key) {
            return Err("is signed with another key than the target's".to_owned());
        }
        let signed =
            [magic.to_le_bytes().as_slice(), &Sha256::digest(payload.unsigned)[..]].concat();
        let signature = Signature::from_slice(payload.signature);
        #[expect(clippy::disallowed_methods, reason = "the rule is about Ed25519; this is ECDSA")]
        let verified = signature.and_then(|signature| key.verify(&signed, &signature));
        if verified.is_err() {
            return Err(format!(
                "has no valid signature for network {magic}: it is forged or of another chain"
            ));
        }
        Self::parse(payload.data).ok_or_else(|| "holds no consensus message".to_owned())
    }

    fn parse(data: &[u8]) -> Option<Self> {
        let mut reader = Reader(data);
        let [kind] = reader.array::<1>()?;
        let height = u32::from_le_bytes(reader.array()?);
        let [_validator, view] = reader.array::<2>()?;
        let body = reader.0.to_vec();
        (kind != COMMIT || body.len() == 64).then_some(Self { kind, height, view, body })
    }
}

/// An extensible payload of the category `dBFT` with a single-signature witness.
struct Payload<'a> {
    /// Everything before the witness.
    unsigned: &'a [u8],
    data: &'a [u8],
    signature: &'a [u8],
    key: &'a [u8],
}

impl<'a> Payload<'a> {
    fn parse(bytes: &'a [u8]) -> Option<Self> {
        let mut reader = Reader(bytes);
        let category = reader.sized()?;
        // The first and last valid block, and the sender's script hash.
        reader.take(4 + 4 + 20)?;
        let data = reader.sized()?;
        let unsigned = bytes.get(..bytes.len() - reader.0.len())?;
        let [witnesses] = reader.array::<1>()?;
        // Both scripts begin with PUSHDATA1 and a length.
        let signature = reader.sized()?.strip_prefix(&[0x0c, 64])?;
        let key = reader.sized()?.strip_prefix(&[0x0c, 33])?.get(..33)?;
        let is_whole = category == CATEGORY && witnesses == 1 && reader.0.is_empty();
        is_whole.then_some(Self { unsigned, data, signature, key })
    }
}

/// The unread rest of Neo's binary encoding.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(count)?;
        self.0 = rest;
        Some(taken)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take(N)?.try_into().ok()
    }

    /// Reads bytes that follow their length. Lengths of four or eight bytes exceed the size limit.
    fn sized(&mut self) -> Option<&'a [u8]> {
        let length = match self.array::<1>()? {
            [0xfd] => u16::from_le_bytes(self.array()?),
            [0xfe | 0xff] => return None,
            [short] => u16::from(short),
        };
        self.take(usize::from(length))
    }
}

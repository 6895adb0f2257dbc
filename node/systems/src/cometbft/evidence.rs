//! `format = "cometbft"`: the `DuplicateVoteEvidence` in the JSON of CometBFT's RPC.
//!
//! Two votes conflict if they have the same type, height and round, and different block ids. A validator
//! stores its last vote before it sends it, so an honest one never signs such a pair, even after a
//! restart. The voting powers and the time beside the votes are not signed, and are ignored.

use base64ct::{Base64, Encoding as _};
use curve25519_dalek::edwards::CompressedEdwardsY;
use curve25519_dalek::{EdwardsPoint, Scalar};
use data_encoding::{HEXLOWER_PERMISSIVE as HEX, HEXUPPER};
use ed25519_dalek::{Signature, VerifyingKey};
use prost::Message as _;
use quorate_member::primitive::evidence::{Protocol, Tip};
use quorate_proto::wkt::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256, Sha512};

/// The vote types prevote and precommit.
const VOTE_TYPES: [i32; 2] = [1, 2];
/// The length of a validator's address, a prefix of the SHA-256 of its key.
const ADDRESS_BYTES: usize = 20;
/// The `type` of a duplicate vote among a block's evidence.
const DUPLICATE_VOTE: &str = "tendermint/DuplicateVoteEvidence";

/// The signed votes of CometBFT.
pub const PROTOCOL: Protocol = Protocol {
    key: |text| key(text).map(|key| key.to_bytes().into()),
    tip_calls: || vec![("status", json!({}))],
    tip,
    conflict,
};

/// Parses a validator's public key, or describes the expected form.
pub(super) fn key(text: &str) -> Result<VerifyingKey, &'static str> {
    let bytes = Base64::decode_vec(text).ok().and_then(|it| <[u8; 32]>::try_from(it).ok());
    let key = bytes.and_then(|bytes| VerifyingKey::from_bytes(&bytes).ok());
    key.filter(|key| !key.is_weak())
        .ok_or("an Ed25519 public key in base64, like `pub_key.value` in genesis.json")
}

fn tip(results: &[Value]) -> Option<Tip> {
    let status = results.first()?;
    let height = status["sync_info"]["latest_block_height"].as_str()?.parse().ok()?;
    Some(Tip { chain: status["node_info"]["network"].as_str()?.to_owned(), height })
}

/// Of several duplicate votes by `key`, the newest counts.
fn conflict(evidence: &str, key: &[u8], chain: &str) -> Result<u64, String> {
    let key = &VerifyingKey::try_from(key).map_err(|why| why.to_string())?;
    let (mut all, signer) = (duplicates(evidence.as_bytes())?, address(key));
    if all.len() > 1 {
        all.retain(|votes| votes.signer() == signer);
        if all.is_empty() {
            return Err("its duplicate votes are of other validators than the target".into());
        }
    }
    let (mut newest, mut refusal) = (None, None);
    for votes in &all {
        match votes.verify(key, chain) {
            Ok(height) => newest = newest.max(Some(height)),
            Err(why) => refusal = refusal.or(Some(why)),
        }
    }
    let none = "it holds no duplicate vote; submit the block that has committed the evidence, \
                which is later than the votes";
    newest.ok_or_else(|| refusal.unwrap_or_else(|| none.to_owned()))
}

/// Returns each duplicate vote of an answer in a canonical form, which is the same on every node and
/// in every version. It verifies no signature. A block without duplicate votes gives an empty list.
pub(crate) fn extract(answer: &[u8]) -> Result<Vec<Vec<u8>>, String> {
    duplicates(answer)?.iter().map(Votes::canonical).collect()
}

/// Returns the address of the validator with `key`, as the RPC spells it.
pub(super) fn address(key: &VerifyingKey) -> String {
    HEXUPPER.encode(&Sha256::digest(key.as_bytes())[..ADDRESS_BYTES])
}

/// The way from a JSON-RPC envelope to a block's evidence. The transactions are skipped.
#[derive(Deserialize)]
struct Answer {
    error: Option<Value>,
    result: Option<Box<Answer>>,
    block: Option<Box<Answer>>,
    evidence: Option<Value>,
}

/// Reads the duplicate votes in a block, in a list of evidence, or in one piece of it.
pub(super) fn duplicates(answer: &[u8]) -> Result<Vec<Votes>, String> {
    let unreadable = |why: serde_json::Error| format!("it is no DuplicateVoteEvidence: {why}");
    let mut of_block = None;
    if answer.trim_ascii_start().starts_with(b"{") {
        let mut part: Answer = serde_json::from_slice(answer).map_err(unreadable)?;
        if part.error.is_some() {
            return Err("it is an error of the RPC; ask a node that has the block".to_owned());
        }
        while let Some(inner) = part.result.take().or_else(|| part.block.take()) {
            part = *inner;
        }
        of_block = part.evidence;
    }
    let document = match of_block {
        Some(evidence) => evidence,
        None => serde_json::from_slice(answer).map_err(unreadable)?,
    };
    let listed = document.get("evidence").unwrap_or(&document);
    if listed.is_null() {
        return Ok(Vec::new());
    }
    let pieces = listed.as_array().map_or(std::slice::from_ref(listed), Vec::as_slice);
    let is_duplicate =
        |piece: &&Value| piece["type"].as_str().is_none_or(|it| it == DUPLICATE_VOTE);
    let read = |piece: &Value| Votes::deserialize(piece.get("value").unwrap_or(piece));
    pieces.iter().filter(is_duplicate).map(read).collect::<Result<_, _>>().map_err(unreadable)
}

/// Two votes that are said to conflict.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Votes {
    vote_a: Vote,
    vote_b: Vote,
}

impl Votes {
    /// Returns the address that the first vote claims.
    pub(super) fn signer(&self) -> String {
        self.vote_a.validator_address.to_ascii_uppercase()
    }

    /// Returns the height that the first vote claims.
    pub(super) fn height(&self) -> Result<u64, String> {
        self.vote_a.height.parse().map_err(|_| "the votes have a bad height".to_owned())
    }

    /// Returns the height, after verifying that `key` signed both votes for `chain` and that they conflict.
    pub(super) fn verify(&self, key: &VerifyingKey, chain: &str) -> Result<u64, String> {
        let a = self.vote_a.open(key, chain).map_err(|why| format!("vote_a {why}"))?;
        let b = self.vote_b.open(key, chain).map_err(|why| format!("vote_b {why}"))?;
        if (a.kind, a.height, a.round) != (b.kind, b.height, b.round) {
            return Err(
                "the votes do not conflict: they differ in type, height or round".to_owned()
            );
        }
        if a.block_id == b.block_id {
            return Err("the votes do not conflict: they are for the same block".to_owned());
        }
        u64::try_from(a.height).map_err(|_| "the votes have a negative height".to_owned())
    }

    /// Writes one line of JSON with only the fields that verifying needs, and the votes in order.
    pub(super) fn canonical(&self) -> Result<Vec<u8>, String> {
        let a = self.vote_a.normalized().map_err(|why| format!("vote_a {why}"))?;
        let b = self.vote_b.normalized().map_err(|why| format!("vote_b {why}"))?;
        let (vote_a, vote_b) = if a <= b { (a, b) } else { (b, a) };
        let value = serde_json::to_string(&Self { vote_a, vote_b }).map_err(|it| it.to_string())?;
        Ok(format!("{{\"type\":\"{DUPLICATE_VOTE}\",\"value\":{value}}}\n").into_bytes())
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
struct Vote {
    #[serde(rename = "type")]
    kind: i32,
    height: String,
    round: i32,
    block_id: BlockId,
    timestamp: String,
    validator_address: String,
    signature: String,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
struct BlockId {
    hash: String,
    #[serde(alias = "part_set_header")]
    parts: Parts,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
struct Parts {
    total: u32,
    hash: String,
}

impl Vote {
    /// Returns the signed part of the vote, after verifying that `key` signed it for `chain`.
    fn open(&self, key: &VerifyingKey, chain: &str) -> Result<CanonicalVote, String> {
        // The address is outside the signature, so it only selects the error message.
        if !self.validator_address.eq_ignore_ascii_case(&address(key)) {
            return Err("is of another validator than the target".to_owned());
        }
        let vote = self.signed_part(chain)?;
        let signature = Base64::decode_vec(&self.signature).ok();
        let signature = signature.and_then(|bytes| Signature::from_slice(&bytes).ok());
        let signed = vote.encode_length_delimited_to_vec();
        if signature.is_none_or(|signature| !is_signed(key, &signed, &signature)) {
            return Err(format!(
                "has no valid signature for chain {chain}: it is forged or of another chain"
            ));
        }
        Ok(vote)
    }

    fn time(&self) -> Result<jiff::Timestamp, &'static str> {
        self.timestamp.parse().map_err(|_| "has a bad timestamp")
    }

    /// Returns the same vote in the one spelling that CometBFT uses.
    fn normalized(&self) -> Result<Self, &'static str> {
        let mut vote = self.clone();
        vote.height = self.height.parse::<i64>().map_err(|_| "has a bad height")?.to_string();
        vote.timestamp = self.time()?.to_string();
        vote.validator_address.make_ascii_uppercase();
        vote.block_id.hash.make_ascii_uppercase();
        vote.block_id.parts.hash.make_ascii_uppercase();
        Ok(vote)
    }

    fn signed_part(&self, chain: &str) -> Result<CanonicalVote, String> {
        if !VOTE_TYPES.contains(&self.kind) {
            return Err("is neither a prevote nor a precommit".to_owned());
        }
        let time = self.time()?;
        // Before 1970 the fraction is negative here, and never in protobuf.
        let nanos = time.subsec_nanosecond();
        let BlockId { hash, parts } = &self.block_id;
        let header = CanonicalParts { total: parts.total, hash: unhex(&parts.hash)? };
        let is_nil = hash.is_empty() && header == CanonicalParts::default();
        let block_id = CanonicalBlockId { hash: unhex(hash)?, parts: Some(header) };
        Ok(CanonicalVote {
            kind: self.kind,
            height: self.height.parse().map_err(|_| "has a bad height")?,
            round: i64::from(self.round),
            block_id: (!is_nil).then_some(block_id),
            timestamp: Some(Timestamp {
                seconds: time.as_second() - i64::from(nanos < 0),
                nanos: nanos.rem_euclid(1_000_000_000),
            }),
            chain_id: chain.to_owned(),
        })
    }
}

/// Verifies a signature by ZIP-215, as CometBFT does. `ed25519-dalek` refuses some that the chain counts, so
/// a validator could choose those and never be banned.
fn is_signed(key: &VerifyingKey, message: &[u8], signature: &Signature) -> bool {
    let commitment = CompressedEdwardsY(*signature.r_bytes()).decompress();
    let response = Scalar::from_canonical_bytes(*signature.s_bytes()).into_option();
    let Some((commitment, response)) = commitment.zip(response) else { return false };
    let hash = Sha512::new().chain_update(signature.r_bytes()).chain_update(key.as_bytes());
    let challenge =
        Scalar::from_bytes_mod_order_wide(&hash.chain_update(message).finalize().into());
    let expected = EdwardsPoint::vartime_double_scalar_mul_basepoint(
        &challenge,
        &-key.to_edwards(),
        &response,
    );
    (expected - commitment).is_small_order()
}

fn unhex(text: &str) -> Result<Vec<u8>, String> {
    HEX.decode(text.as_bytes()).map_err(|_| "has a hash that is not hex".to_owned())
}

/// The protobuf message that a validator signs.
#[derive(Clone, PartialEq, prost::Message)]
struct CanonicalVote {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(sfixed64, tag = "2")]
    height: i64,
    #[prost(sfixed64, tag = "3")]
    round: i64,
    /// `None` in a vote for no block.
    #[prost(message, optional, tag = "4")]
    block_id: Option<CanonicalBlockId>,
    #[prost(message, optional, tag = "5")]
    timestamp: Option<Timestamp>,
    #[prost(string, tag = "6")]
    chain_id: String,
}

#[derive(Clone, PartialEq, prost::Message)]
struct CanonicalBlockId {
    #[prost(bytes = "vec", tag = "1")]
    hash: Vec<u8>,
    #[prost(message, optional, tag = "2")]
    parts: Option<CanonicalParts>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct CanonicalParts {
    #[prost(uint32, tag = "1")]
    total: u32,
    #[prost(bytes = "vec", tag = "2")]
    hash: Vec<u8>,
}

#[cfg(test)]
mod tests {
    use curve25519_dalek::constants::EIGHT_TORSION;

    use super::*;

    #[test]
    fn a_signature_with_a_part_of_small_order_counts_as_it_does_on_the_chain() {
        let (secret, nonce) = (Scalar::from(7_u8), Scalar::from(11_u8));
        let key = VerifyingKey::from(EdwardsPoint::mul_base(&secret));
        let commitment = (EdwardsPoint::mul_base(&nonce) + EIGHT_TORSION[1]).compress().0;
        let hash = Sha512::digest([&commitment[..], key.as_bytes(), b"vote"].concat());
        let response = nonce + Scalar::from_bytes_mod_order_wide(&hash.into()) * secret;
        let signature = Signature::from_components(commitment, response.to_bytes());
        assert!(key.verify_strict(b"vote", &signature).is_err());
        assert!(is_signed(&key, b"vote", &signature));
        assert!(!is_signed(&key, b"other", &signature));
    }
}

//! `format = "cometbft"`: a `DuplicateVoteEvidence` in the JSON of CometBFT's RPC.
//!
//! Two votes conflict if they have the same type, height and round, and different block ids. A validator
//! stores its last vote before it sends it, so an honest one never signs such a pair, even after a
//! restart. The voting powers and the time beside the votes are not signed, and are ignored.

use async_trait::async_trait;
use base64ct::{Base64, Encoding as _};
use data_encoding::HEXLOWER_PERMISSIVE as HEX;
use ed25519_dalek::{Signature, VerifyingKey};
use prost::Message as _;
use quorate_proto::wkt::Timestamp;
use serde::Deserialize;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::probe::json_rpc;
use crate::remediations::ban::evidence::chain::Protocol;
use crate::transport::HttpAddress;

/// The vote types prevote and precommit.
const VOTE_TYPES: [i32; 2] = [1, 2];
/// The length of a validator's address, a prefix of the SHA-256 of its key.
const ADDRESS_BYTES: usize = 20;

#[derive(Debug, Clone)]
pub(crate) struct CometBft;

#[async_trait]
impl Protocol for CometBft {
    type Key = VerifyingKey;
    type ChainId = String;

    fn key(text: &str) -> Result<VerifyingKey, &'static str> {
        let bytes = Base64::decode_vec(text).ok().and_then(|it| <[u8; 32]>::try_from(it).ok());
        let key = bytes.and_then(|bytes| VerifyingKey::from_bytes(&bytes).ok());
        key.filter(|key| !key.is_weak())
            .ok_or("an Ed25519 public key in base64, like `pub_key.value` in genesis.json")
    }

    async fn tip(rpc: &HttpAddress) -> Result<(String, u64), String> {
        let status = json_rpc(rpc, "status", &json!({})).await.map_err(|why| why.to_string())?;
        let chain = status["node_info"]["network"].as_str().map(str::to_owned);
        let height = status["sync_info"]["latest_block_height"].as_str();
        let height = height.and_then(|height| height.parse::<u64>().ok());
        chain.zip(height).ok_or_else(|| "it reports no chain id or height".to_owned())
    }

    fn conflict(evidence: &str, key: &VerifyingKey, chain: &String) -> Result<u64, String> {
        let unreadable = |why: serde_json::Error| format!("it is no DuplicateVoteEvidence: {why}");
        let document: Value = serde_json::from_str(evidence).map_err(unreadable)?;
        let votes = Votes::deserialize(document.get("value").unwrap_or(&document));
        let Votes { vote_a, vote_b } = votes.map_err(unreadable)?;
        let a = vote_a.open(key, chain).map_err(|why| format!("vote_a {why}"))?;
        let b = vote_b.open(key, chain).map_err(|why| format!("vote_b {why}"))?;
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
}

#[derive(Deserialize)]
struct Votes {
    vote_a: Vote,
    vote_b: Vote,
}

#[derive(Deserialize)]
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

#[derive(Deserialize)]
struct BlockId {
    hash: String,
    #[serde(alias = "part_set_header")]
    parts: Parts,
}

#[derive(Deserialize)]
struct Parts {
    total: u32,
    hash: String,
}

impl Vote {
    /// Returns the signed part of the vote, after verifying that `key` signed it for `chain`.
    fn open(&self, key: &VerifyingKey, chain: &str) -> Result<CanonicalVote, String> {
        // The address is outside the signature, so it only selects the error message.
        let address = Sha256::digest(key.as_bytes());
        if unhex(&self.validator_address)?[..] != address[..ADDRESS_BYTES] {
            return Err("is of another validator than the target".to_owned());
        }
        let vote = self.canonical(chain)?;
        let signature = Base64::decode_vec(&self.signature).ok();
        let signature = signature.and_then(|bytes| Signature::from_slice(&bytes).ok());
        let signed = vote.encode_length_delimited_to_vec();
        if signature.is_none_or(|signature| key.verify_strict(&signed, &signature).is_err()) {
            return Err(format!(
                "has no valid signature for chain {chain}: it is forged or of another chain"
            ));
        }
        Ok(vote)
    }

    fn canonical(&self, chain: &str) -> Result<CanonicalVote, String> {
        if !VOTE_TYPES.contains(&self.kind) {
            return Err("is neither a prevote nor a precommit".to_owned());
        }
        let time: jiff::Timestamp = self.timestamp.parse().map_err(|_| "has a bad timestamp")?;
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
                seconds: time.as_second(),
                nanos: time.subsec_nanosecond(),
            }),
            chain_id: chain.to_owned(),
        })
    }
}

fn unhex(text: &str) -> Result<Vec<u8>, String> {
    HEX.decode(text.as_bytes()).map_err(|_| "has a hash or address that is not hex".to_owned())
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

//! The calls to the own node, and the parts of their answers that Quorate reads.
//!
//! Numbers are strings in both directions. Addresses and hashes are upper-case hexadecimal.

use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::time::Duration;

use data_encoding::{BASE64, HEXLOWER};
use ed25519_dalek::VerifyingKey;
use jiff::Timestamp;
use quorate_attest::id::MemberId;
use quorate_member::host::patience;
use quorate_member::peers::Peers;
use quorate_member::probe::json_rpc;
use quorate_member::transport::HttpAddress;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};

use super::round::Round;

/// The most validators in one answer.
const PAGE: u64 = 100;
/// The largest validator set. The commit of a larger one does not fit into an answer.
const VALIDATORS_MAX: u64 = 3_000;
/// The largest answer with a block. A block of the default maximum, 21 MB, takes 28 MB in base64.
const BLOCK_MIB_MAX: usize = 64;
/// The most headers in one answer.
pub(super) const HEADERS_MAX: u64 = 20;
/// The `block_id_flag` of a precommit for the block. The others mean an absent vote, or one for nil.
const FOR_BLOCK: u8 = 2;
/// The `evidence_hash` of a block without evidence: the SHA-256 of nothing.
const NO_EVIDENCE: &str = "E3B0C44298FC1C149AFBF4C8996FB92427AE41E4649B934CA495991B7852B855";

/// One member's node.
#[derive(Debug, Clone)]
pub(super) struct Node {
    pub(super) member: MemberId,
    /// `host:port` of its P2P listener.
    pub(super) p2p: String,
    /// Its validator's configured key, and that key's address.
    pub(super) key: Option<VerifyingKey>,
    pub(super) address: Option<String>,
    /// Replaces `p2p` once the node has moved.
    pub(super) peers: Peers,
}

/// The JSON-RPC of the node beside this agent. No other node is asked.
#[derive(Debug)]
pub(super) struct Rpc(pub(super) HttpAddress);

#[derive(Debug, Clone)]
pub(super) struct Status {
    pub(super) chain: String,
    /// Its newest block; 0 before the first.
    pub(super) height: u64,
    /// Its oldest block.
    pub(super) earliest: u64,
    /// Whether it has not joined consensus since its start. It is never true again, however far it lags.
    pub(super) is_catching_up: bool,
    /// The address of the key with which it would sign. A full node has one too.
    pub(super) address: String,
}

/// The precommits that decided a block.
#[derive(Debug)]
pub(super) struct Commit {
    pub(super) height: u64,
    /// The hash of the next block's validators.
    pub(super) next_validators: String,
    /// The validators that voted for the block.
    pub(super) voters: Vec<String>,
    /// The median of their clocks. The block's own time is that of the commit before.
    pub(super) time: Option<Timestamp>,
}

#[derive(Debug, Deserialize)]
pub(super) struct Header {
    #[serde(deserialize_with = "number")]
    pub(super) height: u64,
    #[serde(deserialize_with = "time")]
    pub(super) time: Timestamp,
    next_validators_hash: String,
    evidence_hash: String,
    /// The application's state after the block before this one.
    app_hash: String,
}

impl Header {
    pub(super) fn has_evidence(&self) -> bool {
        !matches!(self.evidence_hash.as_str(), "" | NO_EVIDENCE)
    }
}

/// An entry of the validator set.
#[derive(Debug, Deserialize)]
pub(super) struct Seat {
    pub(super) address: String,
    #[serde(deserialize_with = "number")]
    pub(super) voting_power: u64,
}

/// A connection to a peer.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) address: IpAddr,
    /// The port on which the peer says that it listens.
    pub(super) port: Option<u16>,
}

#[derive(Deserialize)]
struct Signature {
    block_id_flag: u8,
    validator_address: String,
    timestamp: String,
}

impl Rpc {
    async fn call(&self, method: &'static str, params: Value) -> Result<Answer, String> {
        let result = json_rpc(&self.0, method, &params).await;
        Ok(Answer { method, result: result.map_err(|why| why.to_string())? })
    }

    pub(super) async fn status(&self) -> Result<Status, String> {
        let answer = self.call("status", json!({})).await?;
        Ok(Status {
            chain: answer.get("/node_info/network")?,
            height: answer.number("/sync_info/latest_block_height")?,
            earliest: answer.number("/sync_info/earliest_block_height")?,
            is_catching_up: answer.get("/sync_info/catching_up")?,
            address: answer.get("/validator_info/address")?,
        })
    }

    /// For the newest block, the node gives only the votes that it needed to decide.
    pub(super) async fn commit(&self, height: u64) -> Result<Commit, String> {
        let answer = self.call("commit", json!({ "height": height.to_string() })).await?;
        let header: Header = answer.get("/signed_header/header")?;
        let mut votes: Vec<Signature> = answer.get("/signed_header/commit/signatures")?;
        votes.retain(|vote| vote.block_id_flag == FOR_BLOCK);
        let mut times: Vec<Timestamp> =
            votes.iter().filter_map(|vote| vote.timestamp.parse().ok()).collect();
        times.sort_unstable();
        Ok(Commit {
            height,
            next_validators: header.next_validators_hash,
            voters: votes.into_iter().map(|vote| vote.validator_address).collect(),
            time: times.get(times.len() / 2).copied(),
        })
    }

    /// Returns the validators of the block at `height`, which may be the next one.
    pub(super) async fn validators(&self, height: u64) -> Result<Vec<Seat>, String> {
        let mut all: Vec<Seat> = Vec::new();
        for page in 1..=VALIDATORS_MAX / PAGE {
            let [height, page, size] = [height, page, PAGE].map(|number| number.to_string());
            let params = json!({ "height": height, "page": page, "per_page": size });
            let answer = self.call("validators", params).await?;
            let total = answer.number("/total")?;
            if total > VALIDATORS_MAX {
                break;
            }
            all.extend(answer.get::<Vec<Seat>>("/validators")?);
            if u64::try_from(all.len()).is_ok_and(|count| count >= total) {
                return Ok(all);
            }
        }
        Err(format!("validators: Quorate reads at most {VALIDATORS_MAX}, in pages of {PAGE}"))
    }

    /// The node answers only between two steps, so not while its application executes a block.
    pub(super) async fn round(&self) -> Result<Round, String> {
        Round::new(self.call("consensus_state", json!({})).await?.get("/round_state")?)
    }

    pub(super) async fn links(&self) -> Result<Vec<Link>, String> {
        let answer = self.call("net_info", json!({})).await?;
        let link = |peer: &Value| {
            let address: IpAddr = peer["remote_ip"].as_str()?.parse().ok()?;
            let listener = peer["node_info"]["listen_addr"].as_str();
            let port = listener.and_then(|it| it.rsplit_once(':')?.1.parse().ok());
            Some(Link { address: address.to_canonical(), port })
        };
        let peers: Option<Vec<Value>> = answer.get("/peers")?;
        let links = peers.iter().flatten().map(link).collect::<Option<Vec<Link>>>();
        links.ok_or_else(|| "net_info: a peer has no remote_ip".to_owned())
    }

    /// Returns at most [`HEADERS_MAX`] headers.
    pub(super) async fn headers(
        &self,
        heights: RangeInclusive<u64>,
    ) -> Result<Vec<Header>, String> {
        #[derive(Deserialize)]
        struct Meta {
            header: Header,
        }
        let (low, high) = (heights.start().to_string(), heights.end().to_string());
        let answer =
            self.call("blockchain", json!({ "minHeight": low, "maxHeight": high })).await?;
        // A block that has just been pruned is null.
        let metas: Vec<Option<Meta>> = answer.get("/block_metas")?;
        Ok(metas.into_iter().flatten().map(|meta| meta.header).collect())
    }

    /// Returns the hash of the application's state after the block at `height`, in hexadecimal.
    ///
    /// A node accepts no block whose header contradicts its application, so only the application can
    /// show a state that differs, and it tells only its newest.
    pub(super) async fn app_hash(&self, height: u64) -> Result<String, String> {
        if let Ok(info) = self.call("abci_info", json!({})).await
            && info.number("/response/last_block_height") == Ok(height)
        {
            let hash: String = info.get("/response/last_block_app_hash")?;
            let hash = BASE64.decode(hash.as_bytes()).map_err(|why| format!("abci_info: {why}"))?;
            return Ok(HEXLOWER.encode(&hash));
        }
        let next = height.saturating_add(1);
        let header = self.headers(next..=next).await?.into_iter().find(|it| it.height == next);
        Ok(header.ok_or("the next block is missing")?.app_hash.to_ascii_lowercase())
    }

    /// Returns the whole answer, unparsed. No call gives a block's evidence without its transactions.
    pub(super) async fn block(&self, height: u64) -> Result<Vec<u8>, String> {
        let params = json!({ "height": height.to_string() });
        let call = json!({ "jsonrpc": "2.0", "id": 1, "method": "block", "params": params });
        let (rpc, body) = (&self.0, call.to_string());
        let headers = [("content-type", "application/json")];
        let answer = rpc.request_up_to(BLOCK_MIB_MAX, "POST", &headers, body.as_bytes()).await;
        let answer = answer.map_err(|why| why.to_string())?;
        if answer.is_ok() { Ok(answer.body) } else { Err(format!("HTTP status {}", answer.status)) }
    }
}

/// The result of a call.
struct Answer {
    method: &'static str,
    result: Value,
}

impl Answer {
    fn get<T: DeserializeOwned>(&self, pointer: &str) -> Result<T, String> {
        let value = self.result.pointer(pointer).ok_or_else(|| self.unlike(pointer))?;
        T::deserialize(value).map_err(|_| self.unlike(pointer))
    }

    fn number(&self, pointer: &str) -> Result<u64, String> {
        self.get::<String>(pointer)?.parse().map_err(|_| self.unlike(pointer))
    }

    fn unlike(&self, pointer: &str) -> String {
        format!("{}: the answer has no {pointer} as CometBFT 0.37 and 0.38 give it", self.method)
    }
}

fn number<'de, D: Deserializer<'de>>(value: D) -> Result<u64, D::Error> {
    String::deserialize(value)?.parse().map_err(D::Error::custom)
}

fn time<'de, D: Deserializer<'de>>(value: D) -> Result<Timestamp, D::Error> {
    String::deserialize(value)?.parse().map_err(D::Error::custom)
}

/// Returns the time from `earlier` to `later`, or zero.
pub(super) fn between(earlier: Timestamp, later: Timestamp) -> Duration {
    Duration::try_from(later.duration_since(earlier)).unwrap_or_default()
}

pub(super) async fn within<T>(
    deadline: Duration,
    call: impl Future<Output = Result<T, String>>,
) -> Result<T, String> {
    let late = |_| format!("no answer within {} ms", deadline.as_millis());
    patience::timeout(deadline, Box::pin(call)).await.map_err(late)?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_call_outlasts_the_agents_pauses() {
        let call = async {
            for _round_trip in 0..2 {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            Ok(())
        };
        assert_eq!(
            quorate_world::load::starved(within(Duration::from_secs(1), call)).await,
            (Ok(()), 2)
        );
    }
}

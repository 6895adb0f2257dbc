//! The protocol between a gate and another member's agent: one JSON line each way, over mutual TLS.
//!
//! ```text
//! gate   {"nonce":"…","decision":4}            the TLS identity says which member wants to start
//! agent  {"reply":"given","note":"…"}          a signed `quorate-peer-statement/v1`
//!        {"reply":"dead","why":"…"}            it knows that this member must not start
//!        {"reply":"withheld","why":"…"}        it cannot say now
//! peer   {"hosts":{…}}                          a `HostReport` of an agent or gate
//! agent  {…}                                    its own, in answer
//! anyone {"recall":1}                           a gate or an operator, after a restore
//! agent  {"testimony":{…},"peers":{…}}          what it has verified
//! ```

use std::time::Duration;

use quorate_proto::pb::v1::HostReport;
use serde::{Deserialize, Serialize};

pub(super) const LINE_BYTES_MAX: u64 = 64 << 10;
/// The longest reply. A testimony grows with the charter and the bans.
pub(super) const REPLY_BYTES_MAX: u64 = 16 << 20;
/// The time limit of one exchange, on either side.
pub(super) const EXCHANGE: Duration = Duration::from_secs(5);

/// A request for the confirmations of shared hosts.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct HostsRequest {
    pub(super) hosts: HostReport,
}

/// A gate's request for a statement.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatementRequest {
    /// The gate's nonce, in hex.
    pub nonce: String,
    /// The number of the cluster's newest decision that the gate knows, or 0.
    pub decision: u64,
}

/// An agent's reply to a [`StatementRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "reply", rename_all = "kebab-case")]
#[allow(missing_docs, reason = "the names describe the variants and fields")]
pub enum StatementReply {
    /// The statement.
    Given { note: String },
    /// The member is tombstoned, replaced or fenced. A permit does not start it either.
    Dead { why: String },
    /// No statement now. A permit can still start the member.
    Withheld { why: String },
}

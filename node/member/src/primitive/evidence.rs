//! The pure functions by which the agent verifies a chain's double signatures.

use serde_json::Value;

/// A consensus protocol whose double signatures can be verified.
#[derive(Debug)]
pub struct Protocol {
    /// Parses a validator's public key into its one canonical form, or describes the expected form.
    pub key: fn(&str) -> Result<Vec<u8>, &'static str>,
    /// Returns the JSON-RPC methods, each with its parameters, whose results show a node's tip.
    pub tip_calls: fn() -> Vec<(&'static str, Value)>,
    /// Reads the tip from those results, in their order.
    pub tip: fn(&[Value]) -> Option<Tip>,
    /// Returns the height at which the evidence shows that the key signed conflicting messages on the chain.
    pub conflict: fn(evidence: &str, key: &[u8], chain: &str) -> Result<u64, String>,
}

/// A node's newest block.
#[derive(Debug)]
pub struct Tip {
    /// The identifier of its chain, which every consensus signature covers.
    pub chain: String,
    /// The height of its newest block.
    pub height: u64,
}

//! JSON-RPC 2.0 calls over POST, and the `jsonrpc` probe.

use serde_json::{Value, json};
use thiserror::Error;

use super::http::check_admitted;
use crate::transport::{Failure, HttpAddress};

/// The reason why a call has no result.
#[derive(Debug, Error)]
#[allow(missing_docs, reason = "the fields are the facts that the message shows")]
pub enum RpcFailure {
    /// There is no whole HTTP answer.
    #[error(transparent)]
    Http(#[from] Failure),
    /// The server refused the call, or answered something that is no JSON-RPC.
    #[error("{method}: {why}")]
    Refused { method: String, why: String },
}

/// Calls once. The caller sets the deadline.
pub async fn call(
    address: &HttpAddress,
    method: &str,
    params: &Value,
) -> Result<Value, RpcFailure> {
    let body = json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params });
    let headers = [("content-type", "application/json")];
    let answer = address.request("POST", &headers, body.to_string().as_bytes()).await?;
    check_admitted(&answer)?;
    let refused = |why: String| RpcFailure::Refused { method: method.to_owned(), why };
    if !answer.is_ok() {
        return Err(refused(format!("HTTP status {}", answer.status)));
    }
    let answer: Value =
        serde_json::from_slice(&answer.body).map_err(|e| refused(format!("no JSON: {e}")))?;
    match (answer.get("result"), answer.get("error").filter(|error| !error.is_null())) {
        (_, Some(error)) => Err(refused(error.to_string())),
        (Some(result), None) => Ok(result.clone()),
        (None, None) => Err(refused("neither a result nor an error".into())),
    }
}

/// Returns whether the call has a result.
pub(super) async fn check(address: &HttpAddress, method: &str) -> Result<bool, Failure> {
    match call(address, method, &json!([])).await {
        Ok(_) => Ok(true),
        Err(RpcFailure::Http(failure)) => Err(failure),
        Err(RpcFailure::Refused { .. }) => Ok(false),
    }
}

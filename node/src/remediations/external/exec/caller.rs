//! Sends the documents to a program, or to a server over HTTP or JSON-RPC.

use std::time::Duration;

use quorate_attest::id::ProposalId;
use quorate_member::host::program::{CallFailed, Program};
use quorate_member::probe::{RpcFailure, json_rpc};
use quorate_member::transport::{Failure, HttpAddress};
use serde_json::Value;
use tokio_util::sync::CancellationToken;

/// The prefix of each JSON-RPC method.
const METHOD_PREFIX: &str = "quorate.";

/// The transport of an external adapter: a program, HTTP or JSON-RPC.
#[derive(Debug, Clone)]
pub(crate) enum Caller {
    /// A program, by its standard input and output.
    Program(Program),
    /// The documents are the bodies of a POST and of its answer, which counts only with a 2xx.
    Http(HttpAddress),
    /// The documents are the parameters and the result of the method `quorate.<call>`.
    JsonRpc(HttpAddress),
}

impl Caller {
    pub(super) fn name(&self) -> String {
        match self {
            Self::Program(program) => program.name().to_owned(),
            Self::Http(address) => address.shown("http"),
            Self::JsonRpc(address) => address.shown("jsonrpc"),
        }
    }

    /// Describes what an abandon cannot stop, if anything.
    pub(super) fn gap(&self) -> Option<String> {
        let gap = "a request that the server has started continues after a deadline or an abandon";
        self.goes_on().then(|| gap.to_owned())
    }

    /// Whether a call may continue after the caller has stopped waiting.
    pub(super) const fn goes_on(&self) -> bool {
        match self {
            Self::Program(_) => false,
            Self::Http(_) | Self::JsonRpc(_) => true,
        }
    }

    /// Hands over one document and returns the answered one.
    pub(super) async fn call(
        &self,
        (call, document): (&str, &Value),
        order: Option<&ProposalId>,
        deadline: Duration,
        stop: &CancellationToken,
    ) -> Result<Vec<u8>, CallFailed> {
        if let Self::Program(program) = self {
            return program
                .with_input(document.to_string())
                .run(order, deadline, stop)
                .await?
                .answer();
        }
        let sending =
            quorate_platform::resolve::timeout(deadline, Box::pin(self.send(call, document)));
        let answered = stop.run_until_cancelled(sending).await.ok_or(CallFailed::LeftAlone)?;
        answered.unwrap_or(Err(CallFailed::Silent { ms: deadline.as_millis() }))
    }

    async fn send(&self, call: &str, document: &Value) -> Result<Vec<u8>, CallFailed> {
        match self {
            Self::Program(_) => Err(CallFailed::NoCommand),
            Self::Http(address) => post(address, document).await,
            Self::JsonRpc(address) => {
                let method = format!("{METHOD_PREFIX}{call}");
                let result = json_rpc(address, &method, document).await;
                Ok(result.map_err(rpc_failed)?.to_string().into_bytes())
            }
        }
    }
}

async fn post(address: &HttpAddress, document: &Value) -> Result<Vec<u8>, CallFailed> {
    let headers = [("content-type", "application/json")];
    let answer = address.request("POST", &headers, document.to_string().as_bytes()).await;
    let answer = answer.map_err(http_failed)?;
    if answer.is_ok() {
        Ok(answer.body)
    } else {
        Err(CallFailed::Server { why: format!("HTTP status {}", answer.status) })
    }
}

/// A refused connection had no effect. After any other failure the effect is unknown.
fn http_failed(failure: Failure) -> CallFailed {
    if let Failure::Refused(source) = failure {
        return CallFailed::NotReached { source };
    }
    CallFailed::Server { why: failure.to_string() }
}

fn rpc_failed(failure: RpcFailure) -> CallFailed {
    match failure {
        RpcFailure::Http(failure) => http_failed(failure),
        refused @ RpcFailure::Refused { .. } => CallFailed::Server { why: refused.to_string() },
    }
}

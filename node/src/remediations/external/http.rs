//! `http` and `jsonrpc`: the documents of [`exec`](super::exec), answered by a server.
//!
//! `http` posts the document to `url`; an answer counts only with a 2xx. `jsonrpc` calls the method
//! `quorate.<call>` of JSON-RPC 2.0 with the document as its parameters; the result is the answer.
//! A refused connection is *failed*, because nothing can have happened; any other error is
//! *unknown* and is resolved by measuring. A proposal is repeated only under another token, so a
//! server that deduplicates by `order.proposal` acts once.

use std::sync::Arc;

use quorate_member::table::Table;
use quorate_member::transport::HttpAddress;
use serde::Deserialize;

use super::exec::{Caller, ExecAdapter};
use crate::action::Built;
use crate::remediations::site::AgentSite;

/// The server that carries kinds out: the tables `[adapter.http]` and `[adapter.jsonrpc]`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
struct ServerConfig {
    /// `http(s)://host:port/path`.
    url: String,
    /// The kinds that it executes, for example `quiesce`.
    kinds: Vec<String>,
    /// Those of them for which it is asked what trouble there is.
    #[serde(default)]
    finds: Vec<String>,
    /// Whether it answers `read` and `read_disk`.
    #[serde(default)]
    readings: bool,
}

/// Builds the adapter of a server that `caller` speaks to.
pub(crate) fn build(
    site: &AgentSite<'_>,
    mut table: Table,
    caller: fn(HttpAddress) -> Caller,
) -> Built {
    let access = table.take_access(site)?;
    let config: ServerConfig = table.clone().read()?;
    let address = table.http_url(&config.url, &access)?;
    let adapter = ExecAdapter::by(caller(address), &config.kinds, &config.finds)
        .map_err(|refused| table.refuse("kinds", &refused.word, refused.to_string()))?;
    Ok(Arc::new(adapter.configured(config.readings)))
}

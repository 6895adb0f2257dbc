//! HTTP on the public port: health, metrics, tlog tiles. One port with gRPC, served through tonic.

pub(crate) mod alertmanager;
mod health;
mod metrics;
mod reading_metrics;
mod tiles;

use axum::{Router, routing::get};

use crate::{
    replica::handle::Handle,
    runtime::Readiness,
    signer::SignerHandle,
    storage::{catalog::Catalog, records::Records, store_watch::StoreWatch},
};

/// The state shared by the HTTP routes.
#[derive(Clone)]
pub(crate) struct HttpState {
    /// The coordinator.
    pub handle: Handle,
    /// Certified heads.
    pub signer: SignerHandle,
    /// Whether this process serves.
    pub readiness: Readiness,
    /// Bytes used and allowed.
    pub store: StoreWatch,
    /// The records of executed decisions.
    pub records: Records,
    /// The index of decisions.
    pub catalog: Catalog,
}

/// Builds the HTTP routes of the public port.
pub(crate) fn router(state: HttpState) -> Router {
    Router::new()
        .route("/livez", get(health::livez))
        .route("/readyz", get(health::readyz))
        .route("/leaderz", get(health::leaderz))
        .route("/metrics", get(metrics::metrics))
        .route("/tlog/checkpoint", get(tiles::checkpoint))
        .route("/tlog/tile/{*path}", get(tiles::tile))
        .with_state(state)
}

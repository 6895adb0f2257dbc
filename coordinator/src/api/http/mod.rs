//! HTTP on the public port: health, metrics, tlog tiles. One port with gRPC, served through tonic.

pub(crate) mod alertmanager;
mod health;
mod metrics;
mod reading_metrics;
mod tiles;

use axum::{Router, routing::get};

use crate::api::grpc::Context;

/// Builds the HTTP routes of the public port.
pub(crate) fn router(state: Context) -> Router {
    Router::new()
        .route("/livez", get(health::livez))
        .route("/readyz", get(health::readyz))
        .route("/leaderz", get(health::leaderz))
        .route("/metrics", get(metrics::metrics))
        .route("/tlog/checkpoint", get(tiles::checkpoint))
        .route("/tlog/tile/{*path}", get(tiles::tile))
        .with_state(state)
}

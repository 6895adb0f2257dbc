//! The board: read-only web pages about the deployment and its log.
//!
//! The pages are rendered from the public gRPC API and are complete without JavaScript. A
//! coordinator serves them about itself. `quorate board` renders them on the operator's host, so
//! that neither the markup nor the verifier comes from a coordinator.
//!
//! `source` reads the API. `widgets`, `verdict`, `cards` and `timeline` turn its messages into the
//! parts in `templates/parts`. `overview`, `log`, `proposal`, `incident`, `drills` and `tools` are the
//! pages. `proofs` and `events` serve the script in `assets`, which verifies certificates.

mod assets;
mod cards;
mod drills;
mod error;
mod events;
mod frame;
mod guard;
mod incident;
mod log;
mod overview;
mod proofs;
mod proposal;
mod source;
mod timeline;
mod tools;
mod verdict;
mod widgets;

use std::{io, sync::Arc};

use axum::{Router, middleware, routing::get};
use quorate_attest::id::CharterId;
use quorate_proto::client::Client;
use tokio::net::TcpListener;

pub(crate) use self::guard::local_hosts_only;
use self::source::Source;
use crate::api::grpc::Context;

/// The settings of a board that [`serve`] renders for one operator.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// The charter that the operator trusts. Without one, the browser asks for it.
    pub pin: Option<CharterId>,
    /// The client contexts that suggested commands may name.
    pub contexts: Vec<String>,
    /// Host names to accept besides `localhost` and loopback addresses.
    pub hosts: Vec<String>,
}

/// The state shared by the pages. Cheap to clone.
#[derive(Clone)]
struct Board {
    source: Arc<dyn Source>,
    options: Arc<Options>,
}

/// Serves the board on `listener`, reading from the coordinators of `client`.
///
/// # Errors
/// The listener failed. Otherwise the function does not return.
pub async fn serve(listener: TcpListener, client: Client, options: Options) -> io::Result<()> {
    let hosts = options.hosts.clone();
    let router = router(Board { source: Arc::new(client), options: Arc::new(options) });
    axum::serve(listener, local_hosts_only(router, hosts)).await
}

/// Returns the routes of a coordinator's own board.
pub(crate) fn embedded(context: Context) -> Router {
    router(Board { source: Arc::new(context), options: Arc::default() })
}

/// Every path here needs a row in `admission::access::PATHS`.
fn router(board: Board) -> Router {
    Router::new()
        .route("/", get(overview::all))
        .route("/assets/{name}", get(assets::asset))
        .route("/clusters/{name}", get(overview::cluster))
        .route("/drills", get(drills::list))
        .route("/events", get(events::events))
        .route("/help", get(tools::help))
        .route("/incidents", get(incident::list))
        .route("/incidents/{cluster}/{id}", get(incident::one))
        .route("/log", get(log::list))
        .route("/log/{name}", get(log::entry))
        .route("/members", get(overview::members))
        .route("/proofs/charters", get(proofs::charters))
        .route("/proofs/charters/{epoch}", get(proofs::charter))
        .route("/proofs/checkpoint", get(proofs::checkpoint))
        .route("/proofs/consistency/{from}/{to}", get(proofs::consistency))
        .route("/proofs/leaves/{from}", get(proofs::leaves))
        .route("/proposals/{id}", get(proposal::one))
        .route("/verify", get(tools::verify))
        .route("/verify/offline", get(tools::offline))
        .route_layer(middleware::map_response(guard::add_headers))
        .with_state(board)
}

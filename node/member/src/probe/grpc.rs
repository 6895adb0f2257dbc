//! The `grpc` probe, which calls `grpc.health.v1`.
//!
//! The server reports on itself, which can reveal a failure but never proves health.

use std::time::Duration;

use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use crate::transport::{AuthorizedChannel, Failure, Server};

/// Returns whether the service is serving.
pub(super) async fn check(
    server: &Server,
    service: &str,
    deadline: Duration,
) -> Result<bool, Failure> {
    let request = HealthCheckRequest { service: service.to_owned() };
    let call =
        |channel: AuthorizedChannel| async move { HealthClient::new(channel).check(request).await };
    Ok(server.grpc_authorized(deadline, call).await?.status() == ServingStatus::Serving)
}

/// Counts every answer of the server as health, an error or a demand for a login too.
pub(super) fn has_answered<T>(result: Result<T, Failure>) -> Result<bool, Failure> {
    match result {
        Ok(_) | Err(Failure::Status { .. } | Failure::Denied(_)) => Ok(true),
        Err(failure) => Err(failure),
    }
}

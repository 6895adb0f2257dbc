//! The `inferadb` probe: an InferaDB Ledger node answers a health call.
//!
//! Every answer counts. A node without a quorum reports an error, and a restart would not help it.

use std::time::Duration;

use quorate_proto::foreign::ledger::HealthCheckRequest;
use quorate_proto::foreign::ledger::health_service_client::HealthServiceClient;

use super::grpc::has_answered;
use crate::transport::{Failure, Server};

pub(super) async fn check(server: &Server, deadline: Duration) -> Result<bool, Failure> {
    let request = HealthCheckRequest::default();
    let check = |it| async move { HealthServiceClient::new(it).check(request).await };
    has_answered(server.grpc(deadline, check).await)
}

//! The `etcd` probe: the member answers a status call.
//!
//! etcd's own health check fails without a quorum and on a learner, and a restart helps neither. Here
//! every answer counts, an error or a demand for a login too.

use std::time::Duration;

use quorate_proto::foreign::etcd::StatusRequest;
use quorate_proto::foreign::etcd::maintenance_client::MaintenanceClient;

use crate::transport::{Failure, Server};

pub(super) async fn check(server: &Server, deadline: Duration) -> Result<bool, Failure> {
    let status = |it| async move { MaintenanceClient::new(it).status(StatusRequest {}).await };
    match server.grpc(deadline, status).await {
        Ok(_) | Err(Failure::Status { .. } | Failure::Denied(_)) => Ok(true),
        Err(failure) => Err(failure),
    }
}

//! The `etcd` probe: the member answers a status call.
//!
//! etcd's own health check fails without a quorum and on a learner, and a restart helps neither. Here
//! every answer counts, an error or a demand for a login too.

use std::time::Duration;

use quorate_proto::foreign::etcd::StatusRequest;
use quorate_proto::foreign::etcd::maintenance_client::MaintenanceClient;

use super::grpc::has_answered;
use crate::transport::{Failure, Server};

pub(super) async fn check(server: &Server, deadline: Duration) -> Result<bool, Failure> {
    let status = |it| async move { MaintenanceClient::new(it).status(StatusRequest {}).await };
    has_answered(server.grpc(deadline, status).await)
}

//! The `Hosts` service, on both ports. It needs neither a leader nor a quorum.

use quorate_proto::{
    error_code::ErrorCode,
    pb::v1::{
        ExchangeConfirmationsRequest, ExchangeConfirmationsResponse, InspectHostRequest,
        InspectHostResponse, SubmitHostPermitRequest, SubmitHostPermitResponse,
        hosts_server::Hosts,
    },
    problem::Problem,
};
use tonic::{Request, Response, Status};

use super::{Context, caller};
use crate::replica::error::malformed;

#[tonic::async_trait]
#[quorate_macros::cache_send_proofs]
impl Hosts for Context {
    async fn exchange_confirmations(
        &self,
        request: Request<ExchangeConfirmationsRequest>,
    ) -> Result<Response<ExchangeConfirmationsResponse>, Status> {
        let caller = caller(&request)?.key_name();
        let report = request.into_inner().report.unwrap_or_default();
        let report = Some(self.signer.hosts().answer(&caller, &report));
        Ok(Response::new(ExchangeConfirmationsResponse { report }))
    }

    async fn inspect_host(
        &self,
        _request: Request<InspectHostRequest>,
    ) -> Result<Response<InspectHostResponse>, Status> {
        Ok(Response::new(InspectHostResponse { report: Some(self.signer.hosts().report()) }))
    }

    async fn submit_host_permit(
        &self,
        request: Request<SubmitHostPermitRequest>,
    ) -> Result<Response<SubmitHostPermitResponse>, Status> {
        let permit = request.into_inner().permit;
        let report = self.signer.hosts().permit(&permit).map_err(|why| malformed("permit", why))?;
        tracing::warn!(
            operators = ?report.permitted_by,
            needed = report.permits_needed,
            permit = ?String::from_utf8_lossy(&permit),
            "received a permit to go on without the missing hosts"
        );
        Ok(Response::new(SubmitHostPermitResponse { report: Some(report) }))
    }
}

impl Context {
    /// Refuses an amendment while this coordinator may belong to a replaced incarnation. Removing
    /// the missing host would end the wait without the operators' guards being asked.
    pub(super) fn check_hosts_confirmed(&self) -> Result<(), Status> {
        let status = self.signer.hosts().status();
        if status.is_open() {
            return Ok(());
        }
        let what = format!("coordinator {} accepts no amendment: {status}", self.handle.own());
        let problem = Problem::new(ErrorCode::ExpectationFailed, what).with("field", "hosts");
        Err(problem
            .with("have", status.code().as_str_name())
            .with("want", "HOST_STATUS_CONFIRMED")
            .into())
    }
}

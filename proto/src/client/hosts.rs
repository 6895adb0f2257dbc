//! The methods of the `Hosts` service. Each concerns one coordinator.

use super::sender::sender;
use super::{CallError, Client, Route};
use crate::pb::v1::{self as pb, HostReport, hosts_client::HostsClient};

impl Client {
    /// Sends `report` to coordinator `id` and returns its answer.
    pub async fn exchange_confirmations(
        &self,
        id: u64,
        report: HostReport,
    ) -> Result<HostReport, CallError> {
        let message = pb::ExchangeConfirmationsRequest { report: Some(report) };
        let send = sender!(
            HostsClient.exchange_confirmations(ExchangeConfirmationsRequest)
                -> ExchangeConfirmationsResponse
        );
        Ok(self.call(Route::Only(id), "", message, send).await?.report.unwrap_or_default())
    }

    /// Returns the report of every coordinator, by id.
    pub async fn inspect_hosts(&self) -> Vec<(u64, Result<HostReport, CallError>)> {
        let send = sender!(HostsClient.inspect_host(InspectHostRequest) -> InspectHostResponse);
        let answers = self.call_each(pb::InspectHostRequest {}, send).await;
        let report = |answer: pb::InspectHostResponse| answer.report.unwrap_or_default();
        answers.into_iter().map(|(id, answer)| (id, answer.map(report))).collect()
    }

    /// Passes a signed permit to coordinator `id` and returns its report afterwards.
    ///
    /// # Errors
    /// A refusal, or no answer in time. The call can be repeated.
    pub async fn submit_host_permit(
        &self,
        id: u64,
        permit: Vec<u8>,
    ) -> Result<HostReport, CallError> {
        let send = sender!(
            HostsClient.submit_host_permit(SubmitHostPermitRequest) -> SubmitHostPermitResponse
        );
        let message = pb::SubmitHostPermitRequest { permit };
        Ok(self.call(Route::Only(id), "", message, send).await?.report.unwrap_or_default())
    }
}

//! The methods of the `Notifications` service that concern one coordinator's own configuration.

use super::sender::sender;
use super::{CallError, Client, Route};
use crate::pb::v1::{self as pb, notifications_client::NotificationsClient};

impl Client {
    /// Returns the sinks of every coordinator, by id.
    pub async fn inspect_sinks(&self) -> Vec<(u64, Result<pb::InspectSinksResponse, CallError>)> {
        let send = sender!(
            NotificationsClient.inspect_sinks(InspectSinksRequest) -> InspectSinksResponse
        );
        self.call_each(pb::InspectSinksRequest {}, send).await
    }

    /// Has coordinator `id` send a test event to `sink`.
    pub async fn test_sink(
        &self,
        id: u64,
        sink: String,
    ) -> Result<pb::TestSinkResponse, CallError> {
        let send = sender!(NotificationsClient.test_sink(TestSinkRequest) -> TestSinkResponse);
        self.call(Route::Only(id), "", pb::TestSinkRequest { sink }, send).await
    }
}

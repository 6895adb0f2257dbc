//! The methods of the `Executors` service.

use tonic::transport::Channel;

use super::{CallError, Client, DECODE_BYTES_MAX, Route};
use crate::pb::v1::{self as pb, executors_client::ExecutorsClient};

macro_rules! routed {
    ($($method:ident ($request:ident) -> $response:ident: $doc:literal;)*) => {
        impl Client {
            $(
                #[doc = $doc]
                ///
                /// # Errors
                /// A refusal, or no answer in time. Repeating the call is harmless.
                pub async fn $method(
                    &self,
                    route: Route,
                    message: pb::$request,
                ) -> Result<pb::$response, CallError> {
                    self.call(route, "", message, |channel: Channel, request| async move {
                        ExecutorsClient::new(channel)
                            .max_decoding_message_size(DECODE_BYTES_MAX)
                            .$method(request)
                            .await
                    })
                    .await
                }
            )*
        }
    };
}

routed! {
    check_in(CheckInRequest) -> CheckInResponse:
        "Reports that the calling agent is live, and returns the preflights that it should run.";
    submit_preflight(SubmitPreflightRequest) -> SubmitPreflightResponse:
        "Submits a signed preflight.";
    run_preflight(RunPreflightRequest) -> RunPreflightResponse:
        "Asks a proposal's executors for a dry run, and returns the results so far.";
    list_positions(ListPositionsRequest) -> ListPositionsResponse:
        "Lists the last known position of each member of a cluster.";
    inspect(InspectRequest) -> InspectResponse:
        "Returns the inspections of a coordinator's host and of its agents' hosts.";
    submit_inspection(SubmitInspectionRequest) -> SubmitInspectionResponse:
        "Submits the calling agent's inspection of its host.";
}

//! The function that makes one attempt of an RPC.

/// Expands to the `send` argument of [`super::Client::call`] for one method of a generated client.
///
/// The future is boxed in a plain function, so it is compiled here. An `async` block would be
/// compiled, and checked for `Send`, in every crate that makes the call.
macro_rules! sender {
    ($($client:ident)::+ . $method:ident ($request:ident) -> $response:ident) => {{
        fn send(
            channel: tonic::transport::Channel,
            request: tonic::Request<$crate::pb::v1::$request>,
        ) -> tonic::codegen::BoxFuture<tonic::Response<$crate::pb::v1::$response>, tonic::Status> {
            Box::pin(async move {
                $($client)::+::new(channel)
                    .max_decoding_message_size($crate::client::DECODE_BYTES_MAX)
                    .$method(request)
                    .await
            })
        }
        send
    }};
}

pub(super) use sender;

//! The gRPC services and HTTP routes.

pub mod grpc;
pub mod http;
pub(crate) mod local_refusals;

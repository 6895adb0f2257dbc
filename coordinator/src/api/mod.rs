//! The gRPC services and HTTP routes.

pub(crate) mod directory;
pub mod grpc;
pub mod http;
pub(crate) mod local_refusals;

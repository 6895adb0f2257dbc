//! The gRPC services, the HTTP routes and the web board.

pub mod board;
pub(crate) mod call_limit;
pub(crate) mod directory;
pub mod grpc;
pub(crate) mod http;
pub(crate) mod local_refusals;
mod readings;

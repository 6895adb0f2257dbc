//! The gRPC services, the HTTP routes and the web board.

pub mod board;
pub(crate) mod call_layer;
mod call_limit;
mod directory;
pub mod grpc;
pub(crate) mod http;
mod local_refusals;
mod readings;

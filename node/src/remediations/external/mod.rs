//! Adapters that hand each call to the operator's own program or server.

pub(crate) mod exec;
pub(crate) mod http;

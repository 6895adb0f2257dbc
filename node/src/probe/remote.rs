//! Probes of a server that speaks a protocol on top of gRPC, with TLS settings and credentials.

use std::fmt;
use std::time::Duration;

use super::{etcd, grpc};
use crate::transport::{Access, Failure, Server};

/// A server and the protocol in which its health is checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Remote {
    pub(super) server: Server,
    protocol: Protocol,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Protocol {
    /// `grpc.health.v1`, for this service.
    Grpc(String),
    /// etcd's status call.
    Etcd,
}

impl Remote {
    /// Parses an address whose scheme is `scheme`.
    pub(super) fn parse(scheme: &str, address: &str) -> Option<Self> {
        let plain = scheme.strip_suffix('s').unwrap_or(scheme);
        let (server, rest) = Server::split(address, plain, false).ok()?;
        let protocol = match plain {
            "grpc" => Protocol::Grpc(rest.strip_prefix('/').unwrap_or(rest).to_owned()),
            "etcd" if rest.is_empty() || rest == "/" => Protocol::Etcd,
            _ => return None,
        };
        Some(Self { server, protocol })
    }

    pub(super) fn with(self, access: &Access) -> Self {
        Self { server: self.server.with(access), ..self }
    }

    /// Returns whether the member reports that it is healthy.
    pub(super) async fn check(&self, deadline: Duration) -> Result<bool, Failure> {
        match &self.protocol {
            Protocol::Grpc(service) => grpc::check(&self.server, service, deadline).await,
            Protocol::Etcd => etcd::check(&self.server, deadline).await,
        }
    }
}

impl fmt::Display for Remote {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.protocol {
            Protocol::Grpc(service) => write!(out, "{}/{service}", self.server.url("grpc")),
            Protocol::Etcd => out.write_str(&self.server.url("etcd")),
        }
    }
}

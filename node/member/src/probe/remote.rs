//! Probes of a server that speaks gRPC or a database's protocol, with TLS settings and credentials.

use std::fmt;
use std::time::Duration;

use quorate_attest::id::MemberId;

use super::{Depth, Examination, ShellProbe, etcd, grpc, ledger, postgres, redis};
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
    /// InferaDB Ledger's health call.
    Ledger,
    /// Redis's `PING`.
    Redis,
    /// PostgreSQL's startup message.
    Postgres,
    /// The command of the agent's system file, once that is read.
    Shell(Option<ShellProbe>),
}

impl Remote {
    /// Parses an address whose scheme is `scheme`.
    pub(super) fn parse(scheme: &str, address: &str) -> Option<Self> {
        let (plain, mut protocol) = match scheme {
            "grpc" | "grpcs" => ("grpc", Protocol::Grpc(String::new())),
            "etcd" | "etcds" => ("etcd", Protocol::Etcd),
            "inferadb" | "inferadbs" => ("inferadb", Protocol::Ledger),
            "redis" | "rediss" => ("redis", Protocol::Redis),
            "postgres" | "postgresql" => (scheme, Protocol::Postgres),
            "system" => (scheme, Protocol::Shell(None)),
            _ => return None,
        };
        let (server, rest) = Server::split(address, plain, false).ok()?;
        let rest = rest.strip_prefix('/').unwrap_or(rest);
        if let Protocol::Grpc(service) = &mut protocol {
            rest.clone_into(service);
        } else if !rest.is_empty() && !matches!(protocol, Protocol::Redis | Protocol::Postgres) {
            // Only a connection URL may name a database, which the probe does not need.
            return None;
        }
        Some(Self { server, protocol })
    }

    pub(super) fn with(self, access: &Access) -> Self {
        Self { server: self.server.with(access), ..self }
    }

    pub(super) fn by_shell(mut self, shell: &ShellProbe, member: &MemberId) -> Self {
        if let Protocol::Shell(own) = &mut self.protocol {
            *own = Some(shell.of(member));
        }
        self
    }

    pub(super) const fn shell(&self) -> Option<&ShellProbe> {
        if let Protocol::Shell(shell) = &self.protocol { shell.as_ref() } else { None }
    }

    /// Returns the server, if it speaks Redis's protocol.
    pub fn redis(&self) -> Option<&Server> {
        (self.protocol == Protocol::Redis).then_some(&self.server)
    }

    /// Returns the server, if it is an etcd member.
    pub fn etcd(&self) -> Option<&Server> {
        (self.protocol == Protocol::Etcd).then_some(&self.server)
    }

    /// Asks the member for its health.
    pub(super) async fn check(
        &self,
        deadline: Duration,
        depth: Depth,
    ) -> Result<Examination, Failure> {
        let server = &self.server;
        let is_healthy = match &self.protocol {
            Protocol::Grpc(service) => grpc::check(server, service, deadline).await,
            Protocol::Etcd => etcd::check(server, deadline, depth).await,
            Protocol::Ledger => ledger::check(server, deadline, depth).await,
            Protocol::Redis => return redis::check(server).await,
            Protocol::Postgres if depth != Depth::Health => return postgres::ping(server).await,
            Protocol::Postgres => return postgres::check(server).await,
            Protocol::Shell(Some(shell)) => return shell.check(server.authority()).await,
            Protocol::Shell(None) => Err(Failure::Local(
                "a system:// probe needs a system file with a probe command".into(),
            )),
        };
        is_healthy.map(Examination::of)
    }
}

impl fmt::Display for Remote {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.protocol {
            Protocol::Grpc(service) => write!(out, "{}/{service}", self.server.url("grpc")),
            Protocol::Etcd => out.write_str(&self.server.url("etcd")),
            Protocol::Ledger => out.write_str(&self.server.url("inferadb")),
            Protocol::Redis => out.write_str(&self.server.url("redis")),
            Protocol::Postgres => out.write_str(&self.server.url("postgres")),
            Protocol::Shell(_) => out.write_str(&self.server.url("system")),
        }
    }
}

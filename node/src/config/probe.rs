//! The tables `[probe]`, `[[peer]]` and `[[fence]]`.

use std::path::Path;

use quorate_attest::id::MemberId;
use quorate_member::probe::{Fence, Probe, ProbeConfig};
use quorate_member::transport::{Access, AccessInvalid};
use serde::Deserialize;

use super::{ConfigError, named, span};

/// One probe of a member, or several that must all pass.
#[derive(Debug, Clone, Deserialize)]
#[serde(untagged, expecting = "a probe's address, or a list of addresses")]
enum Addresses {
    One(String),
    Several(Vec<String>),
}

impl Addresses {
    fn parse(&self, key: &str) -> Result<Probe, ConfigError> {
        let parse = |address: &str| {
            address.parse().map_err(|source| ConfigError::Probe { key: key.to_owned(), source })
        };
        match self {
            Self::One(address) => parse(address),
            // An empty list is refused like an empty address.
            Self::Several(all) if all.is_empty() => parse(""),
            Self::Several(all) => {
                all.iter().map(|one| parse(one)).collect::<Result<_, _>>().map(Probe::All)
            }
        }
    }
}

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct ProbeTable {
    address: Option<Addresses>,
    interval_ms: u64,
    timeout_ms: u64,
    failures: u32,
    freshness_ms: u64,
    tls: Option<toml::Value>,
    auth: Option<toml::Value>,
}

impl Default for ProbeTable {
    fn default() -> Self {
        Self {
            address: None,
            interval_ms: 1_000,
            timeout_ms: 5_000,
            failures: 3,
            freshness_ms: 15_000,
            tls: None,
            auth: None,
        }
    }
}

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PeerTable {
    member: String,
    probe: Addresses,
    /// Replaces `probe.tls` for this peer.
    tls: Option<toml::Value>,
    /// Replaces `probe.auth` for this peer.
    auth: Option<toml::Value>,
}

/// A table `[[fence]]`.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct FenceTable {
    member: String,
    command: Vec<String>,
    host_key: Option<String>,
}

impl FenceTable {
    pub(super) fn check(self) -> Result<Fence, ConfigError> {
        let host_key = self.host_key.map(|id| named("fence.host_key", &id)).transpose()?;
        let member = named("fence.member", &self.member)?;
        match self.command.first() {
            Some(program) if program.starts_with('/') => {
                Ok(Fence { member, command: self.command, host_key })
            }
            Some(_) | None => Err(ConfigError::Name {
                key: "fence.command",
                value: self.command.first().cloned().unwrap_or_default(),
                why: "it must begin with a program's absolute path".to_owned(),
            }),
        }
    }
}

impl ProbeTable {
    /// Checks the numbers against each other and reads every address, the peers' too.
    pub(super) fn check(
        &self,
        peers: &[PeerTable],
        base: &Path,
    ) -> Result<ProbeConfig, ConfigError> {
        let interval = span("probe.interval_ms", self.interval_ms, 50, 60_000)?;
        let timeout = span("probe.timeout_ms", self.timeout_ms, 50, 60_000)?;
        let freshness = span("probe.freshness_ms", self.freshness_ms, 500, 600_000)?;
        let run_ms = u64::from(self.failures).saturating_mul(self.interval_ms);
        if self.failures == 0 || self.failures > 100 {
            let value = self.failures.into();
            return Err(ConfigError::OutOfRange { key: "probe.failures", value, min: 1, max: 100 });
        }
        if self.freshness_ms < run_ms {
            return Err(ConfigError::Freshness { freshness_ms: self.freshness_ms, run_ms });
        }
        let refused = |table: &str, invalid: AccessInvalid| ConfigError::Access {
            table: table.to_owned(),
            source: invalid,
        };
        let shared = Access::new(base, self.tls.clone(), self.auth.clone())
            .map_err(|invalid| refused("[probe]", invalid))?;
        let own = self.address.as_ref().map(|address| address.parse("probe.address"));
        let own = own.transpose()?.map(|probe| probe.with(&shared));
        let peers: Vec<(MemberId, Probe)> = peers
            .iter()
            .map(|peer| {
                let probe = peer.probe.parse(&format!("peer.probe of {}", peer.member))?;
                let refused = |invalid| refused(&format!("[[peer]] {}", peer.member), invalid);
                let auth = peer.auth.as_ref().or(self.auth.as_ref()).cloned();
                let access = Access::new(base, peer.tls.clone(), auth).map_err(refused)?;
                access.check_tls_used(probe.uses_tls()).map_err(refused)?;
                Ok((named("peer.member", &peer.member)?, probe.with(&access.or_tls_of(&shared))))
            })
            .collect::<Result<_, ConfigError>>()?;
        let mut probes = own.iter().chain(peers.iter().map(|(_, probe)| probe));
        shared
            .check_tls_used(probes.any(Probe::uses_tls))
            .map_err(|invalid| refused("[probe]", invalid))?;
        Ok(ProbeConfig { interval, timeout, failures: self.failures, freshness, own, peers })
    }
}

//! The table `[peer_statements]` of an agent's configuration.

use std::net::SocketAddr;

use quorate_attest::id::KeyName;
use serde::Deserialize;

use crate::config::ConfigError;

/// The addresses at which the agents of one cluster ask each other for statements.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PeerStatementsConfig {
    /// This agent's listener.
    pub listen: SocketAddr,
    /// The other agents.
    #[serde(default)]
    pub peers: Vec<PeerAgent>,
}

/// Another agent's listener.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PeerAgent {
    /// The last part of the agent's key name.
    pub agent: String,
    /// `host:port`.
    pub address: String,
}

impl PeerStatementsConfig {
    /// Checks the form of every address, so that a mistake is not first found during an outage.
    pub(crate) fn check(self) -> Result<Self, ConfigError> {
        for PeerAgent { address, .. } in &self.peers {
            let is_valid = address.parse::<SocketAddr>().is_ok()
                || address.split_once(':').is_some_and(|(host, port)| {
                    !host.is_empty() && !host.contains('/') && port.parse::<u16>().is_ok()
                });
            if !is_valid {
                return Err(ConfigError::Name {
                    key: "peer_statements.peers.address",
                    value: address.clone(),
                    why: "write it as HOST:PORT".to_owned(),
                });
            }
        }
        Ok(self)
    }

    /// Returns the address of the agent with this key name.
    pub(crate) fn address(&self, agent: &KeyName) -> Option<&str> {
        let peer = self.peers.iter().find(|peer| peer.agent == agent_id(agent))?;
        Some(&peer.address)
    }
}

/// Returns the last part of a key name.
pub(crate) fn agent_id(agent: &KeyName) -> &str {
    agent.as_str().rsplit('/').next().unwrap_or_default()
}

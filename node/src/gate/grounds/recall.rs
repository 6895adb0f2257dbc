//! Asks agents for their testimonies, at the listener for peer statements.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};

use quorate_attest::charter::Charter;
use quorate_attest::id::KeyName;
use quorate_attest::reading::Source;
use quorate_attest::text::Statement as _;
use serde::{Deserialize, Serialize};

use super::TlsPeers;
use crate::config::peer_statements::agent_id;
use crate::config::{PeerAgent, PeerStatementsConfig, TlsFiles};
use crate::log::trust::{Testimony, View};
use crate::reading::Readings;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct RecallRequest {
    /// The version of the reply's format.
    recall: u32,
}

impl RecallRequest {
    pub(super) const V1: Self = Self { recall: 1 };
}

/// An agent's reply to a request for its testimony.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Recalled {
    /// The testimony; `None` if the agent has verified nothing.
    pub testimony: Option<Testimony>,
    /// The addresses of the other agents that it knows, by id.
    pub peers: BTreeMap<String, String>,
    /// The text of its member's last reading. Older agents send none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reading: Option<String>,
}

/// Asks each agent at its `host:port`, as the identity in `files` and with the TLS authorities that
/// `charter` pins. Blocks for a few seconds at most. Returns one reply or cause of failure each, in order.
#[must_use]
pub fn recall(
    charter: &Charter,
    files: TlsFiles,
    agents: &BTreeMap<KeyName, String>,
) -> Vec<Result<Recalled, String>> {
    let peer = |(name, address): (&KeyName, &String)| PeerAgent {
        agent: agent_id(name).to_owned(),
        address: address.clone(),
    };
    let config = PeerStatementsConfig {
        // A client does not listen.
        listen: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
        peers: agents.iter().map(peer).collect(),
    };
    let names: Vec<KeyName> = agents.keys().cloned().collect();
    let charter = Some(std::sync::Arc::new(charter.clone()));
    TlsPeers { config, files, charter }.ask_each(&names, &RecallRequest::V1)
}

impl Recalled {
    /// Returns the reply of the agent with this view, these peers and these readings.
    pub(super) fn of(view: &View, peers: Option<&TlsPeers>, readings: Option<&Readings>) -> Self {
        let moved = peers.zip(view.history()).map(|(peers, log)| peers.under(log.charter()));
        // The first entry for an agent counts.
        let peers =
            moved.as_ref().or(peers).into_iter().flat_map(|it| it.config.peers.iter().rev());
        let peers = peers.map(|peer| (peer.agent.clone(), peer.address.clone())).collect();
        let reading = readings.and_then(|readings| {
            let mut note = readings.own()?;
            // The caller's clock may differ, so the agent judges the age.
            if !note.is_fresh(readings.clock.now()) {
                note.source = Source::Memory;
            }
            Some(note.text())
        });
        Self { testimony: Testimony::of(view), peers, reading }
    }
}

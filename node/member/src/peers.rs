//! The other members' addresses: those of the current charter, or else those of the configuration.
//!
//! A member can move while the agent runs, so adapters ask at each use and keep no answer. The
//! agent's own member is always at its configured address.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use quorate_attest::agent_statement::{Fact, FactKind};
use quorate_attest::charter::MemberAddress;
use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::reading::data::KnownData;

use crate::agent::AgentLink;
use crate::probe::Probe;
use crate::site::Site;
use crate::transport::Server;

/// The cluster's members, as this agent reaches them. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Peers {
    /// Their cluster.
    pub cluster: ClusterId,
    /// This agent's member.
    pub own: MemberId,
    /// The agent, which knows the addresses that have changed.
    pub agent: AgentLink,
    /// The agent's own data directory.
    pub data_dir: Arc<Path>,
    /// The configured probes, the own member's first.
    pub configured: Arc<[(MemberId, Probe)]>,
}

impl Peers {
    /// Returns the members that `site` probes, and those that `agent` knows besides.
    pub fn new(site: &Site<'_>, agent: AgentLink) -> Self {
        let own = site.probe.own.clone().map(|probe| (site.member.clone(), probe));
        let configured = own.into_iter().chain(site.probe.peers.iter().cloned()).collect();
        Self {
            cluster: site.cluster.clone(),
            own: site.member.clone(),
            agent,
            data_dir: site.data_dir.into(),
            configured,
        }
    }

    /// Returns members without probes.
    pub fn none(cluster: ClusterId, own: MemberId) -> Self {
        Self {
            cluster,
            own,
            agent: AgentLink::default(),
            data_dir: Path::new("").into(),
            configured: Vec::new().into(),
        }
    }

    /// Returns what the agent has stored about its own member's data. This call blocks.
    pub fn own_data(&self) -> KnownData {
        self.agent.stored(&self.data_dir).1
    }

    /// Returns the facts by which the floor rules recognize a ban of a member's address. A loopback
    /// address identifies no member.
    pub fn address_facts(&self) -> BTreeSet<Fact> {
        let is_loopback = |host: &str| {
            let ip = host.trim_matches(['[', ']']).parse::<std::net::IpAddr>();
            host == "localhost" || ip.is_ok_and(|ip| ip.is_loopback())
        };
        let mut facts = BTreeSet::new();
        for (member, probe) in self.others() {
            for host in probe.hosts().into_iter().filter(|host| !is_loopback(host)) {
                facts.extend(FactKind::Address.fact(format!("{member} {host}")));
            }
        }
        facts
    }

    /// Returns the probes of all members: the configured ones, then those that have joined since.
    pub fn all(&self) -> Vec<(MemberId, Probe)> {
        let recorded = self.agent.moved_members(&self.cluster);
        let mut all = self.configured.to_vec();
        for (member, address) in recorded.into_iter().filter(|it| it.0 != self.own) {
            let Some(probe) = Probe::recorded(&member, &address, &self.configured) else {
                continue;
            };
            match all.iter().position(|(of, _)| *of == member) {
                Some(index) => all[index].1 = probe,
                None => all.push((member, probe)),
            }
        }
        all
    }

    /// Returns the probes of all members but this agent's.
    pub fn others(&self) -> Vec<(MemberId, Probe)> {
        self.all().into_iter().filter(|(member, _)| *member != self.own).collect()
    }

    /// Returns the server at which `member` serves clients, with the settings of the `configured` one.
    pub fn server(&self, member: &str, configured: &Server) -> Server {
        self.recorded(member).map_or_else(|| configured.clone(), |it| configured.at(it.client))
    }

    /// Returns the host that replaces `host` in an address which the charter does not record, such as
    /// that for P2P. Only the host at which `member` was probed moves with it; any other may be on
    /// another network. Both hosts are without brackets.
    pub fn moved_host(&self, member: &str, host: &str) -> Option<String> {
        let (_, probe) = self.configured.iter().find(|(of, _)| of.as_str() == member)?;
        let was_probed = probe.hosts().into_iter().any(|probed| bare(probed) == host);
        let address = self.recorded(member).filter(|_| was_probed)?;
        Some(bare(address.client.rsplit_once(':')?.0).to_owned())
    }

    /// Applies [`Self::moved_host`] to the `configured` `host:port`.
    pub fn endpoint(&self, member: &str, configured: &str) -> String {
        let moved = configured.rsplit_once(':').and_then(|(host, port)| {
            let host = self.moved_host(member, bare(host))?;
            Some(if host.contains(':') {
                format!("[{host}]:{port}")
            } else {
                format!("{host}:{port}")
            })
        });
        moved.unwrap_or_else(|| configured.to_owned())
    }

    fn recorded(&self, member: &str) -> Option<MemberAddress> {
        let member = member.parse::<MemberId>().ok().filter(|it| *it != self.own)?;
        self.agent.moved_members(&self.cluster).remove(&member)
    }
}

fn bare(host: &str) -> &str {
    host.trim_matches(['[', ']'])
}

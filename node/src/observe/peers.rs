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

use super::agent_state::AgentState;
use crate::member::site::Site;
use crate::probe::Probe;
use crate::reading::MemberMemory;
use crate::transport::Server;

/// The cluster's members, as this agent reaches them. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Peers {
    cluster: ClusterId,
    own: MemberId,
    agent: AgentState,
    /// The agent's own data directory.
    data_dir: Arc<Path>,
    /// The configured probes, the own member's first.
    configured: Arc<[(MemberId, Probe)]>,
}

impl Peers {
    pub(crate) fn new(site: &Site<'_>, agent: AgentState) -> Self {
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
    #[cfg(test)]
    pub(crate) fn none(cluster: ClusterId, own: MemberId) -> Self {
        Self {
            cluster,
            own,
            agent: AgentState::default(),
            data_dir: Path::new("").into(),
            configured: Vec::new().into(),
        }
    }

    /// Returns what the agent has stored about its own member's data. This call blocks.
    pub(crate) fn own_data(&self) -> KnownData {
        MemberMemory::load(&self.data_dir).known().clone()
    }

    /// Returns the facts by which the floor rules recognize a ban of a member's address. A loopback
    /// address identifies no member.
    pub(crate) fn address_facts(&self) -> BTreeSet<Fact> {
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
    pub(crate) fn all(&self) -> Vec<(MemberId, Probe)> {
        let view = self.agent.view();
        let recorded = view.history().map(|log| log.charter().member_addresses(&self.cluster));
        let mut all = self.configured.to_vec();
        for (member, address) in recorded.into_iter().flatten().filter(|it| it.0 != self.own) {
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
    pub(crate) fn others(&self) -> Vec<(MemberId, Probe)> {
        self.all().into_iter().filter(|(member, _)| *member != self.own).collect()
    }

    /// Returns the server at which `member` serves clients, with the settings of the `configured` one.
    pub(crate) fn server(&self, member: &str, configured: &Server) -> Server {
        self.recorded(member).map_or_else(|| configured.clone(), |it| configured.at(it.client))
    }

    /// Returns the host that replaces `host` in an address which the charter does not record, such as
    /// that for P2P. Only the host at which `member` was probed moves with it; any other may be on
    /// another network. Both hosts are without brackets.
    pub(crate) fn moved_host(&self, member: &str, host: &str) -> Option<String> {
        let (_, probe) = self.configured.iter().find(|(of, _)| of.as_str() == member)?;
        let was_probed = probe.hosts().into_iter().any(|probed| bare(probed) == host);
        let address = self.recorded(member).filter(|_| was_probed)?;
        Some(bare(address.client.rsplit_once(':')?.0).to_owned())
    }

    /// Applies [`Self::moved_host`] to the `configured` `host:port`.
    pub(crate) fn endpoint(&self, member: &str, configured: &str) -> String {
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
        self.agent.address(&self.cluster, &member)
    }
}

fn bare(host: &str) -> &str {
    host.trim_matches(['[', ']'])
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use quorate_world::{CLUSTER, World, note_signer};
    use tokio::sync::watch;

    use super::*;
    use crate::log::trust::{Anchor, Trust, View};
    use crate::transport::Access;

    /// Returns a verified log whose second charter records each member at the given host.
    fn view_after(moves: &[(&str, &str)]) -> View {
        let mut world = World::new();
        let mut charter = world.next_charter();
        for (member, host) in moves {
            let (client, agent) = (format!("{host}:81"), format!("{host}:7000"));
            let address = MemberAddress { probes: vec![format!("tcp://{client}")], client, agent };
            let (cluster, member) = (CLUSTER.parse().unwrap(), member.parse().unwrap());
            charter.set_member_address(&cluster, &member, &address).unwrap();
        }
        world.enact(charter, &["ana", "ben", "chen"].map(|id| note_signer("operator", id)));
        // `World::trust` returns the type of another build of this crate.
        let mut trust = Trust::new(Anchor::of(&world.charter));
        for (index, leaf) in (0..).zip(&world.leaves) {
            trust.leaf(1, index, leaf, world.now).unwrap();
        }
        for source in 1..=3 {
            trust.head(source, &world.head(2, world.now), world.now).unwrap();
        }
        trust.view()
    }

    #[test]
    fn other_members_follow_a_charter_that_is_amended_while_the_agent_runs() {
        let configured = ["n1", "n2", "n3"]
            .map(|name| (name.parse::<MemberId>().unwrap(), Probe::Tcp(format!("{name}.old:80"))));
        let peers = Peers {
            cluster: CLUSTER.parse().unwrap(),
            own: "n1".parse().unwrap(),
            agent: AgentState::default(),
            configured: configured.into(),
        };
        let shown = |probes: Vec<(MemberId, Probe)>| {
            probes.iter().map(|(of, probe)| format!("{of} {probe}")).collect::<Vec<_>>()
        };
        let (log, view) = watch::channel(View::default());
        peers.agent.attach(view, Path::new("unused"));
        assert_eq!(shown(peers.others()), ["n2 tcp://n2.old:80", "n3 tcp://n3.old:80"]);

        log.send_replace(view_after(&[("n1", "n1.new"), ("n2", "[fd00::2]"), ("n4", "n4.new")]));
        let all = shown(peers.all());
        assert_eq!(all[..2], ["n1 tcp://n1.old:80", "n2 tcp://[fd00::2]:81"]);
        assert_eq!(all[2..], ["n3 tcp://n3.old:80", "n4 tcp://n4.new:81"]);
        assert_eq!(shown(peers.others()), all[1..]);

        let server = Server::new("https://old:80", &Access::default()).unwrap();
        let urls = ["n1", "n2", "n3"].map(|member| peers.server(member, &server).url("http"));
        assert_eq!(urls, ["https://old:80", "https://[fd00::2]:81", "https://old:80"]);

        assert_eq!(peers.endpoint("n2", "n2.old:20333"), "[fd00::2]:20333");
        assert_eq!(peers.endpoint("n2", "n2.private:20333"), "n2.private:20333");
        assert_eq!(peers.endpoint("n1", "n1.old:20333"), "n1.old:20333");
    }
}

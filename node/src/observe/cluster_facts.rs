//! The agent's answers to a system: plain facts from its verified log and its memory.
//!
//! The gate has a log of its own, and calls the functions.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::charter::{Charter, MemberAddress};
use quorate_attest::history::History;
use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::reading::data::KnownData;
use quorate_attest::reading::{ClusterReadings, ReadingNote};
use quorate_attest::remediation::Kind;
use quorate_member::agent::{Addresses, AgentFacts, AgentLink, Remembered};
use quorate_member::followed::Followed;

use super::agent_state::AgentState;
use crate::reading::MemberMemory;
use crate::state::held;

/// Returns the members of `cluster` in `charter`.
pub(crate) fn addresses(charter: &Charter, cluster: &ClusterId) -> Addresses {
    let mut recorded = charter.member_addresses(cluster);
    let members = charter.members(cluster).map(|line| &line.member);
    members.map(|member| (member.clone(), recorded.remove(member).map(|it| it.client))).collect()
}

/// Returns whether `member` survived an effective declaration, and no other has returned since.
pub(crate) fn is_only_member(log: &History, cluster: &ClusterId, member: &MemberId) -> bool {
    let Some(known) = log.cluster(cluster) else { return false };
    let (survivor, dead) = (&known.standing.survivor, &known.standing.dead_members);
    let mut members = log.charter().members(cluster).map(|line| &line.member);
    survivor.as_ref().is_some_and(|survivor| survivor.runs && survivor.member == *member)
        && members.all(|other| other == member || dead.contains_key(other))
}

/// Returns the state of a member that has followed every rejoin in `log`.
pub(crate) fn newest_rejoin(log: &History, cluster: &ClusterId) -> Followed {
    let known = log.cluster(cluster).into_iter();
    let tokens = known.flat_map(|known| known.standing.readmitted.values()).map(|it| it.token);
    tokens.max().map_or(Followed::Nothing, Followed::Rejoin)
}

impl AgentState {
    /// Returns the connection that systems get.
    pub(crate) fn link(&self) -> AgentLink {
        AgentLink::new(Arc::new(self.clone()), self.confirmations().clone())
    }
}

#[quorate_macros::async_impl]
impl AgentFacts for AgentState {
    fn addresses(&self, cluster: &ClusterId) -> Option<Addresses> {
        Some(addresses(self.view().history()?.charter(), cluster))
    }

    fn moved_members(&self, cluster: &ClusterId) -> BTreeMap<MemberId, MemberAddress> {
        self.view().history().map(|log| log.charter().member_addresses(cluster)).unwrap_or_default()
    }

    fn dead_members(&self, cluster: &ClusterId) -> Option<BTreeSet<MemberId>> {
        Some(self.view().history()?.tombstoned(cluster))
    }

    fn is_only_member(&self, cluster: &ClusterId, member: &MemberId) -> Option<bool> {
        Some(is_only_member(self.view().history()?, cluster, member))
    }

    fn cluster_has_run(&self, cluster: &ClusterId) -> Option<bool> {
        Some(self.view().history()?.has_run(cluster))
    }

    fn newest_rejoin(&self, cluster: &ClusterId) -> Option<Followed> {
        Some(newest_rejoin(self.view().history()?, cluster))
    }

    fn newest_declaration(&self) -> Option<u64> {
        let (view, readings) = (self.view(), self.readings()?);
        let standing = &view.history()?.cluster(&readings.cluster)?.standing;
        let numbers = standing.dead_members.values().chain(standing.dead_identities.values());
        let mut numbers: Vec<u64> = numbers.map(|number| number.get()).collect();
        if standing.survivor.as_ref().is_some_and(|survivor| !survivor.runs) {
            let pending = numbers.iter().max().copied();
            numbers.retain(|number| Some(*number) != pending);
        }
        numbers.into_iter().max()
    }

    fn executed_kind(&self) -> Option<Kind> {
        let (view, own) = (self.view(), self.readings()?);
        let slot = view.history()?.cluster(&own.cluster)?.slot()?;
        slot.executors.contains(&own.name).then_some(slot.kind)
    }

    async fn cluster_readings(&self) -> Result<ClusterReadings, String> {
        Self::cluster_readings(self).await
    }

    fn remembered(&self) -> Option<Remembered> {
        let readings = self.readings()?;
        let (cluster, now) = (readings.cluster.clone(), readings.clock.now());
        Some(Remembered { cluster, own: readings.own(), known: readings.known_data(), now })
    }

    fn stored(&self, data_dir: &Path) -> (Option<ReadingNote>, KnownData) {
        let memory = MemberMemory::load(data_dir);
        (memory.note().cloned(), memory.known().clone())
    }

    fn is_held(&self, data_dir: &Path) -> bool {
        held::keeps_stopped(data_dir)
    }

    fn data_dir(&self) -> Result<&Path, String> {
        Self::data_dir(self)
    }

    fn is_armed(&self) -> bool {
        Self::is_armed(self)
    }

    fn has_held_data(&self) -> bool {
        Self::has_held_data(self)
    }

    fn is_member_down(&self) -> bool {
        Self::is_member_down(self)
    }

    fn answers(&self, member: &MemberId) -> bool {
        Self::answers(self, member)
    }

    fn time_to_answer(&self, member: &str, usual: Duration) -> Duration {
        Self::time_to_answer(self, &[member], usual)
    }

    fn set_disk_opened(&self) {
        Self::set_disk_opened(self);
    }
}

#[cfg(test)]
mod tests {
    use quorate_member::peers::Peers;
    use quorate_member::probe::Probe;
    use quorate_member::transport::{Access, Server};
    use quorate_world::{CLUSTER, World, note_signer};
    use tokio::sync::watch;

    use super::*;
    use crate::log::trust::{Anchor, Trust, View};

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
        let agent = AgentState::default();
        let peers = Peers::none(CLUSTER.parse().unwrap(), "n1".parse().unwrap());
        let peers = Peers { agent: agent.link(), configured: configured.into(), ..peers };
        let shown = |probes: Vec<(MemberId, Probe)>| {
            probes.iter().map(|(of, probe)| format!("{of} {probe}")).collect::<Vec<_>>()
        };
        let (log, view) = watch::channel(View::default());
        agent.attach(view, Path::new("unused"));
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

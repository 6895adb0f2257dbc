//! Follows a chain, and reports its voting power and the node's peer minimum for the floors.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::agent_statement::Fact;
use quorate_attest::chain_facts::{PeerMinimum, VotingPower};
use quorate_attest::id::{MemberId, Word};
use quorate_member::primitive::chain::{ChainState, Peer};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::Monitor;
use crate::reading::{Readings, follow_chain};

/// The shortest time between two changes of the facts, each of which is replicated.
const REFRESH: Duration = Duration::from_secs(3);

/// The newest facts. They stay while the node is down or lags: without them, the floor would count
/// members instead of power.
#[derive(Debug, Default)]
pub(super) struct ChainFacts {
    power: Vec<Fact>,
    peers: Vec<Fact>,
    next: Option<Instant>,
    /// The own node's last answer.
    pub(super) state: Option<Arc<ChainState>>,
}

impl ChainFacts {
    pub(super) fn facts(&self) -> impl Iterator<Item = Fact> {
        self.power.iter().chain(&self.peers).cloned()
    }
}

impl Monitor {
    /// Keeps the agent's sight of the chain current until the result is dropped.
    pub(super) fn follow_chain(&self) -> JoinSet<()> {
        let (mut task, adapters) = (JoinSet::new(), self.adapters.clone());
        if adapters.chain().is_some() {
            let readings = self.readings();
            task.spawn(async move {
                let (agent, Some(chain)) = (adapters.agent(), adapters.chain()) else { return };
                let tell = |others| adapters.tell_chain(&others);
                follow_chain((chain, &tell), Some(&readings), agent.chain()).await;
            });
        }
        task
    }

    /// Returns the access to the cluster's readings. Outside a running agent it lacks the own member's.
    pub(super) fn readings(&self) -> Readings {
        self.adapters.agent().readings().cloned().unwrap_or_else(|| Readings {
            name: self.name.clone(),
            cluster: self.cluster.clone(),
            quorum: Arc::clone(&self.quorum),
            view: self.view.clone(),
            clock: self.clock.clone(),
            memory: watch::channel(Default::default()).1,
        })
    }

    pub(super) fn refresh_chain_facts(&self, facts: &mut ChainFacts) {
        let (agent, view) = (self.adapters.agent(), self.view.borrow().clone());
        let state = agent.chain().borrow().state.clone();
        let (Some(state), Some(history)) = (state, view.history()) else {
            return;
        };
        facts.state = Some(Arc::clone(&state));
        if facts.next.is_some_and(|next| Instant::now() < next) {
            return;
        }
        facts.next = Some(Instant::now() + REFRESH);
        let charter = history.charter();
        if !state.validators.is_empty() && !agent.readings().is_some_and(Readings::is_idle) {
            let members = charter.members(&self.cluster).map(|line| line.member.clone()).collect();
            facts.power = power(&state, members).facts();
        }
        // A banned peer stays in the node's list until its connection times out.
        let bans = view.bans().in_force(&self.cluster, self.clock.now());
        let banned: Vec<&Word> = bans.into_iter().map(|ban| &ban.action.target).collect();
        let named = |it: &&Word| agent.chain().borrow().banned((charter, &self.cluster), it);
        let members: BTreeSet<MemberId> = banned.iter().filter_map(named).collect();
        let is_banned = |peer: &Peer| {
            let address = format!("peer:{}", peer.address.to_canonical());
            peer.member.as_ref().is_some_and(|member| members.contains(member))
                || banned.iter().any(|target| target.as_str() == address)
        };
        facts.peers = peer_minimum(&state, is_banned).map(|it| it.facts()).unwrap_or_default();
    }
}

/// Weighs the validator set.
fn power(state: &ChainState, mut members: BTreeSet<MemberId>) -> VotingPower {
    // A member that is not in the set could be any validator that the adapter cannot name.
    if state.validators.iter().any(|it| it.name.member().is_none()) {
        members.retain(|member| state.validator(member).is_some());
    }
    let mut power = VotingPower::new(members.iter().cloned());
    for validator in &state.validators {
        let member = validator.name.member().filter(|member| members.contains(*member));
        let is_known = member.is_some() || validator.voted.is_some();
        let signs = is_known && state.signs(validator, state.votes_show_within);
        power.add(member, validator.power, signs);
    }
    power
}

fn peer_minimum(state: &ChainState, is_banned: impl Fn(&Peer) -> bool) -> Option<PeerMinimum> {
    let minimum = state.peer_minimum.as_ref()?;
    let peers = state.peers.iter().filter(|peer| !is_banned(peer));
    let local = std::iter::repeat_n((IpAddr::from(Ipv4Addr::LOCALHOST), None), minimum.local);
    let peers: Vec<_> =
        peers.map(|peer| (peer.address, peer.member.clone())).chain(local).collect();
    PeerMinimum::new(minimum.setting, minimum.count, &peers)
}

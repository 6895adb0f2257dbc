//! The role [`Chain`], with the charter's names for validators and peers.

use std::net::SocketAddr;
use std::time::Duration;

use quorate_attest::id::{MemberId, Word};
use quorate_member::host::join::join_all;
use quorate_member::primitive::chain::{
    Chain, ChainState, Conflict, EVERY_VOTE_SHOWS, Peer, Validator, ValidatorName,
};
use quorate_platform::resolve;

use super::CometAdapter;
use super::rpc::{Link, Node, within};
use super::snapshot::Look;

/// The time that the members' names get to resolve.
const LOOKUP: Duration = Duration::from_secs(1);

#[quorate_macros::async_impl]
impl Chain for CometAdapter {
    async fn state(&self, deadline: Duration) -> Result<ChainState, String> {
        let Look::Following(now) = self.look(deadline).await? else {
            return Err("the node is still catching up".to_owned());
        };
        let (now, mut validators) = (*now, Vec::new());
        for voter in &now.voters {
            let name = self.name(&voter.address)?;
            validators.push(Validator { name, power: voter.power, voted: Some(voter.voted) });
        }
        let links = now.links?;
        Ok(ChainState {
            height: now.status.height,
            age: now.timing.age,
            block_time: now.timing.block_time,
            overdue_at: now.overdue_at,
            validators,
            votes_show_within: EVERY_VOTE_SHOWS,
            peers: self.name_peers(&links, deadline / 2).await,
            peer_minimum: None,
        })
    }

    async fn conflicts(&self, deadline: Duration) -> Vec<Conflict> {
        self.find_conflicts(deadline).await
    }

    async fn state_digest(&self, height: u64, deadline: Duration) -> Option<Word> {
        within(deadline, self.rpc.app_hash(height)).await.ok()?.parse().ok()
    }

    async fn explain_stall(&self, state: &ChainState, deadline: Duration) -> String {
        format!("no block since height {}; {}", state.height, self.stall(deadline).await.text)
    }
}

impl CometAdapter {
    pub(super) fn name(&self, address: &str) -> Result<ValidatorName, String> {
        match self.validator_node(address) {
            Some(node) => Ok(ValidatorName::Member(node.member.clone())),
            None => address
                .parse()
                .map(ValidatorName::Foreign)
                .map_err(|_| "a validator has a malformed address".to_owned()),
        }
    }

    /// Names the node's peers after the other members.
    async fn name_peers(&self, links: &[Link], deadline: Duration) -> Vec<Peer> {
        let others: Vec<&Node> =
            self.nodes.iter().filter(|it| it.member != self.own.member).collect();
        let asked: Vec<_> = others.iter().map(|it| listeners(it, LOOKUP.min(deadline))).collect();
        let mut known: Vec<(MemberId, SocketAddr)> = Vec::new();
        for (other, found) in others.iter().zip(join_all(asked).await) {
            known.extend(found.into_iter().map(|address| (other.member.clone(), address)));
        }
        links.iter().map(|link| Peer::named((link.address, link.port), &known)).collect()
    }
}

async fn listeners(node: &Node, deadline: Duration) -> Vec<SocketAddr> {
    let address = node.peers.endpoint(node.member.as_str(), &node.p2p);
    let found = tokio::time::timeout(deadline, resolve::lookup(&address)).await;
    found.ok().and_then(Result::ok).unwrap_or_default()
}

//! Reads members, leader, and each vault's height and state root from all nodes of a ledger.
//!
//! `block_hash` differs between healthy replicas and `GetVault.status` is a constant, so neither is
//! used. No single node is relied on, because each reports only its own view.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::BoxFuture;
use quorate_member::host::join::join_all;
use quorate_member::host::patience;
use quorate_member::primitive::{Measure, Precondition, Witness};
use quorate_member::text::list;
use quorate_proto::foreign::ledger::ClusterMemberRole;

use super::client::Client;
use super::version::Version;

/// The vaults about which a node is asked at once. By default it refuses more than 100 open calls.
const AT_ONCE: usize = 8;

#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    derive_more::Display,
    serde::Serialize,
    serde::Deserialize,
)]
#[display("{organization}/{slug}")]
pub(super) struct Vault {
    pub(super) organization: u64,
    pub(super) slug: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Tip {
    pub(super) height: u64,
    pub(super) root: String,
}

impl Tip {
    /// Checks for the same height and, where both have one, the same root.
    pub(super) fn matches(&self, other: &Self) -> bool {
        let comparable = !self.root.is_empty() && !other.root.is_empty();
        self.height == other.height && (!comparable || self.root == other.root)
    }

    /// Checks whether there are blocks and no state root for them.
    pub(super) fn lacks_root(&self) -> bool {
        self.height > 0 && self.root.is_empty()
    }
}

#[derive(Debug, Clone)]
pub(super) struct NodeStatus {
    pub(super) id: u64,
    pub(super) version: Version,
    /// Its members: id, and whether it votes.
    pub(super) members: BTreeMap<u64, bool>,
    pub(super) addresses: BTreeMap<u64, String>,
    /// 0 if it knows none.
    pub(super) leader: u64,
    pub(super) tips: BTreeMap<Vault, Tip>,
    /// The index of its last Raft entry, at version A2.
    pub(super) log: Option<u64>,
    /// The first vault whose blocks are gone, at version A.
    emptied: Option<Vault>,
    /// The vaults that it says have diverged.
    pub(super) diverged: BTreeSet<Vault>,
}

impl NodeStatus {
    /// Checks whether the node belongs to a cluster. One that waits to join lists no members.
    pub(super) fn is_member(&self) -> bool {
        self.members.contains_key(&self.id)
    }

    /// Lists each member's id and address, for a message.
    pub(super) fn roster(&self) -> String {
        list(self.addresses.iter().map(|(id, address)| format!("{id} at {address}")))
    }

    /// Finds the id of the member at `address`, preferring a voter.
    pub(super) fn id_at(&self, address: &str) -> Option<u64> {
        let ids = self.addresses.iter().filter(|(_, at)| *at == address).map(|(id, _)| *id);
        ids.max_by_key(|id| self.members.get(id))
    }

    /// Checks whether `LeaveCluster` has yet to remove `id`. Only version B removes a learner.
    pub(super) fn retains(&self, id: u64) -> bool {
        self.members.get(&id).is_some_and(|votes| *votes || self.version == Version::B)
    }

    /// Lists the ids of its voters.
    pub(super) fn voters(&self) -> BTreeSet<u64> {
        self.members.iter().filter(|(_, votes)| **votes).map(|(id, _)| *id).collect()
    }

    /// Returns the height of a vault, which is 0 if it lacks it.
    pub(super) fn height(&self, vault: Vault) -> u64 {
        self.tips.get(&vault).map_or(0, |tip| tip.height)
    }

    /// Sums the heights of all vaults.
    pub(super) fn position(&self) -> u64 {
        self.tips.values().fold(0, |sum, tip| sum.saturating_add(tip.height))
    }

    /// Returns a vault that has kept its height and lost its blocks, as after a restart of version A.
    pub(super) const fn emptied(&self) -> Option<Vault> {
        self.emptied
    }
}

#[derive(Debug, Clone)]
pub(super) struct Node {
    pub(super) member: String,
    /// Its configured `address`, if that is not the client's.
    pub(super) address: Option<String>,
    pub(super) client: Client,
}

/// All configured nodes, with what they say or why they say nothing.
#[derive(Debug, Clone)]
pub(super) struct Cluster<'a> {
    pub(super) nodes: Vec<(&'a Node, Result<NodeStatus, String>)>,
}

impl Node {
    /// Returns the `host:port` at which the other nodes reach it.
    pub(super) fn address(&self) -> String {
        match &self.address {
            Some(configured) => self.client.peers.endpoint(&self.member, configured),
            None => self.client.server().authority().to_owned(),
        }
    }

    /// Returns its [address](Self::address) from before any move.
    pub(super) fn configured_address(&self) -> &str {
        self.address.as_deref().unwrap_or_else(|| self.client.configured.authority())
    }

    async fn says(&self, caller: u64, deadline: Duration) -> Result<NodeStatus, String> {
        let mut says = self.tips(caller, deadline).await?;
        for some in Vec::from_iter(says.tips.keys().copied()).chunks(AT_ONCE) {
            let answers = join_all(some.iter().map(|vault| self.client.health(*vault, deadline)));
            for (vault, health) in some.iter().zip(answers.await) {
                if health?.details.get("health_status").is_some_and(|it| it == "diverged") {
                    says.diverged.insert(*vault);
                }
            }
        }
        Ok(says)
    }

    /// Reads a vault's tip, which may lack its root.
    ///
    /// A node of version A2 that has not applied its whole log passes `GetTip` to the leader, and fails
    /// without one. In later versions only the vault's leader answers it, and any listing gives the height.
    pub(super) async fn tip(
        &self,
        vault: Vault,
        (version, caller): (Version, u64),
        deadline: Duration,
    ) -> Result<Tip, String> {
        let rootless = |height| Ok(Tip { height, root: String::new() });
        let tip = match (self.client.tip(vault, deadline).await, version) {
            (tip, Version::A) => tip?,
            (tip, Version::A2) => {
                let height = self.client.own_height(vault, deadline).await?;
                let Some(tip) = tip.ok().filter(|tip| tip.height == height) else {
                    return rootless(height);
                };
                tip
            }
            (Ok(tip), Version::A3 | Version::B) => tip,
            (Err(_), Version::A3 | Version::B) => {
                return rootless(self.client.height(vault, caller, deadline).await?);
            }
        };
        let root = tip.state_root.unwrap_or_default().value;
        Ok(Tip {
            height: tip.height,
            root: root.iter().map(|byte| format!("{byte:02x}")).collect(),
        })
    }

    /// Asks for everything except the health of vaults.
    pub(super) async fn tips(&self, caller: u64, deadline: Duration) -> Result<NodeStatus, String> {
        let node = self.client.node(deadline).await?;
        let cluster = self.client.cluster(deadline).await?;
        let (version, log) =
            self.client.version(&node, !cluster.members.is_empty(), deadline).await?;
        let voter = i32::from(ClusterMemberRole::Voter);
        let members = cluster.members.iter().map(|one| (one.node_id, one.role == voter)).collect();
        let addresses = cluster.members.into_iter().map(|one| (one.node_id, one.address)).collect();
        let mut tips = BTreeMap::new();
        for some in self.vaults(caller, deadline).await?.chunks(AT_ONCE) {
            let answers =
                join_all(some.iter().map(|it| self.tip(*it, (version, caller), deadline)));
            for (vault, tip) in some.iter().zip(answers.await) {
                tips.insert(*vault, tip?);
            }
        }
        let emptied = match version {
            Version::A => self.find_emptied(&tips, deadline).await,
            // A sound node of these may lack roots and first blocks.
            Version::A2 | Version::A3 | Version::B => None,
        };
        let (id, leader, diverged) = (node.node_id, cluster.leader_id, BTreeSet::new());
        let log = log.map(|last| last.index);
        Ok(NodeStatus { id, version, members, addresses, leader, tips, log, emptied, diverged })
    }

    /// Finds a vault that a start of version A has emptied. It has no root until the next write, and
    /// after that only its first block is still missing. A call that fails proves no loss.
    async fn find_emptied(&self, tips: &BTreeMap<Vault, Tip>, deadline: Duration) -> Option<Vault> {
        if let Some((vault, _)) = tips.iter().find(|(_, tip)| tip.lacks_root()) {
            return Some(*vault);
        }
        for (vault, tip) in tips {
            if tip.height > 1 && self.client.has_first_block(*vault, deadline).await == Ok(false) {
                return Some(*vault);
            }
        }
        None
    }

    /// Pages to the end: a count of one page is no count.
    async fn vaults(&self, caller: u64, deadline: Duration) -> Result<Vec<Vault>, String> {
        let (mut found, mut token) = (Vec::new(), None);
        loop {
            let page = self.client.vaults(caller, token, deadline).await?;
            for vault in page.vaults {
                let organization = vault.organization.unwrap_or_default().slug;
                found.push(Vault { organization, slug: vault.vault.unwrap_or_default().slug });
            }
            token = page.next_page_token.filter(|token| !token.is_empty());
            if token.is_none() {
                return Ok(found);
            }
        }
    }
}

/// Asks every node at once. `deadline` is for each node as a whole.
pub(super) fn ask(nodes: &[Node], caller: u64, deadline: Duration) -> BoxFuture<'_, Cluster<'_>> {
    Box::pin(async move {
        let asked = nodes.iter().map(|node| async move {
            let late = |_| Err(format!("no answer within {} ms", deadline.as_millis()));
            let says = patience::timeout(deadline, node.says(caller, deadline)).await;
            (node, says.unwrap_or_else(late))
        });
        Cluster { nodes: join_all(asked).await }
    })
}

impl<'a> Cluster<'a> {
    /// The nodes that answer.
    pub(super) fn live(&self) -> impl Iterator<Item = (&'a Node, &NodeStatus)> {
        self.nodes.iter().filter_map(|(node, says)| Some((*node, says.as_ref().ok()?)))
    }

    /// Returns the status of the node of `member`.
    pub(super) fn of(&self, member: &str) -> Option<(&'a Node, &NodeStatus)> {
        self.live().find(|(node, _)| node.member == member)
    }

    /// Lists the nodes that answer and belong to a cluster.
    pub(super) fn members(&self) -> impl Iterator<Item = (&'a Node, &NodeStatus)> {
        self.live().filter(|(_, says)| says.is_member())
    }

    /// Explains why the node of `member` is not among those that answer.
    pub(super) fn silence(&self, member: &str) -> String {
        match self.nodes.iter().find(|(node, _)| node.member == member) {
            Some((_, Err(why))) => format!("{member} does not answer: {why}"),
            Some((_, Ok(_))) => format!("{member} answers"),
            None => format!("{member} is not in `nodes` of [adapter.inferadb-ledger]; add it"),
        }
    }

    /// Finds the one node that names itself as leader and that none of its members contradicts. Joining and removed
    /// nodes are ignored, and a restarted node of version B may name no leader.
    pub(super) fn leader(&self) -> Option<(&'a Node, &NodeStatus)> {
        let mut leaders = self.members().filter(|(_, leader)| {
            let mut led = self.members().filter(|(_, says)| leader.members.contains_key(&says.id));
            leader.leader == leader.id && led.all(|(_, says)| [0, leader.id].contains(&says.leader))
        });
        leaders.next().filter(|_| leaders.next().is_none())
    }

    /// Reports the leader, or what each node says instead.
    pub(super) fn leader_known(&self) -> Precondition {
        if let Some((leader, _)) = self.leader() {
            return Precondition::check("leader-known", true, leader.member.clone());
        }
        let each = self.nodes.iter().map(|(node, says)| match says {
            Ok(says) => format!("{} names {}", node.member, says.leader),
            Err(_) => self.silence(&node.member),
        });
        let each = each.collect::<Vec<_>>().join("; ");
        Precondition::check(
            "leader-known",
            false,
            format!("no leader that all members name ({each}); see `quorate status`"),
        )
    }

    /// The tip that more than half of all configured nodes agree on.
    pub(super) fn agreed(&self, vault: Vault) -> Option<Tip> {
        let mut counts: BTreeMap<&Tip, usize> = BTreeMap::new();
        for tip in self.live().filter_map(|(_, says)| says.tips.get(&vault)) {
            *counts.entry(tip).or_default() += 1;
        }
        let most = counts.into_iter().max_by_key(|(_, count)| *count)?;
        (most.1 * 2 > self.nodes.len()).then(|| most.0.clone())
    }

    /// Everything of it, for a witness.
    pub(super) fn witness(&self) -> Witness {
        let mut witness = Witness::default();
        for (node, says) in &self.nodes {
            let name = |what: &str| format!("{what}:{}", node.member);
            let Ok(says) = says else {
                witness = witness.with(&name("members"), Measure::Unreachable);
                continue;
            };
            let members = says.members.iter();
            let members =
                members.map(|(id, votes)| if *votes { id.to_string() } else { format!("{id}?") });
            let members = members.collect::<Vec<_>>().join(" ");
            witness = witness
                .with(&name("members"), Measure::Value(members))
                .with(&name("leader"), Measure::Value(says.leader.to_string()))
                .with(&name("version"), Measure::Value(says.version.to_string()))
                .with(&name("position"), Measure::Value(says.position().to_string()))
                .with(&name("vaults"), Measure::Value(says.tips.len().to_string()));
            if let Some(index) = says.log {
                witness = witness.with(&name("log"), Measure::Value(index.to_string()));
            }
            for (vault, tip) in &says.tips {
                let tip = Measure::Value(format!("{} {}", tip.height, tip.root));
                witness = witness.with(&format!("tip:{vault}:{}", node.member), tip);
            }
        }
        witness
    }
}

/// Lists the tips in a witness: the vault, the member and the height.
pub(super) fn tips_in(witness: &Witness) -> impl Iterator<Item = (Vault, &str, u64)> {
    witness.iter().filter_map(|(name, tip)| {
        let (vault, member) = name.strip_prefix("tip:")?.split_once(':')?;
        Some((parse(vault)?, member, tip.value()?.split(' ').next()?.parse().ok()?))
    })
}

/// The greatest height of each vault in a witness, without what the node `without` said.
pub(super) fn heights(witness: &Witness, without: Option<&str>) -> BTreeMap<Vault, u64> {
    let mut heights: BTreeMap<Vault, u64> = BTreeMap::new();
    for (vault, _, height) in tips_in(witness).filter(|(_, member, _)| Some(*member) != without) {
        let highest = heights.entry(vault).or_insert(height);
        *highest = height.max(*highest);
    }
    heights
}

/// Reads what [`Vault`] is written as.
pub(super) fn parse(text: &str) -> Option<Vault> {
    let (organization, slug) = text.split_once('/')?;
    Some(Vault { organization: organization.parse().ok()?, slug: slug.parse().ok()? })
}

//! Leads a restarted neo-go into the view in which others have committed.
//!
//! Left alone, the node gets the round's messages in a random order, and mostly returns to the later
//! view. It has also lost the proposal's transactions. So the agent holds its consensus back with
//! connections that claim a higher block, hands it the transactions, lets it start, and relays a
//! committed validator's `RecoveryMessage` first. The agent signs nothing.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use base64ct::{Base64, Encoding as _};
use data_encoding::HEXLOWER;
use quorate_member::host::join::join_all;
use quorate_platform::resolve;
use quorate_platform::wait::Wait;
use serde_json::json;
use tokio::time::sleep;

use super::consensus_log::Service;
use super::link::{EXTENSIBLE, Link, TRANSACTION};
use super::listener::OwnNode;
use super::message::Hash;
use super::nodes::Rpc;
use super::restart::NewLog;
use super::traffic::Recovery;
use super::{ASK, NeoAdapter};

/// The pause between two attempts to connect. The node's real peers must not come first.
const CONNECT: Duration = Duration::from_millis(4);
const POLL: Duration = Duration::from_millis(50);
/// The time that the real peers get to return, so that what they announce is dropped.
const PEERS: Duration = Duration::from_millis(1_500);
/// The time for fetching a proposal's transactions, how many are asked at once, and their size limit.
const FETCH: Duration = Duration::from_secs(10);
const FETCHED_AT_ONCE: usize = 16;
const TRANSACTIONS_BYTES_MAX: usize = 16 << 20;

#[derive(Debug)]
pub(super) struct Guide {
    /// The node before its restart.
    node: OwnNode,
    block: u32,
    /// The number of connections that hold it back.
    holders: usize,
    recovery: Arc<Recovery>,
    transactions: Vec<Vec<u8>>,
}

impl NeoAdapter {
    /// Collects what the own node needs after its restart. No effect.
    pub(super) async fn guide(
        &self,
        recovery: Arc<Recovery>,
        height: u64,
    ) -> Result<Guide, String> {
        let node = self.listener.node().filter(|_| self.listener.is_listening());
        let node = node.ok_or("the agent cannot connect to its node's P2P port")?;
        // A node starts once more than two thirds of its peers are not ahead of it.
        let holders = node.min_peers.max(node.peers / 2 + 2);
        if node.peers + holders + 2 > node.max_peers {
            return Err(format!("MaxPeers leaves no room for {} connections", holders + 2));
        }
        let block = u32::try_from(height.saturating_add(1)).map_err(|why| why.to_string())?;
        let fetched =
            resolve::timeout(FETCH, fetch(&self.rpc, &recovery.proposal.transactions)).await;
        let transactions = fetched.ok().flatten();
        let transactions = transactions.ok_or("the proposal's transactions cannot be fetched")?;
        Ok(Guide { node, block, holders, recovery, transactions })
    }
}

/// Returns those of the transactions that the own node has. It asks its peers for the rest itself.
async fn fetch(own: &Rpc, hashes: &[Hash]) -> Option<Vec<Vec<u8>>> {
    let mut all = Vec::new();
    for some in hashes.chunks(FETCHED_AT_ONCE) {
        let asked: Vec<_> = some.iter().map(|hash| transaction(own, *hash)).collect();
        all.extend(join_all(asked).await.into_iter().flatten());
        if all.iter().map(Vec::len).sum::<usize>() > TRANSACTIONS_BYTES_MAX {
            return None;
        }
    }
    Some(all)
}

async fn transaction(own: &Rpc, mut hash: Hash) -> Option<Vec<u8>> {
    hash.reverse();
    let id = format!("0x{}", HEXLOWER.encode(&hash));
    Base64::decode_vec(own.ask("getrawtransaction", json!([id])).await?.as_str()?).ok()
}

impl Guide {
    /// Guides the node that is starting, and returns the connections that carry the message. If that
    /// fails, the node starts as after any restart.
    pub(super) async fn lead(&self, own: &Rpc, log: Option<&NewLog>) -> Vec<Link> {
        let connecting: Vec<_> = (0..self.holders).map(|_| self.hold()).collect();
        let mut links = join_all(connecting).await;
        if let Err(error) = self.hand_over(&mut links, own, log).await {
            tracing::warn!(%error, "cannot guide the restarted node");
            links.clear();
            // Only a handshake or a block makes the node check again whether it may start.
            links.extend(Link::open(&self.node.addresses, self.node.magic, 0).await.ok());
        }
        links
    }

    async fn hold(&self) -> Link {
        loop {
            match Link::open(&self.node.addresses, self.node.magic, self.block).await {
                Ok(link) => return link,
                Err(_) => sleep(CONNECT).await,
            }
        }
    }

    async fn hand_over(
        &self,
        links: &mut Vec<Link>,
        own: &Rpc,
        log: Option<&NewLog>,
    ) -> io::Result<()> {
        for transaction in &self.transactions {
            links[0].send(TRANSACTION, transaction).await?;
        }
        let wait = Wait::at_most(ASK, POLL);
        while !self.has_transactions(own).await && wait.again().await {}
        let wait = Wait::at_most(PEERS, POLL);
        while !self.has_peers(own).await && wait.again().await {}
        sleep(POLL).await;
        for link in links.iter_mut() {
            link.announce(0).await?;
        }
        links.push(Link::open(&self.node.addresses, self.node.magic, 0).await?);
        // A message that comes earlier is pooled, and then never reaches the service.
        match log {
            Some(log) => {
                let wait = Wait::at_most(ASK, CONNECT);
                while !has_started(log).await && wait.again().await {}
            }
            None => sleep(POLL * 2).await,
        }
        links[0].send(EXTENSIBLE, &self.recovery.payload).await
    }

    async fn has_transactions(&self, own: &Rpc) -> bool {
        let pool = resolve::timeout(ASK, own.ask("getrawmempool", json!([]))).await.ok().flatten();
        pool.and_then(|pool| pool.as_array().map(Vec::len)) >= Some(self.transactions.len())
    }

    async fn has_peers(&self, own: &Rpc) -> bool {
        let peers = resolve::timeout(PEERS, own.connections()).await.ok().flatten();
        peers.is_some_and(|peers| peers.len() >= self.node.peers)
    }
}

async fn has_started(log: &NewLog) -> bool {
    matches!(log.round().await.service, Service::Started | Service::Working)
}

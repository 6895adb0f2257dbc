//! The node's readings: the network's magic, the height, and whether it keeps up with the chain.
//!
//! No RPC shows whether a transaction would be included now, so `serving` stays unknown.

use std::time::Duration;

use async_trait::async_trait;
use futures::future::join_all;
use quorate_attest::reading::{Reading, Role};
use quorate_proto::{blocking, resolve};

use super::NeoAdapter;
use super::chain::Node;
use crate::action::{MemberReader, NO_DISK_READING};

/// The blocks by which a node may trail, because nodes are not asked at one instant.
const LAG_MAX: u32 = 2;
/// The time that the other nodes get to give their heights.
const OTHERS: Duration = Duration::from_secs(1);

#[async_trait]
impl MemberReader for NeoAdapter {
    async fn read_running(&self, deadline: Duration) -> Result<Reading, String> {
        let (own, others): (Vec<&Node>, Vec<&Node>) =
            self.nodes.iter().partition(|node| node.member == self.member);
        let tip = resolve::timeout(deadline / 2, async { own.first()?.tip().await }).await;
        let tip = tip.ok().flatten().ok_or(
            "its JSON-RPC gives no newest block; start the node, or check its rpc in [adapter.neo] nodes",
        )?;
        let mut reading = Reading::at(Some(tip.height));
        reading.role = Some(Role::NotApplicable);
        reading.history = tip.network.and_then(|magic| magic.to_string().parse().ok());
        // Only an old block leaves it open whether the node is behind, or the chain idle or stalled.
        if others.is_empty() || tip.age <= tip.block_time.saturating_mul(LAG_MAX) {
            reading.participating = Some(true);
            return Ok(reading);
        }
        let within = OTHERS.min(deadline / 3);
        let asked = others.iter().map(|node| resolve::timeout(within, node.height()));
        let heights = join_all(asked).await.into_iter().filter_map(|it| it.ok().flatten());
        let faulty = self.nodes.iter().filter(|node| node.validator).count().saturating_sub(1) / 3;
        if let Some(best) = best_known(heights.collect(), faulty) {
            let lag = best.saturating_sub(tip.height);
            let keeps_up = lag <= u64::from(LAG_MAX);
            reading.participating = Some(keeps_up);
            reading.problem = (!keeps_up).then(|| {
                format!("it is {lag} blocks behind the others; check its peers and its log")
            });
        }
        Ok(reading)
    }

    async fn read_disk(&self, _deadline: Duration) -> Result<Reading, String> {
        let files = self.files.clone().ok_or(NO_DISK_READING)?;
        blocking::run(move || files.read_database()).await.map_err(|why| why.to_string())?
    }
}

/// Returns the greatest height that `faulty` lying nodes cannot raise, or else the lowest one.
fn best_known(mut heights: Vec<u64>, faulty: usize) -> Option<u64> {
    heights.sort_unstable();
    heights.get(heights.len().saturating_sub(faulty + 1)).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_faulty_node_cannot_raise_the_best_height() {
        assert_eq!(best_known(vec![9_999, 100, 90], 1), Some(100));
        assert_eq!(best_known(vec![100], 1), Some(100));
        assert_eq!(best_known(Vec::new(), 1), None);
    }
}

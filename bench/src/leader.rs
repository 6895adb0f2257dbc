//! Finds a deployment's leader, waits for certified heads, and opens single connections.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use quorate_proto::client::{ChannelOptions, Client, Transport, channel, tcp};
use quorate_proto::pb::v1::CoordinatorRole;
use tokio::time::Instant;
use tonic::transport::Channel;

use crate::deployment::{Deployment, WITHIN, material};

/// Between two looks around.
const LOOK_EVERY: Duration = Duration::from_millis(5);

/// The leader's id, once one is known.
pub async fn leader(client: &Client) -> Result<u64> {
    let begun = Instant::now();
    loop {
        for endpoint in client.endpoints() {
            let status = client.status_of(endpoint.id, false).await;
            if status.is_ok_and(|status| status.role() == CoordinatorRole::Leader) {
                return Ok(endpoint.id);
            }
        }
        ensure!(begun.elapsed() < WITHIN, "there is no leader");
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// Waits until coordinator `id` holds a certified head of at least `size`, and returns its size.
pub async fn certified(client: &Client, id: u64, size: u64) -> Result<u64> {
    let begun = Instant::now();
    loop {
        let status = client.status_of(id, false).await;
        let status = status.with_context(|| format!("status of {id}"))?;
        let held = status.head.map_or(0, |head| head.size);
        if held >= size {
            return Ok(held);
        }
        ensure!(begun.elapsed() < WITHIN, "{id} holds no certified head of {size}");
        // A long wait must not take the CPU from what it waits for.
        tokio::time::sleep(LOOK_EVERY.max(begun.elapsed() / 200)).await;
    }
}

/// Returns a lazy connection to coordinator `id` with the identity in `folder`. Its calls are neither retried nor
/// redirected.
pub fn connect(deployment: &Deployment, id: u64, folder: &Path) -> Result<Channel> {
    let transport = Transport::tls(&material(folder)?)?;
    Ok(channel(&deployment.endpoint(id)?, &transport, ChannelOptions::default(), &tcp())?)
}

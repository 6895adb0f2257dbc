//! Measures the time from a restart until a coordinator serves, and until it certifies a new leaf.

use std::time::Duration;

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::operator::Operator;
use crate::deployment::{Deployment, WITHIN};
use crate::report::as_ms;

/// The longest time that the others may take for a leaf during a join.
const CERTIFIED_WITHIN: Duration = Duration::from_secs(30);

/// Milliseconds from `exec`.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Restart {
    /// Until `/readyz` answers 200.
    pub ready_ms: f64,
    /// Until a leaf is certified that was added after the restart and needs its cosignature, and
    /// the newest decision's certificate is served.
    pub certified_ms: f64,
}

impl Restart {
    fn of(ready: Duration, certified: Duration) -> Self {
        Self { ready_ms: as_ms(ready), certified_ms: as_ms(certified) }
    }
}

/// Starts `new`, which has a pristine store, while the others certify a leaf every second: until it
/// is ready, and until it has verified the log that it found.
pub(super) async fn join(
    deployment: &mut Deployment,
    operator: &Operator,
    new: u64,
) -> Result<Restart> {
    let size = operator.add_leaf().await?;
    deployment.start(new)?;
    let joining = async {
        let ready = deployment.ready(new, WITHIN).await?;
        operator.served(deployment, new, size).await?;
        Ok(Restart::of(ready, deployment.process(new)?.age()))
    };
    tokio::select! {
        joined = joining => joined,
        error = keep_certifying(operator) => error.context("during the join"),
    }
}

/// Has a leaf certified every second. It ends only if that fails.
async fn keep_certifying(operator: &Operator) -> Result<Restart> {
    loop {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let one = async {
            let size = operator.add_leaf().await?;
            operator.certified(operator.leader().await?, size).await
        };
        timeout(CERTIFIED_WITHIN, one).await.context("the others stopped certifying")??;
    }
}

/// Starts these coordinators: until the last one is ready, and until they certify a new leaf.
pub(super) async fn all(
    deployment: &mut Deployment,
    operator: &Operator,
    ids: &[u64],
) -> Result<Restart> {
    for id in ids {
        deployment.start(*id)?;
    }
    let mut ready = Duration::ZERO;
    for id in ids {
        ready = ready.max(deployment.ready(*id, WITHIN).await?);
    }
    let size = operator.add_leaf().await?;
    let leader = operator.leader().await?;
    operator.served(deployment, leader, size).await?;
    let certified = deployment.process(leader)?.age();
    for id in ids {
        operator.served(deployment, *id, size).await?;
    }
    Ok(Restart::of(ready, certified))
}

/// kill -9 of a follower and its restart. Then the other follower goes, so that the next head needs
/// the restarted one.
pub(super) async fn one(deployment: &mut Deployment, operator: &Operator) -> Result<Restart> {
    let leader = operator.leader().await?;
    let mut followers = deployment.ids().filter(|id| *id != leader);
    let (restarted, other) = followers.next().zip(followers.next()).context("two followers")?;
    deployment.kill(restarted)?;
    deployment.start(restarted)?;
    let ready = deployment.ready(restarted, WITHIN).await?;
    deployment.kill(other)?;
    let size = operator.add_leaf().await?;
    operator.served(deployment, restarted, size).await?;
    Ok(Restart::of(ready, deployment.process(restarted)?.age()))
}

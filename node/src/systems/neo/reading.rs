//! The node's readings: the network's magic, the height, and whether it keeps up with the chain.
//!
//! No RPC shows whether a transaction would be included now, so `serving` stays unknown.

use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::reading::{Reading, Role};
use quorate_proto::{blocking, resolve};

use super::NeoAdapter;
use super::nodes::{LAG_MAX, lag};
use crate::action::{MemberReader, NO_DISK_READING};

/// The time that the other nodes get to give their heights.
const OTHERS: Duration = Duration::from_secs(1);

#[async_trait]
impl MemberReader for NeoAdapter {
    async fn read_running(&self, deadline: Duration) -> Result<Reading, String> {
        let tip = resolve::timeout(deadline / 2, self.own.tip()).await;
        let tip = tip.ok().flatten().ok_or(
            "its JSON-RPC gives no newest block; start the node, or check its rpc in [adapter.neo] nodes",
        )?;
        let mut reading = Reading::at(Some(tip.height));
        reading.role = Some(Role::NotApplicable);
        reading.history = tip.network.and_then(|magic| magic.to_string().parse().ok());
        reading.alarms = self.alarms_without_evidence();
        if let Some(lag) = lag(&self.nodes, &self.own, &tip, OTHERS.min(deadline / 3)).await {
            let keeps_up = lag <= u64::from(LAG_MAX);
            reading.participating = Some(keeps_up);
            let next = if self.context.is_some() {
                "if it has no peers and is not banned, propose `reset-peers`"
            } else {
                "check its peers and its log"
            };
            reading.problem =
                (!keeps_up).then(|| format!("it is {lag} blocks behind the others; {next}"));
        }
        Ok(reading)
    }

    async fn read_disk(&self, _deadline: Duration) -> Result<Reading, String> {
        let files = self.files.clone().ok_or(NO_DISK_READING)?;
        blocking::run(move || files.read_database()).await.map_err(|why| why.to_string())?
    }
}

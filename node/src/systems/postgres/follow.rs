//! Points standbys at a new primary, and keeps that primary's commits from waiting for ever.

use std::time::Duration;

use quorate_attest::id::MemberId;

use super::client::{PASSFILE, literal, piped};
use super::{ASK, Postgres};
use crate::action::Order;
use crate::member::wait::Wait;

const STREAMING: &str =
    "SELECT application_name FROM pg_stat_replication WHERE state = 'streaming';";
const DELAY: &str = "recovery_min_apply_delay";

impl Postgres {
    /// Makes a synchronous `primary` wait for any of the members, and for no unnamed consumer of WAL.
    pub(super) async fn name_members(
        &self,
        primary: &MemberId,
        order: &Order,
    ) -> Result<(), String> {
        let Some(set) = self.state(primary, ASK).await?.synchronous_set() else { return Ok(()) };
        let complete = set.clone().with(&self.client.members());
        if complete == set {
            return Ok(());
        }
        self.client.set(primary, ("synchronous_standby_names", &complete.to_string()), order).await
    }

    pub(super) async fn point(
        &self,
        standby: &MemberId,
        primary: &MemberId,
        order: &Order,
    ) -> Result<(), String> {
        let client = &self.client;
        // Replication slots are not replicated, so the new primary lacks the standby's.
        let slot = client.change(standby, "SHOW primary_slot_name;", order).await?;
        if !slot.trim().is_empty() {
            let slot = literal(slot.trim());
            let create = format!(
                "SELECT pg_create_physical_replication_slot({slot}, true) \
                 WHERE NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = {slot});"
            );
            client.change(primary, &create, order).await?;
        }
        self.set_upstream(standby, primary, order).await
    }

    /// Gives `standby` the address of `primary` and the login to it.
    pub(super) async fn set_upstream(
        &self,
        standby: &MemberId,
        primary: &MemberId,
        order: &Order,
    ) -> Result<(), String> {
        let client = &self.client;
        if let Some(line) = client.passfile_line()? {
            // libpq ignores a file that others may read, and COPY alone cannot create any other.
            let store = piped(&line, "umask 077 && cat", PASSFILE);
            client.change(standby, &store, order).await?;
        }
        client.set(standby, ("primary_conninfo", &client.upstream(standby, primary)?), order).await
    }

    /// Returns those of `standbys` that do not stream from `primary`.
    pub(super) async fn absent<'a>(
        &self,
        primary: &MemberId,
        standbys: &[&'a MemberId],
        limit: Duration,
    ) -> Result<Vec<&'a MemberId>, String> {
        let streaming = self.client.query(primary, STREAMING, limit).await?;
        let is_absent = |it: &&MemberId| !streaming.lines().any(|name| name == it.as_str());
        Ok(standbys.iter().copied().filter(is_absent).collect())
    }

    /// Lets as many delayed standbys catch up as the commits of `primary` need, and returns them. A
    /// standby connects to another primary only after it has replayed all that it has.
    pub(super) async fn hasten<'a>(
        &self,
        primary: &MemberId,
        standbys: &[&'a MemberId],
        order: &Order,
    ) -> Result<Vec<&'a MemberId>, String> {
        let awaited = self.state(primary, ASK).await?.awaited();
        let (mut delayed, mut hastened) = (Vec::new(), Vec::new());
        for standby in self.absent(primary, standbys, ASK).await? {
            let state = self.state(standby, ASK).await?;
            delayed.extend(state.is_delayed().then_some((standby, state.delay)));
        }
        let missing = awaited.saturating_sub(standbys.len() - delayed.len());
        for (standby, delay) in delayed.into_iter().take(missing) {
            tracing::warn!(%standby, delay, "suspending {DELAY}, because commits wait for it");
            self.client.set(standby, (DELAY, "0"), order).await?;
            let wait = Wait::at_most(order.deadline / 3, Duration::from_millis(200));
            let streams = wait.retry(|| async {
                let is_streaming = self.absent(primary, &[standby], ASK).await?.is_empty();
                is_streaming.ok_or_else(|| {
                    format!("commits wait for {standby}, which is still replaying its delayed WAL")
                })
            });
            let streams = streams.await;
            let restored = self.client.set(standby, (DELAY, &delay), order).await;
            restored.map_err(|why| format!("{why}; set {DELAY} on {standby} back to {delay}"))?;
            streams?;
            hastened.push(standby);
        }
        Ok(hastened)
    }
}

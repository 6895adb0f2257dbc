//! Points standbys at a new primary, and keeps that primary's commits from waiting for ever.

use std::time::Duration;

use quorate_attest::id::MemberId;
use quorate_member::primitive::step::Step;
use quorate_platform::wait::Wait;

use super::client::{PASSFILE, literal, piped};
use super::driver::renewed;
use super::{ASK, Postgres};

const DELAY: &str = "recovery_min_apply_delay";

impl Postgres {
    /// Makes a synchronous `primary` wait for any of the members, and for no unnamed consumer of WAL.
    pub(super) async fn name_members(&self, primary: &MemberId, step: &Step) -> Result<(), String> {
        let Some(set) = self.state(primary, ASK).await?.synchronous_set() else { return Ok(()) };
        let complete = set.clone().with(&self.client.members());
        if complete == set {
            return Ok(());
        }
        self.client.set(primary, ("synchronous_standby_names", &complete.to_string()), step).await
    }

    pub(super) async fn point(
        &self,
        standby: &MemberId,
        primary: &MemberId,
        step: &Step,
    ) -> Result<(), String> {
        let client = &self.client;
        // Replication slots are not replicated, so the new primary lacks the standby's.
        let slot = client.change(standby, "SHOW primary_slot_name;", step).await?;
        if !slot.trim().is_empty() {
            let slot = literal(slot.trim());
            let create = format!(
                "SELECT pg_create_physical_replication_slot({slot}, true) \
                 WHERE NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = {slot});"
            );
            client.change(primary, &create, step).await?;
        }
        self.set_upstream(standby, primary, step).await
    }

    /// Gives `standby` the address of `primary` and the login to it.
    pub(super) async fn set_upstream(
        &self,
        standby: &MemberId,
        primary: &MemberId,
        step: &Step,
    ) -> Result<(), String> {
        let client = &self.client;
        if let Some(line) = client.passfile_line()? {
            // libpq ignores a file that others may read, and COPY alone cannot create any other.
            let store = piped(&line, "umask 077 && cat", PASSFILE);
            client.change(standby, &store, step).await?;
        }
        client.set(standby, ("primary_conninfo", &client.upstream(standby, primary)?), step).await
    }

    /// Suspends the delay of `standby` until it streams from `primary`. A standby connects to another
    /// primary only after it has replayed all that it has.
    pub(super) async fn hasten(
        &self,
        standby: &MemberId,
        primary: &MemberId,
        step: &Step,
    ) -> Result<(), String> {
        let delay = self.state(standby, ASK).await?.delay;
        tracing::warn!(%standby, delay, "suspending {DELAY}, because commits wait for it");
        self.client.set(standby, (DELAY, "0"), step).await?;
        let time = step.left();
        let wait = Wait::at_most(time / 3, Duration::from_millis(200));
        let streams = wait.retry(|| async {
            let followers = self.state(primary, ASK).await?.followers;
            followers.iter().any(|name| name == standby.as_str()).ok_or_else(|| {
                format!("commits wait for {standby}, which is still replaying its delayed WAL")
            })
        });
        let streams = streams.await;
        // The delay must return, even if a slow answer has used up the step's time.
        let restored = self.client.set(standby, (DELAY, &delay), &renewed(step, time)).await;
        restored.map_err(|why| format!("{why}; set {DELAY} on {standby} back to {delay}"))?;
        streams
    }
}

//! The steps of a start alone for a rehearsal, in the order in which `declare` runs them.

use std::time::Duration;

use async_trait::async_trait;

use super::EtcdAdapter;
use crate::action::role::{AloneSteps, Footprint};
use crate::action::{MemberReader, PREFLIGHT_MAX};
use crate::member::wait::Wait;

const POLL: Duration = Duration::from_millis(250);
/// The timeout of one call, which may include a login.
const ASK: Duration = Duration::from_secs(3);

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl AloneSteps for EtcdAdapter {
    async fn footprint(&self) -> Result<Footprint, String> {
        Ok(Footprint {
            data: vec![self.copies.data_dir.clone(), self.wal_dir().await],
            // A new host has no log yet.
            other: Vec::from_iter(self.separate_wal_dir().await),
            copies: self.copies.forensic_dir.clone(),
        })
    }

    async fn before_start(&self) -> Result<Option<u64>, String> {
        let disk = MemberReader::read_disk(self, PREFLIGHT_MAX).await?;
        if disk.position.unwrap_or(0) == 0 {
            let empty = || format!("{} holds no data", self.copies.data_dir.display());
            return Err(disk.problem.unwrap_or_else(empty));
        }
        let revision = disk.position.unwrap_or(0).cast_signed();
        self.choose_raise(revision, 1).await.request(&self.copies.data_dir)?;
        self.complete_log().await;
        self.forget_peers()?;
        Ok(disk.position)
    }

    async fn after_start(&self, kept: Option<u64>, within: Duration) -> Result<u64, String> {
        Wait::at_most(within, POLL).retry(|| self.served_revision(kept.unwrap_or(0))).await
    }
}

impl EtcdAdapter {
    async fn served_revision(&self, kept: u64) -> Result<u64, String> {
        let now = self.membership(ASK).await?;
        if !now.is_alone() || !now.leads() {
            return Err(format!("etcd is not the only voter and leader: {}", now.quorum()));
        }
        let revision = now.revision.unsigned_abs();
        if revision < kept {
            return Err(format!("etcd serves revision {revision}, but its disk held {kept}"));
        }
        match self.own.write_and_read("quorate/verify/rehearsal", "written", ASK).await {
            // The revision that it serves was raised.
            Ok(true) => Ok(kept),
            Ok(false) => Err("the test write was not read back".to_owned()),
            Err(failed) => Err(format!("the test write failed: {failed}")),
        }
    }
}

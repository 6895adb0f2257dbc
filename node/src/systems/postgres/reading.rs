//! PostgreSQL's readings of this agent's member.

use std::path::{Path, PathBuf};
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::reading::health::{Trouble, cause};
use quorate_attest::reading::{Reading, data};
use quorate_proto::pb::v1::HostCheck;

use super::driver::within;
use super::{Postgres, disk};
use crate::action::{DiskError, MemberReader};

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl MemberReader for Postgres {
    async fn read_running(&self, deadline: Duration) -> Result<Reading, String> {
        within(deadline, Box::pin(self.read_own(deadline))).await
    }

    async fn diagnose(&self, deadline: Duration) -> Option<Trouble> {
        let own = self.kept.lock().await;
        let (refusal, position) = (self.refusal(&own), own.stranded_at);
        drop(own);
        let (None, Some(position)) = (&refusal, position) else { return refusal };
        let found =
            tokio::time::timeout(deadline * 9 / 10, Box::pin(self.why_stranded(position))).await;
        found.ok().flatten().or_else(|| {
            let cure = "check that the primary runs and that this host reaches it";
            Trouble::new(cause::NO_PEERS, "it does not stream from a primary", cure)
        })
    }

    async fn certificates(&self) -> Vec<PathBuf> {
        self.kept.lock().await.certificates.clone()
    }

    async fn limits(&self, deadline: Duration) -> Vec<HostCheck> {
        Box::pin(self.find_limits(deadline)).await
    }

    async fn directories(&self, _deadline: Duration) -> Vec<PathBuf> {
        disk::directories(&self.data_dir).await
    }

    async fn read_disk(&self, _deadline: Duration) -> Result<Reading, DiskError> {
        Ok(disk::read(&self.data_dir).await?)
    }

    fn replication(&self) -> Option<data::Replication> {
        Some(data::Replication::Primary)
    }

    async fn was_started(&self) -> Option<bool> {
        disk::was_started(&self.data_dir).await
    }

    async fn read_copy(&self, folder: &Path, _deadline: Duration) -> Result<Reading, String> {
        disk::read(folder).await
    }
}

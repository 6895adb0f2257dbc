//! PostgreSQL's readings of this agent's member.

use std::path::PathBuf;
use std::time::Duration;

use quorate_attest::reading::health::{Trouble, cause};
use quorate_attest::reading::{Reading, data};
use quorate_member::primitive::{
    DiskError, DiskRead, FileGroup, MemberReader, ReaderStyle, Symptom,
};
use quorate_proto::pb::v1::HostCheck;

use super::driver::within;
use super::{Postgres, disk};

#[quorate_macros::async_impl]
impl MemberReader for Postgres {
    async fn read_running(&self, deadline: Duration) -> Result<Reading, String> {
        within(deadline, Box::pin(self.read_own(deadline))).await
    }

    async fn diagnose(&self, symptom: Symptom, deadline: Duration) -> Option<Trouble> {
        if symptom != Symptom::Unwell {
            return None;
        }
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

    async fn limits(&self, deadline: Duration) -> Vec<HostCheck> {
        Box::pin(self.find_limits(deadline)).await
    }

    async fn files(&self, group: FileGroup, _: Duration) -> Result<Vec<PathBuf>, String> {
        Ok(match group {
            FileGroup::Data => disk::directories(&self.data_dir).await,
            FileGroup::Certificates => self.kept.lock().await.certificates.clone(),
            FileGroup::Disks | FileGroup::Signing => Vec::new(),
        })
    }

    async fn read_disk(&self, of: DiskRead<'_>, _: Duration) -> Result<Reading, DiskError> {
        match of {
            DiskRead::Whole | DiskRead::ForStart => Ok(disk::read(&self.data_dir).await?),
            DiskRead::Copy(folder) => Ok(disk::read(folder).await?),
            DiskRead::Held | DiskRead::Listing(_) | DiskRead::AnyData => {
                Err(DiskError::Unsupported(None))
            }
        }
    }

    fn style(&self) -> ReaderStyle {
        ReaderStyle { replication: Some(data::Replication::Primary), ..ReaderStyle::default() }
    }

    async fn was_started(&self) -> Option<bool> {
        disk::was_started(&self.data_dir).await
    }
}

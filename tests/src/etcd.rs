//! Real etcd: a member's status and data, and a client that writes continuously.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

pub use quorate_harness::etcd::{Seat, is_installed};
use quorate_proto::foreign::etcd::cluster_client::ClusterClient;
use quorate_proto::foreign::etcd::kv_client::KvClient;
use quorate_proto::foreign::etcd::maintenance_client::MaintenanceClient;
use quorate_proto::foreign::etcd::{
    HashKvRequest, Member, MemberListRequest, PutRequest, RangeRequest, StatusRequest,
    StatusResponse,
};
use tonic::transport::{Channel, Endpoint};

use crate::process::Process;

const CALL: Duration = Duration::from_secs(1);

async fn channel(url: &str) -> Option<Channel> {
    Endpoint::from_shared(url.to_owned())
        .ok()?
        .connect_timeout(CALL)
        .timeout(CALL)
        .connect()
        .await
        .ok()
}

/// Returns the process of a member, which logs beside its data. It is not started.
#[must_use]
pub fn process_of(seat: &Seat, command: &[String]) -> Process {
    Process::of(seat.name.clone(), command, seat.data.with_extension("log"))
}

/// Returns a member's status, with or without a leader, or `None` if it does not respond.
pub async fn status(url: &str) -> Option<StatusResponse> {
    let mut client = MaintenanceClient::new(channel(url).await?);
    client.status(StatusRequest {}).await.ok().map(tonic::Response::into_inner)
}

/// Whether a member answers and knows a leader.
pub async fn has_leader(url: &str) -> bool {
    status(url).await.is_some_and(|status| status.leader != 0)
}

/// Whether a member leads.
pub async fn leads(url: &str) -> bool {
    let status = status(url).await.unwrap_or_default();
    status.leader != 0 && status.header.is_some_and(|header| header.member_id == status.leader)
}

/// The members as one of them knows them.
pub async fn members(url: &str) -> Option<Vec<Member>> {
    let mut client = ClusterClient::new(channel(url).await?);
    Some(client.member_list(MemberListRequest {}).await.ok()?.into_inner().members)
}

/// One member's data at one revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names describe the fields")]
pub struct KeyspaceSummary {
    pub revision: i64,
    /// How many keys there are.
    pub keys: i64,
    pub hash: u32,
}

/// Reads a member's local data at `revision`, or at its newest one.
pub async fn held(url: &str, revision: Option<i64>) -> Option<KeyspaceSummary> {
    let newest = status(url).await?.header?.revision;
    let revision = revision.unwrap_or(newest);
    let channel = channel(url).await?;
    let all = RangeRequest {
        key: vec![0],
        range_end: vec![0],
        revision,
        serializable: true,
        count_only: true,
        ..RangeRequest::default()
    };
    let keys = KvClient::new(channel.clone()).range(all).await.ok()?.into_inner().count;
    let hash = MaintenanceClient::new(channel).hash_kv(HashKvRequest { revision }).await.ok()?;
    Some(KeyspaceSummary { revision, keys, hash: hash.into_inner().hash })
}

/// Reads a member's local keys with their values.
pub async fn entries(url: &str) -> Option<BTreeSet<(Vec<u8>, Vec<u8>)>> {
    let all =
        RangeRequest { key: vec![0], range_end: vec![0], serializable: true, ..Default::default() };
    let found = KvClient::new(channel(url).await?).range(all).await.ok()?.into_inner();
    Some(found.kvs.into_iter().map(|entry| (entry.key, entry.value)).collect())
}

/// Writes one key; whether it was acknowledged.
pub async fn put(url: &str, key: &str, value: &str) -> bool {
    let Some(channel) = channel(url).await else { return false };
    let put = PutRequest { key: key.as_bytes().to_vec(), value: value.as_bytes().to_vec() };
    KvClient::new(channel).put(put).await.is_ok()
}

/// A client that writes one key after the other, to whichever member takes it.
#[derive(Debug)]
pub struct Load {
    acknowledged: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
    task: tokio::task::JoinHandle<()>,
}

impl Load {
    /// Starts writing to these members.
    #[must_use]
    pub fn start(urls: Vec<String>) -> Self {
        let (acknowledged, stop) = (Arc::<AtomicU64>::default(), Arc::<AtomicBool>::default());
        let (count, ended) = (Arc::clone(&acknowledged), Arc::clone(&stop));
        let task = tokio::spawn(async move {
            let (mut at, mut client) = (0, None);
            while !ended.load(Ordering::Relaxed) {
                if client.is_none() {
                    at = (at + 1) % urls.len();
                    client = channel(&urls[at]).await.map(KvClient::new);
                }
                let Some(writer) = &mut client else {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                    continue;
                };
                let key = format!("load/{}", count.load(Ordering::Relaxed)).into_bytes();
                if writer.put(PutRequest { key, value: b"x".to_vec() }).await.is_ok() {
                    count.fetch_add(1, Ordering::Relaxed);
                    tokio::time::sleep(Duration::from_millis(5)).await;
                } else {
                    client = None;
                }
            }
        });
        Self { acknowledged, stop, task }
    }

    /// How many writes were acknowledged so far.
    #[must_use]
    pub fn acknowledged(&self) -> u64 {
        self.acknowledged.load(Ordering::Relaxed)
    }

    /// Waits until `more` further writes are acknowledged, and returns the time that took.
    pub async fn goes_on(&self, more: u64, limit: Duration) -> Duration {
        let (begin, from) = (Instant::now(), self.acknowledged());
        crate::wait::until_true("the load goes on", limit, || self.acknowledged() >= from + more)
            .await;
        begin.elapsed()
    }

    /// Ends it.
    pub async fn end(self) {
        self.stop.store(true, Ordering::Relaxed);
        drop(self.task.await);
    }
}

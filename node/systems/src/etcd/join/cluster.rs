//! The cluster as the other members describe it.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_member::host::join::join_all;
use quorate_member::primitive::{Measure, Witness};
use quorate_proto::foreign::etcd::{Member, StatusResponse};
use tokio::task::JoinSet;

use super::super::EtcdAdapter;
use super::super::client::CallFailed;
use super::super::peer_url::closed;
use super::super::roster::Roster;

pub(super) const REVISION: &str = "revision";
/// The transfer rate that time limits and estimates assume, in bytes per second.
const RATE: u64 = 5_000_000;

/// A voter that answers and has a leader.
#[derive(Debug)]
pub(super) struct LiveMember {
    /// Its key in `[adapter.etcd] peers`.
    pub(super) name: String,
    pub(super) id: u64,
    pub(super) revision: i64,
    pub(super) status: StatusResponse,
    pub(super) members: Vec<Member>,
}

/// The answers of all configured peers.
#[derive(Debug, Default)]
pub(super) struct Cluster {
    /// The leader comes first, if it answered.
    pub(super) living: Vec<LiveMember>,
    /// The cause for each peer that is not among them.
    pub(super) absent: BTreeMap<String, String>,
}

impl Cluster {
    /// Returns the member list of the first living member.
    pub(super) fn members(&self) -> &[Member] {
        self.living.first().map_or(&[], |first| &first.members)
    }

    /// Returns a living member that the first one does not list, and so belongs to another cluster.
    pub(super) fn stranger(&self) -> Option<&LiveMember> {
        self.living.iter().find(|one| self.members().iter().all(|member| member.id != one.id))
    }

    /// Describes each living member whose peer URLs accept no connection from this host.
    pub(super) async fn unreachable(&self) -> Vec<String> {
        let living =
            self.members().iter().filter(|it| self.living.iter().any(|one| one.id == it.id));
        let found = join_all(living.map(closed)).await;
        found.into_iter().flatten().map(|(fact, fix)| format!("{fact}; {fix}")).collect()
    }

    /// Returns the member list to change. It has no contacts if two clusters answered.
    pub(super) fn roster<'a>(&self, etcd: &'a EtcdAdapter) -> Roster<'a> {
        let living = self.living.iter().filter(|_| self.stranger().is_none());
        Roster { etcd, contacts: living.filter_map(|one| etcd.client(&one.name)).collect() }
    }

    /// Returns the size of the database in bytes.
    pub(super) fn size(&self) -> u64 {
        self.living.first().and_then(|first| first.status.db_size.try_into().ok()).unwrap_or(0)
    }

    /// Returns the time allowed for transferring the database.
    pub(super) fn transfer_time(&self) -> Duration {
        Duration::from_secs(self.size() / RATE)
    }

    /// Returns the revision that the new member must reach, and the members at that revision.
    pub(super) fn witness(&self) -> Witness {
        let Some(first) = self.living.first() else {
            return Witness::default().with(REVISION, Measure::Unreachable);
        };
        let line = |member: &Member| {
            let role = if member.is_learner { "learner" } else { "voter" };
            format!("{:x}:{}:{role}", member.id, member.name.escape_default())
        };
        let members: Vec<String> = first.members.iter().map(line).collect();
        Witness::default()
            .with(REVISION, Measure::Value(first.revision.to_string()))
            .with("leader", Measure::Value(format!("{:x}", first.status.leader)))
            .with("members", Measure::Value(members.join(" ")))
    }

    /// Asks all peers at once. `each` limits one call, and each peer gets two.
    pub(super) async fn ask(etcd: &EtcdAdapter, each: Duration) -> Self {
        let mut asked = JoinSet::new();
        for (name, client) in etcd.peers().into_iter().filter(|(name, _)| *name != etcd.member) {
            asked.spawn(async move {
                let text = |failure: CallFailed| failure.to_string();
                let living = async {
                    let status = client.status(each).await.map_err(text)?;
                    if status.leader == 0 || status.is_learner {
                        return Err("it has no leader, or is a learner".to_owned());
                    }
                    let members = client.members(each).await.map_err(text)?;
                    let header = status.header.unwrap_or_default();
                    let (id, revision) = (header.member_id, header.revision);
                    Ok(LiveMember { name: name.clone(), id, revision, status, members })
                };
                let living = living.await;
                living.map_err(|why| (name, why))
            });
        }
        let mut cluster = Self::default();
        while let Some(answer) = asked.join_next().await {
            match answer {
                Ok(Ok(living)) => cluster.living.push(living),
                Ok(Err((name, why))) => drop(cluster.absent.insert(name, why)),
                Err(error) => tracing::error!(%error, "a call to an etcd member panicked"),
            }
        }
        cluster.living.sort_by_key(|one| (one.id != one.status.leader, one.id));
        cluster
    }
}

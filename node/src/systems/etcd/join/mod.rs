//! etcd's primitives for a rejoin: the member joins as a learner, and is promoted once it has caught up.
//!
//! [`cluster`]: the living members. [`site`]: this host. [`check`] and [`version`]: the preconditions.
//! [`compare`]: whether the new voter takes a write and holds the same keys as another member.

mod check;
mod cluster;
mod compare;
mod site;
mod version;

use std::path::PathBuf;
use std::time::Duration;

use async_trait::async_trait;
use quorate_proto::foreign::etcd::Member;
use tokio::sync::OnceCell;
use tokio::time::Instant;

use self::cluster::Cluster;
use self::site::Site;
use super::EtcdAdapter;
use super::roster::{ASK, POLL, Roster, is_at};
use crate::action::{Prepared, Witness};
use crate::host::GateConfig;
use crate::member::membership::{
    Entry, JoinStyle, Joins, Membership, Promotion, Standing, Step, Survey,
};
use crate::member::service::Service;
use crate::member::wait::Wait;

/// How often etcd is started. It exits if the member that it asks does not list it yet.
const STARTS: u32 = 3;
const BETWEEN_STARTS: Duration = Duration::from_secs(1);

struct Joining<'a> {
    etcd: &'a EtcdAdapter,
    gate: GateConfig,
    site: Result<Site<'a>, String>,
    /// The first survey. Every later call goes to the members that it found in one cluster.
    cluster: OnceCell<Cluster>,
    /// The id that [`Membership::add`] got.
    learner: u64,
}

#[async_trait]
impl Joins for EtcdAdapter {
    fn style(&self) -> JoinStyle {
        let (undo, patience) = (Duration::ZERO, Duration::MAX);
        JoinStyle { promotion: Promotion::AfterCatchUp, copies: true, undo, patience }
    }

    async fn membership(
        &self,
        gate: &GateConfig,
        peer_url: Option<&str>,
    ) -> Box<dyn Membership + '_> {
        let (site, gate) = (Site::read(self, gate, peer_url).await, gate.clone());
        Box::new(Joining { etcd: self, gate, site, cluster: OnceCell::new(), learner: 0 })
    }
}

impl<'a> Joining<'a> {
    fn site(&self) -> Result<&Site<'a>, String> {
        self.site.as_ref().map_err(String::clone)
    }

    async fn cluster(&self, each: Duration) -> &Cluster {
        self.cluster.get_or_init(|| Cluster::ask(self.etcd, each)).await
    }

    async fn roster(&self) -> Roster<'a> {
        self.cluster(ASK).await.roster(self.etcd)
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl Membership for Joining<'_> {
    async fn survey(&mut self, each: Duration) -> Survey {
        self.check(each.max(ASK)).await
    }

    fn service(&self) -> Result<Service, String> {
        Ok(self.site()?.service.clone())
    }

    fn other_directories(&self) -> Vec<PathBuf> {
        self.site.iter().map(|site| site.storage.wal.clone()).collect()
    }

    async fn prepare(&mut self, _: Step<'_>) -> Result<(), String> {
        self.etcd.forget_peers()
    }

    async fn list(&mut self) -> Result<Vec<Entry>, String> {
        let (site, roster) = (self.site()?, self.roster().await);
        let (_, members) = roster.read().await.map_err(|failure| failure.to_string())?;
        let own = members.iter().filter(|member| is_at(member, &site.peer_urls));
        Ok(own.map(|member| Entry { id: member.id, votes: !member.is_learner }).collect())
    }

    async fn remove(&mut self, id: u64, end: Instant) -> Result<(), String> {
        let roster = self.roster().await;
        roster.remove(id, end).await.map_err(|failure| format!("{id:x}: {failure}"))?;
        // A follower may still list it, and it would be taken for the new learner.
        while !matches!(roster.member(id).await, Ok(None)) {
            Wait::until(end, POLL).again_or(format!("{id:x} is still listed")).await?;
        }
        Ok(())
    }

    async fn add(&mut self, step: Step<'_>) -> Result<(), String> {
        let (site, roster, end) = (self.site()?, self.roster().await, step.end);
        let added = roster.add_learner(&site.peer_urls, end).await;
        let id = added.map_err(|failure| format!("cannot add a learner: {failure}"))?;
        let members = loop {
            match roster.read().await {
                Ok((_, members)) if members.iter().any(|member| member.id == id) => break members,
                Ok(_) | Err(_) => {
                    Wait::until(end, POLL)
                        .again_or(format!("the learner {id:x} is not listed"))
                        .await?
                }
            }
        };
        let cluster = initial_cluster(&members, id, &self.etcd.member);
        site.join_file().write(&cluster).map_err(|error| site.failed(&error))?;
        self.learner = id;
        Ok(())
    }

    /// Waits until the cluster lists the learner's name, which it publishes through the log.
    async fn launch(&mut self, step: Step<'_>) -> Result<(), String> {
        let (site, roster) = (self.site()?, self.roster().await);
        let (id, end) = (self.learner, step.end);
        let slow = || {
            format!(
                "the learner did not catch up in time: check that the other members reach {} and \
                 accept its certificate, or raise [action] execute_ms",
                site.peer_urls.join(",")
            )
        };
        for _ in 0..STARTS {
            site.service.start().await?;
            while site.service.is_starting_or_running().await {
                let listed = roster.member(id).await.ok().flatten();
                if listed.is_some_and(|member| !member.name.is_empty()) {
                    return Ok(());
                }
                Wait::until(end, POLL).again_or(slow()).await?;
            }
            tokio::time::sleep(BETWEEN_STARTS).await;
        }
        Err(format!(
            "etcd or its gate exited at each of {STARTS} starts: see the member's log for the cause, \
             and the leader's for a refused peer certificate; check the peer URLs in `etcdctl member list`"
        ))
    }

    async fn promote(&mut self, step: Step<'_>) -> Result<(), String> {
        let site = self.site()?;
        site.join_file().remove().map_err(|error| site.failed(&error))?;
        let promoted = self.roster().await.promote(self.learner, step.end).await;
        promoted.map_err(|why| format!("cannot promote the learner: {why}"))
    }

    async fn may_vote(&mut self) -> bool {
        self.site.iter().all(Site::may_be_voter)
    }

    fn note_vote(&self) -> Result<(), String> {
        let site = self.site()?;
        if site.is_unfinished() {
            site.join_file().remove().map_err(|error| site.failed(&error))?;
        }
        Ok(())
    }

    async fn standing(&mut self, before: &Prepared, end: Instant) -> Standing {
        if !self.may_vote().await {
            return Standing::Apart(format!("{} has not joined", self.etcd.member));
        }
        let scan = end.saturating_duration_since(Instant::now()).max(ASK);
        let served = compare::serves(self.etcd, before, scan).await;
        served.map_or_else(Standing::Unknown, Standing::Serves)
    }

    async fn witness(&mut self) -> Witness {
        Cluster::ask(self.etcd, ASK).await.witness()
    }

    async fn adopt_history(&mut self, _: &Witness) {
        self.etcd.lineage.follow_cluster().await;
    }
}

/// Returns etcd's `initial-cluster` for the learner `id`, which has no name on the list yet.
fn initial_cluster(members: &[Member], id: u64, name: &str) -> String {
    let mut entries = Vec::new();
    for member in members {
        let name = if member.id == id { name } else { member.name.as_str() };
        entries.extend(member.peer_urls.iter().map(|url| format!("{name}={url}")));
    }
    entries.join(",")
}

//! etcd's primitives for a rejoin: the member joins as a learner, and is promoted once it has caught up.
//!
//! [`cluster`]: the living members. [`site`]: this host. [`check`] and [`version`]: the preconditions.
//! [`compare`]: whether the new voter takes a write and holds the same keys as another member.

mod check;
mod cluster;
mod compare;
mod site;
mod version;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_member::host::GateConfig;
use quorate_member::membership::{
    Compared, Entry, Goal, Joiner, Joins, Membership, Promotion, Standing, Survey,
};
use quorate_member::primitive::step::Step;
use quorate_platform::wait::Wait;
use quorate_proto::foreign::etcd::Member;
use tokio::time::Instant;

use self::cluster::Cluster;
use self::site::Site;
use super::EtcdAdapter;
use super::roster::{ASK, POLL, Roster, is_at};

/// How often etcd is started. It exits if the member that it asks does not list it yet.
const STARTS: u32 = 3;
const BETWEEN_STARTS: Duration = Duration::from_secs(1);

struct Joining<'a> {
    etcd: &'a EtcdAdapter,
    site: Result<Site<'a>, String>,
    /// Every call goes to the members that the survey found in one cluster.
    cluster: Cluster,
}

impl EtcdAdapter {
    pub(super) fn joiner(&self) -> Joiner {
        Joiner {
            system: Arc::new(self.clone()),
            lineage: self.lineage.clone(),
            disk: None,
            promotion: Promotion::AfterCatchUp,
            copies: true,
            undo: Duration::ZERO,
            patience: Duration::MAX,
        }
    }
}

#[async_trait]
impl Joins for EtcdAdapter {
    async fn survey(
        &self,
        gate: &GateConfig,
        peer_url: Option<&str>,
        each: Duration,
    ) -> (Survey, Box<dyn Membership + '_>) {
        let (site, each) = (Site::read(self, gate, peer_url).await, each.max(ASK));
        let (cluster, own) = tokio::join!(Cluster::ask(self, each), self.own.status(each));
        let joining = Joining { etcd: self, site, cluster };
        (joining.check(gate, own.err(), each).await, Box::new(joining))
    }
}

impl<'a> Joining<'a> {
    fn site(&self) -> Result<&Site<'a>, String> {
        self.site.as_ref().map_err(String::clone)
    }

    fn roster(&self) -> Roster<'a> {
        self.cluster.roster(self.etcd)
    }

    fn may_vote(&self) -> bool {
        self.site.iter().all(Site::may_be_voter)
    }

    /// Returns the entries at this member's address.
    async fn list(&self) -> Result<Vec<Entry>, String> {
        let (site, roster) = (self.site()?, self.roster());
        let (_, members) = roster.read().await.map_err(|failure| failure.to_string())?;
        let own = members.iter().filter(|member| is_at(member, &site.peer_urls));
        Ok(own.map(|member| Entry { id: member.id, votes: !member.is_learner }).collect())
    }

    /// Lists the member as a learner, and returns its id.
    async fn add(&self, end: Instant) -> Result<u64, String> {
        let (site, roster) = (self.site()?, self.roster());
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
        Ok(id)
    }

    /// Waits until the cluster lists the learner's name, which it publishes through the log.
    async fn launch(&self, id: u64, end: Instant) -> Result<(), String> {
        let (site, roster) = (self.site()?, self.roster());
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
}

#[quorate_macros::async_impl]
impl Membership for Joining<'_> {
    async fn prepare(&mut self, _: &Step) -> Result<(), String> {
        self.etcd.forget_peers()
    }

    async fn list_again(&mut self) -> Option<Result<Vec<Entry>, String>> {
        Some(self.list().await)
    }

    async fn remove(&mut self, id: u64, end: Instant) -> Result<(), String> {
        let roster = self.roster();
        roster.remove(id, end).await.map_err(|failure| format!("{id:x}: {failure}"))?;
        // A follower may still list it, and it would be taken for the new learner.
        while !matches!(roster.member(id).await, Ok(None)) {
            Wait::until(end, POLL).again_or(format!("{id:x} is still listed")).await?;
        }
        Ok(())
    }

    async fn enter(&mut self, step: &Step) -> Result<(), String> {
        let learner = self.add(step.end).await?;
        self.launch(learner, step.end).await?;
        let site = self.site()?;
        site.join_file().remove().map_err(|error| site.failed(&error))?;
        let promoted = self.roster().promote(learner, step.end).await;
        promoted.map_err(|why| format!("cannot promote the learner: {why}"))
    }

    async fn compare(&mut self, goal: Goal<'_>) -> Compared {
        let (etcd, may_vote) = (self.etcd, self.may_vote());
        let standing = async {
            if !may_vote {
                return Standing::Apart(format!("{} has not joined", etcd.member));
            }
            let served = compare::serves(etcd, goal).await;
            if served.is_ok() && goal.adopts {
                etcd.lineage.follow_cluster().await;
            }
            served.map_or_else(Standing::Unknown, Standing::Serves)
        };
        let (standing, cluster) = tokio::join!(standing, Cluster::ask(etcd, ASK));
        Compared { standing, may_vote, witness: cluster.witness() }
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

//! The `etcd` adapter: `declare-dead` by `force-new-cluster` or `restore`, `add-member`, `remove-member` and
//! `transfer-leader`, for etcd 3.4 to 3.6. [`join`] has the primitives of a rejoin.
//!
//! Witness: revision, number of keys, their hash at that revision, members, leader, term; never the
//! cluster id, which two survivors share. etcd's reply is never the verdict: members and keys are
//! read before and after.
//!
//! * [`config`]: the table. [`act`]: the action's parameters.
//! * [`client`], [`measure`]: calls and their measurements. [`store`]: the same from
//!   disk. [`names`]: the member list there.
//! * [`survivor`], [`declare`], [`repair`], [`intact`]: a declaration's checks, its
//!   primitives, the work after its start, and the comparison with the witness. [`wal`], [`peer_url`]: what lets
//!   other members join the survivor. [`raise`]: keeps it from using a revision again.
//! * [`snapshot`], [`restore`]: backups, and the declaration that starts the survivor on one.
//! * [`reading`]: the member's readings, and [`unchanged`] those of an idle one. [`fault`]: wrong disks.
//! * [`trouble`], [`idle`], [`etcdctl`]: why a member is out, and the cures. [`voters`]: its member list.
//! * [`member`]: membership and leadership changes. [`roster`]: their calls.
//! * [`limits`]: the checks for `doctor`.

mod act;
mod client;
mod config;
mod container;
mod declare;
mod etcdctl;
mod fault;
mod idle;
pub(super) mod init;
mod intact;
mod join;
mod join_only;
mod limits;
mod mark;
mod measure;
mod member;
mod names;
mod peer_url;
pub mod profile;
mod raise;
mod reading;
mod repair;
mod restart;
mod restore;
mod roster;
mod scrub;
pub mod settings;
mod snapshot;
mod store;
mod survivor;
mod trouble;
mod unchanged;
mod voters;
mod wal;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::id::ClusterId;
use quorate_attest::id::MemberId;
use quorate_attest::remediation::Kind;
use quorate_member::copies::Copies;
use quorate_member::host::join::join_all;
use quorate_member::lineage::Lineage;
use quorate_member::primitive::alone::Liveness;
use quorate_member::primitive::cluster::ClusterView;
use quorate_member::primitive::{Action, Measure, Observation, Parameter, Parameters};
use quorate_member::service::Service;
use quorate_member::transport::Access;
use tokio::sync::watch;

use self::client::{CallFailed, Client, Contact};
pub use self::config::build;
pub use self::config::{EtcdConfig, EtcdConfigInvalid};
use self::measure::{KeyspaceSummary, MemberState};
use self::store::Store;

pub(crate) const PARAMETERS: Parameters = Parameters {
    kinds: &[Kind::DeclareDead, Kind::AddMember, Kind::RemoveMember, Kind::TransferLeader],
    known: &[
        Parameter::required(Kind::DeclareDead, "method", "force-new-cluster or restore"),
        Parameter::required(Kind::DeclareDead, "backup", "its digest, from `quorate data list`")
            .only_with("method", "restore"),
        Parameter::optional(Kind::DeclareDead, "unverified", "`yes` accepts an untested backup")
            .only_with("method", "restore"),
        Parameter::optional(
            Kind::DeclareDead,
            "other-deployment",
            "`yes` accepts a backup of another deployment",
        )
        .only_with("method", "restore"),
        Parameter::optional(
            Kind::DeclareDead,
            act::BUMP,
            "the least number to add to the revision",
        ),
        Parameter::required(Kind::AddMember, "peer-url", "http(s)://host:port of its peer URL"),
        Parameter::optional(Kind::RemoveMember, "peer-url", "the peer URL of an unstarted member"),
    ],
    hands_on: false,
};

/// The longest wait for a short call to the own member.
const POSITION: Duration = Duration::from_secs(1);

/// The primitives of the etcd member beside this agent, and through it of its cluster.
#[derive(Debug, Clone)]
struct EtcdAdapter {
    member: String,
    own: Client,
    /// The cluster under which the charter has the members' addresses.
    cluster: Option<ClusterId>,
    /// Shared by all clones, so that each peer needs one login.
    peers: Arc<watch::Sender<BTreeMap<String, Client>>>,
    copies: Copies,
    store: Store,
    service: Option<Service>,
    restore_program: Option<PathBuf>,
    /// The agent's own data directory.
    agent_dir: Option<PathBuf>,
    lineage: Lineage,
    /// The folder in which the running member's log was last read. It is locked during a reading, so
    /// that a disk that hangs blocks only one thread.
    polled_log: Arc<tokio::sync::Mutex<Option<PathBuf>>>,
    /// Held while the disk is searched for peers, for the same reason. It has the time of the last
    /// search of the log that recorded nothing.
    noting_peers: Arc<tokio::sync::Mutex<Option<std::time::Instant>>>,
    listed: Arc<watch::Sender<Option<voters::Listed>>>,
    unchanged: unchanged::Unchanged,
    idle: idle::IdleWatch,
    etcdctl: etcdctl::Etcdctl,
    /// Whether the start command is checked. The caller of [`EtcdConfig::adapter`] answers for its own.
    checks_command: bool,
}

impl EtcdAdapter {
    fn with(
        member: &str,
        config: EtcdConfig,
        access: &Access,
        service: Option<Service>,
    ) -> Result<Self, EtcdConfigInvalid> {
        let client = |key, url: &String| {
            let wrong = |why| EtcdConfigInvalid { key, value: url.clone(), why };
            Client::new(url, access).map_err(wrong)
        };
        if config.forensic_dir.starts_with(&config.data_dir) {
            let value = config.forensic_dir.display().to_string();
            let why = "it is inside data_dir".to_owned();
            return Err(EtcdConfigInvalid { key: "forensic_dir", value, why });
        }
        let peers =
            config.peers.iter().map(|(name, url)| Ok((name.clone(), client("peers", url)?)));
        Ok(Self {
            member: member.to_owned(),
            own: client("url", &config.url)?,
            cluster: None,
            peers: Arc::new(watch::Sender::new(peers.collect::<Result<_, _>>()?)),
            store: Store::new(&config.data_dir),
            copies: Copies::new(config.data_dir, config.forensic_dir),
            service,
            restore_program: None,
            agent_dir: None,
            polled_log: Arc::default(),
            noting_peers: Arc::default(),
            listed: Arc::default(),
            unchanged: unchanged::Unchanged::default(),
            idle: idle::IdleWatch::default(),
            etcdctl: etcdctl::Etcdctl::default(),
            lineage: Lineage::default(),
            checks_command: false,
        })
    }

    /// The member of a name, if it is known how to ask it.
    fn client(&self, name: &str) -> Option<Client> {
        if name == self.member { Some(self.own.clone()) } else { self.peers().remove(name) }
    }

    /// Returns the other members. The charter's address of one replaces the configured one.
    fn peers(&self) -> BTreeMap<String, Client> {
        let moved = self.cluster.iter().flat_map(|it| self.lineage.agent.moved_members(it));
        for (member, address) in moved.filter(|(member, _)| member.as_str() != self.member) {
            let known = self.peers.borrow().get(member.as_str()).cloned();
            let like = &known.as_ref().unwrap_or(&self.own).server;
            let scheme = if like.is_secure() { "https" } else { "http" };
            if let Ok(client) =
                Client::new(&format!("{scheme}://{}", address.client), like.access())
                && known.is_none_or(|it| it.server.authority() != client.server.authority())
            {
                self.peers.send_modify(|peers| drop(peers.insert(member.to_string(), client)));
            }
        }
        self.peers.borrow().clone()
    }

    /// Asks a member for a sign of life. An error or an accepted connection is one.
    async fn liveness_of(&self, name: &str, deadline: Duration) -> Liveness {
        let Some(client) = self.client(name) else { return Liveness::Unknown };
        match client.has_leader(deadline).await {
            Ok(true) => Liveness::WithLeader,
            Err(CallFailed::Silent { contact: Contact::None, .. }) => Liveness::No,
            Err(CallFailed::Silent { contact: Contact::Untried, .. }) => Liveness::Unknown,
            Ok(false) | Err(_) => Liveness::Alone,
        }
    }

    /// Asks these members at once.
    async fn answering<'a>(
        &self,
        names: impl IntoIterator<Item = &'a String>,
        deadline: Duration,
    ) -> BTreeMap<String, Liveness> {
        let mut asked = Vec::new();
        for name in names {
            asked.push(async move { (name.clone(), self.liveness_of(name, deadline).await) });
        }
        join_all(asked).await.into_iter().collect()
    }

    /// Measures this member's revision, leader and members, but not its keys.
    async fn membership(&self, deadline: Duration) -> Result<MemberState, String> {
        let named = |failed: CallFailed| format!("{}: {failed}", self.member);
        let status = self.own.status(deadline).await.map_err(named)?;
        let members = match self.own.members(deadline).await {
            Ok(members) => members,
            // A learner lists no members, but its store does.
            Err(_) if status.is_learner => self.stored().await?.members,
            Err(failed) => return Err(named(failed)),
        };
        let header = status.header.unwrap_or_default();
        let (id, revision) = (header.member_id, header.revision);
        Ok(MemberState {
            id,
            leader: status.leader,
            term: status.raft_term,
            revision,
            members,
            held: None,
        })
    }

    /// Measures the same and its keys at revision `at`, or at the newest one.
    async fn measured(&self, at: Option<i64>, deadline: Duration) -> Result<MemberState, String> {
        let measured = self.membership(deadline).await?;
        let held = KeyspaceSummary::at(&self.own, at.unwrap_or(measured.revision), deadline).await;
        Ok(MemberState { held, ..measured })
    }
}

#[quorate_macros::async_impl]
impl ClusterView for EtcdAdapter {
    /// Unlike a probe, it does not hash the keys.
    async fn signals(&self, _action: &Action, deadline: Duration) -> Option<Observation> {
        let found = self.membership(deadline).await.ok();
        let has_leader = |it: &MemberState| if it.leader == 0 { "no" } else { "yes" }.to_owned();
        let values = [
            ("has-leader", found.as_ref().map(has_leader)),
            ("term", found.as_ref().map(|it| it.term.to_string())),
            ("revision", found.as_ref().map(|it| it.revision.to_string())),
            ("member-count", found.as_ref().map(|it| it.members.len().to_string())),
        ];
        let measure = |(name, value): (&str, Option<String>)| {
            (name.to_owned(), value.map_or(Measure::Unreachable, Measure::Value))
        };
        Some(Observation { signals: values.map(measure).into() })
    }

    async fn versions(&self, deadline: Duration) -> BTreeMap<String, Option<String>> {
        let mut members = self.peers();
        members.insert(self.member.clone(), self.own.clone());
        let asked = members.into_iter().map(|(name, client)| async move {
            let limit = self.lineage.agent.time_to_answer(&name, deadline);
            let version = client.status(limit).await.ok().map(|status| status.version);
            (name, version)
        });
        join_all(asked).await.into_iter().collect()
    }

    async fn voters_outside(
        &self,
        members: &BTreeSet<MemberId>,
        deadline: Duration,
    ) -> BTreeMap<MemberId, bool> {
        self.other_voters(members, deadline).await
    }
}

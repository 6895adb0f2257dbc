//! A running deployment of real processes, as `quorate init` wrote it.
//!
//! Each has its own directory, network and cluster, so that many can run at once. Dropping it kills every process.
//! After a failed test the directory and its logs are kept.

mod build;
mod etcd;
mod members;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::{StreamExt as _, stream};
use quorate_attest::charter::Charter;
use quorate_attest::id::{ClusterId, KeyName, NetworkName};
use quorate_attest::key::CosignSigner;
use quorate_attest::signed::Signed;
use quorate_harness::launcher::Launcher;
use quorate_platform::key_file;
use quorate_proto::client::Endpoint;
use quorate_proto::pb::v1::{CoordinatorRole, GetStatusResponse};
use tempfile::TempDir;

pub use self::build::{Adapter, Options, Pace, SafetyWaits};
pub use self::etcd::gate_command;
use crate::binary::Identity;
use crate::client::Party;
use crate::process::Process;
use crate::{binary, wait};

/// How long a cluster may take to find a leader, after whatever happened to it.
pub const LEADER_WITHIN: Duration = Duration::from_secs(30);
const LEADER_POLL: Duration = Duration::from_millis(40);

/// One coordinator.
#[derive(Debug)]
#[allow(missing_docs, reason = "the names describe the fields")]
pub struct Coordinator {
    pub process: Process,
    pub folder: PathBuf,
    /// Its client address.
    pub endpoint: Endpoint,
}

/// One agent.
#[derive(Debug)]
#[allow(missing_docs, reason = "the names describe the fields")]
pub struct Agent {
    pub process: Process,
    pub folder: PathBuf,
    pub name: KeyName,
}

/// One guarded member that runs as a real process.
#[derive(Debug)]
#[allow(missing_docs, reason = "the names describe the fields")]
pub struct Member {
    /// Program and arguments: what its agent starts again.
    pub command: Vec<String>,
    /// The process the test has started; its agent may have started another one since.
    pub process: Process,
    /// Its data directory, with one line per start in `starts`.
    pub data: PathBuf,
    pub address: String,
    /// The probe that agents use.
    pub probe: String,
    pub pid_file: PathBuf,
}

/// A deployment.
#[derive(Debug)]
#[allow(missing_docs, reason = "the names describe the fields")]
pub struct Deployment {
    /// Everything it is made of.
    pub root: PathBuf,
    /// The prefix of all key names.
    pub network: NetworkName,
    pub cluster: ClusterId,
    /// The charter of epoch 1, signed.
    pub charter: Signed<Charter>,
    /// The coordinators, by Raft node id.
    pub coordinators: BTreeMap<u64, Coordinator>,
    /// The agents, by member.
    pub agents: BTreeMap<String, Agent>,
    /// The members, where they are processes.
    pub members: BTreeMap<String, Member>,
    /// The addresses of current and future etcd members, if the cluster is etcd.
    pub seats: Vec<crate::etcd::Seat>,
    pub operators: Vec<String>,
    directory: Option<TempDir>,
}

impl Deployment {
    /// Every coordinator's endpoint.
    #[must_use]
    pub fn endpoints(&self) -> Vec<Endpoint> {
        self.coordinators.values().map(|one| one.endpoint.clone()).collect()
    }

    /// Returns an operator of this deployment.
    #[must_use]
    pub fn operator(&self, id: &str) -> Party {
        self.operator_who_asks(id, 0)
    }

    /// Returns an operator that calls the coordinator at position `first` of the ids while it responds.
    #[must_use]
    pub fn operator_who_asks(&self, id: &str, first: usize) -> Party {
        let folder = self.root.join("operators").join(id);
        let mut endpoints = self.endpoints();
        endpoints.rotate_left(first % self.coordinators.len());
        Party::open(&folder, &folder.join("key.pem"), endpoints)
    }

    /// Returns an agent's identity and key, as a thief would have them.
    #[must_use]
    pub fn agent_party(&self, member: &str) -> Party {
        let folder = self.root.join(format!("agent-{member}"));
        Party::open(&folder, &folder.join("vote.pem"), self.endpoints())
    }

    /// A coordinator's key name.
    #[must_use]
    pub fn coordinator_name(&self, id: u64) -> KeyName {
        format!("{}/coordinator/{id}", self.network).parse().expect("a key name")
    }

    /// Returns every coordinator's key, to test what even all of them together cannot do.
    #[must_use]
    pub fn stolen_keys(&self) -> Vec<CosignSigner> {
        let key = |(id, coordinator): (&u64, &Coordinator)| {
            let secret = key_file::load(&coordinator.folder.join("cosign.pem")).expect("a key");
            CosignSigner::new(self.coordinator_name(*id), secret)
        };
        self.coordinators.iter().map(key).collect()
    }

    /// The first operator, asking one coordinator only.
    #[must_use]
    pub fn reader_of(&self, id: u64) -> Party {
        let folder = self.root.join("operators").join(&self.operators[0]);
        let endpoint = self.coordinators[&id].endpoint.clone();
        Party::open(&folder, &folder.join("key.pem"), vec![endpoint])
    }

    /// Runs `quorate` to its end as an operator.
    #[must_use]
    pub fn quorate(&self, operator: &str, arguments: &[&str]) -> std::process::Output {
        launcher(None, &self.root).run(Some(operator), arguments)
    }

    /// Standard output of a command that must succeed.
    #[must_use]
    pub fn stdout(&self, operator: &str, arguments: &[&str]) -> Vec<u8> {
        let config = self.root.join("config.toml");
        binary::stdout_of(arguments, Some(&Identity { config: &config, context: operator }))
    }

    /// Starts all coordinators at once.
    pub fn start_coordinators(&mut self) {
        for coordinator in self.coordinators.values_mut() {
            coordinator.process.start();
        }
    }

    /// Starts all agents at once.
    pub fn start_agents(&mut self) {
        for agent in self.agents.values_mut() {
            agent.process.start();
        }
    }

    /// Starts everything and waits until the first charter is certified.
    pub async fn start(&mut self) {
        self.start_members();
        self.start_coordinators();
        self.start_agents();
        self.leader().await;
        self.certified(1).await;
    }

    /// kill -9 of these coordinators, as close to the same moment as a loop gets.
    pub fn kill_coordinators(&mut self, ids: &[u64]) {
        for id in ids {
            self.coordinators[id].process.signal(rustix::process::Signal::KILL);
        }
        for (_, coordinator) in self.coordinators.iter_mut().filter(|(id, _)| ids.contains(id)) {
            coordinator.process.kill();
        }
    }

    /// The leader that a majority agrees on.
    pub async fn leader(&self) -> u64 {
        let majority = self.coordinators.len() / 2 + 1;
        let what = || format!("a leader\n{}", self.logs());
        // Each coordinator is polled on one connection and at its own pace. On a busy machine a new
        // connection takes seconds, and a stopped coordinator must not hold up the others.
        let client = &self.operator(&self.operators[0]).client.with_deadline(LEADER_WITHIN);
        let mut answers = stream::select_all(self.coordinators.keys().map(|id| {
            Box::pin(stream::repeat(*id).then(move |id| async move {
                tokio::time::sleep(LEADER_POLL).await;
                (id, client.status_of(id, false).await.ok())
            }))
        }));
        let agreed = async {
            let mut latest = BTreeMap::<u64, Option<GetStatusResponse>>::new();
            loop {
                latest.extend(answers.next().await);
                let statuses = || latest.values().flatten();
                let has_majority = |id: &u64| {
                    statuses().filter(|status| status.leader_id == *id).count() >= majority
                };
                let leaders = statuses().filter(|it| it.role() == CoordinatorRole::Leader);
                if let Some(id) = leaders.map(|it| it.coordinator_id).find(has_majority) {
                    return id;
                }
            }
        };
        let found = tokio::time::timeout(LEADER_WITHIN, agreed).await;
        found.unwrap_or_else(|_| panic!("waited in vain: {}", what()))
    }

    /// Returns the status of each coordinator that responds.
    pub async fn statuses(&self) -> BTreeMap<u64, GetStatusResponse> {
        self.statuses_within(Duration::from_secs(1)).await
    }

    async fn statuses_within(&self, deadline: Duration) -> BTreeMap<u64, GetStatusResponse> {
        let party = self.operator(&self.operators[0]);
        let client = party.client.clone().with_deadline(deadline);
        let mut found = BTreeMap::new();
        for id in self.coordinators.keys() {
            if let Ok(status) = client.status_of(*id, false).await {
                found.insert(*id, status);
            }
        }
        found
    }

    /// Waits until every coordinator has applied and certified the same `size` leaves or more.
    pub async fn certified(&self, size: u64) {
        let certified = wait::until_or(LEADER_WITHIN, async || {
            // All are to answer, and on a loaded machine a new connection takes its time.
            let statuses = self.statuses_within(LEADER_WITHIN / 3).await;
            let good = |status: &GetStatusResponse| {
                status.log_size >= size
                    && status.head.as_ref().is_some_and(|head| head.size >= size)
            };
            (statuses.len() == self.coordinators.len() && statuses.values().all(good)).then_some(())
        })
        .await;
        assert!(certified.is_some(), "not every coordinator has a head of {size}\n{}", self.logs());
    }

    /// The last lines of every process.
    #[must_use]
    pub fn logs(&self) -> String {
        let coordinators = self.coordinators.values().map(|one| &one.process);
        let agents = self.agents.values().map(|one| &one.process);
        let texts =
            coordinators.chain(agents).map(|one| format!("--- {}\n{}", one.name(), one.log_tail()));
        texts.collect::<Vec<_>>().join("\n")
    }

    /// A process of an agent whose folder the test has made, a clone for one.
    #[must_use]
    pub fn agent_process(&self, name: &str, folder: &Path) -> Process {
        Process::daemon(&launcher(None, &self.root), "agent", name, &folder.join("agent.toml"))
    }
}

/// Returns a launcher of `program`, or of the `quorate` under test. Its daemons log as they ship,
/// unless `QUORATE_TEST_LOG` names a filter.
fn launcher(program: Option<&PathBuf>, root: &Path) -> Launcher {
    let program = program.cloned().unwrap_or_else(binary::quorate);
    Launcher { log_filter: std::env::var("QUORATE_TEST_LOG").ok(), ..Launcher::new(&program, root) }
}

impl Drop for Deployment {
    fn drop(&mut self) {
        for agent in self.agents.values_mut() {
            agent.process.kill();
        }
        self.kill_coordinators(&self.coordinators.keys().copied().collect::<Vec<_>>());
        self.kill_members();
        if std::thread::panicking() || std::env::var_os("QUORATE_TEST_KEEP").is_some() {
            let kept = self.directory.take().map(TempDir::keep);
            eprintln!("the deployment is kept: {}", kept.unwrap_or_default().display());
        }
    }
}

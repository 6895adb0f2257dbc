//! The deployment of one run. Each coordinator has its own namespace, and every process obeys failpoint orders.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use toml::Value;

use super::clients::Context;
use super::orders::Orders;
use super::plan::Victim;
use crate::deployment::{Adapter, Coordinator, Deployment, Options};
use crate::namespaces::Namespaces;
use crate::process::Process;
use crate::{binary, settings, wait};

/// The least there may be: a run is to see several. Everything else is as installed.
const SNAPSHOT_ENTRIES: i64 = 100;

/// A deployment that can be hurt.
#[derive(Debug)]
pub struct Stage {
    /// Its processes.
    pub deployment: Deployment,
    /// The coordinators' namespaces.
    pub machines: Arc<Namespaces>,
    /// The failpoint orders.
    pub orders: Orders,
    /// The origin of this run's recorded times.
    pub start: Instant,
}

impl Stage {
    /// Writes it; nothing is started.
    pub fn new(coordinators: u16) -> Result<Self, String> {
        let machines = Arc::new(Namespaces::new(u8::try_from(coordinators).expect("few"))?);
        let options = Options {
            adapter: Adapter::Counted,
            // Three propose for the clients, and one makes the last proposal.
            operators: 4,
            coordinators_on: Some(Arc::clone(&machines)),
            // The failpoints are in this build alone, and libraries are loaded into a dynamic program only.
            program: Some(binary::of_this_build()),
            ..Options::of(coordinators)
        };
        let mut deployment = options.build();
        let orders = Orders::new(&deployment.root);
        for coordinator in deployment.coordinators.values_mut() {
            orders.bind(&mut coordinator.process);
        }
        for agent in deployment.agents.values_mut() {
            settings::edit(&agent.folder.join("agent.toml"), |table| {
                let exec = settings::sub(settings::sub(table, "adapter"), "exec");
                // One kind that observers evaluate through their adapter, and one for operators only.
                let kinds = ["set-limits", "halt"].map(|kind| Value::String(kind.to_owned()));
                exec.insert("kinds".to_owned(), Value::Array(kinds.into()));
            });
            orders.bind(&mut agent.process);
        }
        let stage = Self { deployment, machines, orders, start: Instant::now() };
        stage.snapshot_every(SNAPSHOT_ENTRIES);
        Ok(stage)
    }

    /// How many entries lie between two snapshots, once the coordinators start.
    pub fn snapshot_every(&self, entries: i64) {
        for coordinator in self.deployment.coordinators.values() {
            settings::edit(&coordinator.folder.join("coordinator.toml"), |table| {
                let raft = settings::sub(table, "raft");
                raft.insert("snapshot_entries".to_owned(), Value::Integer(entries));
            });
        }
    }

    /// Returns the state that its clients share.
    #[must_use]
    pub fn context(&self) -> Context {
        let deployment = &self.deployment;
        Context {
            // Spread the operators over the coordinators, so that some always write to the leader directly.
            operators: (0..)
                .zip(&deployment.operators)
                .map(|(first, id)| deployment.operator_who_asks(id, first))
                .collect(),
            charter: deployment.charter.statement.clone(),
            cluster: deployment.cluster.clone(),
            executors: deployment.agents.values().map(|agent| agent.name.clone()).collect(),
            start: self.start,
        }
    }

    /// The process of a victim, and where it keeps what it must not lose.
    pub fn victim(&mut self, who: Victim) -> (&mut Process, PathBuf) {
        let (process, folder) = match who {
            Victim::Coordinator => {
                let coordinator = self.coordinator(2);
                (&mut coordinator.process, &coordinator.folder)
            }
            Victim::Agent => {
                let agent = self.deployment.agents.get_mut("n2").expect("an agent");
                (&mut agent.process, &agent.folder)
            }
        };
        (process, folder.join("data"))
    }

    /// A coordinator.
    pub fn coordinator(&mut self, id: u64) -> &mut Coordinator {
        self.deployment.coordinators.get_mut(&id).expect("a coordinator")
    }

    fn processes(&mut self) -> impl Iterator<Item = &mut Process> {
        let coordinators = self.deployment.coordinators.values_mut().map(|one| &mut one.process);
        coordinators.chain(self.deployment.agents.values_mut().map(|one| &mut one.process))
    }

    /// Restarts each process that has ended and resumes each stopped one, as a supervisor would.
    pub fn revive(&mut self) {
        for process in self.processes() {
            process.signal(Signal::CONT);
            if !process.is_running() {
                process.start();
            }
        }
    }

    /// Returns the leader, or the first coordinator if there is none.
    pub async fn leader(&self) -> u64 {
        let within = Duration::from_secs(3);
        let found = wait::until_or(within, async || {
            let statuses = self.deployment.statuses().await;
            let mut leads = statuses.values().filter(|status| status.leader_id > 0);
            leads.next().map(|status| status.leader_id)
        });
        found.await.unwrap_or(1)
    }

    /// One that does not lead.
    pub async fn follower(&self) -> u64 {
        let leader = self.leader().await;
        let mut others = self.deployment.coordinators.keys().filter(|id| **id != leader);
        *others.next().expect("more than one coordinator")
    }
}

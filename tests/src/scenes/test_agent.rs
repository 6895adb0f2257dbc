//! One real agent that is restarted on the same disk: journal, verified state, executor and reporter.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::id::JournalInstance;
use quorate_attest::log_time::Span;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_member::host::clock::Clock;
use quorate_node::action::{Adapter, Permits};
use quorate_node::adapters::Adapters;
use quorate_node::consent::Consent;
use quorate_node::execute::reapply::{Checks, check_next};
use quorate_node::execute::record::Records;
use quorate_node::execute::report::Reporter;
use quorate_node::execute::undo::{Retries, run_due};
use quorate_node::execute::{Deadlines, Executor, Settled, nonce_under};
use quorate_node::journal::{Journal, JournalHandle, Owner};
use quorate_node::log::trust::View;
use tokio::runtime::Runtime;
use tokio::sync::watch;

use super::api::FakeApi;
use super::replicas::Replicas;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::genesis::{MEMBERS, cluster};
use crate::sim::guarded::GuardedSystem;

/// The agent, and the member beside which it runs.
const LABEL: &str = "n1";
/// Longer than anything that it does.
pub(super) const FOR_GOOD: Duration = Duration::from_secs(60);

/// The state that outlives the agent's process.
pub struct TestAgent {
    /// The coordinators.
    pub api: FakeApi,
    /// Its data directory.
    pub folder: PathBuf,
    /// Its view while it is partitioned, or `None` for the whole log.
    pub known: Option<View>,
    adapters: Adapters,
    owner: Owner,
}

impl TestAgent {
    /// Enrols the agent with replicas that have decided nothing yet.
    #[must_use]
    pub fn enrol(mut replicas: Replicas) -> Self {
        let folder = replicas.genesis.agent_folder(LABEL);
        let guarded =
            GuardedSystem::new(LABEL, replicas.activities(), Seed::fixed(replicas.chance.number()));
        let name = replicas.genesis.signers[LABEL].vkey().name().clone();
        let owner = Owner::new(name, cluster());
        let instance = JournalInstance::from_bytes([1; 16]);
        drop(Journal::create(&journal(&folder), &owner, instance).expect("a journal"));
        let adapters = Adapters::none().with(Arc::new(guarded));
        Self { api: FakeApi::new(replicas), folder, known: None, adapters, owner }
    }

    /// Returns the same agent on another host, with a copy of its disk in `folder`.
    #[must_use]
    pub fn copy(&self, folder: PathBuf) -> Self {
        let mut replicas = self.api.replicas.blocking_lock();
        let guarded =
            GuardedSystem::new(LABEL, replicas.activities(), Seed::fixed(replicas.chance.number()));
        let adapters = Adapters::none().with(Arc::new(guarded));
        Self { api: self.api.clone(), folder, known: None, adapters, owner: self.owner.clone() }
    }

    /// Replaces its built-in adapter by `guarded`, as the table `[adapter.NAME]`.
    #[must_use]
    pub fn with_table(self, name: &str, guarded: GuardedSystem) -> Self {
        let adapter: Arc<dyn Adapter> = Arc::new(guarded);
        Self { adapters: Adapters::none().with_table(name, &adapter), ..self }
    }

    /// Replaces its built-in adapter.
    #[must_use]
    pub fn with_adapter(self, adapter: Arc<dyn Adapter>) -> Self {
        Self { adapters: Adapters::none().with(adapter), ..self }
    }

    /// Gives its host the owner's settings.
    #[must_use]
    pub fn with_consent(self, consent: Consent) -> Self {
        Self { adapters: self.adapters.with_consent(consent), ..self }
    }

    /// Has all voters approve an action of this agent, and returns the decided proposal.
    pub fn order(&self, kind: Kind) -> Proposal {
        let mut replicas = self.api.replicas.blocking_lock();
        let executors: &[&str] = &[LABEL];
        let draft = Draft { by: "ana", kind, target: "member:n1", executors, params: &[] };
        let proposal = replicas.draft(&draft, Span::from_secs(60));
        replicas.observe();
        replicas.put_to_vote(&proposal, &MEMBERS);
        // Budgets are for the other scenes.
        replicas.pass(Span::from_secs(10));
        proposal
    }

    /// Runs the process once: it executes the newest decision and reports. Returns its result, or `None` if it was
    /// killed first.
    #[must_use]
    pub fn live(&self, killed_after: Option<Duration>) -> Option<Settled> {
        runtime().block_on(async {
            let work = tokio::time::timeout(killed_after.unwrap_or(FOR_GOOD), self.work());
            work.await.ok()
        })
    }

    /// Runs the process once more, to execute the undos that are due.
    pub fn undo_what_is_due(&self) {
        let undone = runtime()
            .block_on(async { run_due(&self.executor().await, &mut Retries::default()).await });
        undone.expect("a journal that works");
    }

    /// Starts the agent, which checks up to `count` bans and applies those that it lacks.
    pub fn reapply_bans(&self, count: usize) {
        runtime().block_on(async {
            let (executor, mut checks) = (self.executor().await, Checks::default());
            for _ in 0..count {
                check_next(&executor, &mut checks).await.expect("a journal that works");
            }
        });
    }

    /// Executes the newest decision and reports.
    pub(super) async fn work(&self) -> Settled {
        self.work_with(&self.executor().await).await
    }

    /// Does the same in a process that has already started.
    pub(super) async fn work_with(&self, executor: &Executor) -> Settled {
        let (name, journal) = (executor.name.clone(), executor.journal.clone());
        let reporter =
            Reporter::new(name, journal, Arc::clone(&executor.quorum), executor.view.clone());
        let certificate = self.api.replicas.lock().await.certificate();
        loop {
            let settled = executor.carry_out(&certificate).await.expect("a journal that works");
            if !matches!(settled, Settled::Waits(_)) {
                let _sent = reporter.send_pending().await.expect("a journal that works");
                return settled;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Starts a process, up to its executor.
    pub(super) async fn executor(&self) -> Executor {
        let mut replicas = self.api.replicas.lock().await;
        let nonce = nonce_under(self.folder.as_os_str().as_encoded_bytes(), replicas.nonce());
        let journal = Journal::open(&journal(&self.folder), &self.owner).expect("its journal");
        let (now, seconds) = (replicas.now, Duration::from_secs);
        let view = self.known.clone().unwrap_or_else(|| replicas.trust().view());
        Executor {
            name: self.owner.name.clone(),
            cluster: cluster(),
            signer: Arc::new(replicas.genesis.signer(LABEL)),
            nonce,
            journal: JournalHandle::task(journal),
            adapters: self.adapters.clone(),
            quorum: Arc::new(self.api.clone()),
            view: watch::channel(view).1,
            clock: Clock::new(move || now),
            deadlines: Deadlines { measure: seconds(2), execute: seconds(5), verify: seconds(3) },
            permits: Permits::default(),
            records: Records::new(&self.folder),
        }
    }

    /// Returns the violations.
    #[must_use]
    pub fn into_violations(self) -> Vec<String> {
        let Self { api, .. } = self;
        let replicas = Arc::into_inner(api.replicas).expect("every life is over");
        replicas.into_inner().into_violations()
    }
}

/// Time passes at once.
pub(super) fn runtime() -> Runtime {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_all().start_paused(true).build().expect("a runtime")
}

fn journal(folder: &Path) -> PathBuf {
    folder.join("journal.redb")
}

//! The work of a coordinator that an operator's order has suspended: it waits for its host's agents,
//! writes the collection, listens for the old quorum, and applies a plan or aborts.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use quorate_attest::{
    charter::Charter,
    host_order::HostOrder,
    id::{KeyName, Origin},
    shell,
};
use quorate_platform::wait::Wait;
use quorate_platform::{blocking, pace};
use quorate_proto::{
    client::Client,
    pb::v1::{FollowSuspensionRequest, HostStatus},
};
use tokio::{
    sync::{Mutex, watch},
    time::sleep,
};

/// The time that the other coordinators get to answer, and the pause between two such rounds.
const HEAR_WITHIN: Duration = Duration::from_secs(1);
const HEAR_PAUSE: Duration = Duration::from_millis(250);
/// The interval at which the collection's conditions are checked, and the pause after a failure.
const LOOK_EVERY: Duration = Duration::from_millis(50);
const COLLECT_AGAIN: Duration = Duration::from_secs(5);
/// The time for which an abort waits for the reports of the agents.
const AGENTS_WITHIN: Duration = Duration::from_secs(2);

/// The newest report of each agent on this host.
pub type AgentReports = BTreeMap<KeyName, FollowSuspensionRequest>;

/// The steps of `quorate recover` on the coordinator's own files. Each blocks. An error gives the cause
/// and the next step.
pub trait RecoverySteps: Send + Sync {
    /// Returns whether the collection of this suspension is written.
    fn is_collected(&self) -> bool;
    /// Writes the collection. All of `agents` are suspended.
    fn collect(&self, agents: &AgentReports) -> Result<(), String>;
    /// Verifies and applies a plan, with the kept log from `log` or else from the own collection. It
    /// asks `hears_old_quorum` just before the point of no return.
    fn apply(
        &self,
        plan: &Path,
        log: Option<&Path>,
        hears_old_quorum: &dyn Fn() -> bool,
    ) -> Result<(), String>;
    /// Ends the suspension, and signs its abort.
    fn abort(&self) -> Result<(), String>;
}

/// The findings of a suspended coordinator since its start.
#[derive(Default)]
pub(crate) struct Progress {
    agents: AgentReports,
    pub(crate) is_collected: bool,
    /// The error of the last attempt to collect.
    failure: Option<String>,
    /// The coordinators that are heard, if they are a quorum. `None` until the first round has ended.
    pub(crate) old_quorum: Option<Vec<u64>>,
}

impl Progress {
    pub(crate) fn hears_old_quorum(&self) -> bool {
        self.old_quorum.as_ref().is_some_and(|it| !it.is_empty())
    }
}

/// One ordered suspension.
pub(crate) struct Suspension {
    pub(crate) order: HostOrder,
    pub(crate) charter: Charter,
    pub(crate) data_dir: PathBuf,
    /// A client of the charter's coordinators.
    pub(crate) client: Client,
    pub(crate) steps: Arc<dyn RecoverySteps>,
    /// Held while one of `steps` runs.
    pub(crate) turn: Arc<Mutex<()>>,
    pub(crate) progress: watch::Sender<Progress>,
}

/// Returns the command that aborts the suspension of coordinator `id`. Without an order, the
/// coordinator serves no mailbox, so the command must run on its host.
pub(crate) fn abort_command(id: u64, is_ordered: bool) -> String {
    let abort = shell::quorate("recover abort");
    if is_ordered { abort.option("--coordinator", id).into() } else { abort.into() }
}

/// Says that the suspended coordinator `id` hears the old quorum, with both ways on.
pub fn old_quorum_is_back(id: u64, is_ordered: bool) -> String {
    format!(
        "coordinator {id} is suspended for a recovery, but a quorum of the other coordinators is \
         running. To go on with them, run `{}`{}. To recover without them, power their hosts off",
        abort_command(id, is_ordered),
        if is_ordered { "" } else { " on its host" }
    )
}

/// Returns the coordinators that run the incarnation of `charter`, if they are a quorum. `client` calls
/// that charter's coordinators, and each gets the time `within`.
pub(crate) async fn running_quorum(
    client: &Client,
    charter: &Charter,
    within: Duration,
) -> Vec<u64> {
    let origin = charter.origin.to_string();
    let running = [HostStatus::NotShared, HostStatus::Confirmed, HostStatus::Waiting];
    let mut heard = Vec::new();
    for (id, report) in client.clone().with_deadline(pace::extend(within)).inspect_hosts().await {
        if report.is_ok_and(|it| it.origin == origin && running.contains(&it.status())) {
            heard.push(id);
        }
    }
    if heard.len() * 2 <= charter.coordinator.len() {
        heard.clear();
    }
    heard
}

impl Suspension {
    /// Takes the report of `name`, if it has the key of an agent on this host.
    pub(crate) fn note_agent(&self, name: KeyName, report: FollowSuspensionRequest) {
        let own = self.charter.agents_on_host(self.order.coordinator);
        if own.iter().any(|it| *it.key.name() == name && it.key.to_string() == report.key) {
            self.progress.send_modify(|it| drop(it.agents.insert(name, report)));
        }
    }

    /// Returns an agent of this host that may still confirm the old incarnation.
    fn awaited_agent(&self) -> Option<KeyName> {
        let (progress, nonce) = (self.progress.borrow(), self.order.nonce.to_string());
        let own = self.charter.agents_on_host(self.order.coordinator);
        let mut names = own.into_iter().map(|it| it.key.name().clone());
        names.find(|name| progress.agents.get(name).is_none_or(|it| it.suspension != nonce))
    }

    /// Returns a newer incarnation that an agent of this host knows to be applied.
    fn successor(&self) -> Option<Origin> {
        let progress = self.progress.borrow();
        let mut known = progress.agents.values().filter_map(|it| it.origin.parse::<Origin>().ok());
        known.find(|it| it.incarnation > self.order.origin.incarnation)
    }

    /// Says what holds the recovery up, with the next step.
    pub(crate) fn obstacle(&self) -> Option<String> {
        let id = self.order.coordinator;
        if self.progress.borrow().hears_old_quorum() {
            return Some(old_quorum_is_back(id, true));
        }
        if self.progress.borrow().is_collected {
            return None;
        }
        let failure = self.progress.borrow().failure.clone();
        let replaced = self.successor().map(|it| format!("its agent knows the newer log {it}"));
        let awaited =
            self.awaited_agent().map(|it| format!("it waits for {it}, which must be running"));
        let cause = replaced.or(awaited).or(failure)?;
        Some(format!(
            "coordinator {id} has no collection yet: {cause}. If that lasts, run `quorate recover \
             collect --out host{id}.collection` on its host"
        ))
    }

    /// Runs one step. It goes on if the caller leaves, and the next one waits for it.
    async fn step(
        &self,
        step: impl FnOnce(&dyn RecoverySteps) -> Result<(), String> + Send + 'static,
    ) -> Result<(), String> {
        let (turn, steps) = (Arc::clone(&self.turn).lock_owned().await, Arc::clone(&self.steps));
        let done = blocking::run(move || {
            let _turn = turn;
            step(&*steps)
        });
        done.await.map_err(|why| why.to_string())?
    }

    /// Writes the collection once every agent of this host is suspended. Operators sign only after they
    /// have read it, so no process here confirms the old incarnation after their signatures.
    pub(crate) async fn collect(&self) {
        while !self.steps.is_collected() {
            if self.awaited_agent().is_some() {
                sleep(LOOK_EVERY).await;
                continue;
            }
            let agents = self.progress.borrow().agents.clone();
            let Err(why) = self.step(move |steps| steps.collect(&agents)).await else { break };
            tracing::error!(%why, "cannot write the collection");
            self.progress.send_modify(|it| it.failure = Some(why));
            sleep(COLLECT_AGAIN).await;
        }
        tracing::info!("the collection is ready for the operators");
        self.progress.send_modify(|it| it.is_collected = true);
    }

    /// Asks the other coordinators again and again whether they run the old incarnation.
    pub(crate) async fn listen(&self) -> ! {
        loop {
            let heard = running_quorum(&self.client, &self.charter, HEAR_WITHIN).await;
            self.progress.send_modify(|it| it.old_quorum = Some(heard));
            sleep(HEAR_PAUSE).await;
        }
    }

    /// Waits until `holds` is true of the progress.
    pub(crate) async fn until(&self, holds: fn(&Progress) -> bool) {
        let mut changes = self.progress.subscribe();
        drop(changes.wait_for(holds).await);
    }

    /// Applies a plan, with the log in the collection of coordinator `source`, or in the own for 0.
    pub(crate) async fn apply(&self, plan: Vec<u8>, source: u64) -> Result<(), String> {
        self.until(|it| it.old_quorum.is_some()).await;
        if self.progress.borrow().hears_old_quorum() || !self.progress.borrow().is_collected {
            return Err(self.obstacle().unwrap_or_else(|| "wait for the collection".to_owned()));
        }
        let mut log = None;
        if ![0, self.order.coordinator].contains(&source) {
            let read = self.client.read_collection(source).await;
            log = Some(read.map_err(|why| {
                format!(
                    "cannot read the kept log from coordinator {source}: {why}; run `quorate \
                     recover apply PLAN --log FILE` on this coordinator's host"
                )
            })?);
        }
        let [plan_path, log_path] =
            ["recovery.received-plan", "recovery.received-log"].map(|it| self.data_dir.join(it));
        let progress = self.progress.subscribe();
        let applying = self.step(move |steps| {
            let log = fs::write(&plan_path, plan)
                .and_then(|()| log.map(|log| fs::write(&log_path, log)).transpose())
                .map_err(|why| format!("cannot write to the data directory: {why}"));
            let hears_old_quorum = || progress.borrow().hears_old_quorum();
            let applied = log.and_then(|log| {
                steps.apply(&plan_path, log.map(|()| log_path.as_path()), &hears_old_quorum)
            });
            drop([plan_path, log_path].map(fs::remove_file));
            applied
        });
        applying.await
    }

    /// Ends the suspension, unless another survivor has applied a plan that may count on this one.
    pub(crate) async fn abort(&self) -> Result<(), String> {
        // After a reboot, the agents have yet to say what they know. One that is down prevents no abort.
        let wait = Wait::at_most(AGENTS_WITHIN, LOOK_EVERY);
        while self.awaited_agent().is_some() && wait.again().await {}
        let is_collected = self.progress.borrow().is_collected;
        if let Some(new) = self.successor().filter(|_| is_collected) {
            return Err(format!("another survivor has applied {new}; apply the same plan here"));
        }
        self.step(|steps| steps.abort()).await
    }
}

//! Restarts the own validator's consensus without losing a Commit.
//!
//! A running validator may commit at any moment. So the process is frozen, its record is read again,
//! and only then is it killed.

use std::path::PathBuf;
use std::time::Duration;

use quorate_member::host::Running;
use quorate_member::host::launch::Launch;
use quorate_member::host::program::Program;
use quorate_member::primitive::Precondition;
use quorate_member::primitive::step::{Done, StepError};
use quorate_member::programs::start_problem;
use quorate_platform::{blocking, resolve};
use rustix::process::Signal;
use serde::Deserialize;
use tokio::time::{Instant, sleep, timeout_at};

use super::consensus_log::{self, Round};
use super::diagnosis::Diagnosis;
use super::guide::Guide;
use super::stall::Cure;
use super::{ASK, NeoAdapter, NeoGoConfig};

/// The most restarts of one action. A restarted node takes the round's messages in a random order.
const ATTEMPTS: usize = 5;
/// How long a frozen node must not answer. Its log's last lines pass through a pipe meanwhile.
const SILENCE: Duration = Duration::from_millis(500);
/// The time that a node gets to commit after it has started its consensus.
const COMMIT: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(50);

/// The key `restart_by`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum RestartBy {
    /// The agent kills the process, and runs the start command.
    Agent,
    /// The agent kills it, and a service manager starts it.
    Manager,
    /// SIGUSR2 recreates neo-go's service, which stays deaf to the round so far. neo-rs is stopped
    /// in order and started.
    Signal,
}

/// The reason why a process was not killed.
enum Spared {
    /// The node answered while the process was frozen, so that is only a wrapper.
    Wrapper,
    Unsafe(String),
    /// It was signalled, and may yet end.
    Unknown(String),
}

/// The new process's log.
#[derive(Debug, Clone)]
pub(super) struct NewLog {
    path: PathBuf,
    start: u64,
    height: u64,
}

impl NewLog {
    pub(super) async fn round(&self) -> Round {
        let Self { path, start, height } = self.clone();
        let read = blocking::run(move || consensus_log::read_from(&path, start, height));
        read.await.unwrap_or_default()
    }
}

impl NeoAdapter {
    /// Chooses how the own validator is restarted, or says why no method can help.
    pub(super) fn method(
        &self,
        diagnosis: &Diagnosis,
        config: &NeoGoConfig,
    ) -> Result<(Running, RestartBy), String> {
        let supervisor = &self.supervisor;
        let running = supervisor.find().ok_or_else(|| {
            let file = supervisor.config().pid_file.display();
            format!("its process is unknown; write its id to {file}")
        })?;
        match self.cannot_kill(running, config) {
            None => Ok((running, self.restart_by.unwrap_or(RestartBy::Agent))),
            Some(why) => self.may_signal(diagnosis, &why).map(|()| (running, RestartBy::Signal)),
        }
    }

    /// Returns the reason why a killed process would not come back and take part.
    fn cannot_kill(&self, running: Running, config: &NeoGoConfig) -> Option<String> {
        let supervisor = &self.supervisor;
        let by_agent = match self.restart_by {
            Some(RestartBy::Signal) => return Some("restart_by is \"signal\"".to_owned()),
            None if !supervisor.has_started(running) => {
                let why = "the agent has not started this process; set adapter.neo.restart_by";
                return Some(why.to_owned());
            }
            Some(RestartBy::Agent) | None => true,
            Some(RestartBy::Manager) => false,
        };
        if by_agent && Launch::new(&supervisor.config().command, [], None).container().is_some() {
            return Some("the agent cannot freeze a node in a container".to_owned());
        }
        if let Some(why) = self.cannot_start().filter(|_| by_agent) {
            return Some(why);
        }
        let node = self.listener.node()?;
        let peers = node.peers + self.local_peers(config);
        (peers < node.min_peers).then(|| {
            format!("a new process would wait for {} peers; lower MinPeers", node.min_peers)
        })
    }

    fn cannot_start(&self) -> Option<String> {
        let process = self.supervisor.config();
        // The check would search the agent's own PATH.
        if process.environment.contains_key("PATH") {
            return None;
        }
        let program =
            Program { directory: process.directory.clone(), ..Program::new(&process.command) };
        start_problem(&program).map(|why| format!("{why}; correct member_process.command"))
    }

    /// Checks the method that remains where the process is not killed, for the reason `why`.
    fn may_signal(&self, diagnosis: &Diagnosis, why: &str) -> Result<(), String> {
        if self.context.is_some() {
            return self.cannot_start().map_or(Ok(()), Err);
        }
        // A service that works could commit before the signal arrives, and would learn nothing.
        if diagnosis.works() {
            return Err(format!("only a restart of its process can help, but {why}"));
        }
        Ok(())
    }

    async fn signal(&self, running: Running) -> Result<Done, StepError> {
        let done = if self.context.is_some() {
            self.stop_and_start(None).await
        } else {
            let told = self.supervisor.tell(running, Signal::USR2);
            told.map(|()| format!("SIGUSR2 to {}", running.text())).map_err(|why| why.to_string())
        };
        done.map(Done::Changed).map_err(StepError::Unknown)
    }

    /// Restarts the own validator in the stall after `height`, and answers before `end`.
    pub(super) async fn restart_consensus(
        &self,
        height: u64,
        end: Instant,
    ) -> Result<Done, StepError> {
        let chain = self.survey(ASK).await;
        Precondition::require(&self.stalled(&chain, height)).map_err(StepError::Refused)?;
        let config = self.go_config().await;
        let diagnosis = self.diagnose(&chain, height).await;
        let (running, by) = self.method(&diagnosis, &config).map_err(StepError::Refused)?;
        if by == RestartBy::Signal {
            // It may have committed during the survey, and this path freezes nothing.
            Precondition::require(&[self.not_committed(height).await])
                .map_err(StepError::Refused)?;
            return self.signal(running).await;
        }
        let target = match diagnosis.stall.cure() {
            Cure::Join { target, helpers } => {
                diagnosis.own.is_some_and(|own| helpers.contains(&own)).then_some(target)
            }
            Cure::Revive(_) | Cure::Wait | Cure::Unguided | Cure::Locked => None,
        };
        let mut steps = Vec::new();
        let guide = match target.as_ref().and_then(|target| target.recovery.clone()) {
            Some(recovery) => {
                let guide = self.guide(recovery, height).await;
                guide.map_err(|why| steps.push(format!("not guided: {why}"))).ok()
            }
            None => None,
        };
        if guide.is_none() && diagnosis.stall.needs_guide() {
            steps.push(
                "validators have committed in several views, and an unguided restart could join \
                 the wrong one; `quorate status` explains the stall"
                    .to_owned(),
            );
            return Err(StepError::Refused(steps.join("; ")));
        }
        match self.kill_uncommitted(running, height).await {
            Ok(()) => steps.push(format!("killed {}", running.text())),
            Err(Spared::Unsafe(why)) => return Err(StepError::Refused(why)),
            Err(Spared::Unknown(why)) => return Err(StepError::Unknown(why)),
            Err(Spared::Wrapper) => {
                let why = "member_process names a wrapper, and the node ran on while it was frozen";
                // Seconds may have passed since the last check.
                let uncommitted = Precondition::require(&[self.not_committed(height).await]);
                let allowed = uncommitted.and_then(|()| self.may_signal(&diagnosis, why));
                allowed.map_err(StepError::Refused)?;
                return self.signal(running).await;
            }
        }
        let goal = target.map(|target| (target.view, guide));
        match self.start_until_joined((by, height), goal, end, &mut steps).await {
            Ok(()) => Ok(Done::Changed(steps.join("; "))),
            Err(why) => Err(StepError::Unknown(format!("{}; {why}", steps.join("; ")))),
        }
    }

    /// Starts the node. If it is to commit in the view of `goal` and misses it, restarts it again.
    async fn start_until_joined(
        &self,
        (by, height): (RestartBy, u64),
        goal: Option<(u8, Option<Guide>)>,
        end: Instant,
        steps: &mut Vec<String>,
    ) -> Result<(), String> {
        let supervisor = &self.supervisor;
        let halfway = Instant::now() + end.saturating_duration_since(Instant::now()) / 2;
        for attempt in 1..=ATTEMPTS {
            let log = self.new_log(height);
            if by == RestartBy::Agent {
                let started = supervisor.start().await.map_err(|why| why.to_string())?;
                steps.push(format!("started {}", started.text()));
            }
            let Some((view, guide)) = &goal else { break };
            let joining = async {
                tokio::select! {
                    missed = self.misses(*view, guide.as_ref(), log.as_ref()) => missed,
                    () = self.start_fails(by) => Some("its process ended".to_owned()),
                }
            };
            let Ok(Some(missed)) = timeout_at(end, Box::pin(joining)).await else { break };
            steps.push(missed);
            // Another start must have the time to finish.
            if attempt == ATTEMPTS || Instant::now() >= halfway {
                break;
            }
            let Some(running) = supervisor.find() else { continue };
            match self.kill_uncommitted(running, height).await {
                Ok(()) => {}
                Err(Spared::Unsafe(_) | Spared::Wrapper) => break,
                Err(Spared::Unknown(why)) => return Err(why),
            }
        }
        Ok(())
    }

    /// Follows a new process, and says how it has missed `view`, unless it has not or that is unknown.
    async fn misses(
        &self,
        view: u8,
        guide: Option<&Guide>,
        log: Option<&NewLog>,
    ) -> Option<String> {
        // The connections stay open until the node has read from them.
        let _links = match guide {
            Some(guide) => guide.lead(&self.rpc, log).await,
            None => Vec::new(),
        };
        let Some(log) = log else {
            sleep(SILENCE).await;
            return None;
        };
        let mut started: Option<Instant> = None;
        loop {
            let round = log.round().await;
            if round.has_committed || round.block > Some(log.height.saturating_add(1)) {
                return None;
            }
            if round.view > view {
                return Some(format!("it went to view {} instead of {view}", round.view));
            }
            if round.block.is_some() && started.get_or_insert_with(Instant::now).elapsed() > COMMIT
            {
                return None;
            }
            sleep(POLL).await;
        }
    }

    /// Resolves when the process that the agent has started is gone.
    async fn start_fails(&self, by: RestartBy) {
        while by != RestartBy::Agent || self.supervisor.start_has_not_failed() {
            sleep(POLL).await;
        }
    }

    fn new_log(&self, height: u64) -> Option<NewLog> {
        let path = self.files.as_ref()?.log().ok()?;
        Some(NewLog { start: path.metadata().ok()?.len(), path, height })
    }

    /// Kills the process unless it has committed. In every other case it runs on, also if this is dropped.
    async fn kill_uncommitted(&self, running: Running, height: u64) -> Result<(), Spared> {
        let supervisor = &self.supervisor;
        let frozen = supervisor.freeze(running).await.map_err(Spared::Unsafe)?;
        if let Ok(Some(_)) = resolve::timeout(SILENCE, self.rpc.height()).await {
            return Err(Spared::Wrapper);
        }
        Precondition::require(&[self.not_committed(height).await]).map_err(Spared::Unsafe)?;
        if !frozen.holds() {
            return Err(Spared::Unsafe("another program has resumed the process".to_owned()));
        }
        supervisor.kill(running).await.map_err(|why| Spared::Unknown(why.to_string()))
    }
}

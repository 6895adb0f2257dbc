//! The `process` adapter: `restart` of the member this agent runs beside.
//!
//! Witness: the process (id and start time) and whether the member answers. A restart is proven by
//! *another* process that lives and answers through the whole stability window; one that was up
//! for 29 of 30 seconds is not.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::remediation::Kind;
use tokio::time::Instant;

use super::check_target;
use crate::action::role::{MemberControl, Roles};
use crate::action::{
    Action, Adapter, ConditionResult, Description, Execution, Halted, Interruption, Measure,
    MeasuredEffect, Observation, Order, Parameters, Plan, Precondition, PrepareRefused, Prepared,
    Witness,
};
use crate::host::supervisor::KILL_GRACE_MS;
use crate::host::{ProcessConfig, Running, Supervisor, SupervisorError, procfs};
use crate::member::startup::{StartWait, Startup};
use crate::member::stop_check::Remains;
use crate::probe::{Probe, Reading};

const PARAMETERS: Parameters = Parameters::none(&[Kind::Restart]);

const PROCESS: &str = "process";
const ANSWERS: &str = "answers";
const POLL: Duration = Duration::from_millis(50);
/// Between two looks within the stability window, each of which asks the probe.
const LOOK_AGAIN: Duration = Duration::from_millis(200);
/// How long one answer may take within it.
const ANSWER: Duration = Duration::from_secs(3);
/// The timeout of the last probe before the stop. A hung member must not use up the deadline.
const RECHECK: Duration = Duration::from_secs(2);

/// Restarts one local process and checks that it stays up.
#[derive(Debug, Clone)]
pub struct ProcessAdapter {
    supervisor: Supervisor,
    target: String,
    health: Option<Probe>,
    startup: Startup,
}

impl ProcessAdapter {
    /// Creates the adapter for `member` of `cluster`, whose probe is `health`.
    #[must_use]
    pub fn new(cluster: &str, member: &str, config: ProcessConfig, health: Option<Probe>) -> Self {
        let addresses = health.iter().flat_map(Probe::authorities).map(str::to_owned).collect();
        Self {
            startup: Startup::new(config.start_ms),
            supervisor: Supervisor::new(config, &format!("{cluster}/{member}")).serving(addresses),
            target: format!("member:{member}"),
            health,
        }
    }

    /// Returns the supervisor below it.
    #[must_use]
    pub fn supervisor(&self) -> &Supervisor {
        &self.supervisor
    }

    async fn measure(&self, deadline: Duration) -> Witness {
        let process = match self.supervisor.find() {
            Some(running) => Measure::Value(running.text()),
            None => Measure::Absent,
        };
        let answers = match &self.health {
            None => Measure::Absent,
            Some(probe) => match probe.read(deadline).await {
                Reading::Up => Measure::Value("yes".into()),
                Reading::Down => Measure::Value("no".into()),
                Reading::Unreachable => Measure::Unreachable,
            },
        };
        Witness::default().with(PROCESS, process).with(ANSWERS, answers)
    }

    /// A restart is due if the process is gone, or does not answer although its startup is over. A
    /// member that answers while its process is not found never gets a second one.
    fn conditions(&self, action: &Action, now: &Witness) -> Vec<Precondition> {
        let gone = now.get(PROCESS) == &Measure::Absent;
        let answering = now.get(ANSWERS).value() == Some("yes");
        let config = self.supervisor.config();
        let (held, advice) = match (gone, answering) {
            (true, true) => {
                let file = config.pid_file.display();
                (
                    ConditionResult::Unknown,
                    format!("; write the id of the member's process to {file}"),
                )
            }
            (true, false) => (ConditionResult::Yes, String::new()),
            (false, _) if action.restarts_despite_answers() => {
                (ConditionResult::Yes, String::new())
            }
            (false, false) if self.is_in_startup() => (
                ConditionResult::No,
                format!("; it is still starting (start_ms = {})", config.start_ms),
            ),
            (false, false) if self.health.is_some() || self.is_paused() => {
                (ConditionResult::Yes, String::new())
            }
            (false, _) => {
                (ConditionResult::No, "; `quorate restart` restarts a member that works".to_owned())
            }
        };
        let name =
            if action.restarts_despite_answers() { "process-known" } else { "not-answering" };
        let fact = format!("process {}, answers {}{advice}", now.get(PROCESS), now.get(ANSWERS));
        vec![Precondition::new(name, held, fact)]
    }

    fn is_in_startup(&self) -> bool {
        self.health.is_some() && self.supervisor.find().is_some_and(|it| self.startup.lasts(it))
    }

    fn is_paused(&self) -> bool {
        self.supervisor.find().and_then(|it| procfs::stat(it.pid)).is_some_and(|it| it.is_paused)
    }

    /// Stops the measured process, if it is still there, and starts another. The grace leaves time for
    /// SIGKILL and the start within `deadline`.
    async fn replace(
        &self,
        before: Option<Running>,
        deadline: Duration,
    ) -> Result<Running, SupervisorError> {
        let grace = deadline.saturating_sub(Duration::from_millis(KILL_GRACE_MS)).max(deadline / 2);
        let begin = Instant::now();
        if let Some(running) = before {
            self.supervisor.stop_for_restart(running, grace).await?;
        }
        // A container that outlived its client would keep the new one from starting.
        let (remains, ended) = (Remains::of_process(&self.supervisor), async { Halted::Stopped });
        let rest = grace.saturating_sub(begin.elapsed());
        if let Halted::Runs(why) = Box::pin(remains.stop(rest, ended)).await {
            tracing::warn!(why, "the member may not have stopped");
        }
        self.supervisor.start().await
    }

    /// Kills what this action has started, so that nothing of it goes on by itself. A process
    /// that was there before is not the action's.
    async fn give_up(&self, before: Option<Running>, why: Interruption) -> Execution {
        if let Some(running) = self.supervisor.find().filter(|found| Some(*found) != before)
            && let Err(failure) = self.supervisor.kill(running).await
        {
            return Execution::unknown(format!("{why}; {failure}"));
        }
        Execution::unknown(format!("{why}; what it had started was killed"))
    }

    async fn answers_now(&self, deadline: Duration) -> bool {
        match &self.health {
            None => true,
            Some(probe) => probe.confirms_health(deadline).await,
        }
    }

    /// Waits for a process that answers throughout a stability window, and returns it. Within
    /// `start_ms`, the start command may hand over to a daemon.
    async fn settles(&self, deadline: Duration) -> Result<Running, String> {
        let stable = Duration::from_millis(self.supervisor.config().stable_ms);
        let mut wait = StartWait::new(self.startup.limit, stable, deadline);
        loop {
            let why = match self.supervisor.find() {
                None => "its process ended during its start".to_owned(),
                Some(running) if self.answers_now(ANSWER).await => {
                    let Err(why) = self.stays(running, deadline).await else { return Ok(running) };
                    if self.supervisor.find() == Some(running)
                        || !self.supervisor.start_has_not_failed()
                    {
                        return Err(why);
                    }
                    why
                }
                Some(_) => {
                    let limit = self.startup.limit.as_millis();
                    format!("it does not answer {limit} ms after its start (start_ms)")
                }
            };
            let pid = self.supervisor.find().map(|running| running.pid);
            let may_come = self.supervisor.start_has_not_failed() || pid.is_some();
            if !may_come || !wait.again(pid, POLL).await {
                return Err(why);
            }
        }
    }

    /// Waits for the stability window, in which the same process must answer every probe.
    async fn stays(&self, running: Running, deadline: Duration) -> Result<(), String> {
        let config = self.supervisor.config();
        let end = Instant::now() + Duration::from_millis(config.stable_ms).min(deadline);
        loop {
            if self.supervisor.find() != Some(running) {
                return Err(format!(
                    "process {} ended within the stability window",
                    running.text()
                ));
            }
            let is_last = Instant::now() >= end;
            if !self.answers_now(ANSWER).await {
                return Err(format!(
                    "process {} stopped answering within the stability window",
                    running.text()
                ));
            }
            if is_last {
                return Ok(());
            }
            tokio::time::sleep_until(end.min(Instant::now() + LOOK_AGAIN)).await;
        }
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl Adapter for ProcessAdapter {
    fn describe(&self) -> Description {
        let gap = "a process that ignores SIGKILL cannot be restarted";
        Description::judging(PROCESS, PARAMETERS.kinds, &[gap])
    }

    fn parameters(&self) -> Option<Parameters> {
        Some(PARAMETERS)
    }

    fn roles(&self) -> Roles<'_> {
        Roles { member: Some(self), ..Roles::default() }
    }

    async fn probe(&self, action: &Action, deadline: Duration) -> Observation {
        if check_target(action, &self.target).is_err() {
            return Observation { signals: BTreeMap::new() };
        }
        Observation::of(&self.measure(deadline).await)
    }

    async fn prepare(
        &self,
        action: &Action,
        plan: &Plan,
        deadline: Duration,
    ) -> Result<Prepared, PrepareRefused> {
        check_target(action, &self.target)?;
        let witness = self.measure(deadline).await;
        let preconditions = self.conditions(action, &witness);
        Ok(Prepared { action: action.clone(), plan: plan.clone(), witness, preconditions })
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        let (begin, recheck) = (Instant::now(), RECHECK.min(order.deadline / 4));
        let before = prepared.witness.get(PROCESS).value().map(str::to_owned);
        let now = self.supervisor.find();
        // Proof by probe: another process than the one measured runs already and answers.
        if let Some(running) = now
            && Some(running.text()) != before
            && self.answers_now(recheck).await
        {
            return Execution::new(Answer::AlreadyApplied, format!("{} runs", running.text()));
        }
        let conditions = self.conditions(&prepared.action, &self.measure(recheck).await);
        if let Some(unmet) = Precondition::first_unmet(&conditions) {
            return Execution::refused(&unmet.fact);
        }
        if let Err(refusal) = order.after_checks(begin.elapsed().saturating_sub(recheck)) {
            return refusal;
        }
        let (now, left) = (self.supervisor.find(), order.deadline.saturating_sub(begin.elapsed()));
        match order.within(left, self.replace(now, left)).await {
            Err(why) => self.give_up(now, why).await,
            Ok(Ok(running)) => Execution::applied(format!("started {}", running.text())),
            Ok(Err(failure @ (SupervisorError::NoCommand | SupervisorError::Start { .. }))) => {
                Execution::failed(failure)
            }
            Ok(Err(
                failure @ (SupervisorError::Unkillable { .. }
                | SupervisorError::Signal { .. }
                | SupervisorError::PidFile { .. }),
            )) => Execution::unknown(failure),
        }
    }

    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        let before = prepared.witness.get(PROCESS).value().map(str::to_owned);
        let settled = match self.supervisor.find() {
            Some(running) if Some(running.text()) == before => {
                Err(format!("process {} was never replaced", running.text()))
            }
            None if !self.supervisor.start_has_not_failed() => {
                Err("the member does not run".to_owned())
            }
            Some(_) | None => self.settles(deadline).await,
        };
        let after = self.measure(RECHECK.min(deadline)).await;
        let answers = |witness: &Witness| witness.get(ANSWERS).value() == Some("yes");
        let (effect, difference) = match settled {
            Ok(running) => {
                let old = prepared.witness.get(PROCESS);
                (Effect::Effective, format!("process {} in place of {old}", running.text()))
            }
            Err(why) if answers(&prepared.witness) && after.get(PROCESS) == &Measure::Absent => {
                (Effect::Harmful, format!("it answered before and is gone: {why}"))
            }
            Err(why) => (Effect::Ineffective, why),
        };
        MeasuredEffect { effect, after, difference }
    }

    async fn rollback(&self, _prepared: &Prepared, _order: &Order) -> Execution {
        Execution::refused("a restart has no rollback")
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl MemberControl for ProcessAdapter {
    fn note_answer(&self) {
        self.startup.note_answer();
    }

    async fn is_starting(&self) -> bool {
        self.is_in_startup()
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use quorate_attest::id::ProposalId;
    use quorate_attest::number::{DecisionNumber, FencingToken, Incarnation};
    use tokio::net::TcpListener;
    use tokio_util::sync::CancellationToken;

    use super::*;

    const SOON: Duration = Duration::from_secs(5);

    fn adapter(base: &Path, health: Probe) -> ProcessAdapter {
        let config = ProcessConfig {
            command: ["/bin/sleep", "300"].map(str::to_owned).to_vec(),
            pid_file: base.join("pid"),
            directory: None,
            log_file: None,
            environment: BTreeMap::new(),
            stop_grace_ms: 300,
            stable_ms: 500,
            start_ms: 2_000,
        };
        ProcessAdapter::new("demo", "n1", config, Some(health))
    }

    async fn prepared(adapter: &ProcessAdapter) -> Prepared {
        let target = "member:n1".parse().unwrap();
        let action = Action { kind: Kind::Restart, target, params: Vec::new() };
        let plan = crate::action::plan_of(&"process".parse().unwrap(), &action);
        adapter.prepare(&action, &plan, SOON).await.unwrap()
    }

    fn order() -> Order {
        Order {
            proposal: ProposalId::of_text("a restart"),
            token: FencingToken { incarnation: Incarnation::MIN, number: DecisionNumber::MIN },
            deadline: SOON,
            copy: SOON,
            stop: CancellationToken::new(),
        }
    }

    #[tokio::test]
    async fn a_member_that_runs_by_hand_and_answers_gets_no_second_process() {
        let base = tempfile::tempdir().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let health = format!("tcp://{}", listener.local_addr().unwrap()).parse().unwrap();
        let adapter = adapter(base.path(), health);
        let prepared = prepared(&adapter).await;
        assert_eq!(prepared.unmet().map(|unmet| unmet.held), Some(ConditionResult::Unknown));
        let done = adapter.execute(&prepared, &order()).await;
        assert_eq!(done.answer, Answer::RefusedPrecondition, "{done:?}");
        assert_eq!(adapter.supervisor().find(), None, "nothing was started");
    }

    #[tokio::test]
    async fn a_process_that_answers_once_and_then_hangs_is_not_healed() {
        let base = tempfile::tempdir().unwrap();
        let address = quorate_harness::ports::address();
        let health = format!("http://{address}/health").parse().unwrap();
        let adapter = adapter(base.path(), health);
        let prepared = prepared(&adapter).await;
        assert_eq!(prepared.unmet(), None, "nobody answers");
        let done = adapter.execute(&prepared, &order()).await;
        assert_eq!(done.answer, Answer::Applied, "{done:?}");
        // A fake health page that responds only once.
        let listener = TcpListener::bind(address).await.unwrap();
        let page = tokio::spawn(async move {
            use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
            let (mut first, _) = listener.accept().await.unwrap();
            assert!(first.read(&mut [0; 1_024]).await.unwrap() > 0, "a request");
            first.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await.unwrap();
            std::future::pending::<()>().await;
        });
        let verdict = adapter.verify(&prepared, SOON).await;
        page.abort();
        let running = adapter.supervisor().find().unwrap();
        adapter.supervisor().kill(running).await.unwrap();
        assert_eq!(verdict.effect, Effect::Ineffective, "{verdict:?}");
        assert!(verdict.difference.contains("stopped answering"), "{verdict:?}");
    }

    #[tokio::test]
    async fn a_restart_whose_checks_used_up_its_time_is_refused() {
        let base = tempfile::tempdir().unwrap();
        // The fake member accepts connections and never answers.
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let health = format!("http://{}/health", listener.local_addr().unwrap()).parse().unwrap();
        let adapter = adapter(base.path(), health);
        let prepared = prepared(&ProcessAdapter { health: None, ..adapter.clone() }).await;
        tokio::time::pause();
        let (done, _) = crate::host::patience::starved(adapter.execute(&prepared, &order())).await;
        assert_eq!(done.answer, Answer::RefusedPrecondition, "{done:?}");
        assert!(done.detail.contains("action.execute_ms"), "{done:?}");
        assert_eq!(adapter.supervisor().find(), None, "nothing was started");
    }
}

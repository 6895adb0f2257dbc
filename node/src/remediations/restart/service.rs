//! `service`: `restart` of a member that something else runs, through its commands.
//!
//! Witness: the run that `running` names, and whether the member answers. A restart is effective if
//! another run answers throughout the stability window.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::remediation::Kind;
use tokio::sync::watch;
use tokio::time::Instant;

use super::check_target;
use crate::action::role::{MemberControl, Roles};
use crate::action::{
    Action, Adapter, Description, Execution, Halted, Measure, MeasuredEffect, Observation, Order,
    Parameters, Plan, Precondition, PrepareRefused, Prepared, Witness,
};
use crate::host::patience;
use crate::member::service::Service;
use crate::member::service_commands::{CommandsConfig, MemberCommands, RunState, TABLE};
use crate::member::site::Site;
use crate::member::startup::StartWait;
use crate::member::wait::Wait;
use crate::probe::{Probe, Reading};
use crate::remediations::table::{AdapterConfigError, Table};

pub(crate) const PARAMETERS: Parameters = Parameters::none(&[Kind::Restart]);

const RUN: &str = "run";
const ANSWERS: &str = "answers";
/// The witness of a run for which `running` prints nothing.
const UNNAMED: &str = "unnamed";
const POLL: Duration = Duration::from_secs(1);
/// The timeout of one probe.
const ANSWER: Duration = Duration::from_secs(3);

pub(crate) fn build(site: &Site<'_>, table: Table) -> Result<Arc<dyn Adapter>, AdapterConfigError> {
    let config: CommandsConfig = table.clone().read()?;
    let commands = MemberCommands::new(site, &config);
    let commands = commands.map_err(|key| table.refuse(key, "", "it names no program"))?;
    commands.programs().for_each(|(key, program)| table.note_program(key, program));
    let (start_ms, stable_ms) = (config.start_ms, config.stable_ms);
    if !site.covers(start_ms, stable_ms) {
        let why =
            format!("with stable_ms it is longer than action.verify_ms = {}", site.verify_ms());
        return Err(table.refuse("start_ms", format!("{start_ms} + {stable_ms}"), why));
    }
    let service = Service::of(site, &table).filter(|_| site.process.is_none());
    let twice = "[member_process] starts the member too; keep one of the two tables";
    Ok(Arc::new(ServiceAdapter {
        service: service.ok_or_else(|| table.refuse("start", "…", twice))?,
        commands,
        target: format!("member:{}", site.member),
        probe: site.probe.own.clone(),
        start_limit: Duration::from_millis(start_ms),
        stable: Duration::from_millis(stable_ms),
        latest: watch::Sender::new(None),
        started: watch::Sender::new(None),
    }))
}

/// The latest run that the agent has seen. Its manager may have started it.
#[derive(Debug, Clone)]
struct SeenRun {
    state: RunState,
    since: Instant,
    has_answered: bool,
}

/// Clones share their state.
#[derive(Debug, Clone)]
struct ServiceAdapter {
    service: Service,
    commands: MemberCommands,
    target: String,
    probe: Option<Probe>,
    start_limit: Duration,
    stable: Duration,
    latest: watch::Sender<Option<SeenRun>>,
    /// The plan whose restart this process has completed: the proof for a run without a name.
    started: watch::Sender<Option<Plan>>,
}

/// The member at one moment.
#[derive(Debug, Clone)]
struct Look {
    state: RunState,
    /// `None` without a probe.
    answers: Option<bool>,
}

impl Look {
    fn run(&self) -> Option<&str> {
        match &self.state {
            RunState::Running(name) => Some(if name.is_empty() { UNNAMED } else { name }),
            RunState::Pending | RunState::Stopped => None,
        }
    }

    fn works(&self) -> bool {
        self.run().is_some() && self.answers != Some(false)
    }

    fn witness(&self) -> Witness {
        let measure = |it: Option<&str>| it.map_or(Measure::Absent, |it| Measure::Value(it.into()));
        let answers = self.answers.map(|it| if it { "yes" } else { "no" });
        Witness::default().with(RUN, measure(self.run())).with(ANSWERS, measure(answers))
    }
}

impl ServiceAdapter {
    /// Asks whether the member runs, and notes the beginning of another run.
    async fn follow(&self) -> Result<RunState, String> {
        let state = self.commands.state().await?;
        self.latest.send_modify(|latest| {
            if latest.as_ref().is_none_or(|seen| seen.state != state) {
                let (state, since) = (state.clone(), Instant::now());
                *latest = Some(SeenRun { state, since, has_answered: false });
            }
        });
        Ok(state)
    }

    fn mark_answered(&self) {
        self.latest.send_modify(|latest| latest.iter_mut().for_each(|it| it.has_answered = true));
    }

    /// Returns whether the latest run is younger than `start_ms` and has not answered yet.
    fn is_in_startup(&self) -> bool {
        self.latest.borrow().as_ref().is_some_and(|seen| {
            matches!(seen.state, RunState::Running(_))
                && !seen.has_answered
                && seen.since.elapsed() < patience::for_process(self.start_limit, None)
        })
    }

    async fn look(&self, deadline: Duration) -> Result<Look, String> {
        let answers = async { Some(self.probe.as_ref()?.read(deadline).await == Reading::Up) };
        let (state, answers) = tokio::join!(self.follow(), answers);
        Ok(Look { state: state?, answers })
    }

    /// Looks at the member. It answers only if it confirms its health, as one that is loading does not.
    async fn look_closely(&self) -> Result<Look, String> {
        let answers = async { Some(self.probe.as_ref()?.confirms_health(ANSWER).await) };
        let (state, answers) = tokio::join!(self.follow(), answers);
        Ok(Look { state: state?, answers })
    }

    /// A restart is due if it is planned, or if the member does not work although its startup is over. A
    /// member that answers while its manager runs none never gets a second one.
    fn condition(&self, action: &Action, now: &Look) -> Precondition {
        let is_planned = action.restarts_despite_answers();
        let result = match (now.run(), now.answers) {
            (None, Some(true)) => Err(format!(
                "it answers, but [adapter.{TABLE}] running says that it does not run; correct that \
                 command, or stop what answers"
            )),
            (None, _) => Ok("it does not run".to_owned()),
            (Some(_), _) if is_planned => Ok("it runs".to_owned()),
            (Some(_), Some(false)) if self.is_in_startup() => {
                Err(format!("it is still starting (start_ms = {})", self.start_limit.as_millis()))
            }
            (Some(_), Some(false)) => Ok("it runs and does not answer".to_owned()),
            (Some(_), Some(true) | None) => {
                Err("it works; `quorate restart` restarts a member that works".to_owned())
            }
        };
        Precondition::of(if is_planned { "process-known" } else { "not-answering" }, result)
    }

    /// Returns whether `now` is known to be another run than the witness's.
    fn is_replaced(&self, prepared: &Prepared, now: &Look) -> bool {
        now.run().is_some()
            && (now.run() != prepared.witness.get(RUN).value()
                || self.started.borrow().as_ref() == Some(&prepared.plan))
    }

    /// Waits for another run that works, and then for the stability window.
    async fn settles(
        &self,
        prepared: &Prepared,
        deadline: Duration,
    ) -> Result<(Effect, Look, String), String> {
        let last = Instant::now() + deadline;
        let mut starting = StartWait::new(self.start_limit, self.stable, deadline);
        let first = loop {
            let now = self.look_closely().await?;
            let (effect, why) = match (now.run(), self.is_replaced(prepared, &now)) {
                (_, true) if now.works() => break now,
                (Some(UNNAMED), false) => {
                    let why = "`running` prints nothing, so a new run cannot be told from the old";
                    return Ok((Effect::Inconclusive, now, why.to_owned()));
                }
                (Some(_), false) => (Effect::Ineffective, "it was not restarted"),
                (Some(_), true) => (Effect::Ineffective, "it does not answer within start_ms"),
                (None, _) if prepared.witness.get(ANSWERS).value() == Some("yes") => {
                    (Effect::Harmful, "it answered before, and no longer runs; see its log")
                }
                (None, _) => (Effect::Ineffective, "it does not run; see its log"),
            };
            if !starting.again(None, POLL).await {
                return Ok((effect, now, why.to_owned()));
            }
        };
        let end = Instant::now() + self.stable;
        if end > last {
            let why = "it works, but too little time is left for the stability window";
            return Ok((Effect::Inconclusive, first, why.to_owned()));
        }
        while Wait::until(end, POLL).again().await {
            let now = self.look_closely().await?;
            if now.state != first.state || !now.works() {
                let why = "it ended or stopped answering within the stability window";
                return Ok((Effect::Ineffective, now, why.to_owned()));
            }
        }
        let (new, old) = (first.run().unwrap_or_default(), prepared.witness.get(RUN));
        let difference = format!("run {new} in place of {old}");
        Ok((Effect::Effective, first, difference))
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl Adapter for ServiceAdapter {
    fn describe(&self) -> Description {
        let gap = "the member's manager may also act by itself";
        Description::judging(TABLE, PARAMETERS.kinds, &[gap])
    }

    fn roles(&self) -> Roles<'_> {
        Roles { member: Some(self), ..Roles::default() }
    }

    async fn probe(&self, action: &Action, deadline: Duration) -> Observation {
        if action.target.as_str() != self.target {
            return Observation::of(&Witness::default());
        }
        Observation::of(&self.look(deadline).await.map(|it| it.witness()).unwrap_or_default())
    }

    async fn prepare(
        &self,
        action: &Action,
        plan: &Plan,
        deadline: Duration,
    ) -> Result<Prepared, PrepareRefused> {
        check_target(action, &self.target)?;
        let now = self.look(deadline).await.map_err(PrepareRefused::no_witness)?;
        let (witness, preconditions) = (now.witness(), vec![self.condition(action, &now)]);
        Ok(Prepared { action: action.clone(), plan: plan.clone(), witness, preconditions })
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        let (begin, recheck) = (Instant::now(), ANSWER.min(order.deadline / 4));
        let now = match self.look(recheck).await {
            Ok(now) => now,
            Err(why) => return Execution::refused(why),
        };
        if now.works() && self.is_replaced(prepared, &now) {
            return Execution::new(Answer::AlreadyApplied, "its manager has started it again");
        }
        let condition = self.condition(&prepared.action, &now);
        if !condition.holds() {
            return Execution::refused(condition.fact);
        }
        if let Err(refusal) = order.after_checks(begin.elapsed().saturating_sub(recheck)) {
            return refusal;
        }
        let left = order.deadline.saturating_sub(begin.elapsed());
        let restart = async {
            self.service.stop_within(left / 2).await?;
            self.latest.send_replace(None);
            self.service.start().await
        };
        // A request that has reached the manager may take effect whatever its command answers.
        match order.within(left, Box::pin(restart)).await {
            Ok(Ok(())) => {
                self.started.send_replace(Some(prepared.plan.clone()));
                Execution::applied("stopped and started")
            }
            Ok(Err(why)) => Execution::unknown(why),
            Err(why) => Execution::unknown(why),
        }
    }

    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        let settled = Box::pin(self.settles(prepared, deadline)).await;
        // The next restart has the same plan.
        self.started.send_replace(None);
        match settled {
            Ok((effect, now, difference)) => {
                MeasuredEffect { effect, after: now.witness(), difference }
            }
            Err(why) => MeasuredEffect::unmeasured(why),
        }
    }

    async fn rollback(&self, _prepared: &Prepared, _order: &Order) -> Execution {
        Execution::refused("a restart has no rollback")
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl MemberControl for ServiceAdapter {
    /// Asks which run has answered, once for each run.
    fn note_answer(&self) {
        if self.latest.borrow().as_ref().is_some_and(|seen| seen.has_answered) {
            return;
        }
        let adapter = self.clone();
        drop(quorate_platform::task::spawn(async move {
            if adapter.follow().await.is_ok() {
                adapter.mark_answered();
            }
        }));
    }

    async fn is_starting(&self) -> bool {
        self.probe.is_some() && self.follow().await.is_ok() && self.is_in_startup()
    }

    async fn stop_member(&self, deadline: Duration) -> Halted {
        self.commands.halt(deadline).await
    }
}

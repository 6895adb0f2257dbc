//! `halt` and `resume` for a system without a mode: the agent holds its member.
//!
//! * The [hold](crate::state::held) is durable before the stop. From then on the gate refuses every start, and the
//!   loop stops the member whenever it runs, also after a reboot.
//! * The executor weighs a halt as a stop and a later start, and a resume as a start (*last-copy*).
//! * A resume ends only this hold. It starts no member that an operator or a decision keeps stopped, and none that
//!   needs a cold start, which is a decision of its own.
//! * The halt stays ended if the member then fails to start, because a halt would refuse the repair.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::proposal::Param;
use quorate_attest::remediation::{Kind, Touch};
use quorate_member::host::clock::Clock;
use quorate_member::host::start_lock;
use quorate_member::primitive::{
    Action, Measure, Observation, Parameters, Precondition, PrepareRefused, Witness,
};
use quorate_member::service::Service;
use quorate_platform::wait::Wait;

use crate::action::role::Roles;
use crate::action::{
    Adapter, Assessment, Case, Description, Execution, MeasuredEffect, Order, Prepared,
};
use crate::observe::agent_state::AgentState;
use crate::reading::is_formed;
use crate::state::held::{self, HeldFile};
use crate::state::hold::Hold;

/// The witness of whether the member is halted.
const HALTED: &str = "halted";
/// The witness of whether it has a process.
const RUNS: &str = "runs";
/// The longest wait for a resumed member's answer. It may need members that are still halted.
const ANSWER_MAX: Duration = Duration::from_secs(30);
/// The time limit of one probe.
const PROBE: Duration = Duration::from_secs(2);
const NEEDS_MODE: &str = "without a mode, a halt stops the member until a `resume`; for anything \
                          else, configure [adapter.modes.NAME]";

/// Halts and resumes the member beside this agent.
#[derive(Debug)]
pub(crate) struct Halts {
    pub(crate) cluster: ClusterId,
    pub(crate) member: MemberId,
    pub(crate) service: Service,
    pub(crate) agent: AgentState,
    /// Whether the system needs a cold start after a full stop.
    pub(crate) needs_cold_start: bool,
    /// Whether no configured adapter executes `halt`.
    pub(crate) executes_halt: bool,
    /// The configured adapter of `resume`. It gets every one that finds the member not halted.
    pub(crate) modes: Option<Arc<dyn Adapter>>,
}

impl Halts {
    /// Returns the effect of `action` on the member, if it begins or ends the hold.
    pub(crate) fn touch(&self, action: &Action) -> Option<Touch> {
        if action.kind == Kind::Halt {
            return self.executes_halt.then_some(Touch::Stop);
        }
        (action.kind == Kind::Resume && self.is_halted()).then_some(Touch::Start)
    }

    fn is_halted(&self) -> bool {
        self.agent.data_dir().is_ok_and(held::is_halted)
    }

    /// Returns the adapter that executes `kind` instead, given whether the member is halted.
    fn instead(&self, kind: Kind, is_halted: bool) -> Option<&dyn Adapter> {
        self.modes.as_deref().filter(|_| kind == Kind::Resume && !is_halted)
    }

    fn instead_of(&self, prepared: &Prepared) -> Option<&dyn Adapter> {
        self.instead(prepared.action.kind, was_halted(prepared))
    }

    fn check_request(&self, action: &Action) -> Result<(), PrepareRefused> {
        let own = [format!("cluster:{}", self.cluster), format!("member:{}", self.member)];
        if !own.iter().any(|target| target == action.target.as_str()) {
            return Err(action.refuse_target(format!("use {}: {NEEDS_MODE}", own.join(" or "))));
        }
        let of_mode = ["mode", "for-ms"].into_iter().find(|key| action.param(key).is_some());
        of_mode.map_or(Ok(()), |key| {
            let (kind, key, why) = (action.kind, key.to_owned(), NEEDS_MODE.to_owned());
            Err(PrepareRefused::ParamRefused { kind, key, why })
        })
    }

    async fn witness(&self) -> Witness {
        let word = |is: bool| Measure::Value(if is { "yes" } else { "no" }.to_owned());
        let runs = !self.service.remains.is_member_stopped().await;
        Witness::default().with(HALTED, word(self.is_halted())).with(RUNS, word(runs))
    }

    async fn halt(&self, data_dir: &Path, order: &Order) -> Result<Execution, String> {
        if !self.is_halted() {
            let now =
                self.agent.readings().map_or_else(|| Clock::system().now(), |it| it.clock.now());
            let hold = Hold::for_halt((&self.cluster, &self.member), order.token.number, now);
            let hold = hold.ok_or("the hold cannot be written down")?;
            held::begin_halt(data_dir, &hold).map_err(|why| why.to_string())?;
        }
        Ok(match order.within(order.deadline, self.service.stop()).await {
            Ok(Ok(())) => Execution::applied("held and stopped"),
            Ok(Err(why)) => Execution::failed(why),
            Err(why) => Execution::unknown(why),
        })
    }

    async fn resume(&self, data_dir: &Path, order: &Order) -> Result<Execution, String> {
        if !self.is_halted() {
            return Ok(Execution::new(Answer::AlreadyApplied, "it is not halted"));
        }
        held::end_halt(data_dir).map_err(|why| why.to_string())?;
        if let Some(why) = self.why_not_started().await {
            return Ok(Execution::applied(why));
        }
        Ok(match order.within(order.deadline, self.service.start()).await {
            Ok(Ok(())) => Execution::applied("started"),
            Ok(Err(why)) => Execution::failed(why),
            Err(why) => Execution::unknown(why),
        })
    }

    /// Says why a resume leaves the member stopped, if it does.
    async fn why_not_started(&self) -> Option<&'static str> {
        let hold = self.agent.data_dir().map(held::read);
        if !matches!(hold, Ok(Ok(HeldFile::None))) {
            return Some("it stays held on its host, until `quorate agent release`");
        }
        if self.agent.view().isolations().closed_by(&self.cluster, &self.member).is_some() {
            return Some("it stays isolated");
        }
        let is_cold = self.needs_cold_start
            && !self.agent.cluster_readings().await.is_ok_and(|all| is_formed(&all));
        is_cold.then_some("its cluster needs a cold start: `quorate system start`")
    }

    async fn verify_halt(&self, deadline: Duration) -> Result<&'static str, &'static str> {
        let wait = Wait::at_most(deadline.min(ANSWER_MAX), self.service.manager.pause());
        while let Some(data_dir) = self.agent.data_dir().ok().filter(|it| held::is_halted(it)) {
            // A gate that has not seen the hold may be about to start the member.
            let is_settled = start_lock::nobody_starts(data_dir).unwrap_or(false);
            if is_settled && self.service.remains.is_member_stopped().await {
                return Ok("the member is stopped, and held until a vote ends the halt");
            }
            if !wait.again().await {
                return Err("the member is held, but has not stopped; its agent keeps trying");
            }
        }
        Err("the member is not held")
    }

    async fn verify_resume(&self, deadline: Duration) -> Result<&'static str, &'static str> {
        if self.is_halted() {
            return Err("the member is still halted");
        }
        if !self.service.is_starting_or_running().await {
            let failure = "the halt has ended, but the member does not run; see its log";
            return self.why_not_started().await.ok_or(failure);
        }
        let wait = Wait::at_most(deadline.min(ANSWER_MAX), self.service.manager.pause());
        while self.service.is_starting_or_running().await {
            let answers = match &self.service.remains.probe {
                Some(probe) => probe.confirms_health(PROBE).await,
                None => false,
            };
            if answers {
                return Ok("the member runs, and answers");
            }
            if !wait.again().await {
                let run = self.service.running().await.ok().flatten();
                return match run.filter(|run| !run.is_at_gate()) {
                    Some(_) => Ok("the member runs, but has not passed a probe yet"),
                    None => Err("the halt has ended, but the member's start waits; see its log"),
                };
            }
        }
        Err("the halt has ended, but the member has exited; see its log")
    }
}

fn was_halted(prepared: &Prepared) -> bool {
    prepared.witness.get(HALTED).value() == Some("yes")
}

#[quorate_macros::async_impl]
impl Adapter for Halts {
    fn describe(&self) -> Description {
        let own = || Description::not_judging("hold", &[Kind::Halt, Kind::Resume], &[]);
        self.modes.as_ref().map_or_else(own, |modes| modes.describe())
    }

    fn parameters(&self) -> Option<Parameters> {
        self.modes.as_ref()?.parameters()
    }

    fn check_params(&self, kind: Kind, params: &[Param]) -> Result<(), PrepareRefused> {
        self.instead(kind, false).map_or(Ok(()), |modes| modes.check_params(kind, params))
    }

    fn is_built_in(&self, action: &Action) -> bool {
        self.instead(action.kind, self.is_halted()).is_none_or(|modes| modes.is_built_in(action))
    }

    fn goes_on(&self, kind: Kind) -> bool {
        self.instead(kind, false).is_some_and(|modes| modes.goes_on(kind))
    }

    fn roles(&self) -> Roles<'_> {
        self.modes.as_ref().map(|modes| modes.roles()).unwrap_or_default()
    }

    async fn probe(&self, action: &Action, deadline: Duration) -> Observation {
        match self.instead(action.kind, self.is_halted()) {
            Some(modes) => modes.probe(action, deadline).await,
            None => Observation::of(&self.witness().await),
        }
    }

    async fn assess(&self, case: Case<'_>) -> Result<Assessment, PrepareRefused> {
        let action = case.action;
        if let Some(modes) = self.instead(action.kind, self.is_halted()) {
            return modes.assess(case).await;
        }
        self.check_request(action)?;
        let fact =
            if self.is_halted() { "its member is halted" } else { "its member is not halted" };
        let preconditions = vec![Precondition::check("hold", true, fact)];
        let witness = self.witness().await;
        Ok(Assessment::new(witness, preconditions))
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        if let Some(modes) = self.instead_of(prepared) {
            return modes.execute(prepared, order).await;
        }
        let done = match self.agent.data_dir() {
            Ok(data_dir) if prepared.action.kind == Kind::Halt => self.halt(data_dir, order).await,
            Ok(data_dir) => self.resume(data_dir, order).await,
            Err(why) => return Execution::refused(why),
        };
        done.unwrap_or_else(Execution::failed)
    }

    /// No restart loses the hold. One that the host's owner has removed stays removed.
    async fn reapply(&self, _prepared: &Prepared, _order: &Order) -> Execution {
        Execution::new(Answer::AlreadyApplied, "the loop enforces the hold")
    }

    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        let found = match self.instead_of(prepared) {
            Some(modes) => return modes.verify(prepared, deadline).await,
            None if prepared.action.kind == Kind::Halt => self.verify_halt(deadline).await,
            None if was_halted(prepared) => self.verify_resume(deadline).await,
            None => Ok("the member was not halted"),
        };
        let effect = if found.is_ok() { Effect::Effective } else { Effect::Ineffective };
        let (Ok(fact) | Err(fact)) = found;
        MeasuredEffect { effect, after: self.witness().await, difference: fact.to_owned() }
    }

    async fn clean_up(&self, prepared: &Prepared) {
        if let Some(modes) = self.instead_of(prepared) {
            modes.clean_up(prepared).await;
        }
    }

    async fn rollback(&self, _prepared: &Prepared, _order: &Order) -> Execution {
        Execution::refused("a halt ends by `resume`")
    }
}

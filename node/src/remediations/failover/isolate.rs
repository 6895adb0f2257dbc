//! `isolate-member` and `unisolate-member`.
//!
//! The member's own agent stops and starts it. Any other agent switches its fencing device.

use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::agent_statement::Effect;
use quorate_attest::id::MemberId;
use quorate_attest::remediation::Kind;

use super::device::Power;
use super::fence::{Fence, POLL};
use super::replication::Group;
use super::survey::ReplicationSurvey;
use crate::action::fencing::{self, ATTEST_PARAM, GATE_PARAM};
use crate::action::{
    Action, Adapter, Description, Execution, Measure, MeasuredEffect, Observation, Order,
    Parameter, Parameters, Plan, Precondition, Preflight, PrepareRefused, Prepared, Witness,
};
use crate::host::{held, returning};
use crate::log::trust::Succession;
use crate::member::service::Service;
use crate::member::wait::Wait;

pub(crate) const PARAMETERS: Parameters = Parameters {
    kinds: &[Kind::IsolateMember, Kind::UnisolateMember],
    known: &[
        Parameter::required(
            Kind::IsolateMember,
            GATE_PARAM,
            "`closed`: the member stays stopped until an unisolate-member",
        ),
        Parameter::optional(
            Kind::IsolateMember,
            ATTEST_PARAM,
            "how two operators know that its host is powered off, if no device can tell",
        ),
    ],
    hands_on: false,
};

/// The time limit of one probe or status request.
const ASK: Duration = Duration::from_secs(5);
/// The time limit of the probe for a witness.
const GLANCE: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Isolate {
    pub(super) fence: Fence,
    pub(super) service: Option<Service>,
    /// The primary and standbys that this agent's member belongs to.
    pub(super) group: Option<Group>,
}

/// The way in which the own member returns.
enum Return<'a> {
    Unchanged,
    /// As a standby of the member that answers as the primary.
    Demoted(&'a Group, Option<MemberId>),
}

impl Isolate {
    fn member(&self, action: &Action) -> Result<MemberId, PrepareRefused> {
        if action.kind == Kind::IsolateMember {
            self.fence.targets(action)?;
        }
        fencing::target_member(action)
            .ok_or_else(|| action.refuse_target("the target must be member:NAME"))
    }

    fn service(&self) -> Result<&Service, String> {
        let missing = "this agent has no [member_process], [adapter.systemd] unit or [adapter.service]; \
                       add one, or name another agent with --executor";
        self.service.as_ref().ok_or_else(|| missing.to_owned())
    }

    fn succession(&self, member: &MemberId) -> Succession {
        self.fence.isolation(member).map_or(Succession::None, |it| it.succession)
    }

    async fn measure(&self, member: &MemberId) -> Witness {
        let works = if self.fence.works(member, GLANCE).await { "yes" } else { "no" };
        Witness::default().with("answers", Measure::Value(works.to_owned()))
    }

    /// Checks, without any effect, that this agent can execute `action`.
    async fn can_execute(&self, action: &Action, member: &MemberId) -> Result<String, String> {
        let is_own = *member == self.fence.own;
        if action.kind == Kind::IsolateMember {
            return if is_own {
                let can_stop = self.service()?.remains.can_stop().await;
                can_stop.map(|()| format!("this agent stops {member}"))
            } else if fencing::is_attested(action) {
                self.fence.is_gone(member).await.map(|()| "operators attest it".to_owned())
            } else {
                self.fence.can_fence(member).await
            };
        }
        if is_own {
            self.service()?;
            let how = match self.way_back().await? {
                Return::Unchanged => format!("this agent starts {member}"),
                Return::Demoted(..) => format!("this agent starts {member} as a standby"),
            };
            if let Some(group) = &self.group {
                group.driver.can_start().await?;
            }
            return Ok(how);
        }
        let advice = "power its host on, which leaves its gate closed, and propose this again \
                      when its agent runs";
        if self.succession(member) != Succession::None {
            return Err(format!("only the agent of {member} can make it a standby; {advice}"));
        }
        self.fence.check_host(member).map_err(|why| format!("{why}; or {advice}"))?;
        let no_device = |_| format!("this agent has no fencing device for {member}; {advice}");
        let device = self.fence.device(member).map_err(no_device)?;
        Ok(format!("{} reports {member} as {}", device.name(), device.status().await?))
    }

    async fn way_back(&self) -> Result<Return<'_>, String> {
        let own = &self.fence.own;
        match (self.succession(own), &self.group) {
            (Succession::None, _) | (Succession::Missed, None) => Ok(Return::Unchanged),
            (Succession::Replaced, None) => Err(format!(
                "{own} was replaced and may return only as a standby; give its agent \
                 [adapter.postgres], or [adapter.failover] with `demote`"
            )),
            (Succession::Missed | Succession::Replaced, Some(group)) => {
                let survey =
                    ReplicationSurvey::take((group, &self.fence), std::slice::from_ref(own), ASK)
                        .await;
                let primary = survey.primary()?;
                group.driver.can_demote(primary)?;
                Ok(Return::Demoted(group, primary.cloned()))
            }
        }
    }

    /// Checks that the own member neither runs nor is passing its gate.
    async fn is_stopped(&self) -> Result<String, String> {
        let own = &self.fence.own;
        let is_quiet = held::nobody_starts(self.fence.agent.data_dir()?).unwrap_or(false);
        if !is_quiet || self.service()?.is_starting_or_running().await {
            return Err(format!("{own} is running or starting"));
        }
        // A process that the agent cannot find may still run, so its address must confirm the stop.
        if self.service()?.remains.check().await.map_err(|why| format!("{own}: {why}"))? {
            return Ok(format!("{own} is stopped, and its address refuses connections"));
        }
        Err(format!("the stop of {own} is unconfirmed; it needs a `probe.address` with a port"))
    }

    async fn stop(&self, order: &Order) -> Result<(), String> {
        let wait = Wait::at_most(ASK, POLL);
        loop {
            self.service()?.stop_within(order.deadline / 2).await?;
            let stopped = self.is_stopped().await;
            if stopped.is_ok() || !wait.again().await {
                return stopped.map(drop);
            }
        }
    }

    async fn bring_back(&self, order: &Order) -> Result<(), String> {
        if let Return::Demoted(group, primary) = self.way_back().await? {
            self.stop(order).await?;
            group.driver.demote(primary.as_ref(), order).await?;
        }
        let (data_dir, proposal) = (self.fence.agent.data_dir()?.to_owned(), order.proposal);
        let allow = move || returning::allow(&data_dir, &proposal);
        let allowed =
            quorate_platform::blocking::run(allow).await.map_err(|why| why.to_string())?;
        allowed.map_err(|why| format!("cannot write gate.return: {why}"))?;
        let service = self.service()?;
        if service.is_starting_or_running().await { Ok(()) } else { service.start().await }
    }

    async fn run(&self, action: &Action, order: &Order) -> Result<String, Execution> {
        let member = self.member(action).map_err(Execution::refused)?;
        let how = self.can_execute(action, &member).await.map_err(Execution::refused)?;
        match (action.kind == Kind::IsolateMember, member == self.fence.own) {
            (true, true) => self.stop(order).await.map_err(Execution::failed)?,
            (true, false) if fencing::is_attested(action) => {}
            (true, false) => self.fence.cut(&[member], order).await?,
            (false, true) => self.bring_back(order).await.map_err(Execution::failed)?,
            (false, false) => {
                let device = self.fence.device(&member).map_err(Execution::refused)?;
                device.switch(Power::On, order).await.map_err(Execution::failed)?;
            }
        }
        Ok(format!("before: {how}"))
    }

    /// Checks that the own member works again, and after a failover as a standby.
    async fn is_back(&self) -> Result<String, String> {
        let own = &self.fence.own;
        if self.fence.is_healthy(own, ASK).await == Some(false) {
            return Err(format!("{own} does not pass its probe; read its log"));
        }
        let Return::Demoted(group, primary) = self.way_back().await? else {
            return Ok(format!("{own} runs again"));
        };
        if group.driver.status(own, ASK).await?.is_primary() {
            self.service()?.kill().await?;
            return Err(format!("{own} started as a primary and was killed; check `demote`"));
        }
        if let Some(primary) = &primary {
            group.driver.serves(primary, &[own], ASK).await?;
        }
        Ok(format!("{own} runs as a standby"))
    }

    async fn await_return(&self, limit: Duration) -> Result<String, String> {
        let wait = Wait::at_most(limit, POLL * 2);
        loop {
            if !self.service()?.is_starting_or_running().await {
                return Err(format!("{} does not run; read its log", self.fence.own));
            }
            let why = match self.is_back().await {
                Ok(fact) => return Ok(fact),
                Err(why) => why,
            };
            if !self.service()?.is_starting_or_running().await || !wait.again().await {
                return Err(why);
            }
            tracing::debug!(why, "the member is not back yet");
        }
    }

    async fn effect(&self, action: &Action, limit: Duration) -> Result<String, String> {
        let member = self.member(action).map_err(|why| why.to_string())?;
        match (action.kind == Kind::IsolateMember, member == self.fence.own) {
            (true, true) => self.is_stopped().await,
            (true, false) if fencing::is_attested(action) => {
                let how = format!("operators attest that {member} is off, and it does not answer");
                self.fence.is_gone(&member).await.map(|()| how)
            }
            (true, false) => self.fence.confirm(&member).await,
            (false, true) => self.await_return(limit).await,
            (false, false) => match self.fence.device(&member)?.status().await? {
                Power::On => Ok(format!("{member} is powered on, and may start")),
                Power::Off => Err(format!("{member} is still powered off")),
            },
        }
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl Adapter for Isolate {
    fn describe(&self) -> Description {
        let gap = "only a start behind `quorate gate` is refused to an isolated member";
        Description::judging("fence", PARAMETERS.kinds, &[gap])
    }

    async fn probe(&self, action: &Action, _deadline: Duration) -> Observation {
        match fencing::target_member(action) {
            Some(member) => Observation::of(&self.measure(&member).await),
            None => Observation::of(&Witness::default()),
        }
    }

    /// Observers call this too, so it leaves out what only the executor needs.
    async fn prepare(
        &self,
        action: &Action,
        plan: &Plan,
        _deadline: Duration,
    ) -> Result<Prepared, PrepareRefused> {
        let member = self.member(action)?;
        let condition = if action.kind == Kind::IsolateMember {
            self.fence.gates_hold(std::slice::from_ref(&member))
        } else {
            let isolation = self.fence.isolation(&member);
            let fact = isolation.map(|it| format!("decision {} closed its gate", it.decision));
            Precondition::of("isolated", fact.ok_or_else(|| format!("{member} is not isolated")))
        };
        let (witness, preconditions) = (self.measure(&member).await, vec![condition]);
        Ok(Prepared { action: action.clone(), plan: plan.clone(), witness, preconditions })
    }

    async fn preflight(
        &self,
        action: &Action,
        plan: &Plan,
        deadline: Duration,
    ) -> Result<Preflight, PrepareRefused> {
        let mut preconditions = self.prepare(action, plan, deadline).await?.preconditions;
        let member = self.member(action)?;
        preconditions.push(Precondition::of("means", self.can_execute(action, &member).await));
        Ok(Preflight::new(preconditions))
    }

    fn device_time(&self, action: &Action) -> Duration {
        let member = fencing::target_member(action).filter(|_| !fencing::is_attested(action));
        self.fence.device_time(member.as_slice())
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        let acted = Box::pin(self.run(&prepared.action, order)).await;
        acted.map_or_else(|ended| ended, Execution::applied)
    }

    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        let (effect, difference) =
            match Box::pin(self.effect(&prepared.action, deadline * 3 / 4)).await {
                Ok(what) => (Effect::Effective, what),
                Err(why) => (Effect::Ineffective, why),
            };
        let after = match fencing::target_member(&prepared.action) {
            Some(member) => self.measure(&member).await,
            None => Witness::default(),
        };
        MeasuredEffect { effect, after, difference }
    }

    async fn rollback(&self, _prepared: &Prepared, _order: &Order) -> Execution {
        Execution::refused("only an unisolate-member opens the gate")
    }
}
